import { noBytes } from '../../core/bytes.ts'
import type { AnnealError } from '../../core/errors.ts'
import { revisionOf } from '../../storage/versions/acceptance.ts'
import {
  hashContent,
  isExpiredRemnant,
  isLive,
  type Version
} from '../../storage/versions/version.ts'
import { type Dot, emptyVector } from '../../storage/versions/version-vector.ts'
import { type Command, notApplied, type Value } from './command.ts'
import type { Submission } from './submission.ts'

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

interface ApplyOptions {
  readonly key: Uint8Array
  readonly nowMs: number
  readonly ballot: number
  /** The number of revisions that the term has used. */
  readonly writesBefore: number
  /** Throws if the value, or a tombstone, cannot be written. */
  readonly checkWrite: (next: Value | null) => void
  /** Whether the round has time for another command. */
  readonly hasTime: () => boolean
}

/** Applies the commands of a round to the version that it has read, in order. It has no side effect. */
export async function applyCommands(
  held: Version | null,
  commands: readonly Submission[],
  options: ApplyOptions
): Promise<AppliedCommands> {
  const { key, nowMs, ballot, writesBefore, checkWrite, hasTime } = options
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
      checkWrite(next)
      write(next)
      return result
    } catch (thrown) {
      return notApplied(thrown)
    }
  }
  const results: CommandResult[] = []
  for (const command of commands) {
    const before = writes
    const result = await run(command)
    results.push({
      command,
      result,
      hasWritten: writes > before,
      revision: state.revision,
      expiresAtMs: state.value?.expiresAtMs ?? 0
    })
    if (!hasTime()) break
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

function hasExpired(version: Version, nowMs: number): boolean {
  return version.tombstone ? isExpiredRemnant(version) : !isLive(version, nowMs)
}

function stateOf(held: Version | null): KeyState {
  if (held === null) return { value: null, revision: 0n, timeMs: 0 }
  const { value: bytes, contentType, meta, expiresAtMs, timeMs } = held
  const value = bytes === null ? null : { bytes, contentType, meta, expiresAtMs }
  return { value, revision: held.acceptance?.revision ?? 0n, timeMs }
}
