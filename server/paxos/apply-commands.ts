import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { isVotingMajority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { bucketDropped, bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import { revisionOf, type StoredReceipts } from '../../storage/versions/acceptance.ts'
import { checkForeignContent } from '../../storage/versions/object-codec.ts'
import { timeMsMax } from '../../storage/versions/timestamp.ts'
import {
  hashContent,
  isExpiredRemnant,
  isLive,
  type Version
} from '../../storage/versions/version.ts'
import { type Dot, emptyVector } from '../../storage/versions/version-vector.ts'
import { checkValueSize } from '../quorum/write/value-limits.ts'
import { evictReceipts, notApplied, type Value } from './command.ts'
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
}

/** What one command has done. It holds only if its round succeeds. */
interface CommandResult {
  readonly command: Submission
  readonly result: Uint8Array | AnnealError
  /** The command has changed the value, or has left a receipt. */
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
  const { state, writes, receipts, restsOnTime } = key
  const hasChanged = writes > 0 || results.some(({ hasWritten }) => hasWritten)
  return { state, receipts: receipts.encode(), hasChanged, restsOnTime, writes, results }
}

/** A key while the commands of a round are applied to it. */
class ChangingKey {
  state: KeyState
  /** The number of revisions that were used. */
  writes = 0
  restsOnTime = false
  readonly receipts: Receipts
  readonly #round: KeyCommands
  readonly #nowMs: number

  constructor(round: KeyCommands, held: Version | null, nowMs: number) {
    this.state = stateOf(held)
    this.receipts = new Receipts(held?.acceptance?.receipts, nowMs, round.context.receiptWindowMs)
    this.#round = round
    this.#nowMs = nowMs
    // Rule 5: the next proposer may have a slower clock, so an expiry is written like a delete.
    if (held !== null && hasExpired(held, nowMs)) this.#write(null)
  }

  /** An error fails this command alone, and leaves no receipt. */
  async apply(command: Submission): Promise<CommandResult> {
    try {
      const earlier = command.identity && this.receipts.find(command.identity)
      if (earlier) return { command, ...earlier, hasWritten: false, hasReceipt: true }
      return await this.#run(command)
    } catch (thrown) {
      const result = notApplied(thrown)
      this.restsOnTime ||= result.code === 'idempotency_key_expired'
      return { command, result, ...this.#position, hasWritten: false, hasReceipt: false }
    }
  }

  async #run(command: Submission): Promise<CommandResult> {
    const { change, argument, identity } = command
    const { value, revision, timeMs: modifiedMs } = this.state
    const current = value && { ...value, revision }
    const circumstances = { nowMs: this.#nowMs, key: this.#round.key.key, revision, modifiedMs }
    const {
      next,
      result = noBytes,
      restsOnTime
    } = await change.apply(current, argument, circumstances)
    this.restsOnTime ||=
      restsOnTime || Boolean(next?.expiresAtMs) || change === evictReceipts.change
    // Rule 2 of receipts: a repeat leaves a receipt even if it changes nothing, because the first attempt may still arrive.
    const isRepeat = identity?.isFirstAttempt === false && !change.isReadOnly
    const evicts = change === evictReceipts.change && this.receipts.evictOld()
    const hasWritten = next !== undefined || isRepeat || evicts
    if (hasWritten) checkWrite(this.#round, evicts ? value : (next ?? null))
    if (next !== undefined) this.#write(next)
    // A key without a row has no version that could carry the receipt.
    else if (hasWritten && revision === 0n) this.#write(null)
    const receipt = { result, ...this.#position }
    const hasReceipt = hasWritten && identity !== undefined
    if (hasReceipt) this.receipts.add(identity, receipt)
    return { command, ...receipt, hasWritten, hasReceipt }
  }

  get #position(): Pick<CommandResult, 'revision' | 'expiresAtMs'> {
    return { revision: this.state.revision, expiresAtMs: this.state.value?.expiresAtMs ?? 0 }
  }

  #write(value: Value | null): void {
    const { ballot, writes: writesBefore } = this.#round.term
    const isOver = value !== null && value.expiresAtMs !== 0 && value.expiresAtMs <= this.#nowMs
    const revision = revisionOf(ballot, writesBefore + ++this.writes)
    this.state = { value: isOver ? null : value, revision, timeMs: this.#nowMs }
  }
}

/** Creates the version that proposes a state. */
export function versionOf(
  { value, revision, timeMs }: KeyState,
  dot: Dot,
  ballot: number,
  receipts?: StoredReceipts
): Version {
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
    acceptance: receipts === undefined ? { ballot, revision } : { ballot, revision, receipts }
  }
  version.contentHash = hashContent(dot, version)
  return version
}

/** Refuses a value, or a tombstone, that the replicas would refuse. */
function checkWrite({ context, term, key }: KeyCommands, next: Value | null): void {
  const { selfId, config, cluster, peers, health } = context
  if (cluster.generations.isFenced(key.bucket, 'newWrites'))
    throw bucketDropped(bucketNameOf(key.bucket))
  const kind = next === null ? 'delete' : 'value'
  const hasRoom = (id: string) =>
    id === selfId || peers.fullDisk(id) === null || health.accepts(id, kind)
  if (!health.accepts(selfId, kind) || !isVotingMajority(cluster.ring, term.partition, hasRoom)) {
    const message = "the disks of the key's replicas are full: free or add disk space"
    throw new AnnealError('disk_full', message)
  }
  if (next === null) return
  checkValueSize({ value: next.bytes, contentType: next.contentType }, config.limits)
  checkForeignContent(next)
  if (!Number.isInteger(next.expiresAtMs) || next.expiresAtMs > timeMsMax) {
    throw new AnnealError('bad_parameter', `the expiry ${next.expiresAtMs} is out of range`)
  }
}

function hasExpired(version: Version, nowMs: number): boolean {
  return version.tombstone ? isExpiredRemnant(version) : !isLive(version, nowMs)
}

function stateOf(held: Version | null): KeyState {
  if (held === null) return { value: null, revision: 0n, timeMs: 0 }
  const { value: bytes, contentType, meta, expiresAtMs, timeMs } = held
  const value = bytes === null ? null : { bytes, contentType, meta, expiresAtMs }
  return { value, revision: held.acceptance?.revision ?? 0n, timeMs }
}
