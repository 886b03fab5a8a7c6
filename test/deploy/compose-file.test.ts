import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { rebalance } from '../../ring/claim/rebalance.ts'
import { parseAddress } from '../../server/config/address.ts'
import { loadConfig } from '../../server/config/load-config.ts'
import { replicationOf } from '../../server/config/replicas-setting.ts'
import type { Config } from '../../server/config/schema.ts'
import { imageEnvironment, imageTools } from './image-file.ts'
import { readOnlyYaml, YamlNode } from './yaml-document.ts'

const compose = readOnlyYaml('docker-compose.yml')
const services = compose.at('services')
const nodeNames = services.keys.filter((name) => name.startsWith('n'))
const regional = readOnlyYaml('docker-compose.regions.yml')
const secure = readOnlyYaml('docker-compose.secure.yml')
const regionalNames = regional.at('services').keys
const serviceOf = (name: string) =>
  (regionalNames.includes(name) ? regional : compose).at('services', name)
const otherNames = services.keys.filter((name) => !nodeNames.includes(name))
/** The nodes that start without a profile. */
const founders = nodeNames.slice(0, 5)
const firstPort = 8801
const publish = '$' + '{PUBLISH_ADDRESS:-127.0.0.1}'

/** Parses the settings of a node. Throws on unknown settings. */
function configOf(name: string, shell: Readonly<Record<string, string>> = {}): Config {
  const written = JSON.stringify(serviceOf(name).at('environment').record)
  const own = JSON.parse(
    written.replaceAll(
      /\$\{(\w+):-(.*?)\}/g,
      (_, variable, fallback) => shell[variable] ?? fallback
    )
  )
  const { NODE_ENV, ...fromImage } = imageEnvironment
  return loadConfig({
    flags: {},
    env: { ...fromImage, ...own },
    readFile: () =>
      readFileSync(join(import.meta.dirname, '../../deploy/secrets/published-secret'), 'utf8')
  })
}

const configs = nodeNames.map((name) => configOf(name))

test('the five founders are the seeds of every node', () => {
  assert.deepEqual(nodeNames, ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'])
  for (const [index, config] of configs.entries()) {
    const name = nodeNames[index] ?? ''
    assert.equal(config.node.id, name)
    assert.equal(services.at(name, 'hostname').text, name)
    assert.equal(config.cluster.expectedNodes, founders.length)
    const { port } = parseAddress(config.node.peer)
    assert.deepEqual(
      config.seeds,
      founders.map((seed) => `${seed}:${port}`)
    )
  }
})

test('the nodes of both clusters hold equal shares of the ring', () => {
  const claimantOf = (name: string, id = name) => ({ ...configOf(name).node, id, host: id })
  for (const names of [founders, regionalNames]) {
    const { cluster, replication } = configOf(names[0] ?? '')
    let members = names.map((name) => claimantOf(name))
    let former: typeof members = []
    let table = Array.from({ length: cluster.partitions }, (): string[] => [])
    // Copies of n6 join the first cluster, one after the other.
    for (let extras = 0; extras <= (names === founders ? 4 : 0); extras++) {
      const next = { members, replication: replicationOf(replication) }
      table = rebalance(table, next, new Map(), former)
      const copies = members.map(({ id }) => table.filter((ids) => ids.includes(id)).length)
      assert.ok(Math.max(...copies) - Math.min(...copies) <= 1, `the nodes hold ${copies} copies`)
      former = members
      members = [...members, claimantOf('n6', `n${6 + extras}`)]
    }
  }
})

test('HINTS=false turns off hinted handoff on every node', () => {
  for (const name of nodeNames) {
    assert.equal(configOf(name).hints.enabled, true)
    assert.equal(configOf(name, { HINTS: 'false' }).hints.enabled, false)
  }
})

test('REPAIR_RATE limits repair on every node, which otherwise has the default limit', () => {
  const rateOf = ({ repair }: Config) => repair.maxBytesPerSecond
  for (const name of nodeNames) {
    assert.equal(rateOf(configOf(name)), rateOf(configOf('eu1')))
    assert.equal(rateOf(configOf(name, { REPAIR_RATE: '1KiB' })), 1024)
  }
})

test('the sixth node starts on demand and joins by itself', () => {
  assert.deepEqual(services.at('n6', 'profiles').texts, ['n6'])
  assert.equal(configOf('n6').cluster.autoJoin, true)
})

test('the file for regions has a separate cluster with three copies in each of two regions', () => {
  assert.deepEqual(regional.at('x-node').value, compose.at('x-node').value)
  assert.deepEqual(regional.at('secrets').value, compose.at('secrets').value)
  assert.equal(regionalNames.length, 6)
  for (const name of regionalNames) {
    const { node, cluster, replication, seeds } = configOf(name)
    assert.deepEqual([node.id, node.region], [name, name.slice(0, 2)])
    assert.deepEqual({ ...replication.regions }, { eu: 3, us: 3 })
    assert.deepEqual([replication.r, replication.w], ['local_quorum', 'local_quorum'])
    assert.deepEqual([cluster.expectedNodes, seeds], [6, ['eu1:9801', 'us1:9801']])
    assert.notEqual(cluster.name, configOf('n1').cluster.name)
    assert.deepEqual(serviceOf(name).at('volumes').texts, [
      `${name}:${node.data}`,
      'backups:/backups'
    ])
    assert.ok(regional.at('volumes').keys.includes(name))
  }
  const ports = [...nodeNames, ...regionalNames].flatMap(
    (name) => serviceOf(name).at('ports').texts
  )
  assert.equal(new Set(ports).size, ports.length)
  assert.ok(ports.every((port) => port.startsWith(publish)))
})

test('HTTP and Redis are published on consecutive loopback ports', () => {
  for (const [index, config] of configs.entries()) {
    const { port } = parseAddress(config.node.http)
    assert.deepEqual(services.at(nodeNames[index] ?? '', 'ports').texts, [
      `${publish}:${firstPort + index}:${port}`,
      `${publish}:${6381 + index}:6379`
    ])
    assert.equal(config.redis.advertise, `127.0.0.1:${6381 + index}`)
  }
})

test('the open files serve an address other than loopback only if they are told so', () => {
  for (const name of [...nodeNames, ...regionalNames]) {
    for (const PUBLISH_ADDRESS of ['0.0.0.0', '10.0.0.1', '[::]']) {
      assert.throws(() => configOf(name, { PUBLISH_ADDRESS }), /any client could read/)
      const told = { PUBLISH_ADDRESS, ANNEAL_HTTP__AUTH__OPEN: 'true' }
      assert.equal(configOf(name, told).http.auth.open, true)
    }
    for (const PUBLISH_ADDRESS of ['127.0.0.2', '[::1]'])
      assert.equal(configOf(name, { PUBLISH_ADDRESS }).http.auth.open, false)
  }
})

test('publishing the nodes does not publish the monitoring, which has no login', () => {
  const own = '$' + '{MONITORING_ADDRESS:-127.0.0.1}'
  for (const name of otherNames) {
    for (const port of services.at(name, 'ports').texts) assert.ok(port.startsWith(own), port)
  }
})

test('the grace period covers the drain, and the file limit covers the connections', () => {
  for (const [index, config] of configs.entries()) {
    const service = services.at(nodeNames[index] ?? '')
    const graceSeconds = Number.parseInt(service.at('stop_grace_period').text, 10)
    assert.ok(graceSeconds * 1000 >= 2 * config.http.drainMs)
    const files = service.at('ulimits', 'nofile', 'hard').number
    assert.ok(files > config.limits.maxConnections + 1000)
  }
})

test('every data directory is a volume of its own, and all nodes share another for backups', () => {
  const declared = compose.at('volumes').keys
  for (const [index, config] of configs.entries()) {
    const name = nodeNames[index] ?? ''
    assert.deepEqual(services.at(name, 'volumes').texts, [
      `${name}:${config.node.data}`,
      'backups:/backups'
    ])
    assert.ok(declared.includes(name))
  }
})

test('the secret is passed as a file', () => {
  for (const name of nodeNames) {
    const [secret] = services.at(name, 'secrets').texts
    const { ANNEAL_CLUSTER_SECRET_FILE: path } = services.at(name, 'environment').record
    assert.equal(path, `/run/secrets/${secret}`)
  }
  const file = /:-(.+)\}$/.exec(compose.at('secrets', 'cluster_secret', 'file').text)?.[1]
  assert.ok(
    existsSync(join(import.meta.dirname, '../..', file ?? 'none')),
    'a fresh clone starts without preparation'
  )
})

test('containers have minimal privileges and bounded memory and logs', () => {
  for (const service of [...services.keys, ...regionalNames].map(serviceOf)) {
    assert.deepEqual(service.at('cap_drop').texts, ['ALL'])
    assert.deepEqual(service.at('security_opt').texts, ['no-new-privileges:true'])
    assert.match(service.at('mem_limit').text, /^\d+[mg]$/)
    assert.equal(service.at('restart').text, 'unless-stopped')
    assert.deepEqual(service.at('logging', 'options').keys, ['max-size', 'max-file'])
  }
  for (const name of nodeNames) assert.equal(services.at(name, 'read_only').value, true)
})

test('the health check asks once for readiness, with a small program of the image', () => {
  const healthcheck = compose.at('x-node', 'healthcheck')
  const [kind, program, ...args] = healthcheck.at('test').texts
  assert.deepEqual([kind, program], ['CMD', 'wget'])
  assert.ok(imageTools.includes('wget'))
  assert.equal(args.at(-1), 'http://127.0.0.1:8801/readyz')
  // Docker passes the proxy of its client to every container.
  for (const option of ['--no-proxy', '--tries=1']) assert.ok(args.includes(option), option)
  for (const name of [...nodeNames, ...regionalNames]) {
    assert.deepEqual(serviceOf(name).at('healthcheck').value, healthcheck.value)
  }
  const secured = secure.at('services', 'n1', 'healthcheck', 'test').texts
  assert.deepEqual(secured.slice(0, -2), healthcheck.at('test').texts.slice(0, -1))
})

test('one service builds each image, and comes before the others, which do not pull it', () => {
  for (const file of [compose, regional, secure]) {
    const all = file.at('services').keys.map((name) => {
      const own = file.at('services', name)
      const base = own.at('extends').value ? services.at(own.at('extends', 'service').text) : own
      return new YamlNode(Object.assign({}, base.value, own.value), own.path)
    })
    const ours = all.filter((service) => service.at('image').text.includes('anneal:local'))
    const byImage = Map.groupBy(ours, (service) => service.at('image').text)
    assert.notEqual(byImage.size, 0)
    for (const [builder, ...users] of byImage.values()) {
      assert.equal(builder?.at('build', 'dockerfile').text, 'deploy/Dockerfile')
      assert.equal(builder.at('profiles').value, undefined)
      for (const user of users) {
        assert.equal(user.at('build').value, undefined, user.path)
        assert.equal(user.at('pull_policy').text, 'never')
      }
    }
  }
})

test('auxiliary services start on demand, from pinned images', () => {
  for (const service of otherNames.map((name): YamlNode => services.at(name))) {
    assert.deepEqual(service.at('profiles').texts, ['monitoring'])
    assert.match(service.at('image').text, /:v?\d+\.\d+\.\d+$/)
  }
  assert.ok(founders.every((name) => services.at(name, 'profiles').value === undefined))
})

test('Prometheus scrapes every node', () => {
  const jobs = readOnlyYaml('deploy/prometheus/prometheus.yml').at('scrape_configs').list
  const job = jobs.find((candidate) => candidate.at('job_name').value === 'anneal')
  const targets = job?.at('static_configs').list.flatMap((group) => group.at('targets').texts)
  assert.deepEqual(
    targets?.toSorted(),
    founders.map((name) => `${name}:8801`)
  )
  assert.deepEqual(job?.at('dns_sd_configs', 0, 'names').texts, nodeNames.slice(founders.length))
})
