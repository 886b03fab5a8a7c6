import { assert } from '../../../core/assert.ts'
import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { checksum64 } from '../../../core/hash.ts'
import { sliceRowsMax } from '../../../core/limits.ts'
import type { QuorumSpec } from '../../../ring/cluster-metadata.ts'
import { isPassing } from '../../../storage/rows/damage.ts'
import { partitionRange, type RowRange } from '../../../storage/rows/keys.ts'
import type { ScannedRow, Store } from '../../../storage/rows/store.ts'
import { type ConflictMode, isLive, merge } from '../../../storage/versions/version.ts'
import type { Outcome } from '../../peers/peer-link.ts'
import type { ListedKey, ListKeysRequest } from '../../peers/wire/frames.ts'
import {
  type CoordinatorContext,
  hintHoldersOf,
  keyOf,
  notInTime,
  quorumContext,
  quorumUnavailable
} from '../coordinator-context.ts'
import {
  anyReplica,
  canBeMet,
  type Quorum,
  type QuorumGroup,
  resolveQuorum,
  shortfall
} from '../quorum.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'

export interface KeyPage {
  readonly keys: readonly string[]
  /** Where the next page begins; null at the end. */
  readonly next: Cursor | null
}

/** A place in the walk: a partition, and the row to begin at within it. */
export interface Cursor {
  readonly partition: number
  readonly from: Buffer
}

/** What is listed. */
export interface Listing {
  readonly bucket: Uint8Array
  readonly prefix: Uint8Array
}

export interface WalkRequest extends Listing {
  readonly limit: number
  readonly cursor: Cursor
  /** The replicas of each partition that must take part. */
  readonly r: QuorumSpec
  /** Whether other nodes may answer for replicas that cannot be reached, where those that are asked do not agree. */
  readonly sloppy: boolean
  /** For the whole page. */
  readonly timeoutMs: number
}

type KeyRange = Omit<ListKeysRequest, 'kind'>

interface ScannedRows {
  readonly rows: readonly ScannedRow[]
  readonly next: Buffer | null
}

interface Slice {
  readonly keys: readonly ListedKey[]
  readonly next: Buffer | null
}

/** One page being put together. */
interface Walk extends WalkRequest {
  readonly startedMs: number
}

/** What the replicas of one group of a quorum had to say. */
interface GroupAnswers {
  readonly slices: readonly Slice[]
  /** Whether one that was asked had no time to answer. */
  readonly timedOut: boolean
}

const slicesPerRequestMax = 64
/** Where partitions hold little of the bucket a page looks into so many at once: each costs a round trip. */
const partitionsPerStepMax = 16
/** The part of its time after which a page begins nothing new, so that what it has begun can end. */
const walkShare = 0.5

/**
 * Lists the keys of a bucket by walking every partition on a read quorum of its replicas. Keys of all buckets lie
 * mixed in the order of their tokens, so this costs a look at every key of the cluster.
 */
export class KeyScan {
  readonly #context: CoordinatorContext
  readonly #store: Store
  readonly #reads: ReadCoordinator

  constructor(context: CoordinatorContext, store: Store, reads: ReadCoordinator) {
    this.#context = context
    this.#store = store
    this.#reads = reads
  }

  /**
   * A page that takes long ends before its limit, with a cursor; it always gets further than the one before.
   *
   * Errors: `bad_parameter`; `quorum_unavailable` for a partition whose replicas are too few, `timeout` where they do not
   * answer in time.
   */
  async page(request: WalkRequest): Promise<KeyPage> {
    const walk: Walk = { ...request, startedMs: this.#context.clock.monotonic() }
    const keys: string[] = []
    const { partitions } = this.#context.cluster.ring
    checkCursor(request.cursor, partitions)
    let cursor = request.cursor
    let width = 1
    while (true) {
      const step = partitionsFrom(cursor, width, partitions)
      const left = request.limit - keys.length
      const walked = await Promise.allSettled(step.map((from) => this.#slice(walk, from, left)))
      // What was found until then is not to be looked for again: the next page has all of its time for the rest.
      if (cursor !== request.cursor && hadNoTime(walked[0])) return { keys, next: cursor }
      const { listed, next } = joined(step, walked, left, partitions)
      for (const { key } of listed) keys.push(Buffer.from(key).toString())
      if (next === null || keys.length === request.limit || this.#isLate(walk)) {
        return { keys, next }
      }
      const isThrough = next.partition === cursor.partition + step.length
      width = isThrough ? Math.min(2 * width, partitionsPerStepMax) : 1
      cursor = next
    }
  }

  readonly #isUp = (id: string): boolean =>
    id === this.#context.selfId || this.#context.peers.isUp(id)

  #leftMs({ startedMs, timeoutMs }: Walk): number {
    return Math.max(0, startedMs + timeoutMs - this.#context.clock.monotonic())
  }

  #isLate(walk: Walk): boolean {
    return this.#leftMs(walk) < walk.timeoutMs * walkShare
  }

  /**
   * This node's part, for itself or the peer `asking`: rows of the bucket in row order, tombstones included. Null where
   * it must answer no reads of the partition.
   */
  async local(request: KeyRange, asking: string | null): Promise<Slice | null> {
    const { local } = this.#context
    const { partition, hintsFor } = request
    if (hintsFor !== '') return this.#list(request, (range) => this.#walkHints(hintsFor, range))
    if (!(await local.answersFor(partition, asking))) return null
    return this.#list(request, (range) => this.#store.walk(range, sliceRowsMax))
  }

  /** They look like rows that cannot be read: what the key holds only a read tells. */
  async #walkHints(target: string, range: RowRange): Promise<ScannedRows> {
    const { keys, next } = await this.#context.hintStore.walkKeys(target, range, sliceRowsMax)
    return { rows: keys.map((key) => ({ key, row: null })), next }
  }

  async #list(request: KeyRange, walk: (range: RowRange) => Promise<ScannedRows>): Promise<Slice> {
    const range = this.#rangeOf(request)
    const { local } = this.#context
    const keys: ListedKey[] = []
    let from: Buffer | null = range.from
    for (let slices = 0; from !== null && slices < slicesPerRequestMax; slices++) {
      const slice = await walk({ from, to: range.to })
      for (const walked of slice.rows) {
        if (!isListed(walked, request)) continue
        if (keys.length >= request.limit) return { keys, next: walked.key.row }
        keys.push(toListed(walked, local.mode(walked.key), request.nowMs))
      }
      from = slice.next
    }
    return { keys, next: from }
  }

  #rangeOf({ partition, from }: KeyRange): RowRange {
    const { partitions } = this.#context.cluster.ring
    if (partition >= partitions) throw new DecodeError(`partition ${partition} of ${partitions}`)
    const range = partitionRange(partition, partitions)
    return from.length === 0 ? range : { from: Buffer.from(from), to: range.to }
  }

  /** One step of the walk on a quorum. Each replica looks through a stretch; only what all have passed is final. */
  async #slice(walk: Walk, cursor: Cursor, limit: number): Promise<Slice> {
    const { ring } = this.#context.cluster
    const replicas = ring.replicas(cursor.partition)
    const quorum = resolveQuorum(walk.r, 'r', quorumContext(this.#context, replicas))
    const { bucket, prefix } = walk
    const nowMs = this.#context.clock.now()
    const range = { bucket, prefix, partition: cursor.partition, from: cursor.from, limit, nowMs }
    const ask = { ...range, hintsFor: '' }
    // First, as for a read: a key that is handed over meanwhile is found at its replica.
    const hinted = await this.#hinted(quorum, ask, walk)
    const rowSlices = await this.#fromQuorum(quorum, ask, walk)
    const slices = [...hinted, ...rowSlices]
    const ends = slices.flatMap(({ next }) => (next === null ? [] : [next]))
    const end = ends.length === 0 ? null : ends.reduce((a, b) => (Buffer.compare(a, b) < 0 ? a : b))
    const passed = (listed: ListedKey) => end === null || Buffer.compare(listed.row, end) < 0
    const byRow = new Map<string, ListedKey[]>()
    for (const { keys } of slices) {
      for (const listed of keys) {
        if (!passed(listed)) continue
        const id = Buffer.from(listed.row).toString('latin1')
        byRow.set(id, [...(byRow.get(id) ?? []), listed])
      }
    }
    const rows = [...byRow].sort(([a], [b]) => (a < b ? -1 : 1))
    const live: ListedKey[] = []
    let reads = 0
    for (const [, listed] of rows) {
      const first = listed[0]
      if (first === undefined) continue
      const isAgreed = agree(listed, rowSlices.length)
      const mustEnd = !isAgreed && reads > 0 && this.#isLate(walk)
      // Each replica has kept to the limit; what they hold together may be more.
      if (live.length >= limit || mustEnd) return { keys: live, next: Buffer.from(first.row) }
      if (!isAgreed) reads++
      if (isAgreed ? first.live : await this.#isFound(walk, first)) live.push(first)
    }
    return { keys: live, next: end }
  }

  /** What a read says of a key that the replicas do not agree on. */
  async #isFound(walk: Walk, { key, row }: ListedKey): Promise<boolean> {
    const objectKey = keyOf(walk.bucket, key)
    // Where bits of a row's key have flipped it may name a key that is listed in its own place.
    if (!equalBytes(objectKey.row, row)) return false
    const options = {
      r: walk.r,
      timeoutMs: this.#leftMs(walk),
      sloppy: walk.sloppy,
      atLeast: null
    }
    const { versions } = await this.#reads.read(objectKey, options)
    const nowMs = this.#context.clock.now()
    return versions.some((version) => isLive(version, nowMs))
  }

  /** The keys that other nodes keep for the replicas that may be asked. Errors: `timeout`. */
  async #hinted(quorum: Quorum, ask: KeyRange, walk: Walk): Promise<readonly Slice[]> {
    const holders = [...(hintHoldersOf(this.#context, ask.partition) ?? [])]
    const deadlineMs = walk.startedMs + walk.timeoutMs
    const asked = holders.flatMap(([replica, ids]) =>
      this.#isUp(replica)
        ? ids.map((id) => this.#from(id, { ...ask, hintsFor: replica }, deadlineMs))
        : []
    )
    const answers = await Promise.all(asked)
    if (answers.includes('timeout')) {
      const nobody = () => false
      throw notInTime('listing', shortfall(quorum, nobody, anyReplica), walk.timeoutMs)
    }
    return answers.filter((answer) => answer !== null && answer !== 'timeout')
  }

  async #fromQuorum(quorum: Quorum, ask: KeyRange, walk: Walk): Promise<Slice[]> {
    const replicas = quorum.flatMap((each) => each.replicas)
    if (!canBeMet(quorum, this.#isUp)) {
      const numbers = shortfall(quorum, this.#isUp, anyReplica)
      throw quorumUnavailable(this.#context, 'read', replicas, numbers)
    }
    const groups = await Promise.all(quorum.map((group) => this.#fromGroup(group, ask, walk)))
    const slices = groups.flatMap((group) => group.slices)
    const missed = quorum.findIndex(({ needed }, i) => (groups[i]?.slices.length ?? 0) < needed)
    const group = quorum[missed]
    if (group === undefined) return slices
    const numbers = {
      needed: group.needed,
      answered: groups[missed]?.slices.length ?? 0,
      asked: group.replicas.length
    }
    if (groups.some(({ timedOut }) => timedOut)) throw notInTime('listing', numbers, walk.timeoutMs)
    throw quorumUnavailable(this.#context, 'read', replicas, numbers)
  }

  /** While others are left that could answer in place of a replica, it has half of the time. */
  async #fromGroup(group: QuorumGroup, ask: KeyRange, walk: Walk): Promise<GroupAnswers> {
    const { selfId } = this.#context
    const { needed } = group
    const slices: Slice[] = []
    let timedOut = false
    const candidates = [...group.replicas].sort(
      (a, b) => Number(b === selfId) - Number(a === selfId)
    )
    const usable = candidates.filter(this.#isUp)
    while (slices.length < needed && usable.length >= needed - slices.length) {
      const batch = usable.splice(0, needed - slices.length)
      const leftMs = usable.length > 0 ? this.#leftMs(walk) / 2 : this.#leftMs(walk)
      const deadlineMs = this.#context.clock.monotonic() + leftMs
      const answers = await Promise.all(batch.map((id) => this.#from(id, ask, deadlineMs)))
      for (const answer of answers) {
        if (answer === 'timeout') timedOut = true
        else if (answer !== null) slices.push(answer)
      }
    }
    return { slices, timedOut }
  }

  /** Soon after its start this node waits for what peers have to say. */
  #ownInTime(ask: KeyRange, deadlineMs: number): Promise<Slice | 'timeout' | null> {
    const { clock, timers } = this.#context
    return new Promise((resolve, reject) => {
      const leftMs = Math.max(0, deadlineMs - clock.monotonic())
      const timer = timers.set(() => resolve('timeout'), leftMs)
      const end = () => timers.clear(timer)
      this.local(ask, null).catch(asNoAnswer).then(resolve, reject).finally(end)
    })
  }

  /** Null where the replica does not answer. One that goes by another ring is asked again after the views met. */
  async #from(
    id: string,
    ask: KeyRange,
    deadlineMs: number,
    retries = 1
  ): Promise<Slice | 'timeout' | null> {
    const { selfId, peers, clock } = this.#context
    if (id === selfId) return this.#ownInTime(ask, deadlineMs)
    const timeoutMs = Math.max(0, deadlineMs - clock.monotonic())
    const outcome = await new Promise<Outcome>((done) => {
      peers.request(id, 'bulk', { kind: 'listKeys', ...ask }, timeoutMs, done)
    })
    if (outcome.kind === 'keysListed') {
      const next = outcome.next.length === 0 ? null : Buffer.from(outcome.next)
      return { keys: outcome.keys, next }
    }
    if (outcome.kind === 'noResponse') {
      const isThere = outcome.reason === 'timeout' || outcome.reason === 'overloaded'
      return isThere && (ask.hintsFor !== '' || outcome.reason === 'timeout') ? 'timeout' : null
    }
    if (outcome.kind !== 'failure' || outcome.code !== 'epoch' || retries === 0) return null
    await new Promise<void>((done) => {
      peers.gossipMetadata(id, deadlineMs - clock.monotonic(), done)
    })
    return this.#from(id, ask, deadlineMs, retries - 1)
  }
}

/** A node that cannot read its rows now, or is about to stop as its store has failed, is one replica that does not answer. */
function asNoAnswer(thrown: unknown): null {
  if (thrown instanceof AnnealError || isPassing(thrown)) return null
  throw thrown
}

/** The place where the walk is, and the beginnings of the partitions behind it. */
function partitionsFrom(cursor: Cursor, count: number, partitions: number): readonly Cursor[] {
  const behind = Math.min(count, partitions - cursor.partition) - 1
  const following = Array.from({ length: behind }, (_, i) => ({
    partition: cursor.partition + 1 + i,
    from: noBytes
  }))
  return [cursor, ...following]
}

/**
 * As many keys as there is room for, in the order of the walk, and where it goes on. What lies behind a partition that
 * was not walked to its end is left for later. Errors: what was met in a partition that is needed.
 */
function joined(
  step: readonly Cursor[],
  walked: readonly PromiseSettledResult<Slice>[],
  limit: number,
  partitions: number
): { readonly listed: readonly ListedKey[]; readonly next: Cursor | null } {
  const listed: ListedKey[] = []
  let next: Cursor | null = null
  for (const [i, cursor] of step.entries()) {
    if (listed.length === limit) break
    const result = walked[i]
    assert(result !== undefined, 'each partition was walked')
    if (i > 0 && hadNoTime(result)) break
    if (result.status === 'rejected') throw result.reason
    const { keys, next: stopped } = result.value
    const cut = keys[limit - listed.length]
    listed.push(...keys.slice(0, limit - listed.length))
    const end = cut === undefined ? stopped : Buffer.from(cut.row)
    next = cursorAfter(cursor, end, partitions)
    if (end !== null) break
  }
  return { listed, next }
}

function hadNoTime(result: PromiseSettledResult<Slice> | undefined): boolean {
  return result?.status === 'rejected' && AnnealError.from(result.reason).code === 'timeout'
}

/** Where the walk goes on after a step that ended at `next`; null at the end. */
function cursorAfter(
  { partition }: Cursor,
  next: Buffer | null,
  partitions: number
): Cursor | null {
  if (next !== null) return { partition, from: next }
  return partition + 1 < partitions ? { partition: partition + 1, from: noBytes } : null
}

/** Whether all that answered hold the same for a key. */
function agree(listed: readonly ListedKey[], answers: number): boolean {
  const [first] = listed
  return (
    first !== undefined &&
    first.objectHash.length > 0 &&
    listed.length === answers &&
    listed.every(({ objectHash }) => equalBytes(objectHash, first.objectHash))
  )
}

function isListed({ key }: ScannedRow, { bucket, prefix }: KeyRange): boolean {
  return (
    equalBytes(key.bucket, bucket) &&
    key.key.length >= prefix.length &&
    equalBytes(key.key.subarray(0, prefix.length), prefix)
  )
}

// A damaged row has no hash, so that the replicas are seen to disagree and the key is read. The others are looked at as
// a read would show them: one may have been written before its bucket came to keep only the latest write.
function toListed({ key, row }: ScannedRow, mode: ConflictMode, nowMs: number): ListedKey {
  const shown = merge(row?.versions ?? [], [], mode)
  const live = shown.some((version) => isLive(version, nowMs))
  return { key: key.key, objectHash: row?.objectHash ?? noBytes, live, row: key.row }
}

const markBytes = 8

/** Bytes by which a cursor is known to belong to a listing: in another one it would pass over keys. */
function markOf({ bucket, prefix }: Listing): Uint8Array {
  const head = Buffer.alloc(4)
  head.writeUInt32BE(bucket.length)
  return checksum64(head, bucket, prefix)
}

/** Cursors travel as opaque base64url. */
export function encodeCursor({ partition, from }: Cursor, listing: Listing): string {
  const head = Buffer.alloc(4)
  head.writeUInt32BE(partition)
  return Buffer.concat([markOf(listing), head, from]).toString('base64url')
}

/** Errors: `bad_parameter` for one that this listing has not given out. */
export function decodeCursor(text: string, listing: Listing): Cursor {
  const bytes = Buffer.from(text, 'base64url')
  const isWhole = bytes.length >= markBytes + 4 && bytes.toString('base64url') === text
  if (!isWhole || !equalBytes(bytes.subarray(0, markBytes), markOf(listing))) throw notACursor()
  return { partition: bytes.readUInt32BE(markBytes), from: bytes.subarray(markBytes + 4) }
}

/** A cursor comes back from outside: it may lead to rows of its partition and nowhere else. */
function checkCursor({ partition, from }: Cursor, partitions: number): void {
  if (partition >= partitions) throw notACursor()
  const range = partitionRange(partition, partitions)
  const isInside = Buffer.compare(from, range.from) >= 0 && Buffer.compare(from, range.to) < 0
  if (from.length > 0 && !isInside) throw notACursor()
}

function notACursor(): AnnealError {
  return new AnnealError(
    'bad_parameter',
    'cursor is not one that this listing gave out, of this bucket and prefix: leave it out to begin anew',
    { parameter: 'cursor' }
  )
}
