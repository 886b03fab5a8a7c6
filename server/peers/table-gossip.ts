import { equalBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { EncodedRecord } from '../cluster/table/records.ts'
import type { Body } from './codec/frames.ts'
import type { Outcome } from './peer-link.ts'

type SyncTable = Body<'syncTable'>
type TableSynced = Body<'tableSynced'>

/** Sends a request to one peer. */
export type Send = (request: SyncTable, callback: (outcome: Outcome) => void) => void

/** `silent`: the peer did not respond. `refused`: it responded with a failure, or with records that cannot be used. */
export type SyncFailure = 'silent' | 'refused'

/** Sends records to a peer, and merges the forms that supersede them there. Calls back once the peer has them on disk. */
export function pushRecords(
  cluster: ClusterState,
  records: readonly EncodedRecord[],
  send: Send,
  done: (result: TableSynced | SyncFailure) => void
): void {
  exchange(cluster, { records, wantsPage: false, groupDigests: noBytes, after: '' }, send, done)
}

/** Fetches what this node lacks from a peer whose table has the digest `theirs`. Sends nothing if the digests are equal. */
export function pullRecords(
  cluster: ClusterState,
  theirs: Uint8Array,
  send: Send,
  done: (result: 'complete' | SyncFailure) => void
): void {
  const { table } = cluster
  const complete = () => {
    table.hasCaughtUp = true
    done('complete')
  }
  const pull = (after: string): void => {
    const request = { records: [], wantsPage: true, groupDigests: table.groupDigests, after }
    exchange(cluster, request, send, (page) => {
      if (typeof page === 'string') return done(page)
      if (page.next === '') return complete()
      // A peer that repeats a page would keep this round open for ever.
      if (page.next <= after || page.records.length === 0) return done('refused')
      pull(page.next)
    })
  }
  if (equalBytes(theirs, table.digest)) complete()
  else pull('')
}

/**
 * Answers a peer, once the records that it has sent are durable.
 *
 * Errors: `not_ready`, `overloaded`, DecodeError.
 */
export async function answerSync(cluster: ClusterState, request: SyncTable): Promise<TableSynced> {
  const { table } = cluster
  if (!cluster.sharesTableWith(request.clusterId)) {
    throw new AnnealError('not_ready', 'the two nodes are not yet in the same cluster')
  }
  if (request.records.length > 0) {
    if (!table.merge(request.records)) {
      throw new AnnealError('overloaded', 'this node has no room for more records of this kind')
    }
    // Wait even if the merge changes nothing: the same change may still be on its way to disk.
    await table.persisted
  }
  const { records, next } = request.wantsPage
    ? table.page(request.groupDigests, request.after)
    : { records: table.superseding(request.records), next: '' }
  const clusterId = cluster.id ?? ''
  return { kind: 'tableSynced', clusterId, records, next, digest: table.digest }
}

function exchange(
  cluster: ClusterState,
  fields: Omit<SyncTable, 'kind' | 'clusterId'>,
  send: Send,
  done: (result: TableSynced | SyncFailure) => void
): void {
  send({ kind: 'syncTable', clusterId: cluster.id ?? '', ...fields }, (outcome) => {
    if (outcome.kind === 'noResponse') return done('silent')
    if (outcome.kind !== 'tableSynced') return done('refused')
    // This node may have joined another cluster while it waited.
    if (!cluster.sharesTableWith(outcome.clusterId)) return done('refused')
    try {
      cluster.table.merge(outcome.records)
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      return done('refused')
    }
    done(outcome)
  })
}
