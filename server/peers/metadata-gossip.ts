import { metadataDigest } from '../cluster/cluster-metadata.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { GossipRequest, Pong, Response } from './codec/frames.ts'
import type { RemoteNode } from './remote-node.ts'
import { pullRecords, type Send } from './table-gossip.ts'

const timeoutMs = 5000

/** The digests in a heartbeat. */
export function digestsFor(cluster: ClusterState) {
  return { metadataDigest: cluster.digest, tableDigest: cluster.table.digest }
}

/**
 * Runs one round of gossip: pulls the peer's metadata, pushes ours, and fetches the records of the
 * table that differ. The pull comes first so that a new node knows the cluster before it announces itself.
 * A round that is in progress may have missed the caller's updates, so another one follows it.
 */
export function gossip(cluster: ClusterState, remote: RemoteNode, done = () => {}): void {
  if (remote.nextGossip !== null) return void remote.nextGossip.push(done)
  exclusively(cluster, remote, done, (finish) => pullAndPush(cluster, remote, finish))
}

/** Every new link and each change starts a round, mostly with nothing to tell. Such a round exchanges only digests. */
function pullAndPush(cluster: ClusterState, remote: RemoteNode, done: () => void): void {
  const { small } = remote
  const knownDigest = cluster.digest
  small.request({ kind: 'gossip', metadata: null, knownDigest }, timeoutMs, (pulled) => {
    if (pulled.kind !== 'gossiped' || isRemoved(cluster, small.peer?.nodeId)) return done()
    if (pulled.metadata !== null && !cluster.merge(pulled.metadata)) {
      // The two nodes have entered different clusters since the handshake. The next handshake refuses.
      for (const link of remote.links) link.backOff('the peer belongs to another cluster')
      return done()
    }
    cluster.announceSelf()
    const theirs = pulled.metadata === null ? knownDigest : metadataDigest(pulled.metadata)
    if (theirs === cluster.digest) {
      return fetchRecords(cluster, remote, pulled.tableDigest, done)
    }
    const { metadata } = cluster
    small.request(
      { kind: 'gossip', metadata, knownDigest: cluster.digest },
      timeoutMs,
      (pushed) => {
        if (pushed.kind !== 'gossiped') return done()
        if (pushed.metadata !== null && !cluster.merge(pushed.metadata)) return done()
        fetchRecords(cluster, remote, pushed.tableDigest, done)
      }
    )
  })
}

/** Answers once the merged metadata is durable. */
export async function answerGossip(
  cluster: ClusterState,
  request: GossipRequest,
  sender: string
): Promise<Response> {
  if (request.metadata !== null && !isRemoved(cluster, sender)) {
    // Wait even if the merge changes nothing: the same change may still be on its way to disk.
    cluster.merge(request.metadata)
    await cluster.persisted
  }
  const metadata = request.knownDigest === cluster.digest ? null : cluster.metadata
  return { kind: 'gossiped', metadata, tableDigest: cluster.table.digest }
}

/** Gossips if the digests in a heartbeat reply differ from ours. */
export function gossipIfDifferent(cluster: ClusterState, remote: RemoteNode, pong: Pong): void {
  if (remote.nextGossip !== null) return
  if (pong.metadataDigest !== cluster.digest) gossip(cluster, remote)
  else {
    const fetch = (finish: () => void) => fetchRecords(cluster, remote, pong.tableDigest, finish)
    exclusively(cluster, remote, null, fetch)
  }
}

/** A removed node may have gone on alone and changed the members, so its metadata is ignored. */
export function isRemoved(cluster: ClusterState, id = ''): boolean {
  return cluster.member(id)?.state === 'removed'
}

/** Fetches the records of the table that differ. If that fails, the next heartbeat starts another round. */
function fetchRecords(
  cluster: ClusterState,
  remote: RemoteNode,
  tableDigest: Uint8Array,
  done: () => void
): void {
  const { small } = remote
  // An empty node has no records.
  if (cluster.id === null) {
    remote.hasGossiped = true
    return done()
  }
  if (isRemoved(cluster, small.peer?.nodeId)) return done()
  const send: Send = (request, callback) => small.request(request, timeoutMs, callback)
  pullRecords(cluster, tableDigest, send, (result) => {
    // The members refuse a removed node, so it would wait in vain.
    if (result === 'complete' || cluster.self?.state === 'removed') remote.hasGossiped = true
    done()
  })
}

function exclusively(
  cluster: ClusterState,
  remote: RemoteNode,
  done: (() => void) | null,
  run: (finish: () => void) => void
) {
  const waiting: (() => void)[] = []
  remote.nextGossip = waiting
  run(() => {
    remote.nextGossip = null
    const wakeAll = () => {
      for (const wake of waiting) wake()
    }
    if (waiting.length > 0) gossip(cluster, remote, wakeAll)
    done?.()
  })
}
