import { asBuffer, equalBytes, latin1Of } from '../../../core/bytes.ts'
import { AnnealError, notReady, tryDecode } from '../../../core/errors.ts'
import { inlineValueBytesMax, listLimitMax, mebi, pageValueBytesMax } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import { getOrCreate } from '../../../core/maps.ts'
import { type KeyRange, keysAfter, keysWithPrefix } from '../../../storage/rows/key-index.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { bucketNameOf, modeOf, typeOf } from '../../../storage/rows/stored-bucket.ts'
import { merge } from '../../../storage/versions/merge.ts'
import {
  decodeForeignObject,
  decodeObject,
  encodeObject,
  valueBytesOf
} from '../../../storage/versions/object-codec.ts'
import {
  hashObject,
  hasIntent,
  liveVersions,
  type Versions
} from '../../../storage/versions/version.ts'
import type { KeysListed, ListedKey } from '../../peers/requests.ts'
import { ownRequest, type RequestRecord } from '../../process/request-record.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { PeerLatencies } from '../read/peer-latencies.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import type { RowDigest } from '../read/replica-reader.ts'
import type { ListingOptions, ListingRoundRequest, PageRequest } from './listing-round.ts'
import { ListingRound, type ListingRoundResult } from './listing-round.ts'
import { detailsOf, headersOf, isInRange, type ListedRow, orderOf } from './local-scan.ts'

/** A page ends once its keys and their details have this many bytes. */
const pageBytesMax = 4 * mebi
/** The memory that each further sibling of an entry takes, beside its metadata. */
const siblingBytes = 512

export interface PageEntry {
  readonly key: Buffer
  readonly isLive: boolean
  /** The bytes of the live values. */
  readonly bytes: number
  /** The merged versions with empty values and without metadata. Empty without `withDead`, but see `PageRequest.withDetails`. */
  readonly versions: Versions
  /** What a read of the key would return. Null if the page has not brought it. See `PageRequest.valueMemory`. */
  readonly whole: Versions | null
  /** The row on which the quorum agrees, for `RequestOptions.listed`. Null if the replicas differ. */
  readonly digest: RowDigest | null
}

export interface KeyPage {
  /** In the order of the range. */
  readonly entries: readonly PageEntry[]
  /** The next page lists `keysAfter(range, last)`. Null after the last page. */
  readonly last: Buffer | null
  /** The keys that the replicas have listed for this page, including the deleted ones. */
  readonly examined: number
}

/** A key of a round. `agreed` is its row if all replicas of the quorum have the same one, and there is no hint. */
interface Candidate {
  readonly key: Buffer
  readonly agreed: ListedRow | null
  /** The rows of the quorum, if they differ. */
  readonly rows?: readonly (ListedKey | undefined)[]
}

/** Reads a consistent key by a command, which first resolves the intent of an atomic write. */
interface ResolvingReads {
  getStable(key: ObjectKey, request: RequestRecord): Promise<{ readonly versions: Versions }>
}

/** The most keys that are read at once because their replicas differ. */
const readsAtOnce = 32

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
  async page(request: PageRequest): Promise<KeyPage> {
    const { clock, peers } = this.#context
    const { start, end } = request.range
    if (end !== null && Buffer.compare(start, end) >= 0)
      return { entries: [], last: null, examined: 0 }
    peers.noteClient()
    const { deadline } = ownRequest(clock, request.timeoutMs)
    // Once half of its time is used up, the page starts no new work.
    const isLate = () => deadline.leftMs < request.timeoutMs / 2
    const latencies = getOrCreate(
      this.#latencies,
      Math.round(Math.log10(request.limit)),
      () => new PeerLatencies(this.#context)
    )
    // Only a command shows what a consistent key has decided.
    const valueMemory = typeOf(request.range) === 'consistent' ? undefined : request.valueMemory
    const paging = { ...request, valueMemory, deadline, latencies }
    const entries: PageEntry[] = []
    let last: Buffer | null = null
    let bytes = 0
    let valueBytes = 0
    let hasMemory = true
    let examined = 0
    try {
      do {
        const range: KeyRange = last === null ? request.range : keysAfter(request.range, last)
        const round = await this.#round({ ...paging, range, limit: request.limit - entries.length })
        const { candidates, bound, listed } = this.#merge(range, round, request)
        examined += listed
        const brought = sumOf(candidates, ({ agreed }) =>
          agreed && isWhole(agreed) ? agreed.valueBytes : 0
        )
        valueBytes += brought
        hasMemory = valueBytes < pageValueBytesMax && valueMemory?.tryKeep(brought) !== false
        for (let next = 0; next < candidates.length;) {
          const some = nextCandidates(candidates, next, request.limit - entries.length)
          const found = await Promise.all(some.map((one) => this.#decide(paging, one)))
          for (const entry of found) if (entry !== null) entries.push(entry)
          for (const [i, { key, agreed }] of some.entries()) {
            const { versions = [] } = found[i] ?? {}
            bytes += key.length + siblingBytes * Math.max(0, versions.length - 1)
            if (request.withDetails) bytes += agreed?.headers.length || metaBytesOf(versions)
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
        ({ isLive, versions }) => isLive || (orIntent && versions.some(hasIntent))
      )
      if (isFound || page.last === null) return isFound
      if (clock.monotonic() >= endMs) {
        const message = `cannot tell in time whether bucket ${JSON.stringify(bucketNameOf(bucket))} is empty, because it has too many deleted or expired keys: drop the bucket, which also deletes any live keys, or wait until the tombstones are collected`
        throw new AnnealError('timeout', message, { applied: false })
      }
      range = keysAfter(range, page.last)
    }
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
    range: KeyRange,
    { rows, hints, quorumOf }: ListingRoundResult,
    { withDead, withDetails }: PageRequest
  ) {
    const order = orderOf(range)
    const answers = [...rows, ...hints]
    const ends = answers.map(({ last }) => asBuffer(last)).filter((last) => last.length > 0)
    const [bound = null] = ends.sort(order)
    const byKey = new Map<string, { key: Buffer; copies: Map<KeysListed, ListedKey> }>()
    for (const answer of answers) {
      for (const listed of answer.keys) {
        const key = asBuffer(listed.key)
        if (!isInRange(range, key) || (bound !== null && order(key, bound) > 0)) continue
        const id = latin1Of(key)
        const known = getOrCreate(byKey, id, () => ({ key, copies: new Map() }))
        known.copies.set(answer, listed)
      }
    }
    const candidates: Candidate[] = []
    for (const { key, copies } of byKey.values()) {
      const [first, ...others] = quorumOf(key).map((answer) => copies.get(answer))
      const isHinted = hints.some((answer) => copies.has(answer))
      const isAgreed = !isHinted && others.every((other) => isSameRow(first, other))
      if (!isAgreed || first?.objectHash.length === 0)
        candidates.push({ key, agreed: null, rows: [first, ...others] })
      else if (first !== undefined && (first.live || withDead)) {
        const hasMore = (one?: ListedKey) =>
          one && (isWhole(one) || (withDetails && one.headers.length > 0))
        // The replica that was to send the details may have been late.
        const agreed = [first, ...others].find(hasMore) ?? (withDetails ? null : first)
        candidates.push({ key, agreed })
      }
    }
    return { candidates: candidates.sort((a, b) => order(a.key, b.key)), bound, listed: byKey.size }
  }

  /** Returns the entry of a key, or null if the page omits it. */
  async #decide(
    paging: ListingRoundRequest,
    { key, agreed, rows = [] }: Candidate
  ): Promise<PageEntry | null> {
    const { range, r, sloppy, withDead, withDetails, deadline } = paging
    const whole = agreed && paging.valueMemory ? wholeOf(agreed) : null
    if (agreed !== null && (!withDetails || whole !== null || agreed.headers.length > 0)) {
      const { live: isLive, valueBytes: bytes, headers, objectHash } = agreed
      const versions = headers.length > 0 ? decodeObject(headers) : []
      return { key, isLive, bytes, versions, whole, digest: { objectHash, bytes } }
    }
    const terms = { r, sloppy, atLeast: null }
    const objectKey = keyOf(range.bucket, key)
    let { versions } = await this.#reads.read(objectKey, terms, { deadline })
    // The intent may be that of an acknowledged write. A listing from one replica promises nothing, and must not need a majority.
    if (!withDead && r !== 1 && r !== 'one' && versions.some(hasIntent))
      ({ versions } = await this.#consistentKeys.getStable(objectKey, { deadline }))
    // The read may have asked a node that does not count, in place of one that has listed a version.
    for (const row of paging.without?.length ? rows : []) {
      if (row?.headers.length) versions = merge(versions, decodeObject(row.headers), modeOf(range))
    }
    const live = liveVersions(versions, this.#context.clock.now())
    if ((withDead ? versions : live).length === 0) return null
    const bytes = valueBytesOf(live)
    if (withDetails) {
      const isWanted =
        paging.valueMemory !== undefined && valueBytesOf(versions) <= inlineValueBytesMax
      const small = isWanted ? versions : null
      return {
        key,
        isLive: true,
        bytes,
        versions: copyOf(detailsOf(versions)),
        whole: small,
        digest: null
      }
    }
    const headers = withDead ? copyOf(headersOf(versions)) : []
    return {
      key,
      isLive: live.length > 0,
      bytes,
      versions: headers,
      whole: null,
      digest: null
    }
  }
}

/** Selects at most `countMax` candidates from `first` on, of which at most `readsAtOnce` need a read. */
function nextCandidates(candidates: readonly Candidate[], first: number, countMax: number) {
  const endMax = Math.min(candidates.length, first + countMax)
  let end = first
  for (let reads = 0; end < endMax && reads < readsAtOnce; end++) {
    if (candidates[end]?.agreed === null) reads++
  }
  return candidates.slice(first, end)
}

/** Returns versions that do not keep the buffer of their row in memory. */
function copyOf(versions: Versions): Versions {
  return decodeObject(encodeObject(versions, 'row'))
}

function metaBytesOf(versions: Versions): number {
  return sumOf(versions, ({ meta }) => sumOf(meta, ([name, value]) => name.length + value.length))
}

function isWhole({ versions, object }: ListedRow): boolean {
  return versions !== undefined || object.length > 0
}

/** Returns the versions that came with a row. A peer's object counts only if it has the hash on which the quorum agrees. */
function wholeOf({ versions, object, objectHash }: ListedRow): Versions | null {
  if (object.length === 0) return versions ?? null
  const decoded = tryDecode(() => decodeForeignObject(object))
  return decoded !== null && equalBytes(hashObject(decoded), objectHash) ? decoded : null
}

/** An expired value keeps its hash when a replica removes it, so the replicas must also agree that the key is live. */
function isSameRow(a: ListedKey | undefined, b: ListedKey | undefined): boolean {
  if (a === undefined || b === undefined) return a === b
  return a.live === b.live && equalBytes(a.objectHash, b.objectHash)
}
