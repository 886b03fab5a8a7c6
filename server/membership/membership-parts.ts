import { idsOf } from '../../core/lists.ts'
import type { Clock, Log, RandomSource, Timers } from '../../core/ports.ts'
import type { EntropyBudget } from '../../repair/entropy-budget.ts'
import type { Handover } from '../../repair/membership/handover.ts'
import type { MembershipCatchUps } from '../../repair/membership/membership-catch-ups.ts'
import type { RemoteHints } from '../../repair/tombstones/remote-hints.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { Store } from '../../storage/rows/store.ts'
import { type ClusterState, isPresent } from '../cluster/cluster-state.ts'
import type { Eras } from '../cluster/eras.ts'
import { processCount } from '../config/processes.ts'
import type { Config } from '../config/schema.ts'
import type { Health } from '../health/health.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import type { Peers } from '../peers/peers.ts'
import type { DiskWatch } from '../process/disk-watch.ts'

/** The parts of a node that membership changes depend on. Only `MembershipAdmin` gets them all; the others pick theirs. */
export interface MembershipParts {
  readonly selfId: string
  readonly config: Config
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly log: Log
  readonly pollMs: number
  readonly cluster: ClusterState
  readonly eras: Eras
  readonly backupTimes: Iterable<readonly [key: string, { readonly startedMs: number }]>
  /** Records in the cluster's history that an operator has accepted a loss. */
  readonly onRecovery: (detail: string) => void
  readonly peers: Peers
  readonly health: Health
  readonly store: Store
  readonly trees: MerkleTrees
  readonly disk: DiskWatch
  readonly hints: HintStore
  readonly remoteHints: RemoteHints
  readonly membershipCatchUps: MembershipCatchUps
  readonly ballotCatchUps: BallotCatchUps
  readonly handover: Handover
  readonly entropy: EntropyBudget
}

/** This node and all peers that are up, whether or not they are members. A node whose disk hangs counts as down. */
export function reachableNodes({
  cluster,
  health
}: Pick<MembershipParts, 'cluster' | 'health'>): string[] {
  return idsOf(
    cluster.members.filter(({ id, state }) => state !== 'removed' && health.isOperational(id))
  )
}

/** The names of the nodes that have neither left nor been removed. */
export function hostNamesOf({ cluster }: Pick<MembershipParts, 'cluster'>): HostNames {
  return new HostNames(cluster.members.filter(isPresent))
}

/** The number of this host's processes that this node has not met yet, or that are down. A removed one never comes. */
export function missingSiblings({
  selfId,
  config,
  cluster,
  peers
}: Pick<MembershipParts, 'selfId' | 'config' | 'cluster' | 'peers'>): number {
  const present = cluster.members.filter(
    ({ id, host, state }) =>
      id !== selfId && host === cluster.self?.host && (state === 'removed' || peers.isUp(id))
  )
  return Math.max(0, processCount(config) - 1 - present.length)
}
