/**
 * Keeps a node as secured as it was, and as its cluster is. The data directory remembers the protections of the settings. A
 * directory can be lost, so each node also gossips whether it needs tokens.
 */

import { accessRecordsLevel } from '../../core/feature-level.ts'
import type { Openness } from '../api/gateway-api.ts'
import { showsNeed } from '../cluster/access/token-needs.ts'
import { type ClusterState, isPresent } from '../cluster/cluster-state.ts'
import {
  recordNeedForTokens,
  recordProtections,
  refuseLossOfTokens,
  tokensOfDirectory
} from '../process/directory-protections.ts'
import type { Node } from './node.ts'

type SecuredNode = Pick<Node, 'id' | 'config' | 'cluster' | 'peers' | 'lifecycle' | 'clock' | 'log'>

/**
 * Call it before the node listens. The protections are recorded only when the node first serves data, so that settings with
 * which it never became ready can be rolled back.
 *
 * Errors: ConfigError if the stored records of the cluster show that the settings would open the node.
 */
export async function keepSecured(node: SecuredNode): Promise<() => Openness> {
  const { config, lifecycle, log } = node
  lifecycle.beforeServing(() => recordProtections(config, log))
  if (config.http.auth.rootTokenFile !== null) {
    lifecycle.beforeServing(() => gossipNeed(node, true))
    return () => 'closed'
  }
  if ((await tokensOfDirectory(config)) !== 'given-up') return closeIfClusterNeedsTokens(node)
  gossipNeed(node, false)
  return () => 'open'
}

/** Keeps this node's record true, also if a peer returns a later one that the directory had lost. */
function gossipNeed({ id, cluster }: SecuredNode, needsTokens: boolean): void {
  const update = () => {
    if (cluster.id === null || cluster.featureLevel < accessRecordsLevel) return
    const changes = cluster.tokenNeeds.get(id) ?? 0
    if (showsNeed(changes) !== needsTokens) cluster.tokenNeeds.put(id, changes + 1)
  }
  afterRecordsChange(cluster, update)
  update()
}

/**
 * Makes a node without a root token refuse all clients if it has needed tokens itself, or enters a cluster in which a member
 * does. A member that has served goes on if others begin to need tokens, because a rolling restart secures a cluster that way.
 */
function closeIfClusterNeedsTokens(node: SecuredNode): () => Openness {
  const { id, config, cluster, peers, lifecycle, clock, log } = node
  const startedMs = clock.now()
  let state: 'entering' | 'open' | 'closed' = cluster.standing.isWhole ? 'open' : 'entering'
  const isDemanded = () => {
    // The initial members of a cluster have no records yet when they begin to serve.
    const others = state === 'entering' ? cluster.others.filter(isPresent) : []
    if (others.some((member) => peers.needsTokens(member.id))) return true
    if (cluster.featureLevel < accessRecordsLevel) return hasTokenOfSecuredNode(cluster, startedMs)
    return state === 'entering'
      ? anyMemberNeedsTokens(cluster)
      : showsNeed(cluster.tokenNeeds.get(id))
  }
  if (isDemanded()) {
    recordNeedForTokens(config, log)
    refuseLossOfTokens(config)
  }
  const check = () => {
    const mayClose = state === 'entering' || cluster.featureLevel >= accessRecordsLevel
    if (state === 'closed' || !mayClose || !isDemanded()) return
    state = 'closed'
    lifecycle.lacksRootToken = true
    log.error(
      {},
      'the cluster needs tokens: this node serves no client without http.auth.rootTokenFile'
    )
    recordNeedForTokens(config, log)
    gossipNeed(node, true)
  }
  afterRecordsChange(cluster, check)
  lifecycle.beforeServing(() => {
    check()
    if (state === 'entering') state = 'open'
  })
  return () => {
    if (state !== 'entering') return state
    return cluster.table.isCleared && !cluster.standing.isWhole ? 'unknown' : 'open'
  }
}

/** The listener runs once all kinds of records in a message are merged, so that it sees them with their feature level. */
function afterRecordsChange(cluster: ClusterState, listener: () => void): void {
  for (const records of [cluster.tokenNeeds, cluster.featureLevels, cluster.tokens])
    records.onChange(() => queueMicrotask(listener))
}

/** A clone has the records before it knows the members. */
function anyMemberNeedsTokens(cluster: ClusterState): boolean {
  return [...cluster.tokenNeeds].some(([id, changes]) => {
    const member = cluster.member(id)
    return showsNeed(changes) && (member === undefined || isPresent(member))
  })
}

/**
 * Below `accessRecordsLevel`, the only evidence is a token that was created with another token. One that is created while
 * the node runs belongs to a rolling restart that secures the cluster.
 */
function hasTokenOfSecuredNode({ tokens }: ClusterState, startedMs: number): boolean {
  return tokens
    .values()
    .some(({ createdBy, createdAtMs }) => createdBy !== '' && createdAtMs < startedMs)
}
