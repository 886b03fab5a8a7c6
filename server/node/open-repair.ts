import { AnnealError } from '../../core/errors.ts'
import { Initiator } from '../../repair/anti-entropy/initiator/initiator.ts'
import { PartitionLocks } from '../../repair/anti-entropy/partition-locks.ts'
import { Responder, type ResponderReport } from '../../repair/anti-entropy/responder/responder.ts'
import { healDamage } from '../../repair/damage-healing.ts'
import { EntropyBudget } from '../../repair/entropy-budget.ts'
import { Handover } from '../../repair/membership/handover.ts'
import { Governor } from '../../repair/pacing/governor.ts'
import { BackgroundTasks } from '../../repair/schedule/background-tasks.ts'
import { maintenanceTasks } from '../../repair/schedule/maintenance-tasks.ts'
import { PeriodicScrub } from '../../repair/schedule/periodic-scrub.ts'
import { RepairService } from '../../repair/schedule/repair-service.ts'
import { DroppedRows } from '../../repair/tombstones/dropped-rows.ts'
import type { HintedDots } from '../../repair/tombstones/remote-hints.ts'
import type { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import { TombstoneCollector } from '../../repair/tombstones/tombstone-collector.ts'
import type { TreesSource } from '../../storage/merkle/trees-report.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Incarnation } from '../../storage/versions/version-vector.ts'
import type { Requests } from '../data/open-requests.ts'
import { MembershipAdmin } from '../membership/membership-admin.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import { openBallotCatchUps } from '../paxos/catch-up/open-ballot-catch-ups.ts'
import { mayHaveHints } from '../quorum/read/hint-holders.ts'
import { AntiEntropyReplica } from '../replica/anti-entropy-replica.ts'
import type { History } from '../status/history/history.ts'
import { repairEvents } from '../status/history/repair-events.ts'
import type { NodeCore } from './open-core.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { Replica } from './open-replica.ts'
import { createReportGossip } from './open-replica.ts'

interface RepairParts {
  readonly replica: Replica
  readonly governor: Governor
  readonly handoff: HintedHandoff
  readonly requests: Requests
  readonly history: History
}

const compareTimeoutMs = 5000

export type NodeRepair = ReturnType<typeof openRepair>

/** Whether this node serves no reads, or casts no votes, in some partition until it has caught up. */
export function needsRepair(
  { partitions, isReplica }: Pick<NodeCore, 'partitions' | 'isReplica'>,
  { standings, ballots }: Pick<Replica, 'standings' | 'ballots'>
): boolean {
  const abstains = (partition: number) => !ballots.votes(partition) && isReplica(partition)
  return standings.isBehindAnywhere || (ballots.isInUse && Array(partitions).keys().some(abstains))
}

export function createGovernor(core: NodeCore, replica: Replica): Governor {
  const { repair } = core.config
  return new Governor({
    clock: core.clock,
    timers: core.timers,
    log: core.log,
    bytesPerSecondMax: repair.maxBytesPerSecond,
    bytesPerSecondMaxAcrossRegions: repair.maxBytesPerSecondAcrossRegions,
    latencyTargetMs: repair.latencyTargetMs,
    pendingBytesTarget: core.pendingBytesMax / 2,
    isFar: (peer) => core.cluster.isFar(peer),
    sample: () => ({
      eventLoopDelayMs: core.eventLoopDelayMs(),
      pendingBytes: core.store.pendingBytes,
      isUrgent:
        needsRepair(core, replica) ||
        core.peers.isAnyBehind ||
        core.cluster.ring.phase !== 'settled'
    })
  })
}

/** Assembles the background work: anti-entropy, report gossip, membership changes, the scrub, tombstone collection. */
export function openRepair(core: NodeCore, parts: RepairParts) {
  const { replica, governor, handoff } = parts
  const reports = openReports(core, parts)
  const ballots = openBallotCatchUps(core, replica, parts.requests.commands.proposer, (): void =>
    service.wake()
  )
  const { service, requestFailures } = openAntiEntropy(core, parts, reports, ballots.catchUps)
  const { tasks, tombstoneCollector, droppedRows, scrub } = openMaintenance(core, parts)
  const handover = openHandover(core, parts)
  const membership = openMembership(core, parts, handover, service, ballots.catchUps)
  const entropy = openEntropy(core, handoff, service)
  const backgroundTasks = new BackgroundTasks({
    pollMs: core.pollMs,
    random: core.random,
    log: core.log,
    timers: core.peers.polls,
    tasks: {
      ...tasks,
      entropy: entropy.sample,
      handover: handover.run,
      changeMembers: membership.driver.run
    }
  })
  core.cluster.onChange(() => {
    service.ringChanged()
    backgroundTasks.wake('handover')
  })
  core.marks.connect({ service, watermarks: replica.watermarks, ballots: replica.ballots })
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
    requestFailures,
    trees: treesOf(core),
    hints: { backlog: () => handoff.store.backlog(), flush: () => handoff.delivery.flush() },
    start(): void {
      reports.start()
      handoff.delivery.start()
      service.start()
      backgroundTasks.start()
    },
    async stop(): Promise<void> {
      reports.close()
      handoff.delivery.close()
      service.stop()
      governor.close()
      // Stop both at once: the scrub may be waiting for a tree that cannot be rebuilt.
      await Promise.all([backgroundTasks.stop(), core.keeper.stopCounting()])
      // Without this checkpoint, the next start replays the journal.
      await core.keeper.close().catch((error: unknown) => {
        core.log.warn({ error: String(error) }, 'could not checkpoint the hash trees')
      })
    }
  }
}

function openMembership(
  core: NodeCore,
  { handoff: { store: hints, remoteHints }, history }: RepairParts,
  handover: Handover,
  { catchUp }: RepairService,
  ballotCatchUps: BallotCatchUps
) {
  return new MembershipAdmin({
    eras: core.eras,
    onRecovery: (detail) =>
      history.record({
        kind: 'repair',
        subject: 'recovery of a lost majority',
        outcome: 'done',
        detail
      }),
    timers: core.timers,
    cluster: core.cluster,
    peers: core.peers,
    selfId: core.selfId,
    pollMs: core.pollMs,
    disk: core.disk,
    store: core.store,
    trees: core.trees,
    clock: core.clock,
    random: core.random,
    log: core.log,
    config: core.config,
    hints,
    remoteHints,
    handover,
    catchUp,
    ballotCatchUps
  })
}

function openReports(core: NodeCore, { replica, handoff }: RepairParts) {
  return createReportGossip(core, {
    watermarks: replica.watermarks,
    startupGate: replica.startupGate,
    timers: core.peers.polls,
    hinted: (ids) => withLeftovers(core, ids, handoff.store.ownDotsByPartition(ids)),
    remoteHints: handoff.remoteHints
  })
}

/**
 * Counts leftover rows like hints of unknown counters. Otherwise a watermark could pass such a row before it is handed
 * over, and the replicas would quarantine it. During a membership change, watermarks pause anyway.
 */
function withLeftovers(core: NodeCore, ids: ReadonlySet<Incarnation>, hinted: HintedDots | null) {
  if (hinted === null || core.cluster.ring.phase !== 'settled') return hinted
  const all = new Map(hinted)
  for (let partition = 0; partition < core.partitions; partition++) {
    if (core.trees.keysIn(partition) === 0 || core.isReplica(partition)) continue
    all.set(partition, new Map(ids.values().map((id) => [id, 1])))
  }
  return all
}

/** Builds both sides of a session. They share the local replica, the partition locks and the budget. */
function openSessions(core: NodeCore, { replica, governor }: RepairParts) {
  const { config, clock, timers, peers } = core
  const requestFailures = new Map<string, number>()
  const local = new AntiEntropyReplica({
    disk: core.disk,
    store: core.store,
    trees: core.trees,
    keeper: core.keeper,
    writesRefused: core.writesRefused,
    local: replica.local,
    ingest: replica.ingest,
    generations: core.cluster.generations,
    facts: replica.facts,
    ballots: replica.ballots,
    standings: replica.standings,
    graceMs: config.tombstones.graceMs
  })
  const locks = new PartitionLocks()
  const { budget } = governor
  const initiator = new Initiator({
    clock,
    timers,
    random: core.random,
    replica: local,
    locks,
    budget,
    request: (peer, channel, body, timeoutMs, callback) =>
      peers.request(peer, channel, body, timeoutMs, (outcome) => {
        if (outcome.kind === 'noResponse' || outcome.kind === 'failure') {
          const reason = outcome.kind === 'failure' ? outcome.code : outcome.reason
          requestFailures.set(reason, (requestFailures.get(reason) ?? 0) + 1)
        }
        callback(outcome)
      })
  })
  const createResponder = (onEnd: (report: ResponderReport) => void) =>
    new Responder({ clock, timers, replica: local, locks, budget, onEnd })
  return { initiator, createResponder, requestFailures }
}

function openAntiEntropy(
  core: NodeCore,
  parts: RepairParts,
  reports: ReportGossip,
  ballots: BallotCatchUps
) {
  const { config, clock, peers } = core
  const { replica, governor, handoff } = parts
  const hintsFor = (id: string) => handoff.store.countFor(id) + peers.hintsFor(id)
  const { initiator, createResponder, requestFailures } = openSessions(core, parts)
  const rows = scheduleRows(core)
  const events = repairEvents(core.selfId, parts.history)
  const service = new RepairService({
    selfId: core.selfId,
    pollMs: core.pollMs,
    ring: core.ring,
    regionOf: core.regionOf,
    changesIn: core.changesIn,
    trees: core.trees,
    clock: core.clock,
    random: core.random,
    log: core.log,
    enabled: config.repair.enabled,
    intervalMs: config.repair.intervalMs,
    concurrency: config.repair.concurrency,
    ballotCatchUps: (run) => ballots.queued(run),
    // A node that is behind needs the round to serve reads.
    awaitsVotes: (peer) =>
      replica.ballots.isInUse &&
      !replica.standings.isBehindAnywhere &&
      (peers.isBehind(peer) || needsRepair(core, replica)),
    storage: rows.storage,
    paused: rows.paused,
    timers: peers.polls,
    onRun: events.onRun,
    onSessionEnd: events.onSessionEnd,
    filled: replica.filled,
    newestLayout: () => core.cluster.metadata.layouts.at(-1),
    refusal: () => core.writesRefused('value')?.message ?? null,
    flushWatermarks: () => replica.watermarks.flush(),
    isUp: (peer) => peers.isUp(peer),
    incompatibility: (peer) => incompatibility(core, peer),
    isFar: (peer) => core.cluster.isFar(peer),
    keysIn: (partition) => core.trees.keysIn(partition),
    keysOf: (peer) => keysOf(core, peer),
    pace: () => governor.pace,
    hintsBetween: (peer) => {
      if (replica.standings.isBehindAnywhere || peers.isBehind(peer)) return 0
      return hintsFor(peer) + (peers.isUp(peer) ? hintsFor(core.selfId) : 0)
    },
    createResponder,
    refreshReports: (isBackground, peer) =>
      reports.refresh(isBackground ? config.repair.intervalMs : 0, peer),
    upForMs: (peer) => peers.upForMs(peer),
    hasRoom: (id) => (id === core.selfId ? core.fullDisk() : peers.fullDisk(id)) === null,
    awaitsProof: (...what) => replica.watermarks.lag.awaitsProof(...what),
    hasUpdatesFor: (peer, partition) => replica.facts.hasUpdatesFor(peer, partition),
    awaitsConfirmation: (peer, partition) => replica.facts.awaitsConfirmation(peer, partition),
    startSession: (request) =>
      initiator.start({
        ...request,
        table: replica.facts.offers([], '')[0]?.name ?? '',
        connectedSinceMs: clock.now() - peers.upForMs(request.peer)
      })
  })
  return { service, requestFailures }
}

async function keysOf({ peers }: NodeCore, peer: string): Promise<readonly number[]> {
  const body = { kind: 'askProgress', wantsSizes: false } as const
  const outcome = await peers.ask(peer, 'small', body, compareTimeoutMs)
  return outcome.kind === 'progress' ? outcome.rows : []
}

function incompatibility({ peers }: NodeCore, peer: string): string | null {
  if (!peers.hasOtherSecret(peer)) return null
  return `${peer} has another cluster.secret; finish the change of the secret to resume anti-entropy`
}

function openMaintenance(core: NodeCore, { replica, governor, requests }: RepairParts) {
  const { config } = core
  const timeoutMs = config.http.defaultTimeoutMs
  const fromAll = { r: 'all', sloppy: false, atLeast: null, timeoutMs } as const
  const { store, clock } = core
  const { generations } = core.cluster
  const droppedRows = new DroppedRows({
    store,
    quarantine: replica.quarantine,
    generations,
    indexCheck: core.indexCheck,
    clock
  })
  const heal = (key: ObjectKey) =>
    generations.isDropped(key.bucket)
      ? droppedRows.deleteRow(key)
      : requests.reads.read(key, fromAll)
  const tombstoneCollector = new TombstoneCollector({
    partitions: core.partitions,
    isReplica: core.isReplica,
    store: core.store,
    watermarks: replica.watermarks,
    agreedMs: () => core.clock.agreedMs(),
    graceMs: config.tombstones.graceMs,
    endDocument: requests.endDocument,
    mayHaveHints: (partition) => mayHaveHints(core, partition),
    onCollect: ({ bucket }, partition, version) =>
      replica.collected.note(bucket, version, replica.watermarks.vector(partition))
  })
  const acceptsWrites = () => core.accepts('value')
  const scrub = new PeriodicScrub({
    store: core.store,
    trees: core.trees,
    keeper: core.keeper,
    clock: core.clock,
    pollMs: core.pollMs,
    periodMs: config.repair.scrubPeriodMs,
    intervalMs: config.repair.intervalMs,
    governor,
    acceptsWrites
  })
  const tasks = maintenanceTasks({
    pollMs: core.pollMs,
    clock: core.clock,
    keeper: core.keeper,
    counts: core.counts,
    indexCheck: core.indexCheck,
    keysIn: (partition) => core.trees.keysIn(partition),
    scrub,
    governor,
    tombstoneCollector,
    droppedRows,
    acceptsWrites,
    healDamage: () => healDamage(store, heal)
  })
  return { tombstoneCollector, droppedRows, scrub, tasks }
}

function openEntropy({ clock, cluster }: NodeCore, handoff: HintedHandoff, service: RepairService) {
  const { store: hints, delivery } = handoff
  return new EntropyBudget({
    clock,
    regionOf: cluster.regionOf,
    *read() {
      for (const { id: peer } of cluster.others) {
        const converged = delivery.doneByTarget.get(peer) ?? 0
        yield { peer, backlog: hints.countFor(peer), converged }
      }
      // The initiator counts a session for both sides.
      for (const [peer, rows] of service.totals.initiated) yield { peer, ...rows }
    }
  })
}

function openHandover(core: NodeCore, { governor, handoff }: RepairParts): Handover {
  const { cluster, peers } = core
  return new Handover({
    selfId: core.selfId,
    pollMs: core.pollMs,
    ring: core.ring,
    store: core.store,
    trees: core.trees,
    keeper: core.keeper,
    clock: core.clock,
    governor,
    hints: handoff.store,
    generations: cluster.generations,
    isRingKnown: () =>
      cluster.id !== null && peers.awaited.length === 0 && cluster.self?.state !== 'removed',
    async compare(peer, partition, digests) {
      const body = { kind: 'compareLeaves', partition, digests } as const
      const outcome = await peers.ask(peer, 'bulk', body, compareTimeoutMs)
      return outcome.kind === 'leavesCompared' ? outcome.equal : null
    }
  })
}

function treesOf({ trees, keeper, isReplica }: NodeCore): TreesSource {
  return {
    get partitions() {
      return Array.from({ length: trees.partitions }, (_, id) => id).filter(
        (id) => isReplica(id) || trees.keysIn(id) > 0
      )
    },
    ready: (partition) => keeper.ready(partition),
    keysIn: (partition) => trees.keysIn(partition),
    root: (partition) => trees.root(partition),
    verify: (partition) => keeper.verify(partition)
  }
}

const pausedRow = 'repair-paused'
const ledgerRow = 'repair-ledger '

function scheduleRows({ store, disk }: NodeCore) {
  return {
    storage: {
      read: (peer: string) => readLedger(store, peer),
      write: (peer: string, record: Uint8Array) => store.writeMeta(ledgerRow + peer, record)
    },
    paused: {
      read: () => store.readMeta(pausedRow)?.[0] === 1,
      async write(paused: boolean) {
        const written = store.writeMeta(pausedRow, Uint8Array.of(paused ? 1 : 0))
        // The pause applies at once. On a full disk, do not wait until it is durable too.
        await (disk?.unlessFull(written) ?? written).catch((thrown: unknown) => {
          if (AnnealError.from(thrown).code !== 'disk_full') throw thrown
        })
      }
    }
  }
}

/** A damaged record counts as missing, which only costs one more session. */
function readLedger(store: Store, peer: string): Buffer | null {
  try {
    return store.readMeta(ledgerRow + peer)
  } catch (thrown) {
    if (thrown instanceof AnnealError) return null
    throw thrown
  }
}
