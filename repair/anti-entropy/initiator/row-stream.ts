import { compareBytes, noBytes } from '../../../core/bytes.ts'
import type { PullResponse, Rows } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { checkMessage, laneCount } from '../messages.ts'
import type { RowSlice } from '../session-replica.ts'
import type { RowStream } from './choose-streams.ts'
import { ingestRows, recordShipped } from './row-transfer.ts'
import { inLanes, passMs, type SessionContext } from './session-context.ts'

/** A part of a stream whose rows should fit one message. */
type Stripe = Omit<RowStream, 'rows'>

/** The share of a page that is planned for a stripe. The last rows of a fuller stripe would arrive out of order. */
const plannedShare = 2 / 3
const initialRowBytes = 4096

/**
 * Copies the rows of the streams without comparing them. This is how every join, replacement and wiped disk is filled. The
 * lanes overlap reading, sending and writing, and the rows arrive in key order, so that LevelDB rewrites them least.
 * The next pass compares the Merkle trees, and so verifies the result.
 */
export async function streamRows(
  context: SessionContext,
  streams: readonly RowStream[]
): Promise<void> {
  const endMs = context.clock.monotonic() + passMs
  const { pulls = [], pushes = [] } = Object.groupBy(streams, ({ isPull }) =>
    isPull ? 'pulls' : 'pushes'
  )
  const pulled = stripesOf(context, pulls, endMs)
  await Promise.all(
    Array.from({ length: laneCount }, () => ingestAll(context, pull(context, pulled)))
  )
  await inLanes(stripesOf(context, pushes, endMs), (stripe) => push(context, stripe))
  for (const { progress } of streams) progress.endStream()
}

/** Yields the stripes of the streams, and defers the partitions that have not started by `endMs`. */
function* stripesOf(
  { clock, counters, worker }: SessionContext,
  streams: readonly RowStream[],
  endMs: number
): Generator<Stripe> {
  for (const [progress, ofPartition] of Map.groupBy(streams, (stream) => stream.progress)) {
    if (clock.monotonic() >= endMs) progress.defer()
    for (const stream of ofPartition) {
      for (
        let { leafFrom } = stream;
        leafFrom < stream.leafTo && progress.phase === 'comparing';
      ) {
        const rows = counters.rowsSent + counters.rowsReceived
        const bytes = counters.dataBytesSent + counters.dataBytesReceived
        const rowBytes = rows === 0 ? initialRowBytes : bytes / rows
        const leafBytes = (stream.rows * rowBytes) / (stream.leafTo - stream.leafFrom)
        const leafTo = Math.min(
          stream.leafTo,
          leafFrom + Math.ceil((worker.pageBytes * plannedShare) / leafBytes)
        )
        yield { ...stream, leafFrom, leafTo }
        leafFrom = leafTo
      }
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

async function push(
  context: SessionContext,
  { progress, leafFrom, leafTo }: Stripe
): Promise<void> {
  const { partition } = progress
  const absence = context.facts.absenceIn(partition)
  const range = { partition, leafFrom, leafTo, bytesMax: context.worker.pageBytes, absence }
  let from: Buffer | null = null
  do {
    const { rows, next }: RowSlice = await context.worker.slice({ ...range, from })
    from = next
    if (rows.length === 0) continue
    progress.countStreamed(rows.length)
    const response = await context.request({ case: 'transfer', value: {} }, [partition], rows, true)
    if (response !== null) await recordShipped(context, rows, response.value)
  } while (from !== null && progress.phase === 'comparing')
}
