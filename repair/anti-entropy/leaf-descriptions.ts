import { LRUCache } from 'lru-cache'
import { asBuffer, equalBytes } from '../../core/bytes.ts'
import { sum, sumOf } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import type {
  CandidatesRequest,
  LeavesRequest,
  RowsRequest
} from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { modeOf } from '../../storage/rows/stored-bucket.ts'
import { lwwRankOf } from '../../storage/versions/merge.ts'
import { decodeForeignObject } from '../../storage/versions/object-codec.ts'
import type { Version } from '../../storage/versions/version.ts'
import { type Dot, includesDot } from '../../storage/versions/version-vector.ts'
import {
  checkMessage,
  decodeDeltas,
  decodeDigests,
  decodeDotLists,
  decodeKeys,
  digestLengths,
  encodeDeltas,
  encodeHeaders,
  encodeKeys,
  type RowHeader
} from './column-codec.ts'
import { partitionOfLeaf, type SnapshotTrees } from './descent.ts'
import {
  candidatesIn,
  estimateBytes,
  inShare,
  keyDigestOf,
  numberOfLeaf,
  prefixOf,
  rowsReadFor,
  youngMsOf
} from './leaf-content.ts'
import type { PeerFacts } from './peer-facts.ts'
import type { ComparedLeaf, ComparedRow, RowToShip, ShippedRow } from './session-ports.ts'
import type { SessionWorker } from './session-worker.ts'
import { supersedingDots } from './transfer-plan.ts'

interface LeafDescriptionsParts {
  readonly salt: Uint8Array
  readonly clock: Clock
  readonly worker: SessionWorker
  readonly facts: PeerFacts
}

/** One wanted row of a RowsRequest. */
interface RowFetch {
  readonly leaf: number
  readonly prefix: number
  readonly dots: readonly Dot[]
}

interface DescribedRow extends RowHeader {
  readonly key: ObjectKey
  readonly versions: readonly (RowHeader['versions'][number] & Pick<Version, 'size'>)[]
}

const recentRowsMax = 8192
/** The most dots in a response, unless a single row has more. Each takes up to 25 bytes with its share of its row. */
const dotsMax = 16_384
/** The most leaves, or wanted rows, in one request. An initiator sends far fewer. */
const leavesMax = 4096

/** Describes the rows in which the responder differs, and remembers them, because the initiator asks for them by their digests. */
export class LeafDescriptions {
  readonly #session: LeafDescriptionsParts
  /** The rows that were described, by leaf. An evicted leaf is listed again. */
  readonly #described = new LRUCache<number, readonly DescribedRow[]>({
    maxSize: recentRowsMax,
    // A leaf with more rows is kept too, or each fetch would list it again.
    sizeCalculation: (rows) => Math.min(rows.length, recentRowsMax)
  })
  /** The rows with collectable versions, by key. The next pass finds an evicted row again. */
  readonly #collectable = new LRUCache<string, ComparedRow>({
    maxSize: recentRowsMax,
    sizeCalculation: () => 1
  })

  constructor(session: LeafDescriptionsParts) {
    this.#session = session
  }

  /** Returns the fields of the CandidatesResponse. Errors: DecodeError. */
  async candidates({ leafDeltas }: CandidatesRequest, trees: SnapshotTrees) {
    checkMessage(!leafDeltas.includes(0, 1), 'a leaf is repeated')
    const logged = await this.#session.worker.loggedKeys(decodeLeaves(leafDeltas, trees))
    return { leafCount: logged.length, keys: encodeKeys(logged.flat()) }
  }

  /** Returns the fields of the LeavesResponse. Errors: DecodeError. */
  async compare(request: LeavesRequest, trees: SnapshotTrees) {
    const { leafDeltas, rowCounts, entryDigests, wide, elapsedMs } = request
    const { worker, facts, salt } = this.#session
    const width = wide ? digestLengths.wideEntry : digestLengths.entry
    checkMessage(!leafDeltas.includes(0, 1), 'a leaf is repeated')
    checkMessage(rowCounts.length === leafDeltas.length, 'the number of row counts is wrong')
    checkMessage(sum(rowCounts) * width === entryDigests.length, 'the number of digests is wrong')
    const nameOf = (digests: Uint8Array, position = 0) =>
      asBuffer(digests).toString('latin1', position * width, (position + 1) * width)
    const unmatched: number[] = []
    const headers: DescribedRow[][] = []
    const unexplained: number[] = []
    let position = 0
    let dots = 0
    const listings = await this.#list(request, trees)
    for (const [i, whole] of listings.entries()) {
      if (!hasRemainder(whole, request, i)) {
        unexplained.push(i)
        headers.push([])
        position += rowCounts[i] ?? 0
        continue
      }
      const listing = inShare(whole, request, salt)
      const { rows, collectable } = facts.contentOf(listing, elapsedMs)
      const ours = new Map(rows.map((row) => [nameOf(row.entryDigest), row]))
      // A row also matches as it is stored, because the two clocks may disagree about what has expired.
      const stored = new Set(listing.entries.map((row) => nameOf(row.entryDigest)))
      const unmatchedBefore = unmatched.length
      for (const end = position + (rowCounts[i] ?? 0); position < end; position++) {
        const name = nameOf(entryDigests, position)
        if (!ours.delete(name) && !stored.has(name)) unmatched.push(position)
      }
      for (const { versions } of ours.values())
        dots += sumOf(versions, (one) => 1 + one.causalContext.size)
      if (dots > dotsMax && (i > 0 || ours.size > 1)) {
        unmatched.length = unmatchedBefore
        break
      }
      if (unmatched.length > unmatchedBefore) {
        for (const row of collectable) this.#collectable.set(row.key.id, row)
      }
      headers.push(this.#describe(listing, [...ours.values()]))
      // A fetch may want a row of any share, and so lists the leaf again.
      if (listing !== whole) this.#described.delete(numberOfLeaf(whole))
      await worker.giveWay()
    }
    return {
      unmatchedDeltas: encodeDeltas(unmatched),
      unexplainedDeltas: encodeDeltas(unexplained),
      rowsRead: rowsReadFor(listings),
      ...encodeHeaders(headers)
    }
  }

  /** Lists the leaves of a request in the same way as the initiator has. */
  #list({ leafDeltas, candidates, remainders }: LeavesRequest, trees: SnapshotTrees) {
    const { worker } = this.#session
    const leaves = decodeLeaves(leafDeltas, trees)
    if (candidates === undefined) return worker.list(leaves)
    const hasAll = remainders.length === leaves.length * digestLengths.remainder
    checkMessage(hasAll, 'the number of remainders is wrong')
    const { partitionCount } = worker.replica
    return worker.lookUp(candidatesIn(leaves, decodeKeys(candidates), partitionCount))
  }

  /** Finds the rows for as many of the fetches as fit into `room` bytes, in order, and always for the first. */
  async find(fetches: readonly RowFetch[], room: number): Promise<RowToShip[][]> {
    const found: RowToShip[][] = []
    let bytes = 0
    for (const { leaf, prefix, dots } of fetches) {
      const described =
        this.#described.get(leaf) ??
        (await this.#session.worker.list([leaf])).flatMap((listing) =>
          this.#describe(listing, this.#session.facts.contentOf(listing, 0).rows)
        )
      const matches = described.filter(({ keyDigest }) => prefixOf(keyDigest) === prefix)
      const rows = matches.map(({ key, versions }) => {
        const wanted = dots.length > 0 ? dots : versions.map(({ dot }) => dot)
        const shipped = versions.filter(({ dot }) => includesDot(wanted, dot))
        bytes += estimateBytes(key, shipped)
        return { key, dots: wanted }
      })
      if (bytes > room && found.length > 0) break
      found.push(rows)
    }
    return found
  }

  /** Returns the versions that supersede shipped rows, which the initiator could not see in the comparison. */
  supersedingRows(shipped: readonly ShippedRow[]): RowToShip[] {
    return shipped.flatMap(({ key, object }) => {
      const stored = this.#collectable.get(key.id)
      if (stored === undefined) return []
      const mode = modeOf(key)
      const dots = supersedingDots(stored.versions, decodeForeignObject(object), mode)
      return dots.length > 0 ? { key, dots } : []
    })
  }

  #describe(listing: ComparedLeaf, rows: readonly ComparedRow[]): DescribedRow[] {
    const { salt, clock } = this.#session
    const described = rows.map(({ key, versions }) => ({
      key,
      keyDigest: keyDigestOf(salt, key),
      youngMs: Math.ceil(youngMsOf(versions, clock.now())),
      versions: versions.map((version) => {
        const { dot, causalContext, size } = version
        return {
          dot,
          causalContext,
          size,
          timeMs: modeOf(key) === 'lww' ? lwwRankOf(version) : null
        }
      })
    }))
    if (described.length === 0) this.#described.delete(numberOfLeaf(listing))
    else this.#described.set(numberOfLeaf(listing), described)
    return described
  }
}

/** Whether the rows that a listing leaves out are the same as those of the initiator. `index` is its position in the request. */
function hasRemainder({ remainder }: ComparedLeaf, request: LeavesRequest, index: number): boolean {
  if (remainder === undefined || request.ignoresRemainders) return true
  const start = index * digestLengths.remainder
  const theirs = request.remainders.subarray(start, start + digestLengths.remainder)
  return remainder !== null && equalBytes(remainder, theirs)
}

/** Errors: DecodeError. */
export function decodeFetches(request: RowsRequest, trees: SnapshotTrees): RowFetch[] {
  const leaves = decodeLeaves(request.leafDeltas, trees)
  const prefixes = decodeDigests(request.keyDigests, digestLengths.keyPrefix, leaves.length)
  const dots = decodeDotLists(request.dots)
  return leaves.map((leaf, i) => ({ leaf, prefix: prefixes[i] ?? 0, dots: dots[i] ?? [] }))
}

function decodeLeaves(deltas: readonly number[], trees: SnapshotTrees): number[] {
  checkMessage(deltas.length <= leavesMax, 'there are too many leaves')
  const leaves = decodeDeltas(deltas)
  for (const leaf of leaves)
    checkMessage(trees.has(partitionOfLeaf(leaf)), 'a leaf is out of range')
  return leaves
}
