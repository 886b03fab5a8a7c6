import { increaseCount } from '../../core/maps.ts'
import { openGroup, strangers } from '../process/fair-share.ts'
import type { Party } from '../process/party-usage.ts'
import { scheduleEndOfTick } from '../process/system-ports.ts'

/** The replicas work on one batch while this node starts the next. */
export const requestsPerTick = 32
/** A value of this size costs as much as a full batch of small ones. */
const bytesPerTick = 256 * 1024
/** What each further key of a pipeline costs, compared with a request of its own. */
const furtherKeyCost = 1 / 4

/** One client fills at most half of a batch, so that its backlog does not delay the others. */
const batchLoadMax = 2

interface Batch {
  load: number
  readonly loadByClient: Map<string, number>
  readonly start: PromiseWithResolvers<void>
}

const batches: Batch[] = []

/** The share of a tick that a request with a body of this size fills. */
export function loadOf(bodyBytes: number, keys = 1): number {
  const requests = 1 + (keys - 1) * furtherKeyCost
  return Math.min(1, Math.max(requests / requestsPerTick, bodyBytes / bytesPerTick))
}

/**
 * Batches the requests of one event-loop tick, and resolves when the caller's batch starts. The requests of a batch
 * run back to back, so they share one message to each replica and one group commit. `load` is at most 1.
 */
export function joinBatch({ group, address }: Party, load: number): Promise<void> {
  const client = group === openGroup || group === strangers ? address : group
  let batch = batches.find(
    (one) => one.load + load <= batchLoadMax && (one.loadByClient.get(client) ?? 0) + load <= 1
  )
  if (batch === undefined) {
    batch = { load: 0, loadByClient: new Map(), start: Promise.withResolvers() }
    if (batches.push(batch) === 1) scheduleBatch()
  }
  batch.load += load
  increaseCount(batch.loadByClient, client, load)
  return batch.start.promise
}

function scheduleBatch(): void {
  setImmediate(() => {
    batches.shift()?.start.resolve()
    if (batches.length > 0) scheduleBatch()
  })
  // The coordinators start the keys of the batch at the end of the tick, and the links then send their messages. Neither step
  // waits for another poll for I/O.
  scheduleEndOfTick()
  scheduleEndOfTick()
}
