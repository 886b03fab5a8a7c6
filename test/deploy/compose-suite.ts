import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { after, before, describe, test } from 'node:test'
import type { MembershipStatus } from '../../client/index.ts'
import { totalLength } from '../../core/bytes.ts'
import { codeBlocks, commandsOf } from '../docs/code-blocks.ts'
import { ComposeCluster, image, type NodeId, nodeIds, sixNodeIds } from './compose-cluster.ts'
import { runCommand } from './container-command.ts'

const imageBytesMax = 200_000_000
const healthyMs = 60_000
const healedMs = 60_000
const recoveredMs = 180_000
const others = nodeIds.filter((id) => id !== 'n3')

/** Declares the suite for one Compose command. The tests depend on their order. */
export function composeSuite(command: readonly string[], version: string): void {
  describe(`${command.join(' ')} ${version}`, () => {
    const cluster = new ComposeCluster(command, `anneal-test-${randomBytes(4).toString('hex')}`)

    before(() => cluster.run('build', '--quiet'))
    after(() => cluster.remove())

    startupTests(cluster)
    recoveryTests(cluster)
    backupTests(cluster)
    growthTests(cluster)
    overloadTest(cluster)
    cloneTest(cluster)
    secureTest(cluster)

    test('removal leaves no container, volume or network', async () => {
      await cluster.remove()
      const filter = `label=com.docker.compose.project=${cluster.project}`
      for (const kind of ['container', 'volume', 'network']) {
        const all = kind === 'container' ? ['--all'] : []
        const list = ['docker', kind, 'ls', '--quiet', ...all, '--filter', filter]
        assert.equal(await runCommand(list), '', kind)
      }
    })
  })
}

function startupTests(cluster: ComposeCluster): void {
  test('the image is small and runs as a numeric user', async () => {
    const format = '{{.Size}} {{.Config.User}}'
    const [size, user] = (await runCommand(['docker', 'image', 'inspect', '-f', format, image]))
      .trim()
      .split(' ')
    assert.ok(Number(size) < imageBytesMax, `${size} bytes`)
    assert.equal(user, '1000:1000')
  })

  test('a missing secret file prevents the start, and the error names it', async () => {
    cluster.secretFile = '/nowhere/cluster-secret'
    const { code, stdout, stderr } = await cluster.try('up', '--detach')
    assert.notEqual(code, 0)
    assert.match(`${stdout}${stderr}`, /\/nowhere\/cluster-secret/)
    await cluster.try('down', '--volumes')
  })

  test('`up` builds a missing image, and five nodes with default settings are healthy within a minute', async (t) => {
    cluster.secretFile = null
    await runCommand(['docker', 'image', 'rm', '--no-prune', image])
    await cluster.run('up', '--detach')
    t.diagnostic(`${await cluster.untilHealthy(nodeIds, healthyMs)} s`)
  })

  test('a container has no privileges and a read-only file system', async () => {
    const script = `
        const { readFileSync, writeFileSync } = require('node:fs')
        const status = readFileSync('/proc/self/status', 'utf8')
        const field = (name) => status.match(new RegExp(name + ':\\\\s+(\\\\S+)'))[1]
        let refusal = 'none'
        try { writeFileSync('/app/file', '') } catch ({ code }) { refusal = code }
        console.log(process.getuid(), field('CapBnd'), field('NoNewPrivs'), refusal)`
    const [user, capabilities, noNewPrivileges, refusal] = (await cluster.evaluate('n1', script))
      .trim()
      .split(' ')
    assert.equal(user, '1000')
    assert.equal(Number.parseInt(capabilities ?? '', 16), 0)
    assert.equal(noNewPrivileges, '1')
    assert.equal(refusal, 'EROFS')
  })
}

function recoveryTests(cluster: ComposeCluster): void {
  const data = new KnownData(cluster)

  test('a value put on one node can be read from all', async () => {
    for (let key = 0; key < 10; key++) await data.put('n1', `key-${key}`)
    for (const id of nodeIds) await data.expect(id)
  })

  test('a killed node that lost its volume recovers its data', async () => {
    await runCommand(['docker', 'kill', await cluster.container('n3')])
    await cluster.run('rm', '--force', 'n3')
    await runCommand(['docker', 'volume', 'rm', cluster.volume('n3')])
    await data.put('n1', 'while n3 was dead')
    await cluster.run('up', '--detach', 'n3')
    await cluster.untilHealthy(nodeIds, healthyMs)
    await data.expectHealed()
  })

  test('a disconnected node is marked down and rejoins', async () => {
    const container = await cluster.container('n3')
    await runCommand(['docker', 'network', 'disconnect', cluster.network, container])
    await cluster.until('n1', '/admin/status', sees('n3', false), healedMs)
    await data.put('n1', 'while n3 was cut off')
    // Peers need the alias to resolve the node's name.
    const connect = ['docker', 'network', 'connect', '--alias', 'n3']
    await runCommand([...connect, cluster.network, container])
    for (const id of others) {
      await cluster.until(id, '/admin/status', sees('n3', true), healedMs)
    }
    await data.expectHealed()
    for (const id of nodeIds) await data.expect(id)
  })

  test('the data survives a graceful restart of the cluster', async () => {
    await cluster.run('stop')
    for (const id of nodeIds) assert.equal(await cluster.inspect(id, '{{.State.ExitCode}}'), '0')
    await cluster.run('start')
    await cluster.untilHealthy(nodeIds, healthyMs)
    for (const id of nodeIds) await data.expect(id)
  })
}

function backupTests(cluster: ComposeCluster): void {
  const backUp = (target: string) =>
    cluster.try('exec', '-T', 'n1', 'anneal', 'backup', 'create', target)

  test('the commands of the guide bring the data back after `down --volumes`', async () => {
    const data = new KnownData(cluster)
    for (let key = 0; key < 100; key++) await data.put('n1', `saved-${key}`)
    const clusterId = async () =>
      (await fetch(cluster.url('n1', '/livez'))).headers.get('x-cluster-id')
    const before = await clusterId()
    await cluster.runLines(linesOfGuide('Back up and restore'))
    assert.notEqual(await clusterId(), before)
    await data.expect('n4')
  })

  test('a target outside the volumes gets advice for a container, and one among the data is refused', async () => {
    const refused = await backUp('/mnt/backups')
    assert.equal(refused.code, 1)
    assert.match(refused.stderr, /mounted volume/)
    assert.doesNotMatch(refused.stderr, /systemd/)
    const amongData = await backUp('/var/lib/anneal/backups')
    assert.equal(amongData.code, 1)
    assert.match(amongData.stderr, /inside a node's data directory/)
  })
}

function growthTests(cluster: ComposeCluster): void {
  const data = new KnownData(cluster)
  const expectScraped = async (ids: readonly NodeId[]) => {
    const instances = ids.map((id) => `${id}:8801`)
    await cluster.untilScraped('up{job="anneal"} == 1', instances, healedMs)
    await cluster.untilScraped('up{job="anneal"}', instances, healedMs)
  }

  test('Prometheus has five targets, and all are up', async () => {
    await cluster.run('up', '--detach', 'prometheus')
    await expectScraped(nodeIds)
  })

  test('the commands of the guide add a sixth node, which Prometheus scrapes', async () => {
    for (let key = 0; key < 100; key++) await data.put('n1', `before-n6-${key}`)
    await cluster.runLines(linesOfGuide('Add a node'))
    cluster.profiles = ['n6']
    await cluster.until('n1', '/admin/topology', isSettledWith(6), recoveredMs)
    await data.expect('n6')
    await expectScraped(sixNodeIds)
  })

  test('all six nodes return in new containers', async () => {
    const containers = () => Promise.all(sixNodeIds.map((id) => cluster.container(id)))
    const before = await containers()
    await cluster.run('up', '--detach', '--force-recreate', ...sixNodeIds)
    assert.ok(new Set(before).isDisjointFrom(new Set(await containers())))
    for (const id of sixNodeIds) await cluster.until(id, '/admin/status', isHealthy, recoveredMs)
    await data.put('n6', 'after the recreation')
    for (const id of sixNodeIds) await data.expect(id)
    await expectScraped(sixNodeIds)
  })

  test('the commands of the guide remove the sixth node', async () => {
    await cluster.runLines(linesOfGuide('Remove a node'))
    cluster.profiles = []
    await cluster.until('n1', '/admin/topology', isSettledWith(5), recoveredMs)
    await cluster.until('n1', '/admin/status', isHealthy, recoveredMs)
    await data.expect('n2')
    await expectScraped(nodeIds)
  })
}

/** Whether `/admin/topology` shows this many members, and no change. */
function isSettledWith(count: number): (status: number, body: string) => boolean {
  return (status, body) => {
    if (status !== 200) return false
    const { change, members }: MembershipStatus = JSON.parse(body)
    return change === null && members.filter(({ waiting }) => !waiting).length === count
  }
}

function overloadTest(cluster: ComposeCluster): void {
  // The clients offer twice the container's memory at once.
  const clients = 2000
  const filler = randomBytes(1_000_000)
  const urlOf = (id: NodeId, key: number) => cluster.url(id, `/kv/overload/${key}`)
  const partsOf = (key: number) => [Buffer.from(`${key} `), filler]

  test('an overloaded node refuses requests, stays within its memory limit and recovers', async (t) => {
    const life = '{{.State.StartedAt}} {{.RestartCount}} {{.State.OOMKilled}} {{.State.Running}}'
    const lives = () => Promise.all(nodeIds.map((id) => cluster.inspect(id, life)))
    const before = await lives()
    assert.ok(
      clients * filler.length > 1.8 * Number(await cluster.inspect('n1', '{{.HostConfig.Memory}}'))
    )

    const put = async (key: number) => ({
      key,
      outcome: await upload(urlOf('n1', key), partsOf(key))
    })
    const puts = await Promise.all(Array.from({ length: clients }, (_, key) => put(key)))
    const byOutcome = Map.groupBy(puts, ({ outcome }) => outcome)
    for (const [outcome, { length }] of byOutcome) t.diagnostic(`${outcome}: ${length}`)
    assert.deepEqual(await lives(), before)
    assert.ok(byOutcome.has('written') && byOutcome.has('503 overloaded'))

    await cluster.until('n1', '/admin/status', isHealthy, recoveredMs)
    assert.equal((await put(clients)).outcome, 'written')
    for (const { key } of byOutcome.get('written') ?? []) {
      const answer = await fetch(urlOf('n2', key))
      const value = Buffer.from(await answer.arrayBuffer())
      assert.ok(value.equals(Buffer.concat(partsOf(key))), `key ${key}: ${answer.status}`)
    }
    assert.deepEqual(await lives(), before)
  })
}

/** Puts a value and describes the outcome. `fetch` would copy each body, and be slower than the node. */
async function upload(url: string, parts: readonly Buffer[]): Promise<string> {
  const headers = { 'content-length': totalLength(parts) }
  try {
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      const sending = request(url, { method: 'PUT', headers }, resolve).on('error', reject)
      for (const part of parts) sending.write(part)
      sending.end()
    })
    const body = await text(answer)
    return answer.statusCode === 204 ? 'written' : `${answer.statusCode} ${JSON.parse(body).code}`
  } catch (thrown) {
    return String(thrown)
  }
}

/** Replaces the five nodes with three, because a clone needs a twin. */
function cloneTest(cluster: ComposeCluster): void {
  test('the commands of the guide clone a node', async () => {
    const three = ['n1', 'n2', 'n3'] as const
    await cluster.remove()
    cluster.overrideFile = join(import.meta.dirname, 'three-nodes.yml')
    await cluster.run('up', '--detach', ...three)
    await cluster.untilHealthy(three, healthyMs)
    const data = new KnownData(cluster)
    for (let key = 0; key < 100; key++) await data.put('n1', `key-${key}`)
    await data.expectHealed()

    await cluster.runLines(linesOfGuide('Clone a node'))
    await cluster.until('n3', '/admin/status', isHealthy, recoveredMs)
    await data.expectHealed()
    const metrics = await (await fetch(cluster.url('n3', '/metrics'))).text()
    assert.match(metrics, /^# TYPE anneal_repair_rows_received_total /m)
    assert.doesNotMatch(
      metrics,
      /^anneal_repair_rows_received_total\S* [1-9]\d/m,
      'repair filled n3'
    )
    await cluster.run('stop', 'n1')
    await data.expect('n3')
  })
}

/** Replaces the cluster with that of docker-compose.secure.yml. */
function secureTest(cluster: ComposeCluster): void {
  test('the nodes with TLS and tokens become healthy', async () => {
    await cluster.remove()
    cluster.overrideFile = null
    cluster.file = 'docker-compose.secure.yml'
    await cluster.run('up', '--detach')
    await cluster.untilHealthy(nodeIds, healthyMs)
    assert.match(await cluster.inspect('n1', '{{.Config.Healthcheck.Test}}'), /https:/)
    await cluster.run('exec', '-T', 'n1', 'anneal', 'token', 'create', 'shop')
  })
}

/** Returns the first block of a section of the Compose guide. */
function linesOfGuide(heading: string): readonly string[] {
  const page = readFileSync(
    join(import.meta.dirname, '../../docs/how-to/run-with-compose.md'),
    'utf8'
  )
  const [block] = codeBlocks(page.split(`\n## ${heading}\n`)[1] ?? '')
  assert.ok(block !== undefined, `the guide has commands under "${heading}"`)
  return commandsOf(block).map(({ text }) => text)
}

function isHealthy(status: number, body: string): boolean {
  return status === 200 && JSON.parse(body).overview?.health.state === 'healthy'
}

/** Tracks acknowledged writes and checks that the cluster still has them. */
class KnownData {
  readonly #cluster: ComposeCluster
  readonly #keys: string[] = []

  constructor(cluster: ComposeCluster) {
    this.#cluster = cluster
  }

  async put(id: NodeId, key: string): Promise<void> {
    const answer = await fetch(this.#cluster.url(id, pathOf(key)), { method: 'PUT', body: key })
    assert.equal(answer.status, 204, await answer.text())
    this.#keys.push(key)
  }

  async expect(id: NodeId): Promise<void> {
    for (const key of this.#keys) {
      const answer = await fetch(this.#cluster.url(id, pathOf(key)))
      assert.deepEqual([answer.status, await answer.text()], [200, key], `${key} from ${id}`)
    }
  }

  /** Checks that all replicas hold every key. The read itself may repair keys before anti-entropy does. */
  async expectHealed(): Promise<void> {
    const isWhole = (status: number, body: string) =>
      status === 200 && !/"state":"(?!ok")/.test(body.slice(body.indexOf('"replicas"')))
    for (const key of this.#keys) {
      await this.#cluster.until('n3', `${pathOf(key)}?r=all`, (status) => status === 200, healedMs)
      await this.#cluster.until('n3', `/admin${pathOf(key, 'keys')}`, isWhole, healedMs)
    }
  }
}

function pathOf(key: string, area = 'kv'): string {
  return `/${area}/deploy/${encodeURIComponent(key)}`
}

/** Whether `/admin/status` shows the member as up or as down. */
function sees(member: NodeId, isUp: boolean): (status: number, body: string) => boolean {
  return (status, body) => {
    if (status !== 200) return false
    const { cluster } = JSON.parse(body)
    return cluster.members.some(
      ({ id, up }: { readonly id: string; readonly up: boolean }) => id === member && up === isUp
    )
  }
}
