import { mebi } from '../../core/limits.ts'
import { Ingest } from '../../repair/ingest/ingest.ts'
import { PeerCheck } from '../../repair/ingest/peer-check.ts'
import { FilledPartitions } from '../../repair/membership/filled-partitions.ts'
import { Standings } from '../../repair/standings.ts'
import { CollectedDeletes, collectedKind } from '../../repair/tombstones/collected-deletes.ts'
import { openWatermarks } from '../../repair/tombstones/open-watermarks.ts'
import { StartupReadGate } from '../../repair/tombstones/startup-read-gate.ts'
import { WatermarkFacts } from '../../repair/tombstones/watermark-facts.ts'
import { WatermarkAges } from '../../repair/tombstones/watermark-lag.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import { type Layout, layoutsSince } from '../../ring/layout.ts'
import { allPartitions, type Ring } from '../../ring/ring.ts'
import { BallotStore } from '../../storage/rows/ballot-store.ts'
import { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import { WatermarkStore } from '../../storage/rows/watermark-store.ts'
import { Ballots } from '../paxos/ballots.ts'
import { LocalReplica } from '../replica/local-replica.ts'
import type { NodePorts } from './node-ports.ts'
import type { KeyPlacement, NodeNetwork } from './open-network.ts'
import type { NodeStorage } from './open-storage.ts'

/** A node in its role as a replica: it takes in versions, and knows in which partitions it may serve reads and vote. */
export interface Replica {
  /** Reads and writes the node's own rows. */
  readonly local: LocalReplica
  /** Judges the versions that arrive from other nodes, and stores them. */
  readonly ingest: Ingest
  readonly peerCheck: PeerCheck
  readonly quarantine: QuarantineStore
  readonly watermarks: Watermarks
  readonly watermarkAges: WatermarkAges
  readonly collected: CollectedDeletes
  /** The node's state in Paxos. */
  readonly ballots: Ballots
  readonly startupGate: StartupReadGate
  readonly filled: FilledPartitions
  readonly standings: Standings
  readonly facts: WatermarkFacts
  /** The standings and facts that apply to the consistent keys. */
  readonly forVotes: Pick<Replica, 'standings' | 'facts'>
  /** Whether this node serves no reads, or casts no votes, in some partition until it has caught up. */
  readonly needsRepair: () => boolean
}

export interface ReplicaNeeds {
  readonly ports: Pick<NodePorts, 'config' | 'timers' | 'random' | 'log'>
  readonly storage: NodeStorage
  readonly network: NodeNetwork
}

const quarantineBytesMax = 256 * mebi
const peerCheckTimeoutMs = 2000

/** Loads the watermarks and the quarantine, and builds the local replica on them. */
export async function openReplica(needs: ReplicaNeeds): Promise<Replica> {
  const { store } = needs.storage
  const { selfId, clock, cluster, placement } = needs.network
  const startupGate = createStartupGate(needs)
  const watermarkAges = new WatermarkAges(clock)
  const filled = new FilledPartitions(
    { selfId, store, ring: placement.ring },
    cluster.hasChangedMembers
  )
  const watermarks = await openNodeWatermarks(needs, watermarkAges)
  const standings = createStandings(needs, filled, watermarks, startupGate)
  watermarks.onProof = () => endLossIfRepaired(needs.network, standings)
  const ballots = await openBallots(needs)
  const voteStandings = standings.forVotes((partition) => ballots.hasVoted(partition))
  watermarks.ofPeers.onBehindForVotes = (partition) => ballots.markDamaged(partition)
  watermarks.ofPeers.onBehind = (partition) => {
    if (filled.has(partition)) cluster.standing.noteLostRows()
  }
  cluster.beforeNewLayout((next, layouts) =>
    enterLayout(needs, { watermarks, filled, ballots }, next, layouts)
  )
  cluster.onChange(() => watermarks.reevaluate())
  const quarantine = new QuarantineStore(store, quarantineBytesMax)
  await quarantine.load()
  const peerCheck = createPeerCheck(needs.network, watermarks)
  const ingest = createIngest(
    needs,
    { watermarks, ballots, quarantine, peerCheck, standings },
    voteStandings
  )
  return {
    local: new LocalReplica(store, ingest),
    ingest,
    peerCheck,
    quarantine,
    watermarks,
    watermarkAges,
    collected: new CollectedDeletes(cluster.table.register(collectedKind), clock),
    ballots,
    startupGate,
    filled,
    standings,
    facts: new WatermarkFacts(watermarks),
    forVotes: {
      standings: voteStandings,
      facts: new WatermarkFacts(watermarks, 'consistentKeys')
    },
    needsRepair: () => needsRepair(placement, standings, ballots)
  }
}

function createStartupGate({ ports, network }: ReplicaNeeds): StartupReadGate {
  const { selfId, cluster, peers } = network
  return new StartupReadGate({
    selfId,
    timers: ports.timers,
    replicasOf: (partition) => cluster.ring.replicas(partition),
    isReachable: (id) => peers.isUp(id) || peers.awaited.includes(id)
  })
}

function openNodeWatermarks(
  { ports, storage, network }: ReplicaNeeds,
  ages: WatermarkAges
): Promise<Watermarks> {
  const { store, trees } = storage
  const { selfId, cluster } = network
  const { partitions, isRingUnknown, isChanging } = network.placement
  return openWatermarks({
    selfId,
    timers: ports.timers,
    log: ports.log,
    partitions,
    isRingUnknown,
    isChanging,
    isLiving: (id) => !cluster.newestLayout?.dead.includes(id),
    countedRegionOf: (id) => cluster.ring.regionOf(id),
    replicasOf: (partition) => {
      const replicas = cluster.ring.replicas(partition)
      return cluster.ring.pending(partition).includes(selfId) ? [...replicas, selfId] : replicas
    },
    store: new WatermarkStore(store, partitions),
    onWatermark: (partition) => ages.reset(partition),
    onInSync: (partition) => trees.confirm(partition),
    // If a peer reports a higher counter than this node has reached, the node has lost writes. It needs a new incarnation,
    // because its next writes would reuse those counters and be taken for resurrected versions.
    onReports: (reports) => {
      const { incarnation, counter } = store.dotGenerator
      if ((reports.upTo(incarnation) ?? 0) <= counter) return
      store.renewIncarnation('a peer reports writes that this node does not remember')
    }
  })
}

function createStandings(
  { network: { cluster, placement } }: ReplicaNeeds,
  filled: FilledPartitions,
  watermarks: Watermarks,
  startupGate: StartupReadGate
): Standings {
  return new Standings({
    hadLoss: () => cluster.standing.hadLoss,
    partitions: placement.partitions,
    roleIn: filled.roleIn,
    isAllFilled: filled.isComplete,
    watermarks,
    startupGate
  })
}

/** Withdraws this node's report of lost data once none of its partitions may lack writes. */
function endLossIfRepaired({ cluster, placement }: NodeNetwork, standings: Standings): void {
  const { partitions, isReplica } = placement
  if (!cluster.standing.hadLoss) return
  for (let partition = 0; partition < partitions; partition++)
    if (isReplica(partition) && standings.mayLackWrites(partition)) return
  cluster.standing.noteRowsRepaired()
}

async function openBallots({ ports, storage, network }: ReplicaNeeds): Promise<Ballots> {
  const { selfId, cluster, directory, placement } = network
  const store = new BallotStore(storage.store)
  const ballots = new Ballots(
    {
      selfId,
      random: ports.random,
      log: ports.log,
      partitions: placement.partitions,
      store,
      isInUse: () => cluster.generations.hasConsistent,
      onOldDisk: () => cluster.standing.noteOutdated()
    },
    await store.load()
  )
  if (directory.isCopy) ballots.markCopied()
  return ballots
}

function createPeerCheck(
  { selfId, peers, health, placement }: NodeNetwork,
  { reports }: Watermarks
): PeerCheck {
  return new PeerCheck({
    selfId,
    replicasOf: placement.replicasOf,
    reports,
    async request(peer, fields) {
      if (health.hangs(peer)) return null
      const body = { kind: 'peerCheck', ...fields } as const
      const outcome = await peers.ask(peer, 'small', body, peerCheckTimeoutMs)
      return outcome.kind === 'peerCheckReply' ? outcome : null
    }
  })
}

function createIngest(
  { ports, storage, network }: ReplicaNeeds,
  replica: Pick<Replica, 'watermarks' | 'ballots' | 'quarantine' | 'peerCheck' | 'standings'>,
  voteStandings: Standings
): Ingest {
  const { store, keeper } = storage
  const { selfId, cluster, clock, placement } = network
  return new Ingest({
    selfId,
    log: ports.log,
    graceMs: ports.config.tombstones.graceMs,
    clock,
    agreedMs: () => clock.agreedMs(),
    store,
    partitions: placement.partitions,
    generations: cluster.generations,
    watermarks: replica.watermarks,
    ballots: replica.ballots,
    quarantine: replica.quarantine,
    peerCheck: replica.peerCheck,
    standings: replica.standings,
    voteStandings,
    checkRows: (key) => keeper.check(key)
  })
}

function needsRepair(
  { partitions, isReplica }: KeyPlacement,
  standings: Standings,
  ballots: Ballots
): boolean {
  const abstains = (partition: number) => !ballots.votes(partition) && isReplica(partition)
  return standings.isBehindAnywhere || (ballots.isInUse && Array(partitions).keys().some(abstains))
}

/**
 * Prepares this node for the ring `next`, before that ring is in force. The node becomes a new replica of every partition
 * that it gains, even of one that it held before.
 */
function enterLayout(
  { storage, network }: ReplicaNeeds,
  { watermarks, filled, ballots }: Pick<Replica, 'watermarks' | 'filled' | 'ballots'>,
  next: Ring,
  layouts: readonly Layout[]
): void {
  const { selfId, cluster } = network
  const { trees, store } = storage
  const { ring, metadata } = cluster
  // Cancelling a change does not wait for a joining node. If that node was down, it may learn of the cancellation only
  // when it joins again.
  const [base] = layoutsSince(layouts, 'complete')
  const isKnown = layoutsSince(metadata.layouts, 'complete').some(({ id }) => id === base?.id)
  const isKept = (partition: number) =>
    next.holds(partition, selfId) &&
    (isKnown ? ring.holds(partition, selfId) : ring.replicas(partition).includes(selfId))
  watermarks.endEpoch(isKept)
  for (let i = 0; i < ring.partitions; i++) if (!isKept(i)) ballots.markUnsound(i)
  filled.enter(isKept, metadata.id !== null)
  // A leftover row lacks the writes that this node has since coordinated as a fallback.
  const regainsRows = allPartitions(ring).some(
    (i) => next.holds(i, selfId) && !ring.holds(i, selfId) && trees.keysIn(i) !== 0
  )
  // The members report the incarnations of a node that has left as ended.
  const leaves = !next.memberIds.includes(selfId)
  if ((regainsRows || leaves) && store.dotGenerator.counter > 0) store.dotGenerator.renew()
}
