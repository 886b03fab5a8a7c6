/**
 * Reads several keys of one consistent bucket, computes their new values, and writes those, all at one instant. The first
 * attempt reads without locks, and commits if the keys are unchanged. A later one locks the keys before it reads them, so
 * that a key which changes all the time cannot starve it. The rules are numbered as in docs/internals/atomic.md.
 */

import { assert } from '../../core/assert.ts'
import { compareBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { atomicValueBytesMax, clockSkewMsMax } from '../../core/limits.ts'
import { sum, sumOf } from '../../core/lists.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { decodeObject } from '../../storage/versions/object-codec.ts'
import { type CommandReply, notApplied } from '../paxos/command.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import { reservedRead, withheldBytesOf } from '../paxos/reserved-read.ts'
import type { RequestRecord } from '../process/request-record.ts'
import type { AtomicCall, CallOutcome, KeyPart } from './atomic-call.ts'
import { type AtomicWrites, type AttemptTurn, proven } from './atomic-writes.ts'
import {
  type Computation,
  type Computed,
  type ComputedKey,
  type LackOfRoom,
  unwrittenKey
} from './computation.ts'
import { forwardCall, substituteFor } from './forward-call.ts'
import { holds, stageCommand } from './steps.ts'

/** A key of a computation. `index` is its place in `Computation.keys`. */
interface ComputedPart {
  readonly key: ObjectKey
  readonly index: number
  readonly isRead: boolean
}

/** What one attempt has read and computed. */
interface Draft extends Computed {
  readonly found: readonly ComputedKey[]
  readonly nowMs: number
}

const conflict = { kind: 'conflict', place: 0 } as const

/** One run of a computation. */
export class ComputedWrite {
  readonly #context: PaxosContext
  readonly #atomic: AtomicWrites
  readonly #computation: Computation
  /** In the order of their keys. */
  readonly #parts: readonly ComputedPart[]
  /** It only locks the keys. */
  readonly #call: AtomicCall
  /** The result of the latest attempt. */
  #latest: Draft | LackOfRoom | null = null

  /** `bucket` is a stored bucket, so all steps belong to one generation (rule 11). */
  constructor(
    atomic: AtomicWrites,
    bucket: Buffer,
    computation: Computation,
    request: RequestRecord
  ) {
    this.#context = atomic.context
    this.#atomic = atomic
    this.#computation = computation
    this.#parts = computation.keys
      .map(({ name, isRead }, index) => ({ key: keyOf(bucket, name), index, isRead }))
      .sort((a, b) => compareBytes(a.key.key, b.key.key))
    this.#call = callOf(this.#parts, request, true)
  }

  /** Errors: `conflict`; those of `compute` and `CommandRouter.run`. */
  async run(): Promise<Pick<Computed, 'result'> | LackOfRoom> {
    const attempt = (turn: AttemptTurn) =>
      this.#locksFirst(turn) ? this.#lockAndRead() : this.#readAndLock(turn)
    const outcome = await (this.#computation.isReadOnly
      ? this.#atomic.untilNoConflict(this.#call, attempt)
      : this.#atomic.inTurn(this.#call, attempt))
    if (outcome.kind !== 'committed') {
      const message = 'other requests kept these keys too busy, so nothing was changed: retry'
      throw notApplied(new AnnealError('conflict', message))
    }
    assert(this.#latest !== null, 'an attempt has computed')
    return this.#latest
  }

  #locksFirst(turn: AttemptTurn): boolean {
    const { clock } = this.#context
    // The locks of a slow node would hold up all other clients.
    if (substituteFor(this.#context, this.#call) !== null) return false
    return this.#parts.some(({ isRead }) => isRead) && (turn === 'later' || !clock.isAgreed)
  }

  async #readAndLock(turn: AttemptTurn): Promise<CallOutcome> {
    const { clock } = this.#context
    const startedMs = clock.monotonic()
    const draft = await this.#compute(null)
    if (draft === null) return proven
    const { found, nexts, nowMs, restsOnTime } = draft
    const { request } = this.#call
    if (nexts.every((next) => next === undefined)) {
      const read = this.#parts.filter(({ isRead }) => isRead)
      const revisions = read.map(({ index }) => found[index]?.revision)
      return read.length === 0 ? proven : this.#atomic.secondPass(callOf(read, request), revisions)
    }
    const parts = this.#parts.map((part) => partOf(part, draft))
    const call = callOf(parts, request, restsOnTime)
    const peer = isForwardable(draft) ? substituteFor(this.#context, call) : null
    const forwarded = peer === null ? null : await forwardCall(this.#context, peer, call)
    const outcome =
      forwarded ??
      (await this.#atomic.withLocks(call, turn, async (locks) => {
        // Rule 15: this node's clock alone must not decide when a value expires.
        const lagMs = locks.sinceMs - nowMs
        const isOff =
          lagMs < -clockSkewMsMax || lagMs > clock.monotonic() - startedMs + clockSkewMsMax
        return restsOnTime && isOff ? conflict : this.#atomic.commit(call, locks)
      }))
    return outcome.kind === 'unmet' ? conflict : outcome
  }

  #lockAndRead(): Promise<CallOutcome> {
    const call = this.#call
    return this.#atomic.withLocks(call, 'later', async (locks) => {
      const draft = await this.#compute(locks.sinceMs)
      if (draft === null) return proven
      const tokens = [locks.token, ...locks.tokens]
      const stages = this.#parts.flatMap(({ key, index }, place) => {
        const [next, token] = [draft.nexts[index], tokens[place]]
        assert(token !== undefined, 'each key is locked')
        return next === undefined ? [] : this.#atomic.step(call, key, stageCommand(token, next))
      })
      if (stages.length === 0) return this.#atomic.confirmReads(call, locks)
      // Rule 14.
      return (await Promise.all(stages)).every(holds) ? this.#atomic.commit(call, locks) : conflict
    })
  }

  /** Reads the keys, and computes. `lockedAtMs` is null if the attempt holds no lock. Resolves with null if it lacks room. */
  async #compute(lockedAtMs: number | null): Promise<Draft | null> {
    const found = await this.#read(lockedAtMs !== null)
    if ('neededBytes' in found) {
      this.#latest = found
      return null
    }
    // The proposers have decided that these values are alive, so the time is before their expiries.
    const nowMs = Math.min(
      lockedAtMs ?? Math.floor(this.#context.clock.now()),
      ...found.map(({ value }) => (value?.expiresAtMs || Infinity) - 1)
    )
    try {
      const computed = await this.#computation.compute(found, nowMs)
      if ('neededBytes' in computed) {
        this.#latest = computed
        return null
      }
      this.#latest = { ...computed, found, nowMs }
      return this.#latest
    } catch (thrown) {
      throw notApplied(thrown)
    }
  }

  /** A proposer withholds a large value at first, and gets asked again if all values fit into the reserved memory. */
  async #read(holdsLocks: boolean): Promise<ComputedKey[] | LackOfRoom> {
    const { roomBytes, keys } = this.#computation
    const found = keys.map(() => unwrittenKey)
    const sizes = keys.map(() => 0)
    let missing = this.#parts.filter(({ isRead }) => isRead)
    for (let bytes = 0; missing.length > 0; bytes = roomBytes) {
      const read = async (part: ComputedPart) => {
        const reply = await this.#atomic.step(this.#call, part.key, reservedRead(bytes, holdsLocks))
        const withheldBytes = withheldBytesOf(reply.result)
        sizes[part.index] = withheldBytes || reply.result.length
        if (withheldBytes > 0) return [part]
        found[part.index] = foundIn(reply)
        return []
      }
      missing = (await Promise.all(missing.map(read))).flat()
      if (sum(sizes) > roomBytes) return { neededBytes: sum(sizes) }
    }
    return found
  }
}

function callOf(parts: readonly KeyPart[], request: RequestRecord, isTimed = false): AtomicCall {
  const [anchor] = parts
  assert(anchor !== undefined, 'a computation has a key')
  return { anchor, parts, identity: undefined, request, isTimed }
}

function foundIn({ result, revision }: CommandReply): ComputedKey {
  const [version] = result.length === 0 ? [] : decodeObject(result)
  if (!version?.value) return { value: null, revision }
  const { value: bytes, contentType, meta, expiresAtMs } = version
  return { value: { bytes, contentType, meta, expiresAtMs }, revision }
}

/** Returns the write of a key, on the condition that the key is as it was read. */
function partOf({ key, index, isRead }: ComputedPart, { found, nexts }: Draft): KeyPart {
  const { value, revision } = found[index] ?? unwrittenKey
  const unchanged = value === null ? { ifNoneMatch: '*' } : { ifMatch: String(revision) }
  const next = nexts[index]
  const write = next && { ...next, value: next.bytes, ttlMs: 0 }
  return { key, conditions: isRead ? unchanged : undefined, write }
}

/** A forwarded call is small, and has no metadata and no time of expiry. */
function isForwardable({ nexts, restsOnTime }: Computed): boolean {
  const values = nexts.flatMap((next) => next ?? [])
  const isPlain = values.every(({ meta, expiresAtMs }) => meta.length === 0 && expiresAtMs === 0)
  return (
    isPlain && !restsOnTime && sumOf(values, ({ bytes }) => bytes.length) <= atomicValueBytesMax
  )
}
