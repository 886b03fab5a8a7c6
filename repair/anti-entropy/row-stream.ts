import { compareBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { all, perform, type RowSetAside, type Script } from './calls.ts'
import type { PullPart, Reply } from './messages.ts'
import type { PartitionProgress } from './partition-progress.ts'
import type { RowOutcome, RowSequence, RowSlice, SliceRequest } from './range-side.ts'
import { rowsBytesMax, takeIn } from './row-transfer.ts'
import { portionMs, type SessionContext } from './session-context.ts'
import { laneCount } from './tree-descent.ts'

type Pulled = Extract<Reply, { kind: 'pulled' }>

const noOutcome: RowOutcome = { kind: 'refused', reason: 'the peer did not say' }

/** A run of leaves whose rows should fit into one message. */
interface Stripe {
  readonly progress: PartitionProgress
  readonly leafFrom: number
  readonly leafTo: number
}

/** Tells how many rows are to go over, in place of those that the last pass has put off. */
export function expectRows(context: SessionContext, streamed: readonly PartitionProgress[]): void {
  context.counters.rowsToShip -= context.rowsPutOff
  context.rowsPutOff = 0
  for (const { rowsToStream } of streamed) context.counters.rowsToShip += rowsToStream
}

/**
 * Where one side holds nothing there is nothing to compare: the other's rows go over, in the order in which the database keeps
 * them. LevelDB then writes each of them once; tables of which the keys overlap it merges, and writes them again.
 */
export function* streamRows(
  context: SessionContext,
  emptyHere: readonly PartitionProgress[],
  emptyThere: readonly PartitionProgress[]
): Script<void> {
  const streamed = [...emptyHere, ...emptyThere]
  if (streamed.length === 0) return
  const endMs = (yield* perform({ kind: 'now' })) + portionMs
  const pulls = new Route(context, emptyHere, endMs)
  const pushes = new Route(context, emptyThere, endMs)
  const lane = function* (): Script<void> {
    yield* pullAll(context, pulls)
    for (;;) {
      const next = yield* nextOf(pushes)
      if (next === null) return
      yield* push(context, next)
    }
  }
  yield* all(Array.from({ length: laneCount }, lane))
  const left = new Set([...pulls.left, ...pushes.left])
  for (const progress of streamed) {
    if (left.has(progress)) {
      progress.putOff()
      context.rowsPutOff += progress.rowsToStream
      continue
    }
    noteFewer(progress)
    expectLess(context, progress, progress.rowsToStream)
  }
}

function* nextOf(route: Route): Script<Stripe | null> {
  return route.next(yield* perform({ kind: 'now' }))
}

// Tombstones that count as absent were announced, too, and so was what cannot be read: only a comparison tells which.
function noteFewer(progress: PartitionProgress): void {
  if (progress.phase !== 'comparing' || progress.rowsToStream === 0) return
  progress.isToBeLookedAt = true
  progress.streamedLess = true
}

function expectLess(context: SessionContext, progress: PartitionProgress, rows: number): void {
  const fewer = Math.min(rows, progress.rowsToStream)
  progress.rowsToStream -= fewer
  context.counters.rowsToShip -= fewer
}

/** Of a message; the rest is for leaves that hold more than others, whose last rows would come out of turn. */
const filledShare = 0.8
/** Of a row, until some have gone over: more than most have. */
const rowBytesGuess = 4096

/** The way through all rows of some partitions, for lanes that take the next stripe in turn. */
class Route {
  readonly #context: SessionContext
  readonly #partitions: PartitionProgress[]
  /** The next one of the first partition. */
  #leaf = 0
  #rowsPerLeaf = 0
  readonly #endMs: number

  constructor(context: SessionContext, partitions: readonly PartitionProgress[], endMs: number) {
    this.#context = context
    this.#partitions = [...partitions]
    this.#endMs = endMs
  }

  /** The partitions that were not begun. */
  get left(): readonly PartitionProgress[] {
    return this.#partitions
  }

  next(nowMs: number): Stripe | null {
    const [progress] = this.#partitions
    if (progress === undefined || (this.#leaf === 0 && nowMs >= this.#endMs)) return null
    const { leafCount } = this.#context.side
    const leafFrom = this.#leaf
    if (leafFrom === 0) this.#rowsPerLeaf = progress.rowsToStream / leafCount
    const leavesEach = (rowsBytesMax * filledShare) / (this.#rowsPerLeaf * this.#rowBytes())
    const messages = Math.min(leafCount, Math.ceil(leafCount / leavesEach))
    const leafTo = Math.min(leafCount, leafFrom + Math.ceil(leafCount / messages))
    this.#leaf = leafTo % leafCount
    if (leafTo === leafCount) this.#partitions.shift()
    return { progress, leafFrom, leafTo }
  }

  #rowBytes(): number {
    const { rowsSent, rowsReceived, dataBytesSent, dataBytesReceived } = this.#context.counters
    const rows = rowsSent + rowsReceived
    return rows === 0 ? rowBytesGuess : (dataBytesSent + dataBytesReceived) / rows
  }
}

/** Takes rows in while the next ones are under way. */
function* pullAll(context: SessionContext, route: Route): Script<void> {
  const reader: Reader = { route, place: null }
  let arrived = yield* pullNext(context, reader)
  while (arrived !== null) {
    const next: { arrived: Arrived } = { arrived: null }
    const read = function* (): Script<void> {
      next.arrived = yield* pullNext(context, reader)
    }
    yield* all([takeIn(context, arrived), read()])
    arrived = next.arrived
  }
}

type Arrived = RowSequence | null

/** Where a stripe goes on. */
interface Place {
  readonly stripe: Stripe
  readonly from: Buffer | null
  /** How often in a row the peer has answered with nothing here. */
  readonly inVain: number
}

interface Reader {
  readonly route: Route
  place: Place | null
}

/** The next rows of the stripe that was begun, or else of the next one; null where none is left. */
function* pullNext(context: SessionContext, reader: Reader): Script<Arrived> {
  for (;;) {
    const begun = reader.place ?? beginning(yield* nextOf(reader.route))
    if (begun === null) return null
    const { rows, next } = yield* pull(context, begun)
    reader.place = next
    if (rows.length > 0) return rows
  }
}

function beginning(stripe: Stripe | null): Place | null {
  return stripe === null ? null : { stripe, from: null, inVain: 0 }
}

interface PulledRows {
  readonly rows: RowSequence
  /** Null at the end of the stripe. */
  readonly next: Place | null
}

const nothingPulled: PulledRows = { rows: [], next: null }

function* pull(context: SessionContext, place: Place): Script<PulledRows> {
  const { stripe, from, inVain } = place
  const { progress, leafFrom, leafTo } = stripe
  if (inVain > 0) yield* context.awaitRows(inVain)
  if (progress.phase !== 'comparing') return nothingPulled
  const part: PullPart = { ...progress.ref, leafFrom, leafTo, from, bytesMax: rowsBytesMax }
  const reply: Pulled | null = yield* context.ask({ kind: 'pull', part }, 'pulled')
  if (reply === null || reply.stale) {
    context.restart(progress, 'the peer speaks of another snapshot')
    return nothingPulled
  }
  const { rows } = reply
  count(context, progress, rows)
  if (reply.wait) return { rows, next: { ...place, inVain: inVain + 1 } }
  const next = placeAfter(from, reply.next)
  return { rows, next: next === null ? null : { stripe, from: next, inVain: 0 } }
}

/** Where the peer says to go on. Errors: DecodeError where that leads nowhere. */
function placeAfter(from: Buffer | null, next: Buffer | null): Buffer | null {
  if (from === null || next === null || compareBytes(next, from) > 0) return next
  throw new DecodeError('rows that go on where they have been')
}

function* push(context: SessionContext, { progress, leafFrom, leafTo }: Stripe): Script<void> {
  let from: Buffer | null = null
  do {
    if (progress.phase !== 'comparing') return
    const { partition } = progress
    const absence = progress.absence(context.age)
    const bytesMax = rowsBytesMax
    const request: SliceRequest = { partition, leafFrom, leafTo, from, bytesMax, absence }
    const slice: RowSlice = yield* perform({ kind: 'slice', request })
    from = slice.next
    if (slice.rows.length === 0) continue
    count(context, progress, slice.rows)
    const reply = yield* context.ask(
      { kind: 'exchange', wantsRoots: false, rows: slice.rows, parts: [] },
      'exchanged'
    )
    if (reply === null) {
      return context.restart(progress, 'the peer does not know the session any more')
    }
    const aside: RowSetAside[] = []
    for (const [i, row] of slice.rows.entries()) {
      const outcome = reply.outcomes[i] ?? noOutcome
      context.countSent(row, progress, outcome)
      if (outcome.kind === 'quarantined') aside.push({ key: row.key, dots: outcome.dots })
    }
    if (aside.length > 0) yield* perform({ kind: 'setAside', rows: aside })
  } while (from !== null)
}

function count(
  context: SessionContext,
  progress: PartitionProgress,
  { length }: RowSequence
): void {
  expectLess(context, progress, length)
  for (let i = 0; i < length; i++) if (progress.countDifference()) context.counters.differences++
}
