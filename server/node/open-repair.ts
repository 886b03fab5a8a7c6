import { except, idsOf } from '../../core/lists.ts'
import { EntropyBudget } from '../../repair/entropy-budget.ts'
import { Handover } from '../../repair/membership/handover.ts'
import { Governor } from '../../repair/pacing/governor.ts'
import { type BackgroundTask, BackgroundTasks } from '../../repair/schedule/background-tasks.ts'
import { maintenanceTasks } from '../../repair/schedule/maintenance-tasks.ts'
import { PeriodicScrub } from '../../repair/schedule/periodic-scrub.ts'
import type { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import type { RepairService } from '../../repair/schedule/repair-service.ts'
import { DroppedRows } from '../../repair/tombstones/dropped-rows.ts'
import { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import { undeliveredDots } from '../../repair/tombstones/reporter.ts'
import { TombstoneCollector } from '../../repair/tombstones/tombstone-collector.ts'
import type { Member } from '../../ring/member.ts'
import { allPartitions } from '../../ring/ring.ts'
import type { Requests } from '../data/open-requests.ts'
import { MembershipAdmin } from '../membership/membership-admin.ts'
import { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import { BallotExchange } from '../paxos/catch-up/ballot-exchange.ts'
import { ownRequest } from '../process/request-record.ts'
import { mayHaveHints } from '../quorum/read/hint-holders.ts'
import type { NodePorts } from './node-ports.ts'
import { type AntiEntropyNeeds, openAntiEntropy } from './open-anti-entropy.ts'

/** The background work that makes the replicas of a key equal, and that removes rows which are no longer needed. */
export interface NodeRepair {
  /** Schedules and runs the sessions of anti-entropy. */
  readonly service: RepairService
  /** Restores this node's votes on consistent keys. */
  readonly ballots: BallotRepair
  readonly governor: Governor
  /** Exchanges the reports from which the watermarks are computed. */
  readonly reports: ReportGossip
  readonly tombstoneCollector: TombstoneCollector
  /** Deletes the rows of dropped buckets. */
  readonly droppedRows: DroppedRows
  readonly scrub: PeriodicScrub
  readonly entropy: EntropyBudget
  /** Passes on and deletes the rows of the partitions that this node no longer holds. */
  readonly handover: Handover
  readonly membership: MembershipAdmin
  /** Starts the work, including the delivery of hints. The node must have a ring. */
  start(): void
  /** Ends the work, and checkpoints the Merkle trees. */
  stop(): Promise<void>
}

interface BallotRepair {
  readonly exchange: BallotExchange
  readonly catchUps: BallotCatchUps
}

interface Maintenance extends Pick<NodeRepair, 'tombstoneCollector' | 'droppedRows' | 'scrub'> {
  readonly tasks: Record<string, BackgroundTask>
}

export interface RepairNeeds extends AntiEntropyNeeds {
  readonly marks: PriorityMarks
  readonly requests: Requests
}

interface GovernorNeeds extends Pick<RepairNeeds, 'storage' | 'network' | 'replica'> {
  readonly ports: Pick<NodePorts, 'config' | 'timers' | 'log' | 'eventLoopDelayMs' | 'cpuMs'>
}

const gossipTimeoutMs = 3000
const compareTimeoutMs = 5000

/** Connects the governor of the repair budget to the node's load, and to limits that a reload may change. */
export function openGovernor({ ports, storage, network, replica }: GovernorNeeds): Governor {
  const { repair } = ports.config
  const { cluster, peers, clock, placement } = network
  return new Governor({
    clock,
    timers: ports.timers,
    cpuMs: ports.cpuMs,
    log: ports.log,
    isFar: (id) => cluster.isFar(id),
    get bytesPerSecondMax() {
      return repair.maxBytesPerSecond
    },
    get bytesPerSecondMaxAcrossRegions() {
      return repair.maxBytesPerSecondAcrossRegions
    },
    get latencyTargetMs() {
      return repair.latencyTargetMs
    },
    pendingBytesTarget: storage.pendingBytesMax / 2,
    sample: () => ({
      eventLoopDelayMs: ports.eventLoopDelayMs(),
      pendingBytes: storage.store.pendingBytes,
      isUrgent: replica.needsRepair() || peers.isAnyBehind || placement.isChanging()
    })
  })
}

/** Assembles the background work: anti-entropy, report gossip, membership changes, the scrub and tombstone collection. */
export function openRepair(needs: RepairNeeds): NodeRepair {
  const { ports, storage, network, marks, replica, governor, handoff } = needs
  const reports = openReportGossip(needs)
  const ballots = openBallotRepair(needs, (): void => service.wake())
  const isDropping = (): boolean => droppedRows.isDropping
  const service = openAntiEntropy(needs, reports, ballots.catchUps, isDropping)
  const { tasks, tombstoneCollector, droppedRows, scrub } = openMaintenance(needs)
  const handover = openHandover(needs)
  const entropy = openEntropyBudget(needs, service)
  const membership = openMembership(needs, { service, ballots, handover, entropy })
  const backgroundTasks = new BackgroundTasks({
    random: ports.random,
    log: ports.log,
    pollMs: network.pollMs,
    timers: network.peers.polls,
    tasks: {
      ...tasks,
      entropy: entropy.sample,
      handover: handover.run,
      changeMembers: membership.driver.run
    }
  })
  network.cluster.onChange(() => {
    service.ringChanged()
    backgroundTasks.wake('handover')
  })
  marks.connect({ service, watermarks: replica.watermarks, ballots: replica.ballots })
  return {
    service,
    ballots,
    governor,
    reports,
    tombstoneCollector,
    droppedRows,
    scrub,
    entropy,
    handover,
    membership,
    start(): void {
      reports.schedulePoll()
      handoff.delivery.schedulePoll()
      service.start()
      backgroundTasks.start()
    },
    async stop(): Promise<void> {
      reports.close()
      handoff.delivery.close()
      service.stop()
      governor.close()
      // Stop both at once: the scrub may be waiting for a tree that cannot be rebuilt.
      await Promise.all([backgroundTasks.stop(), storage.keeper.stopCounting()])
      await saveKeyLog(needs).catch((error: unknown) => {
        ports.log.warn({ error: String(error) }, 'could not save the key log')
      })
      // Without this checkpoint, the next start replays the journal.
      await storage.keeper.close().catch((error: unknown) => {
        ports.log.warn({ error: String(error) }, 'could not checkpoint the Merkle trees')
      })
    }
  }
}

/**
 * Trims the key log of each partition by its other replicas. A pending one counts too, because it may be a clone that lacks
 * only the logged keys. A node that does not hold the partition needs no log of it.
 */
function trimKeyLog({ storage, network: { selfId, cluster } }: RepairNeeds): Promise<void> {
  return storage.keyLog.trim((partition) => {
    const { ring } = cluster
    const holders = [...ring.replicas(partition), ...ring.pending(partition)]
    return holders.includes(selfId) ? except(holders, selfId) : []
  })
}

/** Trims the key log first, because the next start does not know which of its entries the proofs have covered. */
async function saveKeyLog(needs: RepairNeeds): Promise<void> {
  await trimKeyLog(needs)
  needs.storage.keyLog.save()
}

/** Connects report gossip to the cluster's members and the peer links. */
function openReportGossip({
  ports,
  storage,
  network,
  replica,
  handoff
}: RepairNeeds): ReportGossip {
  const { store, trees } = storage
  const { selfId, cluster, peers, clock, pollMs } = network
  const { partitions, isReplica, isRingUnknown, isChanging } = network.placement
  const hintSources = { hints: handoff.store, trees, isReplica, isRingUnknown, isChanging }
  return new ReportGossip({
    selfId,
    partitions,
    clock,
    random: ports.random,
    pollMs,
    timers: peers.polls,
    watermarks: replica.watermarks,
    startupGate: replica.startupGate,
    remoteHints: handoff.remoteHints,
    dotGenerator: store.dotGenerator,
    hinted: (incarnations) => undeliveredDots(hintSources, incarnations),
    members: () => {
      const others = cluster.members.filter(({ id }) => id !== selfId)
      const isInside = ({ id, state }: Member) =>
        state === 'leaving' || cluster.ring.memberIds.includes(id)
      const removed = others.filter((member) => cluster.hasChangedMembers && !isInside(member))
      return { others: idsOf(others.filter(isInside)), removed: idsOf(removed) }
    },
    partitionsAwaiting(member) {
      const { ring } = cluster
      const isExpected = peers.isUp(member) || peers.awaited.includes(member)
      if (!ring.isLarge || isChanging() || isExpected) return null
      return allPartitions(ring).filter((partition) => {
        const list = ring.preferenceList(partition)
        return list.includes(member) && list.includes(selfId)
      })
    },
    isInCircle: cluster.isInCircle,
    isShared: (partition, peer) => isReplica(partition) && cluster.ring.holds(partition, peer),
    isUp: (id) => peers.isUp(id),
    regionOf: cluster.regionOf,
    async request(peer, body) {
      const outcome = await peers.ask(peer, 'bulk', body, gossipTimeoutMs)
      return outcome.kind === 'reported' ? outcome : null
    }
  })
}

/** Connects the catch-ups of consistent buckets to the peers and the proposer. `onQueued` wakes the session queue. */
function openBallotRepair(
  { ports, network, replica, requests }: RepairNeeds,
  onQueued: () => void
): BallotRepair {
  const { selfId, cluster, peers, health, clock, eras, placement, pollMs } = network
  const { ballots } = replica
  const { proposer } = requests.commands
  const exchange = new BallotExchange({ selfId, log: ports.log, cluster, peers, ballots }, proposer)
  const catchUps = new BallotCatchUps({
    selfId,
    clock,
    timers: peers.polls,
    random: ports.random,
    pollMs,
    ballots,
    ring: placement.ring,
    exchange,
    onQueued,
    terms: proposer,
    standings: replica.forVotes.standings,
    isAvailable: (id) =>
      id === selfId || (health.isOperational(id) && health.stateOf(id) !== 'stopping'),
    hasJustStarted: (id) => ['starting', 'warming'].includes(health.stateOf(id)),
    isWithinReach: health.isWithinReach,
    declaredDead: () => new Set([...cluster.ring.dead, ...(cluster.newestLayout?.dead ?? [])]),
    onLoss: (promise) => eras.noteLoss(promise)
  })
  cluster.onChange(catchUps.reconsider)
  cluster.buckets.onChange(catchUps.reconsider)
  return { exchange, catchUps }
}

/** Assembles the periodic work on the node's own rows: the scrub, and the collection of tombstones and dropped rows. */
function openMaintenance(needs: RepairNeeds): Maintenance {
  const { replica, governor, requests } = needs
  const { config } = needs.ports
  const { store, trees, keeper, counts, indexCheck, storageState } = needs.storage
  const { cluster, clock, pollMs } = needs.network
  const { generations } = cluster
  const timeoutMs = config.http.defaultTimeoutMs
  const fromAll = { r: 'all', sloppy: false, atLeast: null } as const
  const droppedRows = new DroppedRows({
    store,
    generations,
    indexCheck,
    keyLog: needs.storage.keyLog,
    clock,
    quarantine: replica.quarantine
  })
  const tombstoneCollector = openTombstoneCollector(needs)
  const acceptsWrites = () => storageState.accepts('value')
  const scrub = new PeriodicScrub({
    store,
    trees,
    keeper,
    clock,
    pollMs,
    periodMs: config.repair.scrubPeriodMs,
    get intervalMs() {
      return config.repair.intervalMs
    },
    governor,
    acceptsWrites
  })
  const tasks = maintenanceTasks({
    store,
    keeper,
    trimKeyLog: () => trimKeyLog(needs),
    counts,
    indexCheck,
    generations,
    clock,
    pollMs,
    scrub,
    governor,
    tombstoneCollector,
    droppedRows,
    acceptsWrites,
    keysIn: (partition) => trees.keysIn(partition),
    readFromAll: (key) => requests.reads.read(key, fromAll, ownRequest(clock, timeoutMs))
  })
  return { tombstoneCollector, droppedRows, scrub, tasks }
}

function openTombstoneCollector({
  ports,
  storage,
  network,
  replica,
  requests
}: RepairNeeds): TombstoneCollector {
  const { selfId, cluster, peers, clock, placement } = network
  const { watermarks, collected } = replica
  const hintSources = { selfId, cluster, peers, watermarks }
  return new TombstoneCollector({
    store: storage.store,
    treeOf: (partition) => storage.trees.of(partition),
    writeFirstCheckpoint: (partition) => storage.keeper.checkpoints.writeFirst(partition),
    partitions: placement.partitions,
    isReplica: placement.isReplica,
    watermarks,
    agreedMs: () => clock.agreedMs(),
    graceMs: ports.config.tombstones.graceMs,
    endDocument: requests.endDocument,
    evictReceipts: (keys) => requests.commands.evictOldReceipts(keys),
    mayHaveHints: (partition) => mayHaveHints(hintSources, partition, 'lww'),
    onCollect: ({ bucket }, partition, version) =>
      collected.note(bucket, version, watermarks.vector(partition))
  })
}

function openHandover({ storage, network, governor, handoff }: RepairNeeds): Handover {
  const { selfId, cluster, peers, health, clock, placement, pollMs } = network
  return new Handover({
    selfId,
    clock,
    pollMs,
    store: storage.store,
    trees: storage.trees,
    keeper: storage.keeper,
    generations: cluster.generations,
    ring: placement.ring,
    governor,
    hints: handoff.store,
    isRingKnown: () =>
      cluster.id !== null && peers.awaited.length === 0 && cluster.self?.state !== 'removed',
    isWithinReach: health.isWithinReach,
    async compare(peer, partition, digests) {
      if (health.hangs(peer)) return null
      const body = { kind: 'compareLeaves', partition, digests } as const
      const outcome = await peers.ask(peer, 'bulk', body, compareTimeoutMs)
      return outcome.kind === 'leavesCompared' ? outcome.equal : null
    },
    async compareRows(peer, rows) {
      if (health.hangs(peer)) return null
      const outcome = await peers.ask(peer, 'bulk', { kind: 'compareRows', rows }, compareTimeoutMs)
      return outcome.kind === 'rowsCompared' ? outcome.known : null
    }
  })
}

function openEntropyBudget(
  { network, marks, handoff }: RepairNeeds,
  service: RepairService
): EntropyBudget {
  const { selfId, cluster, clock, peers } = network
  return new EntropyBudget({
    selfId,
    clock,
    marks,
    regionOf: cluster.regionOf,
    peers: () => idsOf(cluster.others),
    isUp: (id) => peers.isUp(id),
    hints: handoff.store,
    delivery: handoff.delivery,
    service
  })
}

/** Connects membership changes to the work that they wait for: hints, the handover of leftover rows and the catch-ups. */
function openMembership(
  { ports, storage, network, handoff, history }: RepairNeeds,
  {
    service,
    ballots,
    handover,
    entropy
  }: Pick<NodeRepair, 'service' | 'ballots' | 'handover' | 'entropy'>
): MembershipAdmin {
  return new MembershipAdmin({
    config: ports.config,
    timers: ports.timers,
    random: ports.random,
    log: ports.log,
    store: storage.store,
    trees: storage.trees,
    disk: storage.disk,
    selfId: network.selfId,
    cluster: network.cluster,
    peers: network.peers,
    health: network.health,
    clock: network.clock,
    eras: network.eras,
    backupTimes: network.backupTimes,
    pollMs: network.pollMs,
    hints: handoff.store,
    remoteHints: handoff.remoteHints,
    handover,
    entropy,
    membershipCatchUps: service.membershipCatchUps,
    ballotCatchUps: ballots.catchUps,
    onRecovery: (detail) =>
      history.record({
        kind: 'repair',
        subject: 'recovery of a lost majority',
        outcome: 'done',
        detail
      })
  })
}
