import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { targetOf } from '../../../ring/ring.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { StageRequest } from '../../../server/membership/membership-admin.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { noRepair, ScriptedCluster } from './scripted-cluster.ts'

const mebi = 1024 * 1024
/** Both are below the limit for values. Only the first leaves room for the rows of a membership change. */
const freeBytes = { withReserve: 200 * mebi, withoutReserve: 100 * mebi }
const value = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], sloppy: false }

async function openWithKeys(members: number, settings = noRepair): Promise<ScriptedCluster> {
  const cluster = await ScriptedCluster.open(members, 1, settings)
  for (let i = 0; i < 40; i++) await cluster.put('n1', 'all')
  return cluster
}

/** Leaves these nodes so much space and empties the disks of all others. Waits until the peers know. */
async function setFull(cluster: ScriptedCluster, ids: readonly string[], bytes: number) {
  for (const { id, disk } of cluster.sim.nodes) {
    if (ids.includes(id)) disk.freeBytes = bytes
    else disk.empty()
  }
  await cluster.until(`only ${ids} are full`, () =>
    cluster.running.every(({ id, disk }) => (disk.full !== null) === ids.includes(id))
  )
  await cluster.sim.time.advance(3000)
}

async function assertReadable(cluster: ScriptedCluster, id: string): Promise<void> {
  for (const key of cluster.keys) {
    const read = cluster.node(id).data.get('b', key, { r: 'quorum', sloppy: false })
    assert.equal((await cluster.sim.settle(read)).siblings.length, 1, key)
  }
}

describe('a membership change ends although one member has a full disk', () => {
  const changes: Record<string, StageRequest> = {
    'another node joins': { join: ['n5'] },
    'the full member leaves': { leave: ['n2'] },
    'the full member is replaced': { replace: { n2: 'n5' } },
    'the full member is removed': { remove: ['n2'] }
  }
  for (const [name, steps] of Object.entries(changes)) {
    it(name, async () => {
      const cluster = await openWithKeys(4, [])
      await setFull(cluster, ['n2'], freeBytes.withoutReserve)
      for (let i = 0; i < 40; i++) await cluster.put('n1')
      await cluster.change('n1', steps)
      if (steps.remove) await cluster.kill('n2')
      await cluster.settled()
      await assertReadable(cluster, 'n1')
      await setFull(cluster, [], 0)
      await cluster.assertComplete()
    })
  }
})

/** Each of three members has refused writes that the other two hold, and then all disks are full. */
async function withFullReplicasThatDiffer(bytes: number): Promise<ScriptedCluster> {
  const cluster = await openWithKeys(3)
  for (const [full, writer] of Object.entries({ n1: 'n2', n2: 'n3', n3: 'n1' })) {
    await setFull(cluster, [full], bytes)
    for (let i = 0; i < 30; i++) await cluster.put(writer)
  }
  await setFull(cluster, ['n1', 'n2', 'n3'], bytes)
  return cluster
}

describe('if all replicas are full and differ, a join', () => {
  it('ends with every write on a majority of the new replicas', async () => {
    const cluster = await withFullReplicasThatDiffer(freeBytes.withReserve)
    await cluster.change('n1', { join: ['n4'] })
    await cluster.settled()
    for (const id of ['n1', 'n2', 'n3', 'n4']) await assertReadable(cluster, id)
  })

  it('names the disks and shows no time left while the reserve is used up', async () => {
    const cluster = await withFullReplicasThatDiffer(freeBytes.withoutReserve)
    await cluster.change('n1', { join: ['n4'] })
    await cluster.untilPhase('joint')
    await cluster.sim.time.advance(20_000)
    for (const id of ['n1', 'n4']) {
      const change = (await cluster.status(id)).change ?? assert.fail()
      assert.equal(change.etaSeconds, null)
      assert.notDeepEqual(change.waitingFor, [])
      for (const { node, reason } of change.waitingFor)
        assert.match(reason, new RegExp(`the disk of node ${node} is nearly full`))
    }
    await setFull(cluster, [], 0)
    await cluster.settled()
    await assertReadable(cluster, 'n4')
  })
})

/** Lets n4 join while a client writes the keys through n1, whose writes reach n4 later than a session's messages. */
async function joinWhileWriting(
  nextKey: (cluster: ScriptedCluster) => string,
  settings: string[] = []
): Promise<void> {
  const cluster = await openWithKeys(3, settings)
  const { sim } = cluster
  sim.network.setLatency('n1', 'n4', { minMs: 500, maxMs: 600 })
  for (const id of ['n2', 'n3']) sim.network.setLatency(id, 'n4', { minMs: 50, maxMs: 90 })
  await cluster.change('n1', { join: ['n4'] })
  let isWriting = true
  const write = async () => {
    const contexts = new Map<string, string>()
    while (isWriting) {
      const key = nextKey(cluster)
      const context = contexts.get(key)
      const request = { ...value, w: 1, ...(context !== undefined && { context }) }
      contexts.set(key, (await cluster.node('n1').data.put('b', key, request)).context)
      await new Promise<void>((resolve) => sim.time.schedule(resolve, 20))
    }
  }
  const client = write()
  const isSettled = () => cluster.running.every(({ id }) => cluster.phaseOf(id) === 'settled')
  assert.ok(await sim.time.runUntil(isSettled, 90_000), 'the join has settled')
  isWriting = false
  await sim.settle(client)
  await assertReadable(cluster, 'n4')
}

/** The first key with the prefix in the first partition that n1 and n4 are to share. */
function sharedKey(cluster: ScriptedCluster, prefix: string): string {
  const { ring } = cluster.node('n1').cluster
  const shared = targetOf(ring).replicas.findIndex(
    (ids) => ids.includes('n1') && ids.includes('n4')
  )
  for (let i = 0; ; i++) {
    const { ringPosition } = keyOf(Buffer.from('b'), Buffer.from(`${prefix} ${i}`))
    if (partitionOf(ringPosition, ring.partitions) === shared) return `${prefix} ${i}`
  }
}

describe('a join ends while a client, faster than a session can fetch,', () => {
  it('overwrites a key', () => joinWhileWriting((cluster) => sharedKey(cluster, 'hot')))

  it('overwrites a key that background repair compares all the time', () =>
    joinWhileWriting((cluster) => sharedKey(cluster, 'hot'), ['repair.intervalMs=1000']))

  it('adds keys to a partition', () => {
    let count = 0
    return joinWhileWriting((cluster) => sharedKey(cluster, `new ${count++}`))
  })
})
