import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { isVotingMajority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { bucketDropped, bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import { revisionOf } from '../../storage/versions/acceptance.ts'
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
import { type Command, notApplied, type Value } from './command.ts'
import type { PaxosContext } from './paxos-context.ts'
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
  readonly hasWritten: boolean
  readonly revision: bigint
  readonly expiresAtMs: number
}

export interface AppliedCommands {
  readonly state: KeyState
  /** The number of revisions that were used. 0 if the key is unchanged. */
  readonly writes: number
  /** One for each command that was applied. The round may have had no time for the last ones. */
  readonly results: readonly CommandResult[]
}

/** After this time a round declines its remaining commands, so that slow change functions do not make all of them late. */
const applyingMsMax = 500

/** Applies the unanswered commands of a round to the version that it has read, in order. It has no side effect. */
export async function applyCommands(
  round: KeyCommands,
  held: Version | null
): Promise<AppliedCommands> {
  const { clock } = round.context
  const { key } = round.key
  const { ballot, writes: writesBefore } = round.term
  const nowMs = clock.now()
  const untilMs = clock.monotonic() + applyingMsMax
  let state = stateOf(held)
  let writes = 0
  const write = (value: Value | null) => {
    const isOver = value !== null && value.expiresAtMs !== 0 && value.expiresAtMs <= nowMs
    const revision = revisionOf(ballot, writesBefore + ++writes)
    state = { value: isOver ? null : value, revision, timeMs: nowMs }
  }
  // Rule 5: the next proposer may have a slower clock, so an expiry is written like a delete.
  if (held !== null && hasExpired(held, nowMs)) write(null)
  const run = async ({ change, argument }: Command): Promise<Uint8Array | AnnealError> => {
    const { value, revision, timeMs: modifiedMs } = state
    const current = value && { ...value, revision }
    const circumstances = { nowMs, key, revision, modifiedMs }
    try {
      const { next, result = noBytes } = await change.apply(current, argument, circumstances)
      if (next === undefined) return result
      checkWrite(round, next)
      write(next)
      return result
    } catch (thrown) {
      return notApplied(thrown)
    }
  }
  const results: CommandResult[] = []
  for (const command of unanswered(round.commands)) {
    const before = writes
    const result = await run(command)
    results.push({
      command,
      result,
      hasWritten: writes > before,
      revision: state.revision,
      expiresAtMs: state.value?.expiresAtMs ?? 0
    })
    if (clock.monotonic() >= untilMs) break
  }
  return { state, writes, results }
}

/** Creates the version that proposes a state. */
export function versionOf(
  { value, revision, timeMs }: KeyState,
  dot: Dot,
  ballot: number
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
    acceptance: { ballot, revision }
  }
  version.contentHash = hashContent(dot, version)
  return version
}

/** Refuses a value, or a tombstone, that the replicas would refuse. */
function checkWrite({ context, term, key }: KeyCommands, next: Value | null): void {
  const { selfId, config, cluster, peers, accepts } = context
  if (cluster.generations.isFenced(key.bucket, 'newWrites'))
    throw bucketDropped(bucketNameOf(key.bucket))
  const kind = next === null ? 'delete' : 'value'
  const hasRoom = (id: string) =>
    id === selfId || peers.fullDisk(id) === null || peers.accepts(id, kind)
  if (!accepts(kind) || !isVotingMajority(cluster.ring, term.partition, hasRoom)) {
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
