import { compareBytes, noBytes } from '../../../core/bytes.ts'
import { leavesPerPartition } from '../../../core/limits.ts'
import type { PullResponse, Rows } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { checkMessage, laneCount, rowsBytesMax } from '../messages.ts'
import type { RowSlice } from '../session-replica.ts'
import type { PartitionProgress } from './partition-progress.ts'
import { ingestRows, recordShipped } from './row-transfer.ts'
import { inLanes, passMs, type SessionContext } from './session-context.ts'

/** Consecutive leaves whose rows should fit one message. */
interface Stripe {
  readonly progress: PartitionProgress
  readonly leafFrom: number
  readonly leafTo: number
}

/**
 * The planned size of a stripe. It leaves room for fuller leaves, whose last rows would otherwise arrive out of order.
 */
const stripeBytes = 0.8 * rowsBytesMax
const initialRowBytes = 4096

/**
 * Copies the partitions of which one side holds no rows, without comparing them. Rows arrive in key order, so that
 * LevelDB's tables do not overlap and each row is written once.
 */
export async function streamRows(
  context: SessionContext,
  pulled: readonly PartitionProgress[],
  pushed: readonly PartitionProgress[]
): Promise<void> {
  const endMs = context.clock.monotonic() + passMs
  const pulls = stripesOf(context, pulled, endMs)
  await Promise.all(
    Array.from({ length: laneCount }, () => ingestAll(context, pull(context, pulls)))
  )
  await inLanes(stripesOf(context, pushed, endMs), (stripe) => push(context, stripe))
  for (const progress of [...pulled, ...pushed]) progress.endStream()
}

/** Yields the stripes of the partitions, and defers the partitions that have not started by `endMs`. */
function* stripesOf(
  { clock, counters }: SessionContext,
  partitions: readonly PartitionProgress[],
  endMs: number
): Generator<Stripe> {
  for (const progress of partitions) {
    if (clock.monotonic() >= endMs) progress.defer()
    const { rowsToStream } = progress
    for (let leafFrom = 0; leafFrom < leavesPerPartition && progress.phase === 'comparing'; ) {
      const rows = counters.rowsSent + counters.rowsReceived
      const bytes = counters.dataBytesSent + counters.dataBytesReceived
      const rowBytes = rows === 0 ? initialRowBytes : bytes / rows
      const stripes = Math.ceil((rowsToStream * rowBytes) / stripeBytes)
      const leafTo = Math.min(
        leavesPerPartition,
        leafFrom + Math.ceil(leavesPerPartition / stripes)
      )
      yield { progress, leafFrom, leafTo }
      leafFrom = leafTo
    }
  }
}

/** Ingests each message while the next one is in transit. */
async function ingestAll(context: SessionContext, messages: AsyncGenerator<Rows>): Promise<void> {
  for (let message = await messages.next(); !message.done; ) {
    const [, next] = await Promise.all([ingestRows(context, message.value), messages.next()])
    message = next
  }
}

async function* pull(context: SessionContext, stripes: Iterable<Stripe>): AsyncGenerator<Rows> {
  for (const { progress, leafFrom, leafTo } of stripes) {
    let from: Uint8Array = noBytes
    let pauses = 0
    while (progress.phase === 'comparing') {
      const value = { leafFrom, leafTo, from }
      const response = await context.request({ case: 'pull', value }, [progress.partition])
      if (response === null) break
      const { next, paused }: PullResponse = response.value
      pauses = paused ? pauses + 1 : 0
      if (paused) {
        await context.waitForPausedPeer(pauses)
        continue
      }
      if (response.rows !== undefined) {
        progress.countStreamed(response.rows.keyLengths.length)
        yield response.rows
      }
      if (next.length === 0) break
      checkMessage(compareBytes(next, from) > 0, 'the row stream does not advance')
      from = next
    }
  }
}

async function push(context: SessionContext, { progress, ...leaves }: Stripe): Promise<void> {
  const { partition } = progress
  const absence = context.facts.absenceIn(partition)
  const range = { partition, ...leaves, bytesMax: rowsBytesMax, absence }
  let from: Buffer | null = null
  do {
    const { rows, next }: RowSlice = await context.worker.slice({ ...range, from })
    from = next
    if (rows.length === 0) continue
    progress.countStreamed(rows.length)
    const response = await context.request({ case: 'transfer', value: {} }, [partition], rows)
    if (response !== null) await recordShipped(context, rows, response.value)
  } while (from !== null && progress.phase === 'comparing')
}
