import assert from 'node:assert/strict'
import { AnnealError } from '../../../core/errors.ts'
import { beginDrain } from '../../../server/node/node.ts'
import { learnFlush } from '../../server/cluster/decided-records.ts'
import { CommandHistory } from './command-history.ts'
import type { Script, Stage } from './stage.ts'

/** Appends to `k` through these nodes while `action` runs. Every command must succeed. */
async function underLoad(s: Stage, names: string, action: () => Promise<void>): Promise<void> {
  const errors: string[] = []
  let isRunning = true
  const client = async (name: string) => {
    for (let i = 0; isRunning && errors.length === 0; i++) {
      const error = await s.k.run(s.node(name), { kind: i % 4 ? 'append' : 'put', timeoutMs: 5000 })
      if (error !== null) errors.push(error.message)
    }
  }
  const clients = Promise.all([...names].map(client))
  await action()
  isRunning = false
  await s.cluster.sim.settle(clients)
  assert.deepEqual(errors, [])
}

const proposersOf = (s: Stage, names: string) =>
  [...names]
    .filter((name) => s.node(name).requests.commands.proposer.proposes(s.k.partition))
    .join('')

/** Increments `l` as a client would. Resolves with true, or with the `applied` of the error. */
const incrementThrough = (s: Stage, name: string) =>
  s
    .node(name)
    .data.increment('consistent', s.l.name, { by: 1n, timeoutMs: 10_000 })
    .then(
      () => true,
      (thrown) => AnnealError.from(thrown).details['applied']
    )

const stateAfterDrop = async (s: Stage) =>
  (await s.cluster.sim.settle(s.node('C').data.get('consistent', s.l.name, {}))).state

/** Schedules for forwarding, restarts, disk faults and the acts of operators. */
export const operationScripts = {
  'a command reaches the proposer over a second hop': {
    spares: 1,
    async play(s) {
      s.connect('ABC BCD')
      await s.run('A', 'put')
      await s.run('D', 'append')
      assert.equal(proposersOf(s, 'ABC'), 'A')
      assert.equal(s.ballotRow('B').promise, 1)
    }
  },

  'a write that was read is not applied again after a drop that its coordinator hears of': {
    async play(s) {
      s.connect('ABC')
      await s.run('A', 'put')
      // After a longer stall, C would ping A, and so tell it of the drop.
      s.host('A').disk.stallMs = 60
      s.hold((_from, to, kind) => to === 'C' && kind === 'accept')
      const increment = incrementThrough(s, 'C')
      await s.wait(30)
      // Only C hears of the drop, so A and B confirm the write and would show it.
      s.hold((from, to) => from === 'C' || to === 'C')
      learnFlush(s.node('C').cluster, 'consistent')
      await s.wait(1500)
      s.release()
      assert.equal(await s.cluster.sim.settle(increment), true)
      await s.wait(5000)
      assert.equal(await stateAfterDrop(s), 'none')
    }
  },

  'a write that a later proposer has shown is not applied again after a drop': {
    async play(s) {
      await s.run('A', 'put')
      s.host('A').disk.stallMs = 2000
      s.only('AB')
      const increment = incrementThrough(s, 'A')
      await s.wait(100)
      s.only('BC')
      const { data } = s.node('B')
      assert.equal(
        (await s.cluster.sim.settle(data.get('consistent', s.l.name, {}))).state,
        'found'
      )
      s.connect('ABC')
      for (const name of 'ABC') learnFlush(s.node(name).cluster, 'consistent')
      assert.equal(await s.cluster.sim.settle(increment), 'unknown')
      s.host('A').disk.stallMs = 0
      assert.equal(await stateAfterDrop(s), 'none')
    }
  },

  'a proposer that has missed a drop applies the write in the new generation': {
    async play(s) {
      await s.run('A', 'put')
      s.connect('ABC')
      for (const name of 'BC') learnFlush(s.node(name).cluster, 'consistent')
      assert.equal(await s.cluster.sim.settle(incrementThrough(s, 'A')), true)
      assert.equal(await stateAfterDrop(s), 'found')
    }
  },

  'a proposer stops, returns and takes its partition back without failing a command': {
    async play(s) {
      s.connect('ABC')
      await underLoad(s, 'BBCC', async () => {
        await s.wait(200)
        beginDrain(s.node('A'))
        await s.wait(200)
        await s.cluster.sim.settle(s.host('A').stop())
        assert.equal(proposersOf(s, 'BC'), 'B')
        await s.restart('A')
        await s.cluster.until('A proposes', () => proposersOf(s, 'ABC') === 'A')
        await s.wait(500)
      })
    }
  },

  'a majority serves again after a power cut of all nodes': {
    async play(s) {
      s.only('AB')
      await s.run('A', 'put')
      await s.cluster.kill(...[...'ABC'].map(s.id))
      s.connect('BC')
      for (const name of 'BC') void s.host(name).start()
      await s.wait(8000)
      await s.run('C', 'append')
    }
  },

  'removing the dead node frees a partition that also has a wiped disk': {
    spares: 1,
    async play(s) {
      s.connect('ABCD')
      await s.run('A', 'put')
      await s.cluster.kill(s.id('A'))
      await s.restart('B', new Map())
      await s.wait(10_000)
      assert.equal(await s.attempt('C', 'append'), false)
      await s.cluster.change(s.id('C'), { replace: { [s.id('A')]: s.id('D') } })
      await s.cluster.settled()
      await s.untilSettled()
      await s.run('B', 'append')
    }
  },

  'a removal without force does not excuse a disk that is lost meanwhile': {
    spares: 1,
    async play(s) {
      const losses = () =>
        s.node('C').history.entries.filter(({ detail }) => detail.includes('may be lost'))
      await s.run('A', 'put')
      await s.cluster.kill(s.id('A'))
      s.connect('ABCD')
      await s.wait(10_000)
      s.only('ABCD')
      await s.cluster.commit({ replace: { [s.id('A')]: s.id('D') } }, { id: s.id('C') })
      await s.restart('B', new Map())
      await s.catchUp('ABCD')
      assert.deepEqual([s.votes('B'), losses()], [false, []])
      await s.cluster.sim.settle(s.node('C').membership.recover({ force: true }))
      s.connect('ABCD')
      await s.cluster.settled()
      await s.untilSettled()
      assert.deepEqual([...new Set(losses().map(({ node }) => node))], [s.id('C')])
    }
  },

  'a key without a voting majority does not claim that enough replicas have answered': {
    async play(s) {
      await s.run('A', 'put')
      await s.cluster.kill(s.id('A'))
      await s.restart('B', new Map())
      await s.catchUp('BC')
      const error = await s.cluster.sim.settle(
        s.k.run(s.node('C'), { kind: 'get', timeoutMs: 500 })
      )
      assert.match(String(error?.message), /must catch up before it votes/)
      assert.deepEqual([error?.details['needed'], error?.details['answered']], [2, 1])
    }
  },

  'removing one of two wiped replicas frees their partition': {
    spares: 1,
    async play(s) {
      await s.run('A', 'put')
      await s.restart('A', new Map())
      await s.restart('B', new Map())
      s.connect('ABCD')
      await s.wait(10_000)
      assert.equal(await s.attempt('C', 'append'), false)
      await s.cluster.kill(s.id('A'))
      await s.cluster.change(s.id('C'), { remove: [s.id('A')], join: [s.id('D')] })
      await s.cluster.settled()
      await s.untilSettled()
      await s.run('B', 'append')
    }
  },

  'concurrent membership changes on both sides of a split lose no write': {
    spares: 2,
    async play(s) {
      s.connect('ABCDE')
      await s.run('A', 'put')
      await s.cluster.cut([...'ABD'].map(s.id), [...'CE'].map(s.id))
      await s.cluster.change(s.id('A'), { replace: { [s.id('B')]: s.id('D') } })
      await s.cluster.change(s.id('C'), { leave: [s.id('A')], join: [s.id('E')] })
      await s.run('A', 'append')
      await s.wait(60_000)
      await s.run('A', 'append')
      assert.equal(await s.attempt('C', 'append'), false)
      s.cluster.sim.network.healAll()
      for (const name of 'CEADCEAD') await s.attempt(name, 'append')
      await s.cluster.settled()
      await s.untilSettled()
      await s.run('C', 'append')
    }
  },

  'damage in one partition leaves the votes in the others': {
    async play(s) {
      const other = new CommandHistory(s.cluster.sim, 'other', 0)
      assert.notEqual(other.partition, s.k.partition)
      s.only('AB')
      await s.run('A', 'put')
      await s.run('A', 'put', other)
      // The new start counter of B voids the vote that is on its way, and A asks again.
      s.host('A').disk.stallMs = 500
      const answer = other.run(s.node('A'), { kind: 'append', timeoutMs: 5000 })
      await s.wait(50)
      await s.damage('B')
      await s.wait(50)
      assert.equal(await s.attempt('A', 'get'), false)
      assert.equal(await s.cluster.sim.settle(answer), null)
      await s.run('A', 'append', other)
      assert.equal(other.judge(), null)
    }
  },

  'a tombstone is collected although its proposer crashed before it had stored it': {
    async play(s) {
      await s.run('A', 'put')
      await s.restart('A')
      await s.untilSettled()
      s.only('ABC')
      await s.run('A', 'get', s.l)
      s.host('A').disk.stallMs = 1000
      const unwritten = s.host('A').disk.copy()
      await s.run('A', 'delete')
      s.host('A').disk.stallMs = 0
      await s.restart('A', unwritten)
      // The collector reports the orphaned dot only once the receipts have expired.
      for (let i = 0; i < 5; i++) await s.repair('ABC')
      assert.ok(![...'ABC'].some(s.versionOn), 'the tombstone is collected')
    }
  },

  'two former replicas vote again when a cancel crosses the completion of a change': {
    spares: 3,
    async play(s) {
      await s.run('A', 'put')
      await s.cluster.change(s.id('C'), {
        replace: { [s.id('A')]: s.id('D'), [s.id('B')]: s.id('E') }
      })
      await s.catchUp('ABCDEF', 'askProgress')
      await s.cluster.untilPhase('joint')
      await s.cluster.cut([s.id('F')], [...'ABCDE'].map(s.id))
      s.connect('ABCDEF')
      await s.cluster.untilPhase('settled', [...'ABCDE'].map(s.id))
      await s.run('D', 'append')
      await s.cluster.sim.settle(s.node('F').membership.cancel())
      s.cluster.sim.network.healAll()
      await s.cluster.untilPhase('joint')
      await s.untilSettled()
      s.only('ABCDE')
      await s.run('A', 'append')
    }
  },

  'two of five replicas are wiped at once': {
    replicas: 5,
    async play(s) {
      await s.run('A', 'put')
      s.only('ABC')
      await s.run('A', 'append')
      s.only('ABCDE')
      await s.restart('A', new Map())
      await s.restart('B', new Map())
      await s.catchUp('ABDE')
      assert.deepEqual([...'AB'].filter(s.votes), [])
      await s.catchUp('ABCDE')
      s.only('ABD')
      await s.run('A', 'append')
    }
  },

  'a damaged tombstone that the other replicas have collected does not block its key': {
    async play(s) {
      await s.run('A', 'put')
      await s.run('A', 'delete')
      s.host('C').skewTime(-30_000)
      await s.repair('ABC')
      s.host('C').skewTime(-600_000)
      await s.repair('AB')
      assert.deepEqual([...'ABC'].filter(s.versionOn), ['C'])
      await s.damage('C')
      await s.untilSettled()
      s.only('BC')
      await s.run('C', 'get')
      await s.run('C', 'append')
    }
  },

  'a catch-up for votes does not count for the rows of other buckets': {
    spares: 1,
    async play(s) {
      await s.run('A', 'put')
      await s.cluster.change(s.id('C'), { replace: { [s.id('A')]: s.id('D') } })
      await s.catchUp('ABCD', 'askProgress')
      await s.cluster.untilPhase('joint')
      const { membershipCatchUps } = s.node('D').repair.service
      membershipCatchUps.review = () => []
      assert.ok(membershipCatchUps.waiting.includes(s.k.partition))
      await s.catchUp('ABCD', 'askProgress')
      assert.deepEqual(s.node('D').repair.ballots.catchUps.holdups, [])
      assert.ok(membershipCatchUps.waiting.includes(s.k.partition))
    }
  }
} satisfies Record<string, Script>
