/**
 * A forwarded write may be coordinated more than once, and each coordinator gives its copy another dot. The functions here
 * keep all copies but the last from clients (docs/decisions/0042-silent-nodes.md).
 *
 * Each copy records its *attempt*, which has the form of a dot. The causal context of a repeated write covers the earlier
 * attempts, and all successors inherit that entry. A copy whose attempt is covered is a *twin*. Like an expired value, a
 * twin is merged and replicated as usual, is never shown, and is superseded by the next write.
 */
import type { RandomSource } from '../../core/ports.ts'
import { isLive, type Version, type Versions } from './version.ts'
import {
  attemptActorOf,
  copyOf,
  covers,
  type Dot,
  incarnationLength,
  isAttemptActor,
  type VersionVector
} from './version-vector.ts'

/**
 * One attempt of a forwarded write. The actor identifies the write. The counter starts at the write's time in
 * milliseconds, and rises with each attempt.
 */
export type Attempt = Dot

const entriesAlwaysKept = 8
const entriesMax = 64
const keptMs = 3_600_000

export function firstAttempt(random: RandomSource, nowMs: number): Attempt {
  const actor = attemptActorOf(random.bytes(incarnationLength - 1))
  return { actor, counter: Math.max(1, Math.floor(nowMs)) }
}

/** Whether the causal context of one of the versions covers the attempt of `version`. */
export function isTwin({ attempt }: Version, versions: Versions): boolean {
  return attempt !== undefined && versions.some((other) => covers(other.causalContext, attempt))
}

export function withoutTwins(versions: Versions): Versions {
  return versions.filter((version) => !isTwin(version, versions))
}

/** The values that a client sees. */
export function liveVersions(versions: Versions, nowMs: number): Versions {
  return versions.filter((version) => isLive(version, nowMs) && !isTwin(version, versions))
}

/** Whether a client with this context has seen the version's write, in this copy or in another. */
export function hasSeenWrite(context: VersionVector, version: Version, row: Versions): boolean {
  const { dot, attempt } = version
  if (covers(context, dot)) return true
  if (attempt === undefined) return false
  const isOtherCopy = (other: Version) =>
    other.attempt?.actor === attempt.actor && other.attempt.counter !== attempt.counter
  return covers(context, attempt) || row.some((one) => isOtherCopy(one) && covers(context, one.dot))
}

/** Drops the entries of old repeated writes, so that the context of a hot key stays bounded. */
export function withoutOldAttempts(context: VersionVector, nowMs: number): VersionVector {
  if (context.size <= entriesAlwaysKept) return context
  const newestFirst = [...context].filter(([actor]) => isAttemptActor(actor))
  newestFirst.sort(([a, aMs], [b, bMs]) => bMs - aMs || (a < b ? -1 : 1))
  const kept = copyOf(context)
  for (const [i, [actor, timeMs]] of newestFirst.entries()) {
    if (i >= entriesMax || (i >= entriesAlwaysKept && timeMs < nowMs - keptMs)) kept.delete(actor)
  }
  return kept
}
