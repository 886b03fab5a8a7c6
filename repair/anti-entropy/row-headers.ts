import type { CompareResponse } from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { stepsPerMs } from '../../storage/versions/timestamp.ts'
import { type Dot, emptyVector, type VersionVector } from '../../storage/versions/version-vector.ts'
import {
  decodeDigests,
  decodeDotLists,
  encodeDigests,
  encodeDotLists,
  split,
  trimEnd
} from './column-codec.ts'
import { keyDigestBytes } from './leaf-content.ts'
import { checkMessage } from './messages.ts'

/** A version without its value. */
export interface VersionHeader {
  readonly dot: Dot
  readonly causalContext: VersionVector
  /** The `lwwRankOf` the version, which is its ballot in a consistent bucket. Null unless the mode is `lww`. */
  readonly timeMs: number | null
}

/** One row of a CompareResponse. */
export interface RowHeader {
  readonly keyDigest: number
  readonly youngMs: number
  readonly versions: readonly VersionHeader[]
}

const noTime = -1

/** Converts the rows of each leaf to the columns of a CompareResponse. */
export function encodeHeaders(leaves: readonly (readonly RowHeader[])[]) {
  const rows = leaves.flat()
  const versions = rows.flatMap((row) => row.versions)
  const keyDigests = rows.map((row) => row.keyDigest)
  const youngMs = rows.map((row) => row.youngMs)
  const times = versions.map(({ timeMs }) => (timeMs === null ? noTime : timeMs * stepsPerMs))
  const dots = versions.map(({ dot, causalContext }) => [
    dot,
    ...Array.from(causalContext, ([actor, counter]) => ({ actor, counter }))
  ])
  return {
    rowCounts: leaves.map(({ length }) => length),
    keyDigests: encodeDigests(keyDigests, keyDigestBytes),
    versionCounts: rows.map((row) => row.versions.length),
    youngMs: trimEnd(youngMs, 0),
    versions: encodeDotLists(dots),
    times: trimEnd(times, noTime).map(BigInt)
  }
}

/** Returns the rows of each leaf. Errors: DecodeError. */
export function decodeHeaders(response: CompareResponse): RowHeader[][] {
  const { keyDigests, versionCounts, youngMs, times } = response
  const versions = decodeDotLists(response.versions).map(([dot, ...seen], i): VersionHeader => {
    checkMessage(dot !== undefined, 'a version has no dot')
    const entries = seen.map(({ actor, counter }) => [actor, counter] as const)
    const causalContext = seen.length === 0 ? emptyVector : new Map(entries)
    const timeMs = Number(times[i] ?? noTime) / stepsPerMs
    return { dot, causalContext, timeMs: timeMs < 0 ? null : timeMs }
  })
  const byRow = split(versions, versionCounts)
  const rows = decodeDigests(keyDigests, keyDigestBytes, byRow.length).map((keyDigest, i) => {
    return { keyDigest, youngMs: youngMs[i] ?? 0, versions: byRow[i] ?? [] }
  })
  return split(rows, response.rowCounts)
}
