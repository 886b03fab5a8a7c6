/**
 * The model of docs/internals/consistent.md#receipts, on the real `Receipts`. The key is a linearizable register. Attempts and answers are
 * lost or delayed, the senders' clocks are wrong, tombstones are collected, and the bucket is dropped.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ByteWriter } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { receiptsBytesMax } from '../../../core/limits.ts'
import {
  emptiedRecord,
  recordOf,
  withHorizon
} from '../../../server/cluster/buckets/bucket-record.ts'
import { type CommandIdentity, timeOfId } from '../../../server/paxos/command.ts'
import { Receipts } from '../../../server/paxos/receipts.ts'
import type { StoredReceipts } from '../../../storage/versions/acceptance.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'

const windowMs = 4000
const stepMs = 100
const startMs = 1_000_000

interface ModelCommand {
  readonly kind: 'increment' | 'create' | 'delete'
  readonly id: Uint8Array
  /** A few large results fill the room for receipts. */
  readonly resultBytes: number
  attempts: number
  effects: number
  /** What its sender believes, once it has accepted an answer. */
  told: 'applied' | 'not applied' | null
}

interface ModelAnswer {
  readonly isApplied: boolean
  readonly hasReceipt: boolean
}

const idAt = (timeMs: number, serial: number) =>
  new ByteWriter().uint48(timeMs).uint48(0).uint32(serial).finish()

class ModelKey {
  #exists = false
  #stored: StoredReceipts | undefined
  #record = recordOf({ number: 1, type: 'consistent' })

  run(command: ModelCommand, identity: CommandIdentity, nowMs: number): ModelAnswer {
    const refused = { isApplied: false, hasReceipt: false }
    if (timeOfId(identity.id) <= (this.#record.horizonMs ?? 0)) return refused
    const receipts = new Receipts(this.#stored, nowMs, windowMs)
    try {
      const receipt = receipts.find(identity)
      if (receipt !== null) return { isApplied: receipt.result[0] === 1, hasReceipt: true }
    } catch (thrown) {
      assert.equal(AnnealError.from(thrown).code, 'idempotency_key_expired')
      return refused
    }
    const isApplied = command.kind !== 'create' || !this.#exists
    if (!isApplied && identity.isFirstAttempt) return refused
    if (isApplied) {
      command.effects++
      this.#exists = command.kind !== 'delete'
    }
    const result = new Uint8Array(command.resultBytes).fill(Number(isApplied))
    receipts.add(identity, { result, revision: 1n, expiresAtMs: 0 })
    this.#stored = receipts.encode()
    assert.ok((this.#stored?.bytes.length ?? 0) <= receiptsBytesMax + 8)
    return { isApplied, hasReceipt: true }
  }

  collect(nowMs: number): void {
    if (!this.#exists && nowMs >= (this.#stored?.keepUntilMs ?? 0)) this.#stored = undefined
  }

  drop(nowMs: number): void {
    this.#record = withHorizon(emptiedRecord(this.#record), this.#record, nowMs)
    this.#exists = false
    this.#stored = undefined
  }
}

function live(seed: number): ModelCommand[] {
  const random = new SeededRandom(seed)
  const key = new ModelKey()
  const commands: ModelCommand[] = []
  const inTransit: { readonly atMs: number; readonly deliver: () => void }[] = []
  let nowMs = startMs
  const send = (deliver: () => void) => {
    const steps = random.int(random.pick([4, 4, 4, 120]))
    if (random.chance(0.85)) inTransit.push({ atMs: nowMs + (1 + steps) * stepMs, deliver })
  }
  const attempt = (command: ModelCommand) => {
    const identity = { id: command.id, fingerprint: 1, isFirstAttempt: command.attempts++ === 0 }
    send(() => {
      const { isApplied, hasReceipt } = key.run(command, identity, nowMs)
      send(() => {
        if (command.attempts === 1 || hasReceipt)
          command.told ??= isApplied ? 'applied' : 'not applied'
      })
    })
  }
  const pace = 1 / (2 + random.int(40))
  for (let step = 0; step < 600; step++, nowMs += stepMs) {
    if (step < 400 && random.chance(pace)) {
      const errorMs = Math.round(random.between(-1, 1) * random.pick([0, 0, 500, 10_000]))
      const command: ModelCommand = {
        kind: random.pick(['increment', 'create', 'delete'] as const),
        id: idAt(nowMs + errorMs, commands.length),
        resultBytes: random.pick([1, 1, 6000, 20_000]),
        attempts: 0,
        effects: 0,
        told: null
      }
      commands.push(command)
      attempt(command)
    }
    for (const one of commands)
      if (one.told === null && one.attempts < 3 && random.chance(0.1)) attempt(one)
    for (const { atMs, deliver } of inTransit) if (atMs === nowMs) deliver()
    key.collect(nowMs)
    if (random.chance(0.005)) key.drop(nowMs)
  }
  return commands
}

test('a command takes effect at most once, and an answer that its sender accepts stays true', () => {
  const lives = lawRuns(500).numRuns
  let saved = 0
  for (let seed = 1; seed <= lives; seed++) {
    for (const { effects, told, attempts } of live(seed)) {
      assert.ok(effects <= 1, `in life ${seed}, a command took effect ${effects} times`)
      if (told !== null) assert.equal(effects, Number(told === 'applied'), `life ${seed}`)
      if (told !== null && attempts > 1) saved++
    }
  }
  assert.ok(saved > lives, 'many repeats get an answer')
})

test('a receipt keeps the revision, the expiry and the result, and refuses another request', () => {
  const identity = { id: idAt(startMs, 1), fingerprint: 2 ** 32 - 1, isFirstAttempt: true }
  const receipt = { result: Buffer.from('42'), revision: 2n ** 63n - 1n, expiresAtMs: 2 ** 45 }
  const first = new Receipts(undefined, startMs, windowMs)
  first.add(identity, receipt)
  const next = new Receipts(first.encode(), startMs + 1, windowMs)
  assert.deepEqual(next.find(identity), receipt)
  assert.throws(() => next.find({ ...identity, fingerprint: 0 }), {
    code: 'idempotency_key_reused'
  })
})
