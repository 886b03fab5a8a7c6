import assert from 'node:assert/strict'
import { allPartitions } from '../../../ring/ring.ts'
import type { StageRequest } from '../../../server/membership/membership-admin.ts'
import { ballastRows, rowsOn, writeBallast } from './fill-scripts.ts'
import type { Script, Stage } from './stage.ts'

/** The ballast takes about 20 seconds at this rate, so that a script can strike in the middle of a fill. */
const slowRepair = ['repair.maxBytesPerSecond=128KiB', 'repair.enabled=true']
/** A disk that hangs wakes up after this time, when the scripts have checked all that concerns the hang. */
const hangMs = 150_000

async function within(s: Stage, limitMs: number, what: string, condition: () => boolean) {
  assert.ok(await s.cluster.sim.time.runUntil(condition, limitMs), `${what} within ${limitMs} ms`)
}

async function startWithBallast(s: Stage): Promise<void> {
  s.connect('ABCD')
  await writeBallast(s)
}

/** Restarts a node without its rows. Its background repair is paused. */
async function wipe(s: Stage, name: string): Promise<void> {
  const host = s.host(name)
  host.crash()
  host.disk.replace(new Map())
  void host.start()
  await s.wait(3000)
}

function repairOn(s: Stage, name: string) {
  const { runs } = s.node(name).repair.service
  const { id } = runs.start({ mode: 'incremental', dryRun: false, partitions: null })
  return () => runs.status(id)
}

/** Lets a node repair all partitions with another, and returns when rows are moving. The third node is left out meanwhile. */
async function beginSession(s: Stage, initiator: string, responder: string): Promise<void> {
  s.connect(initiator + responder)
  const status = repairOn(s, initiator)
  const hasMoved = () => status().counters.rowsSent + status().counters.rowsReceived > 0
  await within(s, 20_000, 'rows move', hasMoved)
  s.connect('ABC')
}

/** The disk of C begins to hang while C is being filled. A must then be filled from B as soon as if C were dead. */
function holdsUpNoFill(initiator: 'B' | 'C'): Script {
  return {
    settings: slowRepair,
    async play(s) {
      await startWithBallast(s)
      await wipe(s, 'C')
      await beginSession(s, initiator, initiator === 'B' ? 'C' : 'B')
      s.host('C').disk.stallMs = hangMs
      await wipe(s, 'A')
      void s.node('A').repair.service.resume()
      await within(s, 50_000, 'A is filled', () => rowsOn(s, 'A') === ballastRows)
    }
  }
}

/** B fills the slow node C, which takes more than a minute. `repairer` then wants A and B to compare the same partitions. */
function givesWay(initiator: string, responder: string, repairer: string): Script {
  return {
    settings: ['repair.maxBytesPerSecond=32KiB'],
    async play(s) {
      await startWithBallast(s)
      await wipe(s, 'C')
      s.host('C').disk.stallMs = 400
      for (let i = 0; i < 8; i++) await s.run('B', 'put')
      assert.equal(s.node('B').health.stateOf(s.id('C')), 'slow')
      await beginSession(s, initiator, responder)
      const { ledger } = s.node('B').repair.service
      const sinceMs = s.node('B').clock.now()
      repairOn(s, repairer)
      const isCompared = (partition: number) =>
        (ledger.entry(partition, s.id('A')).lastEqualMs ?? 0) >= sinceMs
      const partitions = allPartitions(s.node('B').cluster.ring)
      await within(s, 17_000, 'A and B compare', () => partitions.every(isCompared))
      await within(s, 300_000, 'C is filled', () => rowsOn(s, 'C') === ballastRows + 1)
    }
  }
}

/** The disk of n1 hangs. This node has the lowest id, and so would drive the change. */
function goesLikeADeadNode(steps: StageRequest, size: Pick<Script, 'members' | 'spares'>): Script {
  return {
    members: size.members ?? 3,
    spares: size.spares ?? 0,
    async play(s) {
      const { cluster } = s
      await startWithBallast(s)
      const healthy = ['n2', 'n3', 'n4']
      cluster.host('n1').disk.stallMs = hangMs
      assert.deepEqual((await cluster.plan(steps, 'n2')).warnings, [])
      assert.deepEqual((await cluster.commit({}, { id: 'n2' })).removed, ['n1'])
      const isSettled = () => healthy.every((id) => cluster.phaseOf(id) === 'settled')
      await within(s, 20_000, 'the change settles', isSettled)
      const rows = () => healthy.map((id) => cluster.rowsOn(id))
      assert.deepEqual(rows(), Array(3).fill(ballastRows))

      await s.run('n2', 'put')
      cluster.host('n1').disk.stallMs = 0
      await s.wait(hangMs)
      assert.equal(cluster.node('n1').cluster.self?.state, 'removed')
      await s.attempt('n1', 'append')
      await s.run('n3', 'append')
      assert.deepEqual(rows(), Array(3).fill(ballastRows + 1))
    }
  }
}

/** Scripts in which a sick node must hold up no repair and no membership change. */
export const sickRepairScripts = {
  'an initiator whose disk hangs holds up no fill': holdsUpNoFill('C'),
  'a responder whose disk hangs holds up no fill': holdsUpNoFill('B'),

  'a session ends on both sides if a disk hangs, even if no other session waits': {
    settings: slowRepair,
    async play(s) {
      await startWithBallast(s)
      await wipe(s, 'C')
      await beginSession(s, 'C', 'B')
      s.host('C').disk.stallMs = hangMs
      const { incoming } = s.node('B').repair.service
      const { outgoing } = s.node('C').repair.service
      const hasEnded = () => incoming.inProgress.length + outgoing.inFlight.length === 0
      await within(s, 30_000, 'the session ends', hasEnded)
    }
  },

  'a requested repair ends if the scans of a peer hang, and the next one skips that peer': {
    settings: slowRepair,
    async play(s) {
      await startWithBallast(s)
      await wipe(s, 'A')
      s.host('C').disk.scanStallMs = hangMs
      s.connect('AC')
      const first = repairOn(s, 'A')
      await s.wait(3000)
      s.connect('ABC')
      await within(s, 50_000, 'the repair ends', () => first().state !== 'running')
      assert.match(first().reason ?? '', new RegExp(`^the disk of ${s.id('C')} hangs`))
      assert.equal(rowsOn(s, 'A'), ballastRows)
      const second = repairOn(s, 'A')
      await within(s, 5000, 'the next repair ends', () => second().state === 'done')
      assert.deepEqual(second().skipped, [s.id('C')])
    }
  },

  'a slow initiator lets the healthy nodes go first, and still gets all rows': givesWay(
    'C',
    'B',
    'A'
  ),
  'a slow responder lets the healthy nodes go first, and still gets all rows': givesWay(
    'B',
    'C',
    'B'
  ),

  'a slow node does not keep the healthy ones apart with short sessions that follow each other': {
    settings: ['repair.enabled=true'],
    async play(s) {
      await startWithBallast(s)
      s.host('C').disk.stallMs = 3000
      for (let i = 0; i < 8; i++) await s.run('B', 'put')
      const { ledger } = s.node('B').repair.service
      const partitions = allPartitions(s.node('B').cluster.ring)
      const equalMs = (peer: string) =>
        Math.min(...partitions.map((each) => ledger.entry(each, s.id(peer)).lastEqualMs ?? 0))
      for (const name of 'ABC') void s.node(name).repair.service.resume()
      const startMs = s.node('B').clock.now()
      for (let seconds = 0; seconds < 180; seconds++) {
        await s.run('B', 'put')
        await s.wait(1000)
        const apartMs = s.node('B').clock.now() - Math.max(startMs, equalMs('A'))
        assert.ok(apartMs < 30_000, `A and B have not compared for ${apartMs} ms`)
      }
      assert.equal(s.node('B').health.stateOf(s.id('C')), 'slow')
      assert.ok(equalMs('C') > startMs + 60_000, 'C is still repaired')
    }
  },

  'a join goes on if the disk of a source hangs, and names that node when it must wait for it': {
    settings: slowRepair,
    spares: 1,
    async play(s) {
      const { cluster } = s
      await startWithBallast(s)
      await cluster.commit({ join: ['n4'] })
      const { outgoing } = cluster.node('n4').repair.service
      await within(s, 5000, 'n1 fills n4', () => outgoing.isRunningWith('n1'))
      cluster.host('n1').disk.stallMs = hangMs
      await within(s, 70_000, 'n4 takes over', () => cluster.phaseOf('n2') === 'handover')
      await s.wait(5000)
      const waits = (await cluster.status('n2')).change?.waitingFor ?? []
      assert.match(
        waits.map(({ node, reason }) => `${node} ${reason}`).join('\n'),
        /^n1 has a disk that hangs: .*`anneal node remove n1`.*$/
      )
    }
  },

  'a node whose disk hangs is replaced like a dead one': goesLikeADeadNode(
    { replace: { n1: 'n4' } },
    { spares: 1 }
  ),
  'a node whose disk hangs is removed like a dead one': goesLikeADeadNode(
    { remove: ['n1'] },
    { members: 4 }
  )
} satisfies Record<string, Script>
