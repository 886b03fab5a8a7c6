import { asBuffer } from '../../../core/bytes.ts'
import { AnnealError, notReady } from '../../../core/errors.ts'
import { inlineValueBytesMax, listLimitMax, mebi, pageValueBytesMax } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import { type KeyRange, keysAfter, keysWithPrefix } from '../../../storage/rows/key-index.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { bucketNameOf, modeOf, typeOf } from '../../../storage/rows/stored-bucket.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { encodeObject, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import {
  hasIntent,
  liveVersions,
  type Version,
  type Versions
} from '../../../storage/versions/version.ts'
import { ownRequest, type RequestRecord } from '../../process/request-record.ts'
import { majorityWaitMs } from '../available-quorum.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { PeerLatencies } from '../read/peer-latencies.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { isSameRow, ListedRow } from './listed-row.ts'
import type { ListingOptions, ListingRoundRequest, PageRequest } from './listing-round.ts'
import { ListingRound, type ListingRoundResult } from './listing-round.ts'
import { detailsOf, headersOf, orderOf } from './local-scan.ts'
import { MergedRows } from './merged-rows.ts'

/** A page ends once its keys and their details have this many bytes. */
const pageBytesMax = 4 * mebi
/** The memory that each further sibling of an entry takes, beside its metadata. */
const siblingBytes = 512

export interface KeyPage {
  /** In the order of the range. */
  readonly entries: readonly ListedRow[]
  /** The next page lists `keysAfter(range, last)`. Null after the last page. */
  readonly last: Buffer | null
  /** The keys that the replicas have listed for this page, including the deleted ones. */
  readonly examined: number
}

/** A key of a round. It is its row if all replicas of the quorum have the same one, and there is no hint. */
type Candidate = ListedRow | Undecided

/** A key that must be read. */
interface Undecided {
  readonly key: Buffer
  /** The rows of the quorum, if they differ. */
  readonly rows: readonly (ListedRow | undefined)[]
}

/** The keys of a round up to `bound`, which is null at the end of the range. `listed` counts the deleted ones too. */
interface MergedRound {
  readonly candidates: readonly Candidate[]
  readonly bound: Buffer | null
  readonly listed: number
}

/** Reads a consistent key by a command, which first resolves the intent of an atomic write. */
interface ResolvingReads {
  getStable(key: ObjectKey, request: RequestRecord): Promise<{ readonly versions: Versions }>
}

/** The most keys that are read at once because their replicas differ. */
const readsAtOnce = 32
/** A round of consistent keys waits this long for all replicas, as the read of a proposer does. */
const allReplicasMsMax = 1000
const missedMajority: ReadonlySet<string> = new Set(['quorum_unavailable', 'timeout', 'overloaded'])

/**
 * Lists keys in the order of their bytes. A round merges the index ranges of the nodes. A key on which
 * they differ is read like any other, so the rules for siblings and resurrected versions exist only once.
 */
export class Listings {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #consistentKeys: ResolvingReads
  /** By the order of magnitude of a page's limit, because a long page takes longer. */
  readonly #latencies = new Map<number, PeerLatencies>()

  constructor(context: CoordinatorContext, reads: ReadCoordinator, consistentKeys: ResolvingReads) {
    this.#consistentKeys = consistentKeys
    this.#context = context
    this.#reads = reads
  }

  /**
   * Returns one page. It takes one round, unless tombstones fill the nodes' answers. A slow or large page ends before
   * its limit and may be empty, but it always advances.
   *
   * Errors: `bad_parameter`, `quorum_unavailable`, `timeout`, `not_ready`, `overloaded`.
   */
  page(request: PageRequest): Promise<KeyPage> {
    if (request.r !== 'available') return this.#page(request)
    const isConsistent = typeOf(request.range) === 'consistent'
    return isConsistent ? this.#page({ ...request, r: 'quorum' }) : this.#availablePage(request)
  }

  async #availablePage(request: PageRequest): Promise<KeyPage> {
    const { deadline } = ownRequest(this.#context.clock, request.timeoutMs)
    try {
      return await this.#page({ ...request, r: 'quorum', timeoutMs: majorityWaitMs(deadline) })
    } catch (thrown) {
      if (!missedMajority.has(AnnealError.from(thrown).code)) throw thrown
      const page = await this.#page({ ...request, r: 'one', timeoutMs: deadline.leftMs })
      request.onMinority?.()
      return page
    }
  }

  async #page(request: PageRequest): Promise<KeyPage> {
    const { clock, peers } = this.#context
    const { start, end } = request.range
    if (end !== null && Buffer.compare(start, end) >= 0)
      return { entries: [], last: null, examined: 0 }
    peers.noteClient()
    const { deadline } = ownRequest(clock, request.timeoutMs)
    // Once half of its time is used up, the page starts no new work.
    const isLate = () => deadline.leftMs < request.timeoutMs / 2
    const latencies = this.#latencies.getOrInsertComputed(
      Math.round(Math.log10(request.limit)),
      () => new PeerLatencies(this.#context)
    )
    const isConsistent = typeOf(request.range) === 'consistent'
    const valueMemory = isConsistent ? undefined : request.valueMemory
    const chosenMemory = isConsistent && !request.withDead ? request.valueMemory : undefined
    const paging = { ...request, valueMemory, deadline, latencies }
    const entries: ListedRow[] = []
    let last: Buffer | null = null
    let bytes = 0
    let valueBytes = 0
    let hasMemory = true
    let examined = 0
    try {
      do {
        const range: KeyRange = last === null ? request.range : keysAfter(request.range, last)
        const asked = { ...paging, range, limit: request.limit - entries.length }
        const { candidates, bound, listed } =
          (chosenMemory && (await this.#listChosen({ ...asked, valueMemory: chosenMemory }))) ??
          this.#merge(asked, await this.#round(asked))
        examined += listed
        const brought = sumOf(candidates, (one) =>
          one instanceof ListedRow && one.whole !== null ? one.valueBytes : 0
        )
        valueBytes += brought
        hasMemory =
          valueBytes < pageValueBytesMax && request.valueMemory?.tryKeep(brought) !== false
        for (let next = 0; next < candidates.length;) {
          const some = nextCandidates(candidates, next, request.limit - entries.length)
          const found = some.every((one) => one instanceof ListedRow)
            ? some
            : await Promise.all(some.map((one) => this.#decide(paging, one)))
          for (const entry of found) {
            if (entry === null) continue
            entries.push(entry)
            bytes += entry.key.length + siblingBytes * Math.max(0, entry.versions.length - 1)
            if (request.withDetails) bytes += entry.headers.length
          }
          next += some.length
          last = some.at(-1)?.key ?? last
          const isFull = entries.length === request.limit || bytes >= pageBytesMax
          if (next < candidates.length && (isFull || isLate())) return { entries, last, examined }
        }
        if (bound === null) return { entries, last: null, examined }
        last = bound
      } while (entries.length < request.limit && bytes < pageBytesMax && hasMemory && !isLate())
    } catch (thrown) {
      if (last === null || AnnealError.from(thrown).code !== 'timeout') throw thrown
    }
    return { entries, last, examined }
  }

  /**
   * Whether a stored bucket has a key with a value. With `orIntent`, a locked key counts too. The search reads all tombstones
   * before that key, so a request gives it `searchMs`, after which it begins no further page.
   *
   * Errors: as `page`.
   */
  async hasLiveKey(
    bucket: Uint8Array,
    { searchMs = Infinity, ...options }: ListingOptions & { readonly searchMs?: number },
    orIntent = false
  ): Promise<boolean> {
    const { clock } = this.#context
    const endMs = clock.monotonic() + searchMs
    // Only a listing with tombstones carries the versions that `without` needs.
    const withDead = orIntent || Boolean(options.without?.length)
    for (let range = keysWithPrefix(bucket); ;) {
      const page = await this.page({
        ...options,
        range,
        limit: withDead ? listLimitMax : 1,
        withDead
      })
      const isFound = page.entries.some(
        ({ live, versions }) => live || (orIntent && versions.some(hasIntent))
      )
      if (isFound || page.last === null) return isFound
      if (clock.monotonic() >= endMs) {
        const message = `cannot tell in time whether bucket ${JSON.stringify(bucketNameOf(bucket))} is empty, because it has too many deleted or expired keys: drop the bucket, which also deletes any live keys, or wait until the tombstones are collected`
        throw new AnnealError('timeout', message, { applied: false })
      }
      range = keysAfter(range, page.last)
    }
  }

  /**
   * Lists consistent keys with the values that need no command, by the rules 2, 3 and 5 in docs/internals/consistent.md: all replicas
   * have the version, it is at or below the watermark, and it never expires. Returns null unless all replicas answer.
   */
  async #listChosen(request: ListingRoundRequest): Promise<MergedRound | null> {
    const { cluster, clock, health, watermarks, partitionOf } = this.#context
    const { phase, memberIds } = cluster.ring
    if (phase !== 'settled' || !memberIds.every((id) => health.isWithinReach(id))) return null
    const { deadline } = ownRequest(clock, Math.min(allReplicasMsMax, request.deadline.leftMs / 4))
    const round = await this.#round({ ...request, r: 'all', sloppy: false, deadline }).catch(
      () => null
    )
    const merged = round && this.#merge(request, round)
    for (const row of merged?.candidates ?? []) {
      if (!(row instanceof ListedRow) || row.whole === null) continue
      const partition = partitionOf(row.objectKey ?? keyOf(request.range.bucket, row.key))
      const isChosen = ({ dot, expiresAtMs }: Version) =>
        expiresAtMs === 0 && watermarks.atOrBelow(partition, dot)
      if (!row.whole.every(isChosen)) row.whole = null
    }
    return merged
  }

  /** Runs a round, and repeats it if the ring has changed meanwhile. Answers from two ring epochs do not form a quorum. */
  async #round(paging: ListingRoundRequest): Promise<ListingRoundResult> {
    const { cluster } = this.#context
    for (let retries = 0; retries <= epochRetriesMax; retries++) {
      const { ring } = cluster
      try {
        const result = await this.#strictOrSloppy(paging)
        if (cluster.ring === ring) return result
      } catch (thrown) {
        if (cluster.ring === ring) throw thrown
      }
    }
    throw notReady('the membership changed during the listing; retry')
  }

  async #strictOrSloppy(request: ListingRoundRequest): Promise<ListingRoundResult> {
    const context = this.#context
    const strict = new ListingRound(context, request, null)
    try {
      return await strict.run()
    } catch (thrown) {
      const isDown = (id: string) => !context.isRunning(id) || strict.unreachable.has(id)
      const mayHelp =
        request.sloppy && context.hints !== null && context.cluster.ring.memberIds.some(isDown)
      if (!mayHelp || AnnealError.from(thrown).code === 'timeout') throw thrown
      return new ListingRound(context, request, strict).run()
    }
  }

  /** Merges the answers up to `bound`, the first of their last keys. A node may have further keys beyond its own last. */
  #merge(
    { range, withDead, withDetails }: PageRequest,
    { rows, hints, quorumOf }: ListingRoundResult
  ): MergedRound {
    const order = orderOf(range)
    const answers = [...rows, ...hints]
    const ends = answers.map(({ last }) => asBuffer(last)).filter((last) => last.length > 0)
    const [bound = null] = ends.sort(order)
    const merged = new MergedRows(answers, order)
    const hasMore = (one?: ListedRow) =>
      one !== undefined && (one.whole !== null || (withDetails && one.headers.length > 0))
    const candidates: Candidate[] = []
    let listed = 0
    for (let row = merged.next(bound); row !== null; row = merged.next(bound), listed++) {
      const copies = quorumOf(row).map(merged.copyIn)
      const first = copies[0]
      const isAgreed = !hints.some(merged.copyIn) && copies.every((one) => isSameRow(first, one))
      if (!isAgreed || first?.objectHash.length === 0)
        candidates.push({ key: row.key, rows: copies })
      else if (first !== undefined && (first.live || withDead)) {
        // The replica that was to send the details may have been late.
        candidates.push(copies.find(hasMore) ?? (withDetails ? { key: row.key, rows: [] } : first))
      }
    }
    return { candidates, bound, listed }
  }

  /** Returns the entry of a key, or null if the page omits it. */
  async #decide(paging: ListingRoundRequest, candidate: Candidate): Promise<ListedRow | null> {
    if (candidate instanceof ListedRow) return candidate
    const { range, r, sloppy, withDead, withDetails, deadline } = paging
    const { key, rows } = candidate
    const terms = { r, sloppy, atLeast: null }
    const objectKey = keyOf(range.bucket, key)
    let { versions } = await this.#reads.read(objectKey, terms, { deadline })
    // The intent may be that of an acknowledged write. A listing from one replica promises nothing, and must not need a majority.
    if (!withDead && r !== 1 && r !== 'one' && versions.some(hasIntent))
      ({ versions } = await this.#consistentKeys.getStable(objectKey, { deadline }))
    // The read may have asked a node that does not count, in place of one that has listed a version.
    for (const row of paging.without?.length ? rows : []) {
      if (row?.headers.length) versions = merge(versions, row.versions, modeOf(range))
    }
    const live = liveVersions(versions, this.#context.clock.now())
    if ((withDead ? versions : live).length === 0) return null
    const entry = new ListedRow(key, objectKey)
    entry.live = live.length > 0
    entry.valueBytes = valueBytesOf(live)
    if (withDead) entry.headers = encodeObject(headersOf(versions), 'row')
    if (!withDetails) return entry
    entry.headers = encodeObject(detailsOf(versions), 'row')
    if (paging.valueMemory !== undefined && valueBytesOf(versions) <= inlineValueBytesMax)
      entry.whole = versions
    return entry
  }
}

/** Selects at most `countMax` candidates from `first` on, of which at most `readsAtOnce` need a read. */
function nextCandidates(candidates: readonly Candidate[], first: number, countMax: number) {
  const endMax = Math.min(candidates.length, first + countMax)
  let end = first
  for (let reads = 0; end < endMax && reads < readsAtOnce; end++) {
    if (!(candidates[end] instanceof ListedRow)) reads++
  }
  return candidates.slice(first, end)
}
