import { assert } from '../../../core/assert.ts'
import { equalBytes } from '../../../core/bytes.ts'
import { distinct } from '../../../core/lists.ts'
import type { Rows, TransferResponse } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import {
  decodeDotLists,
  decodeRows,
  encodeDeltas,
  encodeDigests,
  encodeDotLists,
  rowBytes
} from '../column-codec.ts'
import { keyDigestOf, keyPrefixBytes, prefixOf } from '../leaf-content.ts'
import { checkMessage, rowsBytesMax } from '../messages.ts'
import type { ShippedRow } from '../session-replica.ts'
import { partitionOfLeaf } from '../tree-nodes.ts'
import type { PartitionProgress } from './partition-progress.ts'
import type { SessionContext } from './session-context.ts'
import type { RowTransfer } from './transfer-plan.ts'

const fetchesPerRequest = 1024
/** A transfer of up to this many rows asks for the new roots, which usually saves the next pass. */
const rowsWithRootsMax = 64

const partitionOf = ({ leaf }: RowTransfer) => partitionOfLeaf(leaf)

/** Ships the versions that the peer lacks and fetches the versions that this node lacks, in the same round trips. */
export async function transferRows(context: SessionContext, transfers: readonly RowTransfer[]) {
  assert(!context.spec.dryRun, 'a dry run transfers no rows')
  const { counters } = context
  const ships = transfers.filter(({ ship }) => ship !== null)
  const fetches = transfers.filter(({ fetch }) => fetch.length > 0)
  const wantsRoots = ships.length + fetches.length <= rowsWithRootsMax
  counters.rowsToShip += ships.length + fetches.length
  let pauses = 0
  while (ships.length + fetches.length > 0) {
    const batch = takeBatch(ships)
    const wanted = fetches.slice(0, fetchesPerRequest)
    const handled = await transferBatch(context, batch, wanted, wantsRoots)
    counters.rowsToShip -= batch.length + (handled ?? 0)
    if (handled === null) break
    fetches.splice(0, handled)
    pauses = handled + batch.length === 0 ? pauses + 1 : 0
    if (pauses > 0) await context.waitForPausedPeer(pauses)
  }
  // A partition with rows left over must not count as equal.
  for (const transfer of [...ships, ...fetches]) {
    context.progressOf(partitionOf(transfer)).restart('rows that differ were not transferred')
    counters.rowsToShip--
  }
}

/** Removes and returns as many transfers as fit one message, and at least one. */
function takeBatch(ships: RowTransfer[]): RowTransfer[] {
  let bytes = 0
  const overflow = ships.findIndex(({ shipBytes }) => {
    bytes += shipBytes
    return bytes > rowsBytesMax
  })
  return ships.splice(0, overflow === -1 ? ships.length : Math.max(1, overflow))
}

/** Resolves with the number of fetches that the peer handled, or null if the request was stale. */
async function transferBatch(
  context: SessionContext,
  ships: readonly RowTransfer[],
  fetches: readonly RowTransfer[],
  wantsRoots: boolean
): Promise<number | null> {
  const read = await context.worker.read(ships.flatMap(({ ship }) => ship ?? []))
  for (const unread of ships.filter((_, i) => read[i] === null)) {
    context.progressOf(partitionOf(unread)).miss('rows of this node could not be read')
  }
  const rows = read.filter((row) => row !== null)
  if (rows.length + fetches.length === 0) return 0
  const prefixes = fetches.map(({ keyDigest }) => prefixOf(keyDigest))
  const value = {
    leafDeltas: encodeDeltas(fetches.map(({ leaf }) => leaf)),
    keyDigests: encodeDigests(prefixes, keyPrefixBytes),
    dots: encodeDotLists(fetches.map(({ fetch, fetchesAll }) => (fetchesAll ? [] : fetch))),
    wantsRoots
  }
  const partitions = distinct([...ships, ...fetches].map(partitionOf))
  const response = await context.request({ case: 'transfer', value }, partitions, rows)
  if (response === null) return null
  const { handled, roots } = response.value
  checkMessage(handled <= fetches.length, 'the peer handled more rows than were wanted')
  await recordShipped(context, rows, response.value)
  await ingestRows(context, response.rows)
  const received = new Set(
    decodeRows(response.rows).map(({ key }) => prefixOf(keyDigestOf(context.id, key)))
  )
  for (const fetch of fetches.slice(0, handled)) {
    const progress = context.progressOf(partitionOf(fetch))
    progress.needsRecheck = true
    if (!received.has(prefixOf(fetch.keyDigest)))
      progress.miss('the peer did not send rows that it listed')
  }
  if (!wantsRoots) return handled
  for (const [partition, tree] of await context.worker.snapshots(partitions)) {
    const root = roots[partitions.indexOf(partition)]
    if (root && equalBytes(tree.root, root)) context.progressOf(partition).needsRecheck = false
  }
  return handled
}

/** Counts shipped rows, and quarantines the versions that the peer has quarantined. */
export async function recordShipped(
  context: SessionContext,
  rows: readonly ShippedRow[],
  response: TransferResponse
): Promise<void> {
  const quarantined = decodeDotLists(response.quarantined)
  const refused = new Map(response.refused.map(({ position, reason }) => [position, reason]))
  for (const [i, row] of rows.entries()) {
    const progress = context.progressOf(context.partitionOf(row))
    const [reason, dots = []] = [refused.get(i), quarantined[i]]
    progress.countSent(rowBytes(row))
    if (reason !== undefined) progress.countRefused(reason)
    if (dots.length > 0) progress.countQuarantined(dots.length)
  }
  await context.worker.quarantine(rows, quarantined)
}

/** Ingests the peer's rows of the partitions that are being compared. */
export async function ingestRows(context: SessionContext, rows: Rows | undefined): Promise<void> {
  if (rows === undefined) return
  // The rows themselves are not kept: see `decodeRows`.
  const accepted: { position: number; bytes: number; progress: PartitionProgress }[] = []
  const outcomes = await context.worker.ingest(
    decodeRows(rows).filter((row, position) => {
      const progress = context.partitions.get(context.partitionOf(row))
      if (progress?.phase !== 'comparing') return false
      accepted.push({ position, bytes: rowBytes(row), progress })
      return true
    }),
    context.spec.catchesUp === true
  )
  const decoded = outcomes.some(({ kind }) => kind === 'quarantined') ? [...decodeRows(rows)] : []
  for (const [i, { position, bytes, progress }] of accepted.entries()) {
    const outcome = outcomes[i]
    const key = decoded[position]?.key
    progress.countReceived(bytes)
    if (outcome?.kind === 'refused') progress.countRefused(outcome.reason)
    if (outcome?.kind !== 'quarantined' || key === undefined) continue
    progress.countQuarantined(outcome.dots.length)
    context.quarantined.push({ key, dots: outcome.dots })
  }
}
