import assert from 'node:assert/strict'
import { wholeRow } from '../../../storage/rows/row-loader.ts'
import type { Version } from '../../../storage/versions/version.ts'
import type { Script, Stage } from './stage.ts'

/** Among five replicas, only A has a tombstone. Only E has a version of a higher ballot, which is built on the deleted value. */
async function strandRivals(s: Stage): Promise<void> {
  await s.run('A', 'put')
  await s.strand('A', 'delete')
  await s.strand('ECD', 'append')
  s.only('ABC')
  await s.run('A', 'get', s.l)
}

/** A replica without E's version would let the tombstone be collected, and that version could appear afterwards. */
function assertLowBoundHolds(s: Stage, name: string): void {
  const ballotOn = (one: string) => s.versionOn(one)?.acceptance?.ballot ?? 0
  const holds = s.ballotRow(name).lowBound <= ballotOn('E') || ballotOn(name) >= ballotOn('E')
  assert.ok(holds, `${name} has every version below its low bound`)
}

/** Hands a version of `k` to a replica, as a delayed message of repair does. */
export async function deliver(
  s: Stage,
  version: Version | undefined,
  from: string,
  to: string
): Promise<void> {
  assert.ok(version)
  const { store, replica } = s.node(to)
  const arrive = () => replica.local.receive(s.k.key, [version], s.id(from))
  await s.cluster.sim.settle(store.withRows(s.k.key, wholeRow, arrive))
}

/** Lets the first of these nodes read `k` from the others, and holds the `accept` of its append back during `meanwhile`. */
async function appendAround(
  s: Stage,
  names: string,
  meanwhile: () => Promise<void>
): Promise<void> {
  const proposer = names.charAt(0)
  s.only(names)
  s.hold((from, to, kind) => from === proposer && names.includes(to) && kind === 'accept')
  const answer = s.k.run(s.node(proposer), { kind: 'append', timeoutMs: 30_000 })
  await s.wait(300)
  await meanwhile()
  s.release()
  await s.cluster.sim.settle(answer)
}

/** A and B confirm a write after D and E were filled to replace them. The change has not left its first phase. */
async function writeAfterFill(s: Stage): Promise<void> {
  await s.run('A', 'put')
  await s.cluster.change(s.id('C'), { replace: { [s.id('A')]: s.id('D'), [s.id('B')]: s.id('E') } })
  await s.catchUp('ABCDE', 'askProgress')
  s.only('AB')
  await s.run('A', 'append')
}

/** Schedules that go wrong without a rule of docs/internals/consistent.md. The mutants in consistent-mutants.ts show that. */
export const ruleScripts = {
  'a promise survives a crash': {
    async play(s) {
      await s.run('A', 'put')
      await appendAround(s, 'AC', async () => {
        s.only('BC')
        await s.run('B', 'append')
        await s.cluster.kill(s.id('B'))
        await s.restart('C')
        await s.catchUp('AC', 'reconcile')
      })
    }
  },

  'two proposers cannot win one ballot': {
    async play(s) {
      await s.run('A', 'put')
      await appendAround(s, 'BC', async () => {
        // A gives up its term without having heard of the ballot of B.
        await s.node('A').requests.commands.proposer.resign(s.k.partition)
        s.only('AC')
        await s.run('A', 'append')
      })
    }
  },

  'a deposed proposer confirms no write': {
    async play(s) {
      await s.run('A', 'put')
      await appendAround(s, 'AC', async () => {
        s.only('BC')
        await s.run('B', 'append')
      })
    }
  },

  'a new proposer builds on a write that it has missed': {
    async play(s) {
      await s.run('A', 'put')
      s.only('AB')
      await s.run('A', 'append')
      s.only('BC')
      await s.run('C', 'append')
    }
  },

  'a deposed proposer answers no read': {
    async play(s) {
      await s.run('A', 'put')
      s.only('BC')
      await s.run('B', 'put', s.l)
      await s.attempt('A', 'get', s.l)
    }
  },

  'a read writes back a version that repair has spread': {
    async play(s) {
      await s.run('A', 'put')
      await s.strand('A', 'append')
      await s.strand('CB', 'append')
      await s.repair('AB')
      await s.run('B', 'get')
      s.only('BC')
      s.forget('B')
      await s.run('B', 'get')
    }
  },

  'a version of a failed round is not taken for chosen': {
    async play(s) {
      await s.run('A', 'put')
      const { store } = s.node('A')
      const next = { versions: [s.versionOn('A') ?? assert.fail()], localActor: null }
      const forget = () => store.mutate(s.k.key, () => ({ next, result: null })).durable
      const rivals = []
      // A forgets each of two failed writes, so neither is built on the other.
      for (const holder of 'BC') {
        await s.strand('A', 'append')
        rivals.push({ holder, version: s.versionOn('A') })
        await s.cluster.sim.settle(store.withRows(s.k.key, wholeRow, forget))
      }
      for (const { holder, version } of rivals) await deliver(s, version, 'A', holder)
      s.only('AB')
      s.forget('A')
      await s.run('A', 'get')
      s.only('BC')
      await s.run('B', 'get')
    }
  },

  'an expired lease stays expired under a slower clock': {
    async play(s) {
      await s.run('A', 'lease')
      for (const name of 'AB') s.host(name).skewTime(60_000)
      await s.run('A', 'swap')
      s.only('BC')
      await s.run('B', 'get')
    }
  },

  'revisions grow across a collection': {
    async play(s) {
      await s.run('A', 'put')
      await s.run('A', 'delete')
      await s.repair('ABC')
      assert.equal(s.versionOn('A'), undefined)
      await s.run('A', 'put')
    }
  },

  'a wiped replica gets its promise back': {
    async play(s) {
      await s.run('A', 'put')
      s.only('BC')
      await s.run('C', 'get', s.l)
      s.only('ABC')
      await s.restart('B', new Map())
      await s.catchUp('AB BC', 'prepare')
      assert.ok(s.votes('B'))
      assert.ok(s.ballotRow('B').promise >= s.ballotRow('C').promise, 'B has its promise again')
      s.only('AB')
      await s.run('A', 'append')
      s.only('BC')
      await s.run('C', 'append')
    }
  },

  'the low bound waits for all of five replicas': {
    replicas: 5,
    async play(s) {
      await strandRivals(s)
      await s.catchUp('ABCD')
      assertLowBoundHolds(s, 'A')
      await s.repair('ABCDE')
      s.only('ABC')
      await s.run('A', 'get')
      s.only('CDE')
      await s.run('E', 'get')
    }
  },

  'no tombstone is collected before the ballots have settled': {
    async play(s) {
      await s.run('A', 'put')
      s.only('BC')
      await s.run('B', 'delete')
      s.only('ABC')
      await s.run('B', 'get', s.l)
      await s.repair('ABC', 'askBallots')
      assert.ok([...'ABC'].every(s.versionOn), 'every replica still has the tombstone')
      await s.repair('ABC')
      assert.ok(![...'ABC'].some(s.versionOn), 'the tombstone is collected')
    }
  },

  'a damaged replica gives up its low bound': {
    replicas: 5,
    async play(s) {
      await strandRivals(s)
      s.hold((from, _to, kind) => from !== 'A' && kind === 'askBallots')
      await s.catchUp('ABCDE')
      assert.equal(s.ballotRow('A').lowBound, s.ballotRow('A').promise)
      s.only('ABCD')
      await s.damage('A')
      await s.catchUp('ABCD')
      assertLowBoundHolds(s, 'A')
      s.release()
      await s.repair('ABCDE')
      s.only('ABC')
      await s.run('A', 'get')
      s.only('CDE')
      await s.run('E', 'get')
    }
  },

  'a late version of a deposed proposer does not undo a collected delete': {
    async play(s) {
      await s.run('A', 'put')
      // The round stays in flight, so no watermark covers its version.
      s.hold((from, _to, kind) => from === 'A' && kind === 'accept')
      await s.attempt('A', 'append')
      const late = s.versionOn('A')
      s.only('BC')
      await s.run('B', 'delete')
      await s.repair('ABC')
      assert.equal(s.versionOn('B'), undefined)
      await s.run('B', 'get')
      for (const name of 'BC') await deliver(s, late, 'A', name)
      await s.run('B', 'get')
    }
  },

  'the last holder of a version keeps it': {
    async play(s) {
      await s.run('A', 'put')
      await s.repair('ABC')
      await s.strand('CAB', 'put')
      const late = s.versionOn('C')
      await s.restart('C', new Map())
      s.only('ABC')
      await s.run('A', 'get', s.l)
      // A and C raise their low bounds, and the version of the lost disk reaches B before B can follow them.
      s.hold((from, _to, kind) => from === 'B' && kind === 'askBallots')
      await s.catchUp('ABC')
      await deliver(s, late, 'C', 'B')
      s.release()
      await s.repair('ABC')
      await s.run('C', 'get')
    }
  },

  'an old copy catches up before it votes': {
    async play(s) {
      const old = s.host('B').disk.copy()
      s.only('AB')
      await s.run('A', 'put')
      s.only('ABC')
      await s.restart('B', old)
      await s.catchUp('ABC')
      s.only('BC')
      await s.run('C', 'get')
    }
  },

  'a wiped replica does not vote after it has met one of two others': {
    async play(s) {
      await s.run('A', 'put')
      s.only('AB')
      await s.run('A', 'append')
      s.only('BC')
      await s.restart('B', new Map())
      await s.catchUp('BC')
      await s.attempt('C', 'get')
    }
  },

  'a restart beside a dead node blocks a key for less than ten seconds': {
    async play(s) {
      await s.run('A', 'put')
      await s.cluster.kill(s.id('A'))
      await s.restart('B')
      await s.catchUp('BC')
      await s.run('C', 'append')
    }
  },

  'a start counter reveals an old copy': {
    async play(s) {
      await s.run('A', 'put')
      const old = s.host('B').disk.copy()
      await s.restart('B')
      await s.catchUp('ABC')
      s.only('AB')
      await s.run('A', 'append')
      await s.cluster.kill(s.id('A'))
      s.only('BC')
      await s.restart('B', old)
      await s.catchUp('BC')
      await s.attempt('C', 'get')
    }
  },

  'a damaged replica is not trusted': {
    async play(s) {
      await s.run('A', 'put')
      s.only('AB')
      await s.run('A', 'append')
      await s.cluster.kill(s.id('A'))
      await s.damage('B')
      await s.catchUp('BC')
      await s.attempt('C', 'get')
    }
  },

  'a vote from before a wipe does not count': {
    replicas: 5,
    async play(s) {
      await s.run('A', 'put')
      s.only('ABC')
      s.hold((_from, to, kind) => to === 'C' && kind === 'accept')
      const answer = s.k.run(s.node('A'), { kind: 'append', timeoutMs: 30_000 })
      await s.wait(100)
      s.only('BCDE')
      await s.restart('B', new Map())
      await s.catchUp('BCDE')
      s.only('AC')
      s.release()
      await s.cluster.sim.settle(answer)
      s.only('BDE')
      await s.run('D', 'get')
    }
  },

  'the new replicas alone decide nothing during a change': {
    spares: 2,
    async play(s) {
      await writeAfterFill(s)
      s.only('ABCDE')
      await s.cluster.untilPhase('joint')
      s.only('CDE')
      await s.attempt('D', 'get')
    }
  },

  'a change completes only with replicas that vote': {
    spares: 2,
    async play(s) {
      const old = s.host('B').disk.copy()
      await writeAfterFill(s)
      s.only('ABCDE')
      await s.cluster.untilPhase('joint')
      await s.restart('B', old)
      // B answers sessions, but it cannot catch up.
      s.hold((from, _to, kind) => kind === 'askBallots' && from === 'B')
      await s.cluster.kill(s.id('A'))
      s.connect('BCDE')
      await s.wait(20_000)
      s.only('CDE')
      await s.attempt('D', 'get')
    }
  }
} satisfies Record<string, Script>
