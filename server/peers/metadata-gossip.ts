import { equalBytes, noBytes } from '../../core/bytes.ts'
import { type ClusterMetadata, metadataDigest } from '../../ring/cluster-metadata.ts'
import type { Pong } from '../../wire/frames.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { layoutsVersion, versionOfRelease02, versionOfRelease03 } from './protocol-versions.ts'
import type { RemoteNode } from './remote-node.ts'
import { exchangeTokens } from './token-gossip.ts'

const timeoutMs = 5000

/** The digests in a heartbeat with a peer of this protocol version. */
export function digestsFor(version: number, cluster: ClusterState) {
  return version < versionOfRelease02
    ? { metadataDigest: cluster.digestForRelease01(), bucketsDigest: noBytes }
    : { metadataDigest: cluster.digest, bucketsDigest: cluster.metadata.buckets.digest }
}

/** The metadata to send to a peer: with the named buckets, or with all for release 0.1. */
export function metadataFor(
  version: number,
  { metadata }: ClusterState,
  buckets: string[] = []
): ClusterMetadata {
  if (version < versionOfRelease02) return metadata
  return { ...metadata, buckets: metadata.buckets.pick(buckets) }
}

/**
 * Runs one round of gossip: pulls the peer's metadata, pushes ours, and fetches the tokens and buckets
 * that differ. The pull comes first so that a new node knows the cluster before it announces itself.
 * A round that is in progress may have missed the caller's news, so another one follows it.
 */
export function gossip(cluster: ClusterState, remote: RemoteNode, done = () => {}): void {
  const { small } = remote
  if (remote.nextGossip !== null) return void remote.nextGossip.push(done)
  const fetchRecords = (finish: () => void) =>
    fetchTokens(cluster, remote, () => fetchBuckets(cluster, remote, 0, finish))
  exclusively(cluster, remote, done, (finish) =>
    small.request({ kind: 'gossip', metadata: null }, timeoutMs, (pulled) => {
      if (pulled.kind !== 'gossiped' || isRemoved(cluster, small.peer?.nodeId)) return finish()
      if (!cluster.merge(pulled.metadata)) {
        // Both nodes took their first writes during the handshake. The next handshake refuses.
        for (const link of remote.links) link.backOff('the peer belongs to another cluster')
        return finish()
      }
      cluster.announceSelf()
      // Every new link and each command of an operator starts a round, mostly with nothing to tell.
      if (small.version >= layoutsVersion && metadataDigest(pulled.metadata) === cluster.digest) {
        return fetchRecords(finish)
      }
      const metadata = metadataFor(small.version, cluster)
      small.request({ kind: 'gossip', metadata }, timeoutMs, (pushed) => {
        if (pushed.kind !== 'gossiped' || !cluster.merge(pushed.metadata)) return finish()
        fetchRecords(finish)
      })
    })
  )
}

/** Gossips if the digests in a heartbeat reply differ from ours. */
export function gossipIfDifferent(cluster: ClusterState, remote: RemoteNode, pong: Pong): void {
  if (remote.nextGossip !== null) return
  const ours = digestsFor(remote.small.version, cluster)
  if (pong.metadataDigest !== ours.metadataDigest) gossip(cluster, remote)
  else if (!equalBytes(pong.bucketsDigest, ours.bucketsDigest)) {
    const fetch = (finish: () => void) => fetchBuckets(cluster, remote, 0, finish)
    exclusively(cluster, remote, null, (finish) =>
      fetchTokens(cluster, remote, () => fetch(finish))
    )
  } else exclusively(cluster, remote, null, (finish) => fetchTokens(cluster, remote, finish))
}

/** A removed node may have gone on alone and changed the members, so its metadata is ignored. */
export function isRemoved(cluster: ClusterState, id = ''): boolean {
  return cluster.member(id)?.state === 'removed'
}

/** Sends nothing if the latest heartbeat shows equal tokens. The caller has made sure that the peer belongs to this cluster. */
function fetchTokens(cluster: ClusterState, { small, pong }: RemoteNode, done: () => void): void {
  const { tokens } = cluster
  if (small.version < versionOfRelease03 || isRemoved(cluster, small.peer?.nodeId)) return done()
  if (pong === null || !equalBytes(pong.tokensDigest, tokens.digest)) {
    return exchangeTokens(tokens, [], (body, reply) => small.request(body, timeoutMs, reply), done)
  }
  tokens.hasCaughtUp = true
  done()
}

/** The caller has made sure that the peer belongs to this cluster. */
function fetchBuckets(cluster: ClusterState, remote: RemoteNode, from: number, done: () => void) {
  if (remote.small.version < versionOfRelease02) return done()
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
