import { equalBytes } from '../../core/bytes.ts'
import { type ClusterMetadata, metadataDigest } from '../cluster/cluster-metadata.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { GossipRequest, Pong, Response } from './codec/frames.ts'
import type { RemoteNode } from './remote-node.ts'
import { exchangeTokens } from './token-gossip.ts'

const timeoutMs = 5000

/** The digests in a heartbeat. */
export function digestsFor(cluster: ClusterState) {
  return { metadataDigest: cluster.digest, bucketsDigest: cluster.metadata.buckets.digest }
}

/** The metadata to send to a peer, with the named buckets. */
function metadataFor({ metadata }: ClusterState, buckets: string[] = []): ClusterMetadata {
  return { ...metadata, buckets: metadata.buckets.pick(buckets) }
}

/**
 * Runs one round of gossip: pulls the peer's metadata, pushes ours, and fetches the tokens and buckets
 * that differ. The pull comes first so that a new node knows the cluster before it announces itself.
 * A round that is in progress may have missed the caller's news, so another one follows it.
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
      // Both nodes took their first writes during the handshake. The next handshake refuses.
      for (const link of remote.links) link.backOff('the peer belongs to another cluster')
      return done()
    }
    cluster.announceSelf()
    const theirs = pulled.metadata === null ? knownDigest : metadataDigest(pulled.metadata)
    if (theirs === cluster.digest) {
      return fetchRecords(cluster, remote, pulled.bucketsDigest, done)
    }
    const metadata = metadataFor(cluster)
    small.request(
      { kind: 'gossip', metadata, knownDigest: cluster.digest },
      timeoutMs,
      (pushed) => {
        if (pushed.kind !== 'gossiped') return done()
        if (pushed.metadata !== null && !cluster.merge(pushed.metadata)) return done()
        fetchRecords(cluster, remote, pushed.bucketsDigest, done)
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
  const names = [...(request.metadata?.buckets ?? [])].map(([name]) => name)
  const metadata = request.knownDigest === cluster.digest ? null : metadataFor(cluster, names)
  return { kind: 'gossiped', metadata, bucketsDigest: cluster.metadata.buckets.digest }
}

/** Gossips if the digests in a heartbeat reply differ from ours. */
export function gossipIfDifferent(cluster: ClusterState, remote: RemoteNode, pong: Pong): void {
  if (remote.nextGossip !== null) return
  const ours = digestsFor(cluster)
  if (pong.metadataDigest !== ours.metadataDigest) gossip(cluster, remote)
  else {
    const fetch = (finish: () => void) => fetchRecords(cluster, remote, pong.bucketsDigest, finish)
    exclusively(cluster, remote, null, fetch)
  }
}

/** A removed node may have gone on alone and changed the members, so its metadata is ignored. */
export function isRemoved(cluster: ClusterState, id = ''): boolean {
  return cluster.member(id)?.state === 'removed'
}

/** Fetches the tokens and buckets that differ. The caller has made sure that the peer belongs to this cluster. */
function fetchRecords(
  cluster: ClusterState,
  remote: RemoteNode,
  bucketsDigest: Uint8Array,
  done: () => void
): void {
  fetchTokens(cluster, remote, () => {
    if (equalBytes(bucketsDigest, cluster.metadata.buckets.digest)) return done()
    fetchBuckets(cluster, remote, 0, done)
  })
}

/** Sends nothing if the latest heartbeat shows equal tokens. */
function fetchTokens(cluster: ClusterState, { small, pong }: RemoteNode, done: () => void): void {
  const { tokens } = cluster
  if (isRemoved(cluster, small.peer?.nodeId)) return done()
  if (pong === null || !equalBytes(pong.tokensDigest, tokens.digest)) {
    return exchangeTokens(tokens, [], (body, reply) => small.request(body, timeoutMs, reply), done)
  }
  tokens.hasCaughtUp = true
  done()
}

function fetchBuckets(cluster: ClusterState, remote: RemoteNode, from: number, done: () => void) {
  const { groupDigests } = cluster.metadata.buckets
  remote.small.request({ kind: 'fetchBuckets', groupDigests, from }, timeoutMs, (outcome) => {
    if (outcome.kind !== 'bucketsFetched') return done()
    cluster.mergeBuckets(outcome.buckets)
    if (outcome.next > from) fetchBuckets(cluster, remote, outcome.next, done)
    else done()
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
