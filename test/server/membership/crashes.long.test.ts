import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { differingPartitions } from '../../../cli/demo/differing-partitions.ts'
import { AnnealClient, type ChangeRequest } from '../../../client/index.ts'
import { ClusterProcess, freePorts } from '../../processes/harness/cluster-process.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { call, get, put, valuesOf } from '../../support/kv-client.ts'
import { treesOf } from '../../support/repair-calls.ts'

/** `ANNEAL_TEST_KILLS=20` runs longer. */
const kills = Number(process.env['ANNEAL_TEST_KILLS'] ?? 4)
const set = ['tombstones.graceMs=0', 'repair.intervalMs=2000']

/** Writes and deletes keys through any node, and remembers the confirmed outcomes. */
class Clients {
  /** Maps a key to its value, or to null if it was deleted. */
  readonly confirmed = new Map<string, string | null>()
  isRunning = true
  #count = 0

  async run(nodes: readonly ServerProcess[]): Promise<void> {
    while (this.isRunning) {
      const number = this.#count++
      const { url = '' } = nodes[number % nodes.length] ?? {}
      const path = `/kv/b/key-${number}`
      if ((await put(url, path, path)).status !== 204) await sleep(20)
      else if (number % 7 > 0) this.confirmed.set(path, path)
      else if ((await call(url, path, { method: 'DELETE' })).status === 204)
        this.confirmed.set(path, null)
    }
  }
}

test('changes end by themselves although nodes are killed in the middle, and lose nothing', async (t) => {
  const cluster = await ClusterProcess.start({ nodes: 4, set })
  const [http = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const data = join(cluster.directory, 'n5')
  const settings = { id: 'n5', data, http, peer, seeds: cluster.seeds }
  const fifth = new ServerProcess({ ...settings, set: [...set, 'cluster.partitions=16'] })
  const nodes = [...cluster.nodes, fifth]
  const clients = new Clients()
  t.after(async () => {
    clients.isRunning = false
    await fifth.end('SIGKILL')
    await cluster.stop()
  })
  const first = cluster.node(1)
  const admin = new AnnealClient({ nodes: [first.url], timeoutMs: 60_000 })
  await put(first.url, '/kv/b/first', 'seals the cluster')
  await fifth.start()
  const writing = clients.run(nodes)
  const requests: ChangeRequest[] = [
    { join: ['n5'] },
    { leave: ['n2'] },
    { join: ['n2'], leave: ['n3'] },
    { join: ['n3'], leave: ['n5'] }
  ]
  for (let round = 0; round < kills; round++) {
    await admin.stageChange(requests[round % requests.length] ?? {})
    await admin.commitChange((await admin.planChange()).digest, { force: true })
    const [victim = first, delayMs] = [
      nodes[Math.floor(Math.random() * nodes.length)],
      Math.random() * 2500
    ]
    await sleep(delayMs)
    t.diagnostic(`killing ${victim.id} after ${Math.round(delayMs)} ms`)
    await victim.end('SIGKILL')
    await victim.start()
    await first.until(
      'has ended the change',
      async () => (await admin.membership()).change === null
    )
  }
  clients.isRunning = false
  await writing

  await first.until('has equal replicas and no other copies', async () => {
    const trees = (await Promise.all(nodes.map((node) => treesOf(node)))).flat()
    return trees.length === 3 * 16 && differingPartitions(trees).length === 0
  })
  assert.ok(clients.confirmed.size > kills)
  for (const [path, value] of clients.confirmed) {
    assert.deepEqual(valuesOf(await get(first.url, path)), value === null ? [] : [value], path)
  }
  const { history } = await admin.membership()
  assert.deepEqual(
    history.map(({ outcome }) => outcome),
    Array(kills).fill('completed')
  )
})
