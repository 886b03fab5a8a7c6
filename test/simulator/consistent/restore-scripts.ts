import assert from 'node:assert/strict'
import { dropBucket } from '../../../server/data/change-bucket.ts'
import { ballotAt, writesPerTermMax } from '../../../storage/versions/acceptance.ts'
import { Watcher } from '../workload/watcher.ts'
import type { DiskImage } from '../world/sim-disk.ts'
import type { Script, Stage } from './stage.ts'

// A restore takes writes back, so these scripts bypass the histories, which must be linearizable.

const bucket = 'consistent'
const dayMs = 24 * 3600 * 1000
const requestOf = (text: string) => ({
  contentType: 'text/plain',
  meta: [],
  value: Buffer.from(text)
})

/** Writes `k`, and resolves with its revision. */
async function put(s: Stage, name: string, text: string): Promise<bigint> {
  const written = s.node(name).data.put(bucket, s.k.name, requestOf(text))
  const { revision = 0n } = await s.cluster.sim
    .settle(written)
    .catch((error) => assert.fail(String(error)))
  await s.wait(300)
  return revision
}

/** Resolves with the value of `k`, or with "refused". */
function get(s: Stage, name: string): Promise<string> {
  const read = s.node(name).data.get(bucket, s.k.name, {})
  return s.cluster.sim.settle(
    read.then(
      ({ siblings }) => Buffer.from(siblings[0]?.value ?? []).toString(),
      () => 'refused'
    )
  )
}

const copiesOf = (s: Stage, names: string) =>
  new Map([...names].map((name) => [name, s.host(name).disk.copy()]))
const emptyDisks = (names: string) => new Map([...names].map((name) => [name, new Map()]))

/** Crashes the nodes together, and starts them on these disks. A node cannot tell a `snapshot` from its own disk. */
async function restore(
  s: Stage,
  disks: ReadonlyMap<string, DiskImage>,
  kind: 'copy' | 'snapshot' = 'copy'
) {
  for (const name of disks.keys()) s.host(name).crash()
  await s.wait(100)
  for (const [name, disk] of disks) {
    if (kind === 'copy') s.host(name).replaceDisk(disk)
    else s.host(name).disk.replace(disk)
    void s.host(name).start()
  }
  s.connect('ABCDE')
  await s.wait(8000)
}

async function watch(s: Stage, name: string, watcher = new Watcher(bucket)): Promise<Watcher> {
  watcher.connect(s.node(name))
  await s.cluster.until(
    'the watch begins or ends',
    () => watcher.isSynced || watcher.ending !== null
  )
  return watcher
}

const resume = async (s: Stage, name: string, watcher: Watcher) =>
  (await watch(s, name, watcher)).ending?.code ?? 'resumed'

const recover = (s: Stage, name: string) =>
  s.cluster.sim.settle(s.node(name).membership.recover({ force: true }))

const timed = (play: Script['play'], replicas = 3): Script => ({
  hasTimedBallots: true,
  replicas,
  play
})

/** Copies one node after the other, and restores the same copies twice. */
const copiesInTurn = (names: string) =>
  timed(async (s) => {
    const copies = new Map<string, DiskImage>()
    for (const name of names) {
      await put(s, 'A', `before ${name}`)
      copies.set(name, s.host(name).disk.copy())
      await s.restart(name)
      await s.untilSettled()
    }
    let last = await put(s, 'A', 'lost')
    for (let round = 0; round < 2; round++) {
      const watcher = await watch(s, 'A')
      await restore(s, copies)
      assert.equal(await get(s, 'A'), `before ${names.at(-1)}`)
      assert.equal(await resume(s, 'A', watcher), 'cursor_expired')
      const next = await put(s, 'A', 'lost again')
      assert.ok(next > last, 'the revision grows')
      last = next
    }
  }, names.length)

/** The watcher sees one more write in the same run, which no watermark covers yet. */
const unnoticedRollback = (names: string) =>
  timed(async (s) => {
    await put(s, 'A', 'kept')
    await restore(s, copiesOf(s, names), 'snapshot')
    const watcher = await watch(s, 'A')
    const snapshots = copiesOf(s, names)
    let last = await put(s, 'A', 'lost')
    for (let round = 0; round < 2; round++) {
      await restore(s, snapshots, 'snapshot')
      assert.deepEqual([await get(s, 'A'), s.node('A').eras.current], ['kept', 0])
      assert.equal(await resume(s, 'A', watcher), 'cursor_expired')
      await watch(s, 'A', watcher)
      const next = await put(s, 'A', 'lost again')
      assert.ok(next > last, 'the revision grows')
      last = next
    }
  }, names.length)

/** C keeps its term while A and B go on without it. Then `disaster` takes their write. */
const lostMajority = (disaster: (s: Stage, old: Map<string, DiskImage>) => Promise<void>) =>
  timed(async (s) => {
    const watcher = await watch(s, 'C')
    watcher.disconnect()
    await put(s, 'C', 'kept')
    const old = copiesOf(s, 'AB')
    s.only('AB')
    const lost = await put(s, 'A', 'lost')
    await disaster(s, old)
    assert.equal(await get(s, 'C'), 'refused')
    const unconfirmed = s.cluster.sim.settle(s.node('C').membership.recover({ force: false }))
    await assert.rejects(unconfirmed, /acknowledged writes that reached only n. and n. may be lost/)
    await recover(s, 'B')
    await s.catchUp('ABC')
    assert.equal(await get(s, 'C'), 'kept')
    assert.ok((await put(s, 'C', 'next')) > lost, 'the revision grows')
    assert.equal(await resume(s, 'C', watcher), 'cursor_expired')
    await s.restart('A')
    await s.untilSettled()
    assert.equal(await get(s, 'A'), 'next')
    // The command does not cover the next loss.
    await restore(s, emptyDisks('AB'))
    assert.equal(await get(s, 'C'), 'refused')
  })

/** Schedules for docs/internals/consistent.md#restores. */
export const restoreScripts = {
  'one node serves from its copy': copiesInTurn('A'),
  'three nodes serve from copies of different times': copiesInTurn('ABC'),
  'five nodes serve from copies of different times': copiesInTurn('ABCDE'),
  'clients can tell a rollback that one node cannot': unnoticedRollback('A'),
  'clients can tell a rollback that three nodes cannot': unnoticedRollback('ABC'),
  'two wiped disks wait for a recovery': lostMajority((s) => restore(s, emptyDisks('AB'))),
  'two copies beside an intact disk wait for a recovery': lostMajority(restore),
  'a dead node and a wiped disk wait for a recovery': lostMajority(async (s) => {
    s.host('A').crash()
    await restore(s, emptyDisks('B'))
  }),

  'a partition is not taken for unused because its last disk has missed all writes': timed(
    async (s) => {
      s.only('AB')
      await put(s, 'A', 'lost')
      await restore(s, emptyDisks('AB'))
      assert.equal(await get(s, 'C'), 'refused')
    }
  ),

  'five members with three replicas are restored, and then recovered': {
    members: 5,
    hasTimedBallots: true,
    async play(s) {
      const abstentions = () =>
        s.cluster.running.flatMap(({ repair }) => repair.ballots.catchUps.abstentions)
      const copies = new Map<string, DiskImage>()
      await put(s, 'A', 'kept')
      for (const name of 'ABCDE') {
        copies.set(name, s.host(name).disk.copy())
        await s.restart(name)
        await s.untilSettled()
      }
      // E starts late, and is the only node that knows the last start of D.
      s.host('E').crash()
      await restore(s, new Map([...copies].slice(0, 4)))
      await restore(s, new Map([...copies].slice(4)))
      assert.deepEqual([await get(s, 'E'), abstentions()], ['kept', []])
      s.host('A').crash()
      await restore(s, emptyDisks('B'))
      assert.equal(await get(s, 'E'), 'refused')
      await recover(s, 'E')
      await s.wait(8000)
      assert.deepEqual([await get(s, 'E'), abstentions()], ['kept', []])
    }
  },

  'a copy from the last run waits for a replica that is down': {
    // The two further members give B the table of buckets, so only its vote is in question.
    members: 5,
    async play(s) {
      await put(s, 'A', 'old')
      const copy = copiesOf(s, 'B')
      s.only('AB')
      await put(s, 'A', 'new')
      s.host('A').crash()
      await restore(s, copy)
      await restore(s, copiesOf(s, 'B'), 'snapshot')
      assert.equal(await get(s, 'C'), 'refused')
      await s.restart('A')
      await s.untilSettled()
      assert.deepEqual([await get(s, 'C'), s.node('C').eras.current], ['new', 0])
    }
  },

  'a cursor outlives a power cut, a lost disk and a needless recovery': timed(async (s) => {
    const watcher = await watch(s, 'A')
    await put(s, 'A', 'one')
    await restore(s, copiesOf(s, 'ABC'), 'snapshot')
    assert.equal(await resume(s, 'B', watcher), 'resumed')
    await put(s, 'A', 'two')
    await restore(s, emptyDisks('B'))
    assert.deepEqual((await recover(s, 'A')).partitions, [])
    assert.equal(await resume(s, 'B', watcher), 'resumed')
  }),

  'the era of one bucket leaves the cursors of another': timed(async (s) => {
    const [restored, other] = [await watch(s, 'A'), await watch(s, 'A', new Watcher('other'))]
    await s.cluster.sim.settle(s.node('B').eras.begin(0, bucket))
    await s.wait(2000)
    assert.deepEqual([restored.ending?.code, other.ending], ['cursor_expired', null])
  }),

  'revisions grow although the only clock is behind the restored copy': timed(async (s) => {
    await put(s, 'A', 'kept')
    const copy = copiesOf(s, 'A')
    await s.wait(1000)
    await s.restart('A')
    const lost = await put(s, 'A', 'lost')
    s.host('A').jumpClock(-dayMs)
    await restore(s, copy)
    assert.ok((await put(s, 'A', 'next')) > lost, 'the revision grows')
  }, 1),

  'one wrong clock of three does not move the ballots': timed(async (s) => {
    let last = await put(s, 'A', 'kept')
    const copies = copiesOf(s, 'ABC')
    for (const years of [30, -60, 30]) {
      for (const name of 'ABC') s.host(name).reboot()
      s.host('A').jumpClock(years * 365 * dayMs)
      await restore(s, copies)
      const next = await put(s, 'A', 'lost')
      assert.ok(next > last, 'the revision grows')
      assert.ok(s.ballotRow('A').promise < ballotAt(s.node('B').clock.now() + 1000))
      last = next
    }
  }),

  'a time beyond all ballots does not exhaust them': timed(async (s) => {
    const before = await put(s, 'A', 'one')
    s.host('A').jumpClock(200 * 365 * dayMs)
    await s.restart('A')
    assert.ok((await put(s, 'A', 'two')) > before, 'the revision grows')
    assert.ok(s.ballotRow('A').promise < ballotAt(Date.UTC(2027, 0)))
  }, 1),

  'a term that runs out of revisions fails no command': timed(async (s) => {
    await s.run('A', 'put')
    const term = s.node('A').requests.commands.proposer.activeIn(s.k.partition)
    assert.ok(term)
    term.useRevisions(Math.floor(0.9 * writesPerTermMax) - 5 - term.writes)
    const appends = [s.k, s.l].map(async (key) => {
      for (let i = 0; i < 10; i++)
        assert.equal(await key.run(s.node('A'), { kind: 'append', timeoutMs: 3000 }), null)
    })
    await s.cluster.sim.settle(Promise.all(appends))
    assert.ok(s.ballotRow('A').promise > term.ballot)
  }),

  'a causal context of a lost generation is refused for good': timed(async (s) => {
    const { sim } = s.cluster
    const copies = copiesOf(s, 'ABC')
    await sim.settle(dropBucket(s.node('A'), 'plain'))
    const { context } = await sim.settle(s.node('A').data.put('plain', 'k', requestOf('v')))
    await restore(s, copies)
    const read = s.node('A').data.get('plain', 'k', { context: context ?? '' })
    await assert.rejects(sim.settle(read), { code: 'bad_context' })
  }),

  'a causal context of a lost write blocks no client for ever': timed(async (s) => {
    const { sim } = s.cluster
    const copies = copiesOf(s, 'ABC')
    const write = (key: string, context?: string) =>
      sim.settle(s.node('A').data.put('plain', key, { ...requestOf('v'), context }))
    const [read, written] = [await write('read'), await write('written')]
    await restore(s, copies)
    assert.notEqual((await write('written', written.context ?? '')).etag, written.etag)
    const stateOf = () =>
      sim.settle(
        s
          .node('B')
          .data.get('plain', 'read', { context: read.context ?? '' })
          .then(
            ({ state }) => state,
            ({ code }) => code
          )
      )
    assert.equal(await stateOf(), 'stale')
    for (let i = 0; i < 3; i++) await s.repair('ABC')
    assert.equal(await stateOf(), 'none')
  })
} satisfies Record<string, Script>
