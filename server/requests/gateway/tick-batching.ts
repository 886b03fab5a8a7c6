import { scheduleEndOfTick } from '../../process/system-ports.ts'

/** The replicas work on one batch while this node starts the next. */
export const requestsPerTick = 32
/** A value of this size costs as much as a full batch of small ones. */
const bytesPerTick = 256 * 1024

/** The waiting batches. `load` is the share of a tick that a batch fills. */
const batches: { load: number; readonly start: PromiseWithResolvers<void> }[] = []

/**
 * Batches the requests of one event-loop tick, and resolves when the caller's batch starts. The requests of a batch
 * run back to back, so they share one message to each replica and one group commit.
 */
export function joinBatch(valueBytes = 0): Promise<void> {
  const load = Math.max(1 / requestsPerTick, valueBytes / bytesPerTick)
  let batch = batches.at(-1)
  if (batch === undefined || batch.load + load > 1) {
    batch = { load: 0, start: Promise.withResolvers() }
    if (batches.push(batch) === 1) scheduleBatch()
  }
  batch.load += load
  return batch.start.promise
}

function scheduleBatch(): void {
  setImmediate(() => {
    batches.shift()?.start.resolve()
    if (batches.length > 0) scheduleBatch()
  })
  // Flushes the messages and writes of the batch in the same tick.
  scheduleEndOfTick()
}
