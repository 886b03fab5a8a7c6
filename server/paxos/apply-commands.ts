import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { isVotingMajority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { bucketDropped, bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import {
  revisionIn,
  revisionOf,
  type StoredIntent,
  type StoredReceipts,
  unwrittenRevision
} from '../../storage/versions/acceptance.ts'
import { checkForeignContent } from '../../storage/versions/object-codec.ts'
import { timeMsMax } from '../../storage/versions/timestamp.ts'
import { hashContent, isExpiredRemnant, type Version } from '../../storage/versions/version.ts'
import { type Dot, emptyVector } from '../../storage/versions/version-vector.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import { checkValueSize } from '../quorum/write/value-limits.ts'
import { evictReceipts, KeyLockedError, notApplied, type Value } from './command.ts'
import type { PaxosContext } from './paxos-context.ts'
import { Receipts } from './receipts.ts'
import { type Submission, unanswered } from './submission.ts'
import type { Term } from './term.ts'

/** The commands of one key that a proposer decides together. */
export interface KeyCommands {
  readonly context: PaxosContext
  readonly term: Term
  readonly key: ObjectKey
  readonly commands: readonly Submission[]
}

/** A key between two commands. */
interface KeyState {
  readonly value: Value | null
  readonly revision: bigint
  readonly timeMs: number
  readonly intent?: StoredIntent | undefined
}

/** What one command has done. It holds only if its round succeeds. */
interface CommandResult {
  readonly command: Submission
  readonly result: Uint8Array | AnnealError
  /** The command has changed the value or the intent, or has left a receipt. */
  readonly hasWritten: boolean
  readonly hasReceipt: boolean
  readonly revision: bigint
  readonly expiresAtMs: number
}

export interface AppliedCommands {
  readonly state: KeyState
  readonly receipts: StoredReceipts | undefined
  /** Whether the state or the receipts differ from those that the round has read. */
  readonly hasChanged: boolean
  /** Whether a command has set an expiry, has evicted receipts for their age, or was refused for the time in its id. */
  readonly restsOnTime: boolean
  /** Whether a command has stored a value, in the key or in a new intent. */
  readonly addsValue: boolean
  /** The number of revisions that were used. */
  readonly writes: number
  /** One for each command that was applied. The round may have had no time for the last ones. */
  readonly results: readonly CommandResult[]
}

/** After this time a round declines its remaining commands, so that slow change functions do not make all of them late. */
const applyingMsMax = 500

/** Applies the unanswered commands of a round to the version that it has read, in order. It has no side effect. */
export async function applyCommands(
  round: KeyCommands,
  held: Version | null,
  nowMs: number
): Promise<AppliedCommands> {
  const { clock } = round.context
  const untilMs = clock.monotonic() + applyingMsMax
  const key = new ChangingKey(round, held, nowMs)
  const results: CommandResult[] = []
  for (const command of unanswered(round.commands)) {
    results.push(await key.apply(command))
    if (clock.monotonic() >= untilMs) break
  }
  const { state, writes, receipts, restsOnTime, addsValue } = key
  const hasChanged = writes > 0 || results.some(({ hasWritten }) => hasWritten)
  return { state, receipts: receipts.encode(), hasChanged, restsOnTime, addsValue, writes, results }
}

/** A key while the commands of a round are applied to it. */
class ChangingKey {
  state: KeyState
  /** The number of revisions that were used. */
  writes = 0
  restsOnTime = false
  addsValue = false
  readonly receipts: Receipts
  readonly #round: KeyCommands
  readonly #nowMs: number

  constructor(round: KeyCommands, held: Version | null, nowMs: number) {
    this.state = stateOf(held)
    this.receipts = new Receipts(held?.acceptance?.receipts, nowMs, round.context.receiptWindowMs)
    this.#round = round
    this.#nowMs = nowMs
    if (held !== null && isExpiredRemnant(held)) this.#write(null)
    this.#expire()
  }

  /** An error fails this command alone, and leaves no receipt. */
  async apply(command: Submission): Promise<CommandResult> {
    const { writes } = this
    try {
      const earlier = command.identity && this.receipts.find(command.identity)
      if (earlier) return { command, ...earlier, hasWritten: false, hasReceipt: true }
      const { intent } = this.state
      if (intent === undefined || command.change.passes?.(intent.bytes, command.argument))
        return await this.#run(command)
      const result = new KeyLockedError(intent)
      return { command, result, ...this.#position, hasWritten: false, hasReceipt: false }
    } catch (thrown) {
      const result = notApplied(thrown)
      this.writes = writes
      this.restsOnTime ||= result.code === 'idempotency_key_expired'
      return { command, result, ...this.#position, hasWritten: false, hasReceipt: false }
    }
  }

  async #run(command: Submission): Promise<CommandResult> {
    const { change, argument, identity } = command
    const { value, revision, intent: held } = this.state
    const current = value && { ...value, revision }
    const effect = await change.apply(current, argument, {
      nowMs: this.#nowMs,
      key: this.#round.key.key,
      revision,
      intent: held?.bytes ?? null,
      newToken: this.#newRevision
    })
    const { next, intent, result = noBytes, restsOnTime } = effect
    this.restsOnTime ||=
      restsOnTime || Boolean(next?.expiresAtMs) || change === evictReceipts.change
    // Rule 2 of receipts: a repeat leaves a receipt even if it changes nothing, because the first attempt may still arrive.
    const isRepeat = identity?.isFirstAttempt === false && !change.isReadOnly
    const evicts = change === evictReceipts.change && this.receipts.evictOld()
    const hasWritten = next !== undefined || intent !== undefined || isRepeat || evicts
    // A key must not stay locked for lack of room, or because this node has a lower limit than the one that took the value.
    const locksValue = held === undefined && Boolean(intent) && !effect.addsNoValue
    if (held !== undefined && hasWritten) checkRoom(this.#round, next ? 'move' : 'delete')
    else if (intent) checkRoom(this.#round, locksValue ? 'value' : 'delete')
    else if (hasWritten) checkWrite(this.#round, evicts ? value : (next ?? null))
    this.addsValue ||= Boolean(next) || locksValue || evicts
    if (intent !== undefined) this.#setIntent(intent)
    if (next !== undefined) this.#write(next)
    // A key that was never written gets a tombstone without a revision, which carries the receipt or the intent.
    else if (hasWritten && revision === 0n) this.state = { ...this.state, timeMs: this.#nowMs }
    this.#expire()
    const receipt = { result, ...this.#position }
    const hasReceipt = hasWritten && identity !== undefined
    if (hasReceipt) this.receipts.add(identity, receipt)
    return { command, ...receipt, hasWritten, hasReceipt }
  }

  get #position(): Pick<CommandResult, 'revision' | 'expiresAtMs'> {
    return { revision: this.state.revision, expiresAtMs: this.state.value?.expiresAtMs ?? 0 }
  }

  readonly #newRevision = (): bigint => {
    const { ballot, writes: writesBefore } = this.#round.term
    return revisionOf(ballot, writesBefore + ++this.writes)
  }

  #write(value: Value | null): void {
    const { intent } = this.state
    const revision = this.#newRevision()
    this.state = {
      value: this.#isOver(value) ? null : value,
      revision,
      timeMs: this.#nowMs,
      intent
    }
  }

  #setIntent(bytes: Uint8Array | null): void {
    const sinceMs = this.state.intent?.sinceMs ?? this.#nowMs
    this.state = { ...this.state, intent: bytes === null ? undefined : { bytes, sinceMs } }
  }

  /** Rule 5: the next proposer may have a slower clock, so an expiry is written like a delete. A locked value expires when it is released. */
  #expire(): void {
    if (this.state.intent === undefined && this.#isOver(this.state.value)) this.#write(null)
  }

  #isOver(value: Value | null): boolean {
    return value !== null && value.expiresAtMs !== 0 && value.expiresAtMs <= this.#nowMs
  }
}

/** Creates the version that proposes a state. */
export function versionOf(
  { value, revision: shown, timeMs, intent }: KeyState,
  dot: Dot,
  ballot: number,
  receipts?: StoredReceipts
): Version {
  const revision = shown === 0n ? unwrittenRevision : shown
  const version = {
    dot,
    causalContext: emptyVector,
    tombstone: value === null,
    contentType: value?.contentType ?? '',
    meta: value?.meta ?? [],
    timeMs,
    expiresAtMs: value?.expiresAtMs ?? 0,
    size: value?.bytes.length ?? 0,
    value: value?.bytes ?? null,
    contentHash: noBytes as Uint8Array,
    acceptance: { ballot, revision, ...(receipts && { receipts }), ...(intent && { intent }) }
  }
  version.contentHash = hashContent(dot, version)
  return version
}

/** Refuses a write for which the bucket is fenced, or the replicas have no room. */
function checkRoom({ context, term, key }: KeyCommands, kind: WriteKind): void {
  const { selfId, cluster, peers, health } = context
  if (cluster.generations.isFenced(key.bucket, 'newWrites'))
    throw bucketDropped(bucketNameOf(key.bucket))
  const hasRoom = (id: string) =>
    id === selfId || peers.fullDisk(id) === null || health.accepts(id, kind)
  if (!health.accepts(selfId, kind) || !isVotingMajority(cluster.ring, term.partition, hasRoom)) {
    const message = "the disks of the key's replicas are full: free or add disk space"
    throw new AnnealError('disk_full', message)
  }
}

/** Refuses a value, or a tombstone, that the replicas would refuse. */
function checkWrite(round: KeyCommands, next: Value | null): void {
  checkRoom(round, next === null ? 'delete' : 'value')
  if (next === null) return
  checkValueSize({ value: next.bytes, contentType: next.contentType }, round.context.config.limits)
  checkForeignContent(next)
  if (!Number.isInteger(next.expiresAtMs) || next.expiresAtMs > timeMsMax) {
    throw new AnnealError('bad_parameter', `the expiry ${next.expiresAtMs} is out of range`)
  }
}

function stateOf(held: Version | null): KeyState {
  if (held === null) return { value: null, revision: 0n, timeMs: 0 }
  const { value: bytes, contentType, meta, expiresAtMs, timeMs } = held
  const value = bytes === null ? null : { bytes, contentType, meta, expiresAtMs }
  const { acceptance } = held
  const revision = acceptance ? revisionIn(acceptance) : 0n
  return { value, revision, timeMs, intent: acceptance?.intent }
}
