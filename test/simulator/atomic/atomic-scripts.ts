/** Schedules that go wrong without a rule of docs/internals/atomic.md. The mutants in atomic-mutants.ts show that. */
import assert from 'node:assert/strict'
import { AnnealError } from '../../../core/errors.ts'
import { inspectKey } from '../../../server/admin/key-inspection.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import { type Command, outcomeUnknown } from '../../../server/paxos/command.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { consistentBucket } from '../consistent/command-history.ts'
import type { Script, Stage } from '../consistent/stage.ts'
import { type AtomicCall, AtomicHistory } from './atomic-history.ts'

/** A step that a node has not sent yet. */
interface HeldStep {
  /** Sends the step. Its node gets the answer. */
  send(): Promise<unknown>
  /** Sends a copy, whose answer is lost. */
  copy(): Promise<unknown>
  /** Sends the step. Its node gets the answer when the returned function is called. */
  sendAndHoldAnswer(): Promise<() => void>
  /** Tells its node that the outcome is unknown. */
  fail(): void
}

/** The keys `a`, `b` and `c` of a stage. `a` is the anchor of every call that names it. */
class Bank {
  readonly history: AtomicHistory
  readonly #s: Stage

  constructor(s: Stage) {
    this.#s = s
    this.history = new AtomicHistory(s.cluster.sim, ['a', 'b', 'c'])
  }

  readonly get = (key: string, name = 'B') => this.settle(this.history.get(this.#s.node(name), key))
  readonly put = async (key: string, name = 'B') =>
    assert.equal(await this.settle(this.history.put(this.#s.node(name), key)), null)

  /** Begins a call, and lets it run until it has ended or a step is held. */
  async begin(call: AtomicCall, name = 'C') {
    const answer = this.history.atomic(this.#s.node(name), { timeoutMs: 200_000, ...call })
    await this.#s.wait(300)
    return { answer }
  }

  /** Holds back the next step of a node that matches, such as `lock b`. The list has it once the node has tried to send it. */
  hold(step: string, name = 'C'): HeldStep[] {
    const { requests, clock } = this.#s.node(name)
    const run = requests.commands.run.bind(requests.commands)
    const held: HeldStep[] = []
    requests.commands.run = (key, command: Command, request) => {
      const matches =
        `${command.change.name.replace('atomic ', '')} ${Buffer.from(key.key)}` === step
      if (!matches || held.length > 0) return run(key, command, request)
      const again = () => run(key, command, ownRequest(clock, 5000))
      return new Promise((resolve, reject) => {
        const fail = () => reject(outcomeUnknown('timeout', 'the answer is lost'))
        const send = () => {
          const reply = again()
          resolve(reply)
          return this.#then(reply)
        }
        const sendAndHoldAnswer = async () => {
          const reply = await this.settle(again())
          return () => resolve(reply)
        }
        held.push({ send, sendAndHoldAnswer, fail, copy: () => this.#then(again()) })
      })
    }
    return held
  }

  settle<T>(work: Promise<T>): Promise<T> {
    return this.#s.cluster.sim.settle(work)
  }

  async #then(reply: Promise<unknown>): Promise<void> {
    await this.settle(reply.catch(() => {}))
    await this.#s.wait(300)
  }
}

const only = (held: readonly HeldStep[]) => held[0] ?? assert.fail('the node has reached the step')

/**
 * The script ends with a read of all keys, and its history must be strictly serializable. No coordinator vouches for its
 * attempts, as if it were cut off, so a waiter aborts any transaction that is held for a second.
 */
function script(play: (bank: Bank, s: Stage) => Promise<void>, isJudged = true): Script {
  return {
    sweeps: true,
    async play(s) {
      const bank = new Bank(s)
      s.connect('ABC')
      for (const name of 'ABC') s.node(name).atomic.attempts.stateOf = async () => 'unknown'
      try {
        await play(bank, s)
        for (const key of 'abc') assert.equal(typeof (await bank.get(key)), 'string')
      } finally {
        const detail = isJudged ? bank.history.judge() : null
        if (detail !== null) s.violations.push({ invariant: 'serializable', detail })
      }
    }
  }
}

const both = { puts: ['a', 'b'] }
const repeatAt = (s: Stage, afterMs: number) => ({ afterMs, through: () => s.node('B') })

export const atomicScripts = {
  'no other key is locked before the anchor': script(async (bank, s) => {
    const lock = bank.hold('lock a')
    await bank.begin(both)
    assert.equal(bank.history.lockedKey(), null)
    await only(lock).send()
    assert.equal(s.node('C').atomic.counters.commits, 1)
  }),

  'a key that is only checked does not change before the decision': script(async (bank) => {
    const lock = bank.hold('lock c')
    await bank.begin({ checks: ['b'], puts: ['a', 'c'] })
    await bank.settle((await bank.begin({ checks: ['c'], puts: ['b'] }, 'B')).answer)
    await only(lock).send()
  }),

  'a slow coordinator does not commit what a reader has aborted': script(async (bank, s) => {
    await bank.get('a')
    const commit = bank.hold('commit a')
    const { answer } = await bank.begin({ checks: ['a'], ...both })
    await bank.put('a')
    await only(commit).send()
    await bank.get('b')
    assert.equal((await bank.settle(answer))?.code, 'precondition_failed')
    const abandoned = [...'ABC'].map((name) => s.node(name).atomic.resolver.abandoned)
    assert.deepEqual(abandoned.sort(), [0, 0, 1])
  }),

  'a reader aborts a transaction at its anchor': script(async (bank) => {
    const commit = bank.hold('commit a')
    await bank.begin(both)
    await bank.get('b')
    await only(commit).send()
  }),

  'a repeat of a committed call changes nothing, and succeeds': script(async (bank, s) => {
    const commit = bank.hold('commit a')
    const { answer } = await bank.begin({ checks: ['a'], ...both, repeat: repeatAt(s, 900) })
    // The answer of the first attempt is lost.
    await only(commit).copy()
    const error = await bank.settle(answer)
    await bank.get('b')
    assert.equal(error, null)
  }),

  'a first attempt does not commit after its repeat has failed': script(async (bank, s) => {
    const lock = bank.hold('lock a')
    const { answer } = await bank.begin({ checks: ['a'], ...both, repeat: repeatAt(s, 900) })
    await bank.put('a')
    assert.equal((await bank.settle(answer))?.code, 'precondition_failed')
    await bank.begin({ deletes: ['a'] }, 'B')
    await only(lock).send()
  }),

  'a transaction is finished although its coordinator dies between two releases': script(
    async (bank, s) => {
      bank.hold('release b')
      assert.equal(await bank.settle((await bank.begin(both)).answer), null)
      s.host('C').crash()
    }
  ),

  'a late release leaves the next transaction alone': script(async (bank) => {
    const release = bank.hold('release b')
    await bank.begin(both)
    await bank.get('b')
    const commit = bank.hold('commit a')
    await bank.begin(both)
    await only(release).copy()
    await only(commit).send()
  }),

  'a late lock does not apply a value again': script(async (bank) => {
    const [lock, release] = [bank.hold('lock b'), bank.hold('release a')]
    await bank.begin(both)
    await only(lock).send()
    await bank.put('b')
    only(release)
    await only(lock).copy()
    await bank.get('b')
  }),

  'a late lock does not revive an aborted transaction': script(async (bank) => {
    const [lock, commit] = [bank.hold('lock a'), bank.hold('commit a')]
    await bank.begin(both)
    await only(lock).send()
    await bank.get('b')
    await only(lock).copy()
    await only(commit).send()
  }),

  'a call with checks alone sees one instant': script(async (bank) => {
    await bank.put('b')
    const check = bank.hold('check b')
    await bank.begin({ checks: ['a', 'b'] })
    await bank.begin({ puts: ['a'], deletes: ['b'] }, 'B')
    await only(check).send()
  }),

  'a snapshot sees one instant without a lock': script(async (bank, s) => {
    const read = bank.hold('read b')
    const snapshot = bank.history.snapshot(s.node('C'), ['a', 'b'], 200_000)
    await s.wait(300)
    await bank.begin(both, 'B')
    await only(read).send()
    assert.deepEqual(await bank.settle(snapshot), { a: '2', b: '2' })
  }),

  'a snapshot whose locks were broken reads again': script(async (bank, s) => {
    const check = bank.hold('check b')
    const snapshot = bank.history.snapshot(s.node('C'), ['a', 'b'], 200_000)
    await s.wait(300)
    await bank.put('b')
    const lock = bank.hold('lock b')
    await only(check).send()
    // The reads beside the locks are now out of date, so they are repeated under the locks.
    await bank.put('b')
    const read = bank.hold('read b')
    await only(lock).send()
    assert.notEqual(bank.history.lockedKey(), null)
    assert.equal(await bank.settle((await bank.begin(both, 'B')).answer), null)
    await s.wait(300)
    await only(read).send()
    assert.deepEqual(await bank.settle(snapshot), { a: '4', b: '4' })
  }),

  'a snapshot reads again if a key has changed before its lock': script(async (bank, s) => {
    const check = bank.hold('check b')
    const snapshot = bank.history.snapshot(s.node('C'), ['a', 'b', 'c'], 200_000)
    await s.wait(300)
    await bank.put('b')
    const steps = ['read b', 'lock b', 'lock c'].map((step) => bank.hold(step))
    await only(check).send()
    await bank.begin({ puts: ['b', 'c'] }, 'B')
    for (const step of steps) await only(step).send()
    assert.deepEqual(await bank.settle(snapshot), { a: '', b: '3', c: '3' })
  }),

  'a late answer to a read that has failed does not enter a snapshot': script(async (bank, s) => {
    const check = bank.hold('check b')
    const snapshot = bank.history.snapshot(s.node('C'), ['a', 'b', 'c'], 200_000)
    await s.wait(300)
    await bank.put('b')
    const [failing, late, lock] = [bank.hold('read a'), bank.hold('read b'), bank.hold('lock b')]
    const otherLock = bank.hold('lock c')
    await only(check).send()
    const deliver = await only(late).sendAndHoldAnswer()
    only(failing).fail()
    await bank.begin({ puts: ['b', 'c'] }, 'B')
    const abort = bank.hold('abort a')
    for (const step of [lock, otherLock]) await only(step).send()
    deliver()
    await only(abort).send()
    assert.deepEqual(await bank.settle(snapshot), { a: '', b: '3', c: '3' })
  }),

  'a commit whose answer is lost keeps all its writes': script(async (bank) => {
    const commit = bank.hold('commit a')
    const { answer } = await bank.begin(both)
    await only(commit).copy()
    only(commit).fail()
    await bank.settle(answer)
  }),

  'a locked row is neither expired nor collected': script(async (bank, s) => {
    await bank.begin({ puts: ['c'], ttlSeconds: 2 }, 'B')
    for (const name of 'ABC') s.node(name).requests.commands.evictOldReceipts = async () => {}
    const releases = [bank.hold('release b'), bank.hold('release c')]
    await bank.begin({ puts: ['a', 'b', 'c'] })
    for (let i = 0; i < 2; i++) await s.repair('ABC')
    s.connect('ABC')
    for (const release of releases) await only(release).send()
  }),

  'a value expires when its lock is discarded': script(async (bank, s) => {
    await bank.begin({ puts: ['b'], ttlSeconds: 1 }, 'B')
    bank.hold('commit a')
    await bank.begin(both)
    await s.wait(500)
    assert.equal(await bank.get('b'), '')
  }, false),

  'an inspection shows the intents of a transaction': script(async (bank, s) => {
    const intentOf = async (key: string) => {
      const node = s.node('B')
      const status = inspectKey(node, node.data.checkKey(consistentBucket, key), 'all')
      return (await bank.settle(status)).replicas[0]?.versions?.[0]?.intent
    }
    bank.hold('release b')
    await bank.begin({ puts: ['a'], deletes: ['b'] })
    const [a, b] = [await intentOf('a'), await intentOf('b')]
    assert.partialDeepStrictEqual(a, { anchor: 'a', otherKeys: ['b'], committed: true, op: 'put' })
    assert.partialDeepStrictEqual(b, { anchor: 'a', transaction: a?.transaction, op: 'delete' })
  }),

  'the sweep ends the transactions of a dead node': script(async (bank, s) => {
    bank.hold('release b')
    await bank.begin(both)
    bank.hold('commit c')
    await bank.begin({ puts: ['c'] })
    s.host('C').crash()
    assert.notEqual(bank.history.lockedKey(), null)
    await s.wait(15_000)
    assert.equal(bank.history.lockedKey(), null)
  }),

  'a transaction does not span a drop': script(async (bank, s) => {
    const commit = bank.hold('commit a')
    const { answer } = await bank.begin(both)
    await bank.settle(dropBucket(s.node('B'), consistentBucket))
    await bank.settle(changeBucket(s.node('B'), consistentBucket, { type: 'consistent' }))
    await only(commit).send()
    const value = (await bank.settle(answer)) === null ? '1' : ''
    assert.deepEqual([await bank.get('a'), await bank.get('b')], [value, value])
  }),

  'a bucket whose values are still in intents keeps its type': script(async (bank, s) => {
    bank.hold('release b')
    assert.equal(await bank.settle((await bank.begin(both)).answer), null)
    const change = changeBucket(s.node('B'), consistentBucket, { type: 'lww' })
    const code = change.then(
      () => 'ok',
      (thrown) => AnnealError.from(thrown).code
    )
    assert.equal(await bank.settle(code), 'bucket_not_empty')
  }),

  'a transaction of deletes needs no more room than a delete': script(async (bank, s) => {
    await bank.begin(both)
    for (const name of 'ABC') s.host(name).disk.freeBytes = 100 * 1024 * 1024
    await s.wait(4000)
    assert.equal((await bank.settle((await bank.begin(both)).answer))?.code, 'disk_full')
    assert.equal(await bank.settle((await bank.begin({ deletes: ['a', 'b'] })).answer), null)
    assert.equal(bank.history.lockedKey(), null)
  }),

  'a transaction is released although the disks have filled': script(async (bank, s) => {
    await bank.put('b')
    const commit = bank.hold('commit a')
    for (const name of 'ABC') s.node(name).requests.commands.evictOldReceipts = async () => {}
    const { answer } = await bank.begin(both)
    for (const name of 'ABC') s.host(name).disk.freeBytes = 200 * 1024 * 1024
    await s.wait(4000)
    assert.equal((await bank.settle(bank.history.put(s.node('B'), 'c')))?.code, 'disk_full')
    await only(commit).send()
    assert.equal(await bank.settle(answer), null)
  })
} satisfies Record<string, Script>
