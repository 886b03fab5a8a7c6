import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { ClusterProcess, membersOf } from '../../processes/harness/cluster-process.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { type LogLine, ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, get, put } from '../../support/kv-client.ts'
import { repairFrom } from '../../support/repair-calls.ts'

let cluster: ClusterProcess

before(async () => {
  const set = ['replication.n=2', 'cluster.secret=one']
  cluster = await ClusterProcess.start({ nodes: 2, partitions: 256, set })
})

after(() => cluster?.stop())

const same = ['cluster.secret=one', 'replication.n=2']

interface Intruder {
  readonly what: string
  readonly id?: string
  readonly set: readonly string[]
  readonly code: string
  /** The text of the refusal on both sides. */
  readonly says: RegExp
}

const intruders: readonly Intruder[] = [
  {
    what: 'another secret',
    set: ['replication.n=2', 'cluster.secret=two'],
    code: 'secret',
    says: /secret of node .* is not the secret of the node that it dialed.*cluster\.secret/
  },
  {
    what: 'another cluster name',
    set: [...same, 'cluster.name=other'],
    code: 'cluster_name',
    says: /"other".*"anneal".*cluster\.name/
  },
  {
    what: 'another number of partitions',
    set: [...same, 'cluster.partitions=64'],
    code: 'partitions',
    says: /cluster\.partitions 64.*256/
  },
  {
    what: 'the id of a node that is there',
    id: 'n2',
    set: same,
    code: 'same_id',
    says: /two nodes with the id n2/
  }
]

function refusals(log: readonly LogLine[], code: string, from: number): readonly LogLine[] {
  return log.slice(from).filter((line) => line.msg === 'peer refused' && line['code'] === code)
}

for (const { what, id = 'intruder', set, code, says } of intruders) {
  test(`a node with ${what} is refused, and both sides say why`, async () => {
    const [http = 0, peer = 0] = await freePorts(2)
    const { nodes } = cluster
    const from = nodes.map((node) => node.log.length)
    const membersBefore = await Promise.all(nodes.map(membersOf))
    const intruder = new ServerProcess({
      id,
      data: join(cluster.directory, `${code}-intruder`),
      http: `127.0.0.1:${http}`,
      peer: `127.0.0.1:${peer}`,
      seeds: cluster.seeds,
      set
    })
    try {
      intruder.spawn()
      await intruder.logged(/^serving$/)
      const said = () => refusals(intruder.log, code, 0)
      await intruder.until('said that it was refused', () => said().length > 0)
      for (const line of said()) assert.match(String(line['detail']), says)
      for (const [index, node] of nodes.entries()) {
        const heard = () => refusals(node.log, code, from[index] ?? 0)
        await node.until(`said that it refused ${what}`, () => heard().length > 0)
        for (const line of heard()) assert.match(String(line['detail']), says)
      }
      assert.equal(await intruder.isReady(), false)
      assert.deepEqual(idsOf(await membersOf(intruder)), [id])
      const status = await runAnneal(['status', '--node', intruder.url])
      assert.match(status.stdout.toString(), says)
      assert.equal(status.exitCode, 3, 'a cluster that others refuse is not healthy')
      for (const [index, node] of nodes.entries()) {
        assert.deepEqual(await membersOf(node), membersBefore[index])
        assert.ok(await node.isReady())
        const perMinute = refusals(node.log, code, from[index] ?? 0).length
        assert.ok(perMinute <= 2, `${node.id} logged ${perMinute} refusals of one node`)
      }
      const path = `/kv/refusals/${code}`
      const written = await put(cluster.node(1).url, path, what)
      assert.equal(written.status, 204, describe(written))
      assert.equal((await get(cluster.node(2).url, path)).body.toString(), what)
    } finally {
      await intruder.end('SIGKILL')
    }
  })
}

test('a refusal is no longer reported once the other node is gone', async (t) => {
  const ports = (await freePorts(4)).map((port) => `127.0.0.1:${port}`)
  const [http = '', peer = '', otherHttp = '', otherPeer = ''] = ports
  const alone = { seeds: [], set: ['cluster.name=other'] }
  const data = (id: string) => join(cluster.directory, id)
  const other = new ServerProcess({
    ...{ id: 'other', data: data('other'), http: otherHttp, peer: otherPeer },
    ...alone
  })
  const seeking = { id: 'seeking', data: data('seeking'), http, peer, seeds: [otherPeer] }
  const node = new ServerProcess(seeking)
  t.after(() => Promise.all([other.end('SIGKILL'), node.end('SIGKILL')]))
  node.spawn()
  await Promise.all([other.start(), node.logged(/^serving$/)])
  const refused = async () => {
    const answer = await fetch(`${node.url}/admin/status`)
    const { cluster } = (await answer.json()) as { cluster: { refused: readonly object[] } }
    return cluster.refused.length
  }
  await node.until('says that it is refused', async () => (await refused()) === 1)
  await other.end('SIGKILL')
  await node.until('no longer reports the refusal', async () => (await refused()) === 0)
})

test('a node that lost its directory comes back under its id once the old process is gone', async () => {
  const node = cluster.node(2)
  // After a repair, the node with the empty disk serves no reads until it has the data again.
  assert.equal((await repairFrom(node)).state, 'done')
  await node.end('SIGKILL')
  const data = join(cluster.directory, 'new-disk')
  const replacement = new ServerProcess({ ...node.settings, data })
  try {
    await replacement.start()
    await replacement.until('sees n1 up', async () =>
      (await membersOf(replacement)).every(({ up }) => up)
    )
    const readAll = () => get(replacement.url, '/kv/refusals/secret?r=all')
    let read = await readAll()
    await replacement.until('gives the value back', async () => {
      assert.notEqual(read.status, 404, describe(read))
      if (read.status === 503) read = await readAll()
      return read.status !== 503
    })
    assert.equal(read.body.toString(), 'another secret', describe(read))
  } finally {
    await replacement.end('SIGKILL')
  }
})

function idsOf(members: readonly { readonly id: string }[]): readonly string[] {
  return members.map(({ id }) => id)
}
