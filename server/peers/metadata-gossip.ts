import { equalBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError, notReady } from '../../core/errors.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { type EncodedRecord, isMetadata } from '../cluster/table/records.ts'
import type { RemoteNode } from './remote-node.ts'
import type { Body, Outcome } from './requests.ts'

type Gossip = Body<'gossip'>
type Gossiped = Body<'gossiped'>

/** The other side of an exchange. */
export interface GossipPeer {
  readonly id: string
  ask(request: Gossip): Promise<Outcome>
}

/**
 * - `silent`: the peer did not respond.
 * - `refused`: it responded with a failure, or with records that cannot be used.
 * - `foreign`: the two nodes have entered different clusters since their handshake.
 */
type GossipFailure = 'silent' | 'refused' | 'foreign'

interface PullResult {
  /** False if only the metadata could pass, because one of the two nodes is empty or removed. */
  readonly isWhole: boolean
  /** The encoded metadata of the peer. */
  readonly metadata: Uint8Array
}

const timeoutMs = 5000

/**
 * Runs one round of gossip with a peer, and calls `done` when it has ended or failed. A round that is in progress may have
 * missed the caller's updates, so another one follows it. `digests` becomes `gossipedDigests` if the round is complete.
 */
export function gossip(
  cluster: ClusterState,
  remote: RemoteNode,
  done = () => {},
  digests = ''
): void {
  if (remote.nextGossip !== null) {
    remote.nextGossip.push(done)
    return
  }
  const waiting: (() => void)[] = []
  remote.nextGossip = waiting
  const wakeAll = () => {
    for (const wake of waiting) wake()
  }
  void runRound(cluster, remote, digests).then(() => {
    remote.nextGossip = null
    if (waiting.length > 0) gossip(cluster, remote, wakeAll)
    done()
  })
}

/**
 * Starts a round if the digest in a heartbeat reply differs from this node's, or if this node may still lack records.
 *
 * Two tables differ for good if one node drops records of the other, such as those of an unknown kind. So a complete round is
 * not repeated until one of the tables changes.
 */
export function gossipIfDifferent(cluster: ClusterState, remote: RemoteNode, digest: Uint8Array) {
  if (remote.nextGossip !== null) return
  const isCurrent = remote.hasGossiped && cluster.table.hasCaughtUp && cluster.standing.isWhole
  const awaitsAdmission = cluster.absentees.has(remote.small.peer?.nodeId ?? '')
  if (!isCurrent || awaitsAdmission) gossip(cluster, remote)
  else if (!equalBytes(digest, cluster.heartbeatDigest)) {
    const digests = `${digest.toHex()} ${cluster.heartbeatDigest.toHex()}`
    if (digests !== remote.gossipedDigests) gossip(cluster, remote, undefined, digests)
  }
}

/**
 * Pulls the records that differ, and pushes the metadata if the peer's is older. The pull comes first, so that a new node
 * knows the cluster before it announces itself. The peer pulls the other records in a round of its own.
 */
async function runRound(cluster: ClusterState, remote: RemoteNode, digests: string): Promise<void> {
  const { small } = remote
  const greeting = small.peer
  if (greeting === null || cluster.isRemoved(greeting.nodeId)) return
  const peer: GossipPeer = {
    id: greeting.nodeId,
    ask: (request) => new Promise((resolve) => small.request(request, timeoutMs, resolve))
  }
  // After a reconnect the tables are usually equal, so one digest is compared before the digests of all groups are sent.
  let pulled = await pullRecords(cluster, peer, { comparesFirst: !remote.hasGossiped })
  if (pulled === 'foreign') {
    for (const link of remote.links) link.backOff('the peer belongs to another cluster')
  }
  if (typeof pulled === 'string') return
  cluster.announceSelf()
  const isRemoved = cluster.self?.state === 'removed'
  if (!isRemoved && !equalBytes(pulled.metadata, cluster.metadataRecord.value)) {
    if (typeof (await pushRecords(cluster, peer, [cluster.metadataRecord])) === 'string') return
    // An empty peer has now entered the cluster.
    if (!pulled.isWhole && cluster.id !== null) pulled = await pullRecords(cluster, peer)
  }
  if (typeof pulled === 'string' || small.peer !== greeting) return
  if (pulled.isWhole) remote.gossipedDigests = digests
  // An empty or removed node gets only the metadata, so it would wait in vain for more.
  remote.hasGossiped ||= pulled.isWhole || cluster.id === null || isRemoved
}

/** Sends records to a peer, and merges the newer versions that the peer returns. Resolves once the peer has them on disk. */
export function pushRecords(
  cluster: ClusterState,
  peer: GossipPeer,
  records: readonly EncodedRecord[]
): Promise<Gossiped | GossipFailure> {
  return exchange(cluster, peer, { records, wantsPage: false, groupDigests: noBytes, after: '' })
}

/** Fetches the groups of records that differ, page by page. With `comparesFirst`, it first asks only for the peer's digest. */
export async function pullRecords(
  cluster: ClusterState,
  peer: GossipPeer,
  { comparesFirst = false } = {}
): Promise<PullResult | GossipFailure> {
  const { table, absentees, id: clusterId } = cluster
  let mayAdmit = absentees.has(peer.id) && !cluster.isAbsentee
  let metadata = cluster.metadataRecord.value
  let isPartial = false
  let loss = ''
  const { digest } = table
  for (let after = ''; ;) {
    const request = { records: [], wantsPage: true, groupDigests: table.groupDigests, after }
    const page = await (comparesFirst
      ? pushRecords(cluster, peer, [])
      : exchange(cluster, peer, request))
    if (typeof page === 'string') return page
    if (comparesFirst && !equalBytes(page.digest, digest)) return pullRecords(cluster, peer)
    metadata = page.records.find(isMetadata)?.value ?? metadata
    isPartial ||= page.isPartial
    loss ||= page.loss
    mayAdmit &&=
      page.clusterId === clusterId &&
      !page.records.some((record) => absentees.isVoid(record, peer.id))
    if (page.next === '') {
      const isWhole = page.clusterId === clusterId && cluster.self?.state !== 'removed'
      if (isWhole && !isPartial && loss === '') table.noteCaughtUp()
      if (isWhole) cluster.standing.noteFetched(peer.id, loss)
      if (isWhole && mayAdmit) absentees.readmit(peer.id)
      return { isWhole, metadata }
    }
    // A peer that repeats a page would keep this round open for ever.
    if (page.next <= after || page.records.length === 0) return 'refused'
    after = page.next
  }
}

/**
 * Answers a peer, once the records that it has sent are durable. Only the metadata passes to or from a node that is not in
 * this cluster.
 *
 * Errors: `not_ready`, `overloaded`, DecodeError.
 */
export async function answerGossip(
  cluster: ClusterState,
  request: Gossip,
  senderId: string
): Promise<Gossiped> {
  const { table } = cluster
  const sender = { id: senderId, clusterId: request.clusterId }
  if (request.records.length > 0) {
    if (!cluster.sharesTableWith(sender) && !request.records.every(isMetadata)) {
      const problem = `node ${senderId} is not in the cluster of this node, so its records are refused`
      throw notReady(problem)
    }
    if (!cluster.receive(request.records, sender)) {
      throw new AnnealError(
        'overloaded',
        'this node has no room for more records of this kind, or does not know the kind'
      )
    }
    // Wait even if the merge changes nothing: the same change may still be on its way to disk.
    await table.persisted
  }
  const { records, next } = request.wantsPage
    ? table.page(request.groupDigests, request.after)
    : { records: table.superseding(request.records), next: '' }
  const response = {
    kind: 'gossiped',
    clusterId: cluster.id ?? '',
    digest: table.digest,
    isPartial: table.isCleared,
    loss: cluster.standing.loss || (cluster.isAbsentee ? 'outdated' : '')
  } as const
  return cluster.sharesTableWith(sender)
    ? { ...response, records, next }
    : { ...response, records: records.filter(isMetadata), next: '' }
}

async function exchange(
  cluster: ClusterState,
  peer: GossipPeer,
  fields: Omit<Gossip, 'kind' | 'clusterId'>
): Promise<Gossiped | GossipFailure> {
  const outcome = await peer.ask({ kind: 'gossip', clusterId: cluster.id ?? '', ...fields })
  if (outcome.kind === 'noResponse') return 'silent'
  if (outcome.kind !== 'gossiped' || cluster.isRemoved(peer.id)) return 'refused'
  if (cluster.isForeign(outcome.clusterId)) return 'foreign'
  try {
    cluster.receive(outcome.records, { id: peer.id, clusterId: outcome.clusterId })
  } catch (thrown) {
    if (!(thrown instanceof DecodeError)) throw thrown
    return 'refused'
  }
  return outcome
}
