/**
 * Reads several keys of one consistent bucket, computes their new values, and writes those, all at one instant. The first
 * attempt computes before it locks the keys, and again under the locks if a key has changed. So a key that changes all the time
 * cannot starve it. The rules are numbered as in docs/internals/atomic.md.
 */

import { assert } from '../../core/assert.ts'
import { compareBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { lockWaitsLevel } from '../../core/feature-level.ts'
import { atomicKeysMax, atomicValueBytesMax, clockSkewMsMax } from '../../core/limits.ts'
import { sum, sumOf } from '../../core/lists.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { decodeObject } from '../../storage/versions/object-codec.ts'
import { type CommandReply, notApplied } from '../paxos/command.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import { reservedRead, withheldBytesOf } from '../paxos/reserved-read.ts'
import type { RequestRecord } from '../process/request-record.ts'
import {
  type AtomicCall,
  type AttemptTurn,
  type CallOutcome,
  conflict,
  type KeyPart,
  proven
} from './atomic-call.ts'
import { AtomicTransaction, runStep } from './atomic-transaction.ts'
import type { AtomicWrites } from './atomic-writes.ts'
import {
  type Computation,
  type Computed,
  type ComputedKey,
  type KeyNeed,
  type LackOfRoom,
  unwrittenKey
} from './computation.ts'
import { forwardCall, substituteFor } from './forward-call.ts'
import { type ReadAll, secondPass, snapshotAttempt } from './snapshot.ts'
import { holds, presenceCommand } from './steps.ts'

/** A key of a computation. `index` is its place in `Computation.keys`. */
interface ComputedPart {
  readonly key: ObjectKey
  readonly index: number
  readonly need: KeyNeed
}

/** The keys in the order of `Computation.keys`. */
type Found = readonly ComputedKey[]

/** What one attempt has read and computed. */
interface Draft extends Computed {
  readonly found: Found
  readonly nowMs: number
}

/**
 * A Redis client expects no conflict, and does not repeat its command. So a computation waits for other transactions for six
 * timeouts, which is half of this.
 */
const timeoutsOfPatience = 12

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
      .map(({ name, need }, index) => ({ key: keyOf(bucket, name), index, need }))
      .sort((a, b) => compareBytes(a.key.key, b.key.key))
    const [anchor] = this.#parts
    assert(anchor !== undefined, 'a computation has a key')
    const { deadline } = request
    const patience = deadline.allowing((timeoutsOfPatience - 1) * deadline.timeoutMs)
    this.#call = { anchor, parts: this.#parts, identity: undefined, request, patience }
  }

  /** Errors: `conflict`; those of `compute`, `snapshotAttempt` and `CommandRouter.run`. */
  async run(): Promise<Pick<Computed, 'result'> | LackOfRoom> {
    // A node that does not know the time gets it with the lock of the anchor.
    const outcome = await (this.#computation.isReadOnly && this.#context.clock.isAgreed
      ? this.#computeOnSnapshot()
      : this.#computeAndWrite())
    if (outcome.kind !== 'committed') {
      const message = 'other requests kept these keys too busy, so nothing was changed: retry'
      throw notApplied(new AnnealError('conflict', message))
    }
    assert(this.#latest !== null, 'an attempt has computed')
    return this.#latest
  }

  async #computeOnSnapshot(): Promise<CallOutcome> {
    let found: Found | null = null
    const readAll: ReadAll = async (passesLocks) => {
      found = await this.#read(passesLocks)
      return found && revisionsOf(this.#parts, found)
    }
    const attempt = snapshotAttempt(this.#atomic, this.#call, readAll)
    const outcome = await (this.#mayLock
      ? this.#atomic.untilNoConflict(this.#call, attempt)
      : attempt('first'))
    if (outcome.kind === 'committed') await this.#compute(found, this.#context.clock.now())
    return outcome
  }

  async #computeAndWrite(): Promise<CallOutcome> {
    if (!this.#mayLock) return conflict
    return this.#atomic.inTurn(this.#call, (turn) =>
      (turn === 'later' || !this.#context.clock.isAgreed) && !this.#isSlow
        ? this.#lockAndRead()
        : this.#readAndLock(turn)
    )
  }

  get #mayLock(): boolean {
    return this.#parts.length <= atomicKeysMax
  }

  /** A slow node does not read under its locks, because they would hold up all other clients. */
  get #isSlow(): boolean {
    return substituteFor(this.#context, this.#call) !== null
  }

  async #readAndLock(turn: AttemptTurn): Promise<CallOutcome> {
    const { clock } = this.#context
    const startedMs = clock.monotonic()
    const draft = await this.#compute(await this.#read(false), clock.now())
    if (draft === null) return proven
    const { found, nowMs, restsOnTime } = draft
    if (!hasWrites(draft)) {
      const read = this.#parts.filter(({ need }) => need !== 'nothing')
      return secondPass(this.#atomic, { ...this.#call, parts: read }, revisionsOf(read, found))
    }
    const forwarded = await this.#forwardIfSlow(draft)
    if (forwarded !== null) return forwarded
    const call = withParts(
      this.#call,
      this.#parts.map((part) => writeOf(part, draft))
    )
    using transaction = new AtomicTransaction(this.#atomic, { ...call, isTimed: restsOnTime })
    let elapsedMs = 0
    const failure = await transaction.lock(turn, () => {
      elapsedMs = clock.monotonic() - startedMs
    })
    if (failure !== null) return failure
    // Rule 15: this node's clock alone must not decide when a value expires.
    const lagMs = restsOnTime ? transaction.sinceMs - nowMs : 0
    if (lagMs < -clockSkewMsMax || lagMs > elapsedMs + clockSkewMsMax) return conflict
    // Rule 16.
    const isUnchanged = ({ index, need }: ComputedPart, place: number) =>
      need === 'nothing' || found[index]?.revision === transaction.revisions[place]
    // A long wait for the anchor must not shorten a time to live.
    const isTimely = lagMs <= clockSkewMsMax || this.#isSlow
    if (this.#parts.every(isUnchanged) && isTimely) return await transaction.commit()
    // For 0.9.0 peers: they cannot give a lock a new token with its new value.
    if (this.#isSlow || this.#context.cluster.featureLevel < lockWaitsLevel) return conflict
    const atMs = restsOnTime ? transaction.sinceMs : clock.now()
    const final = await this.#compute(await this.#read(true), atMs)
    if (final?.restsOnTime && !restsOnTime) return conflict
    return await this.#stageAndCommit(transaction, final, draft.nexts)
  }

  async #lockAndRead(): Promise<CallOutcome> {
    using transaction = new AtomicTransaction(this.#atomic, { ...this.#call, isTimed: true })
    const failure = await transaction.lock('later')
    if (failure !== null) return failure
    const draft = await this.#compute(await this.#read(true), transaction.sinceMs)
    return await this.#stageAndCommit(transaction, draft, [])
  }

  /** Ends a transaction that has computed under its locks. `locked` has the values that the locks have so far. */
  async #stageAndCommit(
    transaction: AtomicTransaction,
    draft: Draft | null,
    locked: Computed['nexts']
  ): Promise<CallOutcome> {
    if (draft === null) return proven
    if (!hasWrites(draft)) return transaction.confirmReads()
    const stages = this.#parts.map(({ index }, place) => {
      const next = draft.nexts[index]
      return next === locked[index] || transaction.stage(place, next)
    })
    // Rule 14.
    return (await Promise.all(stages)).every(Boolean) ? transaction.commit() : conflict
  }

  /** Leaves the writes to a healthy node, on the condition that the keys are as they were read. Resolves with null if it has not. */
  async #forwardIfSlow(draft: Draft): Promise<CallOutcome | null> {
    const peer = substituteFor(this.#context, this.#call)
    // A condition can say that a key is missing, but not that it has been missing all the time (rule 16).
    if (peer === null || this.#computation.comparesRevisions || !isForwardable(draft)) return null
    const parts = this.#parts.map((part) => {
      const { value, revision } = draft.found[part.index] ?? unwrittenKey
      const unchanged = value === null ? { ifNoneMatch: '*' } : { ifMatch: String(revision) }
      return {
        ...writeOf(part, draft),
        conditions: part.need === 'nothing' ? undefined : unchanged
      }
    })
    const outcome = await forwardCall(this.#context, peer, withParts(this.#call, parts))
    return outcome?.kind === 'unmet' ? conflict : outcome
  }

  /** Resolves with null if the keys or the result lack room. */
  async #compute(found: Found | null, atMs: number): Promise<Draft | null> {
    if (found === null) return null
    // The proposers have decided that these values are alive, so the time is before their expiries.
    const nowMs = Math.min(
      Math.floor(atMs),
      ...found.map(({ value }) => (value?.expiresAtMs || Infinity) - 1)
    )
    const computed = await this.#computation.compute(found, nowMs).catch((thrown) => {
      throw notApplied(thrown)
    })
    this.#latest = 'neededBytes' in computed ? computed : { ...computed, found, nowMs }
    return 'neededBytes' in this.#latest ? null : this.#latest
  }

  /**
   * A proposer withholds a large value at first, and gets asked again if all values fit into the reserved memory. Resolves with
   * null if they do not.
   */
  async #read(passesLocks: boolean): Promise<Found | null> {
    const { roomBytes, keys } = this.#computation
    const found = keys.map(() => unwrittenKey)
    const sizes = keys.map(() => 0)
    // For 0.9.0 peers: their checks wait for every lock.
    const mayCheck = !passesLocks || this.#context.cluster.featureLevel >= lockWaitsLevel
    let missing = this.#parts.filter(({ need }) => need !== 'nothing')
    for (let bytes = 0; missing.length > 0; bytes = roomBytes) {
      const read = async (part: ComputedPart) => {
        const isCheck = part.need === 'presence' && mayCheck
        const command = isCheck ? presenceCommand(passesLocks) : reservedRead(bytes, passesLocks)
        const reply = await runStep(this.#atomic, this.#call, part.key, command)
        const withheldBytes = isCheck ? 0 : withheldBytesOf(reply.result)
        sizes[part.index] = withheldBytes || reply.result.length
        if (withheldBytes > 0) return [part]
        found[part.index] = isCheck ? presenceIn(reply) : foundIn(reply)
        return []
      }
      missing = (await Promise.all(missing.map(read))).flat()
      if (sum(sizes) <= roomBytes) continue
      this.#latest = { neededBytes: sum(sizes) }
      return null
    }
    return found
  }
}

function withParts(call: AtomicCall, parts: readonly KeyPart[]): AtomicCall {
  return { ...call, anchor: parts[0] ?? call.anchor, parts }
}

function revisionsOf(parts: readonly ComputedPart[], found: Found): (bigint | undefined)[] {
  return parts.map(({ index }) => found[index]?.revision)
}

function hasWrites({ nexts }: Computed): boolean {
  return nexts.some((next) => next !== undefined)
}

function foundIn({ result, revision }: CommandReply): ComputedKey {
  const [version] = result.length === 0 ? [] : decodeObject(result)
  if (!version?.value) return { value: null, revision }
  const { value: bytes, contentType, meta, expiresAtMs } = version
  return { value: { bytes, contentType, meta, expiresAtMs }, revision }
}

function presenceIn(reply: CommandReply): ComputedKey {
  const { expiresAtMs, revision } = reply
  const value = { bytes: noBytes, contentType: '', meta: [], expiresAtMs }
  return { value: holds(reply) ? value : null, revision }
}

function writeOf({ key, index }: ComputedPart, { nexts }: Draft): KeyPart {
  const next = nexts[index]
  return { key, write: next && { ...next, value: next.bytes, ttlMs: 0 } }
}

/** A forwarded call is small, and has no metadata and no time of expiry. */
function isForwardable({ nexts, restsOnTime }: Computed): boolean {
  const values = nexts.flatMap((next) => next ?? [])
  const isPlain = values.every(({ meta, expiresAtMs }) => meta.length === 0 && expiresAtMs === 0)
  return (
    isPlain && !restsOnTime && sumOf(values, ({ bytes }) => bytes.length) <= atomicValueBytesMax
  )
}
