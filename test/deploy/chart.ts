// `npm run suite -- chart`. It is no part of `npm test`, because it needs Helm.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { test } from 'node:test'
import type { DoctorCheck } from '../../cli/doctor/check.ts'
import { parseAddress } from '../../server/config/address.ts'
import { loadConfig } from '../../server/config/load-config.ts'
import type { Config } from '../../server/config/schema.ts'
import { freePorts } from '../processes/harness/free-ports.ts'
import { program } from '../processes/harness/program.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { newAuthority, nodeTexts, writeTexts } from '../server/tls/certificates.ts'
import { tryCommand } from './container-command.ts'
import { imageEnvironment } from './image-file.ts'
import { parseYaml, readOnlyYaml, type YamlNode } from './yaml-document.ts'

const root = join(import.meta.dirname, '../..')

/** Returns the objects of the chart with these values. */
function render(values: string, release = 'anneal'): readonly YamlNode[] {
  const chart = join(root, 'deploy/helm/anneal')
  const common =
    'image.repository=example.com/anneal,serviceMonitor.enabled=true,auth.enabled=false'
  const args = ['template', release, chart, '--namespace=anneal', `--set=${common},${values}`]
  return parseYaml(execFileSync('helm', args, { encoding: 'utf8', stdio: 'pipe' }), 'the chart')
}

const objects = render('replicas=5,initialReplicas=5,redis.enabled=true')

function find(kind: string, name: string, among = objects): YamlNode {
  const found = among.filter(
    (object) => object.at('kind').value === kind && object.at('metadata', 'name').value === name
  )
  const [object] = found
  assert.ok(object !== undefined && found.length === 1, `one ${kind} ${name}`)
  return object
}

const set = find('StatefulSet', 'anneal').at('spec')
const pod = set.at('template', 'spec')
const container = pod.at('containers', 0)
const preStop = container.at('lifecycle', 'preStop', 'exec', 'command', 2).text
const podLabels = set.at('template', 'metadata', 'labels').record
const peers = find('Service', 'anneal-peers')
const client = find('Service', 'anneal')

const podNames = Array.from({ length: set.at('replicas').number }, (_, index) => `anneal-${index}`)

/** Returns the variables of a pod in this zone. */
function environmentOf(podName: string, zone: string, own: YamlNode): Record<string, string> {
  const fields: Readonly<Record<string, string>> = {
    'metadata.name': podName,
    "metadata.labels['topology.kubernetes.io/zone']": zone
  }
  const { NODE_ENV, ...env } = { ...imageEnvironment }
  for (const variable of own.at('env').list) {
    const field = variable.at('valueFrom', 'fieldRef', 'fieldPath').value
    const written = typeof field === 'string' ? fields[field] : variable.at('value').text
    assert.ok(written !== undefined, `${variable.path} refers to a known field`)
    // A variable may refer to those before it.
    const value = written.replaceAll(/\$\((\w+)\)/g, (_, name: string) => env[name] ?? `no ${name}`)
    env[variable.at('name').text] = value.trim()
  }
  return env
}

/** Parses the settings of a pod in this zone. Throws on unknown settings. */
function configOf(podName: string, zone: string, own = container, among = objects): Config {
  const config = own.at('args', 2).text
  const settings = find('ConfigMap', 'anneal-settings', among).at('data', basename(config)).text
  const readFile = (path: string) => (path === config ? settings : 'the secret of this test')
  return loadConfig({ flags: { config }, env: environmentOf(podName, zone, own), readFile })
}

function isSelected(selector: YamlNode, labels: Readonly<Record<string, string>>): boolean {
  return Object.entries(selector.record).every(([name, value]) => labels[name] === value)
}

test('the chart opens a cluster, or sends tokens without TLS, only if it is told so', () => {
  const untold = ['template', join(root, 'deploy/helm/anneal'), '--set=image.repository=anneal']
  assert.throws(() => execFileSync('helm', untold, { stdio: 'pipe' }), /set auth\.enabled/)
  assert.throws(() => render('auth.enabled=true'), /set tls\.enabled/)
  const plain = render('auth.enabled=true,env.ANNEAL_HTTP__TLS__ALLOW_PLAIN=true')
  const own = find('StatefulSet', 'anneal', plain).at('spec', 'template', 'spec', 'containers', 0)
  assert.notEqual(configOf('anneal-0', '', own).http.auth.rootTokenFile, null)
})

test('scaling leaves the running pods alone', () => {
  const scaled = render('replicas=7,initialReplicas=5,redis.enabled=true')
  const template = find('StatefulSet', 'anneal', scaled).at('spec', 'template')
  assert.deepEqual(template.value, set.at('template').value)
})

test('a bootstrapped cluster expects no nodes, and its pods need no restart for that', () => {
  const changed = render('replicas=7,initialReplicas=5,redis.enabled=true,bootstrapped=true')
  const template = find('StatefulSet', 'anneal', changed).at('spec', 'template')
  assert.deepEqual(template.value, set.at('template').value)
  assert.equal(configOf('anneal-0', '', container, changed).cluster.expectedNodes, 0)
})

test('only a named pod without a database is cloned, and no pod restarts for that', async (t) => {
  const secured = 'tls.enabled=true,auth.enabled=true'
  const changed = render(`${secured},clone.pods={anneal-1},clone.rate=50MiB`)
  const templateOf = (among: readonly YamlNode[]) =>
    find('StatefulSet', 'anneal', among).at('spec', 'template', 'spec')
  assert.deepEqual(templateOf(changed).value, templateOf(render(secured)).value)
  const init = templateOf(changed).at('initContainers', 0)
  for (const field of ['image', 'env', 'volumeMounts', 'securityContext', 'resources']) {
    assert.deepEqual(init.at(field).value, templateOf(changed).at('containers', 0, field).value)
  }

  // A folder stands for the pod's volumes, and `anneal` prints its arguments.
  const folder = await mkdtemp(join(tmpdir(), 'anneal-pod-'))
  t.after(() => rm(folder, { recursive: true }))
  const files = find('ConfigMap', 'anneal-settings', changed).at('data').record
  for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text)
  await writeFile(join(folder, 'anneal'), '#!/bin/sh\necho "$@"', { mode: 0o755 })
  const script = init.at('command', 2).text.replaceAll('/etc/anneal/settings', folder)
  const run = (id: string) => {
    const env = { PATH: `${folder}:/usr/bin:/bin`, ANNEAL_ID: id, ANNEAL_DATA: folder }
    return execFileSync('sh', ['-c', script], { env, encoding: 'utf8' }).trim()
  }
  const flags = '--from https://anneal.anneal:8801 --rate 50MiB'
  assert.equal(run('anneal-1'), `clone --config ${folder}/anneal.yaml ${flags}`)
  assert.equal(run('anneal-0'), '')
  await mkdir(join(folder, 'db'))
  assert.equal(run('anneal-1'), '')
  const names = find('Certificate', 'anneal', changed).at('spec', 'dnsNames').texts
  assert.ok(names.includes('anneal.anneal'))
})

test('variables in the values replace those of the chart', () => {
  const changed = render('env.ANNEAL_ZONE=b,env.ANNEAL_HTTP__DRAIN_MS=10000')
  const own = find('StatefulSet', 'anneal', changed).at('spec', 'template', 'spec', 'containers', 0)
  const { node, http } = configOf('anneal-0', 'a', own)
  assert.deepEqual([node.zone, http.drainMs], ['b', 10_000])
})

test('each pod is a distinct node that expects all others, with or without a zone', () => {
  for (const podName of podNames) {
    const config = configOf(podName, 'eu-central-1a')
    assert.equal(config.node.id, podName)
    assert.equal(config.node.zone, 'eu-central-1a')
    assert.equal(config.cluster.expectedNodes, podNames.length)
    assert.equal(config.cluster.autoJoin, true)
    assert.equal(configOf(podName, '').node.zone, '')
  }
})

test('pods advertise their seed names, which the headless service resolves', () => {
  const advertised = podNames.map((podName) => configOf(podName, '').node.advertisePeer)
  for (const podName of podNames) assert.deepEqual(configOf(podName, '').seeds, advertised)
  const service = set.at('serviceName').text
  assert.deepEqual(
    advertised,
    podNames.map((podName) => `${podName}.${service}:9801`)
  )
  assert.equal(service, peers.at('metadata', 'name').text)
  assert.equal(peers.at('spec', 'clusterIP').text, 'None')
  assert.equal(peers.at('spec', 'publishNotReadyAddresses').value, true)
  assert.equal(set.at('podManagementPolicy').text, 'Parallel')
})

test('all selectors match the pods', () => {
  const below = (place: YamlNode) => place.at('matchLabels')
  const policy = find('NetworkPolicy', 'anneal').at('spec')
  const affinity = pod.at('affinity', 'podAntiAffinity')
  const selectors = [
    below(set.at('selector')),
    peers.at('spec', 'selector'),
    client.at('spec', 'selector'),
    below(find('PodDisruptionBudget', 'anneal').at('spec', 'selector')),
    below(policy.at('podSelector')),
    below(policy.at('ingress', 1, 'from', 0, 'podSelector')),
    below(affinity.at('requiredDuringSchedulingIgnoredDuringExecution', 0, 'labelSelector')),
    below(pod.at('topologySpreadConstraints', 0, 'labelSelector'))
  ]
  for (const selector of selectors) assert.ok(isSelected(selector, podLabels), selector.path)
})

test('ports are the same everywhere', () => {
  const ports = new Map(
    container
      .at('ports')
      .list.map((port) => [port.at('name').text, port.at('containerPort').number])
  )
  const { node, redis } = configOf('anneal-0', '')
  assert.equal(ports.get('http'), parseAddress(node.http).port)
  assert.equal(ports.get('peer'), parseAddress(node.peer).port)
  for (const service of [peers, client]) {
    for (const port of service.at('spec', 'ports').list) {
      assert.equal(ports.get(port.at('targetPort').text), port.at('port').number)
    }
  }
  const ingress = find('NetworkPolicy', 'anneal').at('spec', 'ingress')
  assert.deepEqual(ingress.at(0, 'ports').value, [{ port: 'http' }, { port: 'redis' }])
  assert.equal(ingress.at(1, 'ports', 0, 'port').number, ports.get('peer'))
  assert.equal(ports.get('redis'), parseAddress(redis.listen ?? '').port)
  for (const probe of ['startupProbe', 'livenessProbe', 'readinessProbe']) {
    assert.equal(container.at(probe, 'httpGet', 'port').text, 'http')
  }
  assert.equal(container.at('livenessProbe', 'httpGet', 'path').text, '/livez')
  assert.equal(container.at('readinessProbe', 'httpGet', 'path').text, '/readyz')
})

test('data and secret are mounted at the configured paths', () => {
  const mounts = new Map(
    container
      .at('volumeMounts')
      .list.map((mount) => [mount.at('name').text, mount.at('mountPath').text])
  )
  const volumes = [
    ...pod.at('volumes').list.map((volume) => volume.at('name').text),
    ...set.at('volumeClaimTemplates').list.map((claim) => claim.at('metadata', 'name').text)
  ]
  assert.deepEqual([...mounts.keys()].toSorted(), volumes.toSorted())
  assert.equal(mounts.get('data'), configOf('anneal-0', '').node.data)
  assert.equal(mounts.get('settings'), dirname(container.at('args', 2).text))
  const file = container
    .at('env')
    .list.find((variable) => variable.at('name').text === 'ANNEAL_CLUSTER_SECRET_FILE')
  assert.equal(dirname(file?.at('value').text ?? ''), mounts.get('cluster-secret'))
})

test('pods meet the restricted profile and get no service links', () => {
  const whole = pod.at('securityContext')
  assert.equal(whole.at('runAsNonRoot').value, true)
  assert.equal(whole.at('seccompProfile', 'type').text, 'RuntimeDefault')
  const own = container.at('securityContext')
  assert.equal(own.at('allowPrivilegeEscalation').value, false)
  assert.equal(own.at('readOnlyRootFilesystem').value, true)
  assert.deepEqual(own.at('capabilities', 'drop').texts, ['ALL'])
  // With service links the pod would get ANNEAL_PORT and the like, and the node would refuse to start.
  assert.equal(pod.at('enableServiceLinks').value, false)
})

test('the values change and remove fields of both security contexts, and keep the others', () => {
  const changed = render(
    'podSecurityContext.runAsUser=2000,podSecurityContext.fsGroup=null,securityContext.readOnlyRootFilesystem=false'
  )
  const own = find('StatefulSet', 'anneal', changed).at('spec', 'template', 'spec')
  const fields = ['runAsUser', 'fsGroup', 'runAsNonRoot']
  assert.deepEqual(
    fields.map((name) => own.at('securityContext', name).value),
    [2000, undefined, true]
  )
  assert.deepEqual(own.at('containers', 0, 'securityContext').value, {
    allowPrivilegeEscalation: false,
    readOnlyRootFilesystem: false,
    capabilities: { drop: ['ALL'] }
  })
})

test('the token of a pod may read its own StatefulSet and nothing else', () => {
  const account = pod.at('serviceAccountName').text
  find('ServiceAccount', account)
  const binding = find('RoleBinding', 'anneal')
  assert.deepEqual(binding.at('subjects').value, [{ kind: 'ServiceAccount', name: account }])
  assert.deepEqual(find('Role', binding.at('roleRef', 'name').text).at('rules').value, [
    { apiGroups: ['apps'], resources: ['statefulsets'], resourceNames: ['anneal'], verbs: ['get'] }
  ])
})

test('the pre-stop hook runs the mounted script', () => {
  const named = (list: YamlNode) => list.list.find((each) => each.at('name').text === 'hooks')
  const hooks = find('ConfigMap', named(pod.at('volumes'))?.at('configMap', 'name').text ?? '')
  const script = `${named(container.at('volumeMounts'))?.at('mountPath').text}/${hooks.at('data').keys[0]}`
  assert.ok(preStop.startsWith(`node ${script} `), preStop)
})

test('only the pods of its namespace and the named clients reach a cluster without tokens', () => {
  const admitted = (values: string) =>
    find('NetworkPolicy', 'anneal', render(values)).at('spec', 'ingress', 0, 'from').value
  const named = 'networkPolicy.clients[0].namespaceSelector.matchLabels.team=shop'
  const own = { podSelector: {} }
  const shop = { namespaceSelector: { matchLabels: { team: 'shop' } } }
  assert.deepEqual(admitted('redis.enabled=true,processes=2'), [own])
  assert.deepEqual(admitted(named), [own, shop])
  assert.deepEqual(admitted(`auth.enabled=true,tls.enabled=true,${named}`), [own, shop])
  assert.equal(admitted('auth.enabled=true,tls.enabled=true'), undefined)
})

test('the grace period covers the leave of the largest node; a failed probe gets only the drain', () => {
  const { http } = configOf('anneal-0', '')
  const sizing = readFileSync(join(root, 'docs/how-to/size-a-cluster.md'), 'utf8')
  const [, fillHours, handoverHours] =
    /filled in (\d+) hours if the cluster is idle\. Its handover takes (\d+) more/.exec(sizing) ??
    []
  // Beside clients, both take twice as long.
  const leaveSeconds = 2 * (Number(fillHours) + Number(handoverHours)) * 3600
  assert.ok(pod.at('terminationGracePeriodSeconds').number >= leaveSeconds)
  const stopSeconds = Number(/sleep (\d+)/.exec(preStop)?.[1]) + http.drainMs / 1000
  for (const probe of ['startupProbe', 'livenessProbe']) {
    const seconds = container.at(probe, 'terminationGracePeriodSeconds').number
    assert.ok(seconds >= 2 * stopSeconds && seconds <= 120, probe)
  }
})

test('the monitor scrapes every pod once', () => {
  const monitor = find('ServiceMonitor', 'anneal').at('spec')
  const scraped = [peers, client].filter((service) =>
    isSelected(monitor.at('selector', 'matchLabels'), service.at('metadata', 'labels').record)
  )
  assert.deepEqual(scraped, [client])
  const port = monitor.at('endpoints', 0, 'port').text
  assert.ok(client.at('spec', 'ports').list.some((each) => each.at('name').text === port))
})

test('the chart ships the rules of Prometheus, with the labels that select them', () => {
  const withRules = render('prometheusRule.enabled=true,prometheusRule.labels.release=monitoring')
  const rule = find('PrometheusRule', 'anneal', withRules)
  assert.deepEqual(rule.at('spec').value, readOnlyYaml('deploy/prometheus/rules/anneal.yml').value)
  assert.equal(rule.at('metadata', 'labels', 'release').text, 'monitoring')
})

test('another release has a certificate of its own, even if its name reads as a boolean', () => {
  const other = render('tls.enabled=true', 'true')
  const volumes = find('StatefulSet', 'true', other).at('spec', 'template', 'spec', 'volumes')
  assert.equal(volumes.at(2, 'secret', 'secretName').text, 'true-tls')
  assert.equal(find('Certificate', 'true', other).at('spec', 'secretName').text, 'true-tls')
})

test('a secured pod uses the secret of cert-manager, whose certificate names every pod', () => {
  const secured = render('tls.enabled=true,auth.enabled=true')
  const patch = find('StatefulSet', 'anneal', secured).at('spec', 'template', 'spec')
  const own = patch.at('containers', 0)
  const certificate = find('Certificate', 'anneal', secured).at('spec')
  assert.equal(
    patch.at('volumes', 2, 'secret', 'secretName').text,
    certificate.at('secretName').text
  )
  const mount = own.at('volumeMounts', 3, 'mountPath').text
  const files = { cert: `${mount}/tls.crt`, key: `${mount}/tls.key`, ca: `${mount}/ca.crt` }
  for (const podName of podNames) {
    const { tls, node, http } = configOf(podName, '', own)
    assert.deepEqual(tls, { ...files, allowPlain: false })
    assert.equal(dirname(http.auth.rootTokenFile ?? ''), '/run/secrets/anneal')
    const { host } = parseAddress(node.advertisePeer ?? '')
    assert.ok(certificate.at('dnsNames').texts.includes(host), host)
  }
  for (const usage of ['server auth', 'client auth']) {
    assert.ok(certificate.at('usages').texts.includes(usage), usage)
  }
  for (const probe of ['startupProbe', 'livenessProbe', 'readinessProbe']) {
    assert.equal(own.at(probe, 'httpGet', 'scheme').text, 'HTTPS')
  }
})

for (const isSecured of [false, true]) {
  test(`doctor works in a pod ${isSecured ? 'with' : 'without'} TLS and tokens`, async (t) => {
    const values = `replicas=1,initialReplicas=1,tls.enabled=${isSecured},auth.enabled=${isSecured}`
    const spec = find('StatefulSet', 'anneal', render(values)).at('spec', 'template', 'spec')
    // A folder stands for the pod's volumes, and free ports on loopback for its addresses.
    const folder = await mkdtemp(join(tmpdir(), 'anneal-pod-'))
    const [http, peer] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const local = (text: string) =>
      text
        .replaceAll(/\/(run\/secrets|var\/lib)\//g, `${folder}$&`)
        .replaceAll(/[\w.-]+:8801/g, `${http}`)
        .replaceAll(/[\w.-]+:9801/g, `${peer}`)
    const own = environmentOf('anneal-0', '', spec.at('containers', 0))
    const inPod = { ANNEAL_NODE: 'http://127.0.0.1:8801', HOME: '/var/lib/anneal', ...own }
    const env = JSON.parse(local(JSON.stringify(inPod)))
    for (const mount of spec.at('containers', 0, 'volumeMounts').list) {
      await mkdir(join(folder, mount.at('mountPath').text), { recursive: true })
    }
    for (const name of ['cluster-secret', 'root-token']) {
      await writeFile(local(`/run/secrets/anneal/${name}`), name.repeat(4))
    }
    if (isSecured) {
      const paths = { cert: env.ANNEAL_TLS__CERT, key: env.ANNEAL_TLS__KEY, ca: env.ANNEAL_TLS__CA }
      await writeTexts(paths, await nodeTexts(await newAuthority()))
    }
    const { ANNEAL_DATA: data } = env
    const addresses = { http: env.ANNEAL_HTTP, peer: env.ANNEAL_PEER, seeds: [env.ANNEAL_SEEDS] }
    const node = new ServerProcess({ id: 'anneal-0', data, ...addresses, env })
    t.after(() => node.end('SIGKILL').then(() => rm(folder, { recursive: true })))
    node.spawn(['replication.n=1'])
    await node.logged(/^serving$/)

    // The working directory of the image is read-only. Not even root can create a file in /proc.
    const doctor = [process.execPath, program, 'doctor', '--json']
    const { stdout } = await tryCommand(doctor, env, '/proc')
    const { checks }: { checks: readonly DoctorCheck[] } = JSON.parse(stdout)
    const named = (name: string) => checks.find((check) => check.name === name)
    assert.ok(named('free disk')?.finding.endsWith(` in ${data}`), stdout)
    assert.match(named('fsync')?.finding ?? '', /^median /)
    assert.equal(named('versions')?.outcome, 'ok', stdout)
  })
}
