/** Describes the cluster from what this node knows, without asking a peer. */

import { hash64 } from '../../core/hash.ts'
import { redact } from '../../core/redaction.ts'
import { isoTime } from '../../core/wording.ts'
import type { Ring } from '../../ring/ring.ts'
import type { ClientRing, LocalStatus, RingReport } from '../api/status-api.ts'
import type { ClusterMetadata } from '../cluster/cluster-metadata.ts'
import { type ClusterState, isPresent } from '../cluster/cluster-state.ts'
import type { ConfigReport } from '../config/config-report.ts'
import type { Peers } from '../peers/peers.ts'
import type { LiveSettings } from '../process/live-settings.ts'
import type { History } from '../status/history/history.ts'
import { endpointsOf, type NodeTls } from '../tls/node-tls.ts'

const clientRings = new WeakMap<ClusterMetadata, WeakMap<ReadonlySet<string>, ClientRing>>()

/** Returns the body of `GET /ring`. It is computed once for each version of the cluster's metadata and each set of slow nodes. */
export function clientRingOf(cluster: ClusterState, slowNodes: ReadonlySet<string>): ClientRing {
  const rings = clientRings.getOrInsertComputed(cluster.metadata, () => new WeakMap())
  return rings.getOrInsertComputed(slowNodes, () => describeClientRing(cluster, slowNodes))
}

function describeClientRing(
  { id: clusterId, members, ring }: ClusterState,
  slowNodes: ReadonlySet<string>
): ClientRing {
  const indexes = new Map(members.map(({ id }, index) => [id, index]))
  const content: Omit<ClientRing, 'version'> = {
    cluster: clusterId ?? '',
    members: members.map(({ id, http, sharedHttp, region }) => ({
      id,
      http,
      ...(sharedHttp !== '' && { shared: sharedHttp }),
      region,
      ...(slowNodes.has(id) && { slow: true })
    })),
    partitions: Array.from({ length: ring.partitions }, (_, partition) =>
      ring.replicas(partition).flatMap((id) => indexes.get(id) ?? [])
    )
  }
  return { version: hash64(Buffer.from(JSON.stringify(content))).toHex(), ...content }
}

/** Returns the body of `GET /admin/ring`. */
export function ringReport(ring: Ring): RingReport {
  const partitions = Array.from({ length: ring.partitions }, (_, id) => ({
    id,
    replicas: ring.replicas(id),
    pending: ring.pending(id)
  }))
  return { epoch: ring.epoch, partitions }
}

/** Lists this node and the other nodes that have not left. */
export function memberReports(
  selfId: string,
  cluster: ClusterState,
  peers: Peers
): LocalStatus['cluster']['members'] {
  return cluster.members
    .filter((member) => member.id === selfId || isPresent(member))
    .map(({ id, host, http, peer, zone, region, weight, state }) => ({
      id,
      host,
      http,
      peer,
      zone,
      region,
      weight,
      state,
      waiting: cluster.isWaiting(id),
      up: id === selfId || peers.isUp(id)
    }))
}

/** Returns the ids of the other members of the ring that run on this host. */
export function siblingMembersOf({ others, ring, self }: ClusterState): string[] {
  return others
    .filter(({ id, host }) => host === self?.host && ring.memberIds.includes(id))
    .map(({ id }) => id)
}

/** Returns a text that changes with the peers that are up, the gossiped table, and the history apart from background work. */
export function clusterFingerprint(cluster: ClusterState, peers: Peers, history: History): string {
  const up = cluster.others.filter(({ id }) => peers.isUp(id)).length
  const events = history.entries
    .filter(({ kind }) => kind !== 'background')
    .map(({ id, outcome }) => id + outcome)
  return `${up} ${cluster.digest} ${events}`
}

/** Returns the body of `GET /admin/config`. Texts are redacted like those of the log, because a secret may be in the wrong setting. */
export function settingsReport(nodeId: string, live: LiveSettings | null): ConfigReport {
  const { settings = [], needsRestart = [], reloadFailure = null } = live?.report ?? {}
  return {
    node: nodeId,
    settings: settings.map((each) =>
      typeof each.value === 'string' ? { ...each, value: redact(each.value) } : each
    ),
    needsRestart: [...needsRestart],
    reloadFailure: reloadFailure === null ? null : redact(reloadFailure)
  }
}

/** Describes the listeners that use TLS. */
export function describeTls(tls: NodeTls): LocalStatus['node']['tls'] {
  return endpointsOf(tls).map(({ options: { listener, files, allowPlain } }) => {
    const { expiry, caExpiry } = files.path
    return {
      listener,
      serial: files.current.leaf.serialNumber,
      expires: isoTime(expiry.endMs),
      caExpires: caExpiry === null ? null : isoTime(caExpiry.endMs),
      allowPlain,
      reloadFailure: files.failure
    }
  })
}
