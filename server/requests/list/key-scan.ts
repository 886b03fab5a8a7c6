import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { isTransient } from '../../../storage/rows/damage.ts'
import { liveVersions } from '../../../storage/versions/repeated-writes.ts'
import type { QuorumSpec } from '../../cluster/cluster-metadata.ts'
import type { KeysListed, ListedKey, ListKeysRequest } from '../../peers/codec/frames.ts'
import { keyOf } from '../../replica/object-key.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { failureOf, type ReadFailure } from '../peer-outcome.ts'
import { isMetBy, type Quorum, type QuorumGroup, resolveQuorum, shortfall } from '../quorum.ts'
import { quorumTimeout, quorumUnavailable } from '../quorum-errors.ts'
import { awaitHolder, hintHoldersOf, maySkipHolder } from '../read/hint-holders.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { type Cursor, checkCursor, type Listing } from './cursor.ts'
import { scanLocal } from './local-scan.ts'

export interface ScanRequest extends Listing {
  readonly limit: number
  readonly cursor: Cursor
  readonly r: QuorumSpec
  /** Whether fallbacks count when a key is read because its replicas disagree. */
  readonly sloppy: boolean
  /** The time limit of the whole page. */
  readonly timeoutMs: number
}

export interface KeyPage {
  readonly keys: readonly string[]
  /** Null after the last page. */
  readonly next: Cursor | null
}

interface Scan extends ScanRequest {
  readonly deadlineMs: number
}

/** Keys of one partition in row order. `next` is empty at the end of the partition. */
type Slice = Pick<KeysListed, 'keys' | 'next'>
type Answer = Slice | ReadFailure

/** The most partitions that are scanned at once. Each costs a round trip, which adds up in a sparse bucket. */
const parallelPartitionsMax = 16
/** How long a scan waits for a replica before it asks one more. */
const patienceMs = 500

/**
 * Lists the keys of a bucket by scanning each partition on a read quorum. Rows are ordered by ring position and not by
 * bucket, so a full listing visits every key of the cluster.
 */
export class KeyScan {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator

  constructor(context: CoordinatorContext, reads: ReadCoordinator) {
    this.#context = context
    this.#reads = reads
  }

  /**
   * Returns one page. A slow page ends before its limit, but its cursor always advances.
   *
   * Errors: `bad_parameter`, `quorum_unavailable`, `timeout`.
   */
  async page(request: ScanRequest): Promise<KeyPage> {
    const scan = { ...request, deadlineMs: this.#context.clock.monotonic() + request.timeoutMs }
    const { partitions } = this.#context.cluster.ring
    checkCursor(request.cursor, partitions)
    const keys: string[] = []
    let next = request.cursor
    let width = 1
    do {
      const slices = await this.#scanPartitions(scan, next, width, scan.limit - keys.length)
      for (const slice of slices) {
        if (slice.status === 'rejected') {
          const timedOut = AnnealError.from(slice.reason).code === 'timeout'
          if (timedOut && next !== request.cursor) return { keys, next }
          throw slice.reason
        }
        const room = scan.limit - keys.length
        for (const { key } of slice.value.keys.slice(0, room)) keys.push(String(Buffer.from(key)))
        const from = Buffer.from(slice.value.keys[room]?.row ?? slice.value.next)
        next = { partition: next.partition + (from.length === 0 ? 1 : 0), from }
        if (next.partition === partitions) return { keys, next: null }
        if (from.length > 0 || keys.length === scan.limit) break
      }
      width = next.from.length === 0 ? Math.min(2 * width, parallelPartitionsMax) : 1
    } while (keys.length < scan.limit && !this.#isLate(scan))
    return { keys, next }
  }

  /** Answers a peer's scan. Errors: as `scanLocal`. */
  answer(request: ListKeysRequest, peer: string): Promise<KeysListed> {
    return scanLocal(this.#context, request, peer)
  }

  #leftMs(deadlineMs: number): number {
    return Math.max(0, deadlineMs - this.#context.clock.monotonic())
  }

  /** Whether half of the page's time is used up. The page then starts no new work. */
  #isLate({ deadlineMs, timeoutMs }: Scan): boolean {
    return this.#leftMs(deadlineMs) < timeoutMs / 2
  }

  #scanPartitions(scan: Scan, { partition, from }: Cursor, count: number, limit: number) {
    const length = Math.min(count, this.#context.cluster.ring.partitions - partition)
    const slices = Array.from({ length }, (_, i) =>
      this.#inOneEpoch(() =>
        this.#scanPartition(scan, partition + i, i === 0 ? from : noBytes, limit)
      )
    )
    return Promise.allSettled(slices)
  }

  /**
   * Runs a scan, and repeats it if the ring has changed meanwhile. Answers from two ring epochs do not form a quorum.
   */
  async #inOneEpoch(scan: () => Promise<Slice>): Promise<Slice> {
    const { cluster } = this.#context
    for (let retries = 0; ; retries++) {
      const { ring } = cluster
      try {
        return await scan()
      } catch (thrown) {
        if (cluster.ring === ring || retries === epochRetriesMax) throw thrown
      }
    }
  }

  async #scanPartition(scan: Scan, partition: number, from: Buffer, limit: number): Promise<Slice> {
    const { cluster, clock } = this.#context
    const { ring } = cluster
    const quorum = resolveQuorum(this.#context, 'r', scan.r, partition, ring.replicas(partition))
    const range = { bucket: scan.bucket, prefix: scan.prefix, partition, from, limit }
    const request = { kind: 'listKeys', ...range, nowMs: clock.now(), hintsFor: '' } as const
    // Hints come first, so a hint that is delivered in between is found on its replica.
    const { hints, allRows } = await this.#askHintHolders(scan, quorum, request)
    const rows = allRows ?? (await this.#askQuorum(scan, quorum, request))
    if (cluster.ring !== ring)
      throw new AnnealError('not_ready', 'the membership changed during the listing; retry')
    const { byRow, next } = alignSlices([...hints, ...rows])
    const keys: ListedKey[] = []
    let hasRead = false
    for (const [first, ...others] of byRow) {
      if (first === undefined) continue
      const isAgreed =
        first.objectHash.length > 0 &&
        others.length === rows.length - 1 &&
        others.every(({ objectHash }) => equalBytes(objectHash, first.objectHash))
      const isOutOfTime = !isAgreed && hasRead && this.#isLate(scan)
      if (keys.length >= limit || isOutOfTime) return { keys, next: first.row }
      hasRead ||= !isAgreed
      if (isAgreed ? first.live : await this.#isLiveByRead(scan, first)) keys.push(first)
    }
    return { keys, next }
  }

  async #isLiveByRead({ bucket, r, sloppy, deadlineMs }: Scan, listed: ListedKey) {
    const key = keyOf(bucket, listed.key)
    // A row key with flipped bits may name another key, which is listed at its own position.
    if (!equalBytes(key.row, listed.row)) return false
    const timeoutMs = this.#leftMs(deadlineMs)
    const { versions } = await this.#reads.read(key, { r, timeoutMs, sloppy, atLeast: null })
    return liveVersions(versions, this.#context.clock.now()).length > 0
  }

  /**
   * Asks the nodes that hold hints for the replicas. If a holder is silent, all other replicas list their rows instead,
   * and `allRows` is set.
   */
  async #askHintHolders(scan: Scan, quorum: Quorum, request: ListKeysRequest) {
    const context = this.#context
    const { deadlineMs } = scan
    const hints: Slice[] = []
    let allRows = null as Slice[] | null
    const ask = async (holder: string, hintsFor: string) => {
      const answer = await this.#ask(holder, { ...request, hintsFor }, deadlineMs)
      if (isSlice(answer)) hints.push(answer)
      return isSlice(answer) || maySkipHolder(answer)
    }
    const asked = [...(hintHoldersOf(context, request.partition) ?? [])]
      .filter(([replica]) => context.isUp(replica))
      .flatMap(([replica, ids]) => ids.map((id) => ({ id, hasAnswered: ask(id, replica) })))
    const askAllBut = async (holder: string) => {
      const others = asked.filter(({ id }) => id !== holder).map(({ hasAnswered }) => hasAnswered)
      if (!(await Promise.all(others)).every(Boolean)) return false
      const ids = context.cluster.ring.replicas(request.partition).filter((id) => id !== holder)
      const rows = await Promise.all(ids.map((id) => this.#ask(id, request, deadlineMs)))
      if (!rows.every(isSlice) || !isMetBy(quorum, (id) => id !== holder)) return false
      allRows = rows
      return true
    }
    const wait = async ({ id, hasAnswered }: (typeof asked)[number]) => {
      const leftMs = this.#leftMs(deadlineMs)
      if (await awaitHolder(context, id, leftMs, hasAnswered, () => askAllBut(id))) return
      const code = this.#leftMs(deadlineMs) === 0 ? 'timeout' : 'quorum_unavailable'
      const message = `node ${id} holds hints for this bucket's replicas and did not list them; retry`
      throw new AnnealError(code, message, { ...shortfall(quorum, () => false) })
    }
    await Promise.all(asked.map(wait))
    return { hints, allRows }
  }

  async #askQuorum(scan: Scan, quorum: Quorum, request: ListKeysRequest): Promise<Slice[]> {
    const context = this.#context
    const replicas = [...new Set(quorum.flatMap((group) => group.replicas))]
    if (!isMetBy(quorum, context.isUp)) {
      throw quorumUnavailable(context, 'read', replicas, shortfall(quorum, context.isUp))
    }
    const groups = await Promise.all(quorum.map((group) => this.#askGroup(scan, group, request)))
    const byReplica = new Map(groups.flatMap((group) => [...group]))
    const answers = [...byReplica.values()]
    const hasListed = (id: string) => isSlice(byReplica.get(id))
    if (isMetBy(quorum, hasListed)) return answers.filter(isSlice)
    const numbers = shortfall(quorum, hasListed)
    if (answers.includes('timeout')) throw quorumTimeout('listing', numbers, scan.timeoutMs)
    throw quorumUnavailable(context, 'read', replicas, numbers)
  }

  /**
   * Collects the answers of one quorum group. It asks this node first and slow replicas last, and one more replica for
   * each that fails or is late.
   */
  #askGroup(scan: Scan, { replicas, needed }: QuorumGroup, request: ListKeysRequest) {
    const { selfId, isUp, slowPeers, timers, peers } = this.#context
    const costOf = (id: string) => (slowPeers.has(id) ? 2 : Number(id !== selfId))
    const spares = replicas.filter(isUp).sort((a, b) => costOf(a) - costOf(b))
    const answers = new Map<string, Answer>()
    const { promise, resolve, reject } = Promise.withResolvers<Map<string, Answer>>()
    let open = 0
    let listed = 0
    const askNext = () => {
      const id = listed < needed ? spares.shift() : undefined
      if (id === undefined) return
      const onLate = () => {
        slowPeers.add(id)
        askNext()
      }
      const usualMs = patienceMs + (id === selfId ? 0 : peers.roundTripTo(id).boundMs)
      const timer = timers.set(onLate, Math.min(usualMs, this.#leftMs(scan.deadlineMs) / 4))
      open++
      this.#ask(id, request, scan.deadlineMs)
        .finally(() => timers.clear(timer))
        .then((answer) => {
          answers.set(id, answer)
          if (isSlice(answer)) listed++
          else askNext()
          if (--open === 0 || listed === needed) resolve(answers)
        }, reject)
    }
    for (let i = 0; i < needed; i++) askNext()
    if (open === 0) resolve(answers)
    return promise
  }

  /** Asks one node for its keys. It retries once after a ring epoch mismatch. */
  async #ask(node: string, request: ListKeysRequest, deadlineMs: number): Promise<Answer> {
    const { selfId, peers } = this.#context
    if (node === selfId) return this.#askSelf(request, deadlineMs)
    for (let isRetry = false; ; isRetry = true) {
      if (this.#leftMs(deadlineMs) === 0) return 'timeout'
      const outcome = await peers.ask(node, 'bulk', request, this.#leftMs(deadlineMs))
      const answer = outcome.kind === 'keysListed' ? outcome : failureOf(outcome)
      if (answer !== 'epoch' || isRetry) return answer
      await new Promise<void>((done) => peers.gossipMetadata(node, this.#leftMs(deadlineMs), done))
    }
  }

  /** Scans this node's own rows. That needs a timeout too, because a node that has just started waits for its peers. */
  async #askSelf(request: ListKeysRequest, deadlineMs: number): Promise<Answer> {
    const { timers } = this.#context
    const timeout = Promise.withResolvers<Answer>()
    const timer = timers.set(() => timeout.resolve('timeout'), this.#leftMs(deadlineMs))
    try {
      return await Promise.race([scanLocal(this.#context, request, null), timeout.promise])
    } catch (thrown) {
      if (thrown instanceof AnnealError || isTransient(thrown)) return 'failed'
      throw thrown
    } finally {
      timers.clear(timer)
    }
  }
}

function isSlice(answer: Answer | undefined): answer is Slice {
  return typeof answer === 'object'
}

/** Groups the entries by row, in row order, up to the position that every slice has reached. */
function alignSlices(slices: readonly Slice[]) {
  const ends = slices.map(({ next }) => next).filter((end) => end.length > 0)
  const [next = noBytes] = ends.sort(Buffer.compare)
  const entries = slices
    .flatMap(({ keys }) => keys)
    .filter(({ row }) => next.length === 0 || Buffer.compare(row, next) < 0)
    .sort((a, b) => Buffer.compare(a.row, b.row))
  const byRow = Map.groupBy(entries, ({ row }) => Buffer.from(row).toString('latin1')).values()
  return { byRow, next }
}
