import { except, idsOf, sumOf } from '../../core/lists.ts'
import { hintsReport } from '../../repair/hinted-handoff/hints-report.ts'
import type { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import { allPartitions } from '../../ring/ring.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import { backgroundReport } from '../admin/repair-report.ts'
import { storageReport } from '../admin/storage-report.ts'
import { isChangingSecret } from '../config/load-config.ts'
import { memoryBudget } from '../config/memory-budget.ts'
import { processCount } from '../config/processes.ts'
import { sharedSettingsOf } from '../config/settings.ts'
import type { Founding } from '../membership/founding.ts'
import type { NodeFacts, NodeLoad, NodeStatus } from '../status/cluster-view.ts'
import type { Meters } from '../status/collect/load-recorder.ts'
import { OwnRepairs } from '../status/collect/own-repairs.ts'
import { slowNodesSeenBy } from '../status/collect/slow-nodes.ts'
import type { Vitals } from '../status/history/alarm-watch.ts'
import { endpointsOf, hasFailedReload } from '../tls/node-tls.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { NodePorts } from './node-ports.ts'
import type { NodeNetwork } from './open-network.ts'
import type { NodeRepair } from './open-repair.ts'
import type { Replica } from './open-replica.ts'
import type { NodeStorage } from './open-storage.ts'

/** The parts of a node that its status describes. */
interface StatusSources {
  readonly ports: Pick<NodePorts, 'config' | 'release' | 'tls' | 'usage' | 'isSalvaged'>
  readonly storage: Pick<
    NodeStorage,
    'keyLog' | 'trees' | 'counts' | 'disk' | 'space' | 'throttle' | 'values' | 'store' | 'keyCosts'
  >
  readonly network: Pick<
    NodeNetwork,
    'selfId' | 'cluster' | 'peers' | 'health' | 'clock' | 'placement'
  >
  readonly marks: Pick<PriorityMarks, 'hasFoundDamage'>
  readonly replica: Pick<Replica, 'standings' | 'quarantine' | 'watermarks'>
  readonly hints: HintStore
  readonly repair: Pick<
    NodeRepair,
    'service' | 'governor' | 'entropy' | 'ballots' | 'scrub' | 'tombstoneCollector'
  >
  readonly metrics: { readonly replicasReadRepaired: number }
  readonly founding: Pick<Founding, 'lacksSeeds'>
  readonly lifecycle: Lifecycle
}

/** The reported time of the node's start changes only by more than this. */
const startJitterMs = 1000
/** The time that nodes need to find each other when they start together. */
const linkingMs = 5000

/** Collects the status that this node reports to its peers. */
export class OwnStatus {
  readonly #sources: StatusSources
  readonly #repairs: OwnRepairs
  #startedMs = 0
  #usage = { dataBytes: 0, memoryBytes: 0, openFiles: 0, openFilesMax: 0 }

  constructor(sources: StatusSources) {
    this.#sources = sources
    this.#repairs = new OwnRepairs(sources.network.selfId, sources.repair.service)
  }

  /** Updates the figures that need I/O. */
  async measure(): Promise<void> {
    const { ports, storage, network } = this.#sources
    const writtenBytes = storage.throttle.writtenBytes + storage.values.totals.addedBytes
    const [usage] = await Promise.all([
      ports.usage?.read(writtenBytes),
      network.health.checkIdleDisk()
    ])
    this.#usage = usage ?? this.#usage
  }

  /** Returns the answer to a peer that asks for this node's status. */
  status(load: NodeLoad): NodeStatus {
    const { network, repair } = this.#sources
    this.#updateStartTime()
    const { state, reason } = repair.governor.pace
    const pauseReason = state === 'paused' ? `the node is too busy (${reason})` : ''
    return {
      keys: this.#keyCounts(),
      figures: this.#figures(load),
      repairs: this.#repairs.running(pauseReason),
      facts: this.#facts,
      ledger: { peers: this.#repairs.ledger(network.cluster.ring) }
    }
  }

  /** Returns the readings from which the history of the load is computed. */
  meters(): Meters {
    const { ports, storage, network, repair, hints } = this.#sources
    const { disk } = storage
    const totals = [...repair.service.totals.byPeer.values()]
    return {
      nowMs: network.clock.now(),
      cpuMs: ports.usage?.cpuMs() ?? 0,
      diskUsed: disk.space?.totalBytes ? 1 - disk.space.freeBytes / disk.space.totalBytes : 0,
      rowsRepaired: sumOf(totals, ({ counters }) => counters.rowsReceived),
      hints: sumOf(hints.targets, (id) => hints.countFor(id))
    }
  }

  /** Returns what the alarms watch. It is null while the node starts or stops, because an alarm would then be false. */
  vitals(): Vitals | null {
    const { ports, storage, network, replica, lifecycle } = this.#sources
    const { selfId, cluster, peers } = network
    const members = cluster.ring.memberIds
    const others = except(members, selfId)
    const down = others.filter((id) => !peers.isUp(id))
    const isStillLinking = down.length > 0 && lifecycle.uptimeMs < linkingMs
    if (!lifecycle.isReady || isStillLinking) return null
    return {
      members,
      down,
      full: others.filter(
        (id) => peers.isUp(id) && !this.#sources.network.health.accepts(id, 'value')
      ),
      slow: slowNodesSeenBy(selfId, network.health).filter(({ id }) => members.includes(id)),
      isDiskFull: storage.disk.full !== null,
      hasUnusableTlsFiles: hasFailedReload(ports.tls),
      isBehind: replica.standings.isBehindAnywhere,
      isDamaged: this.#isDamaged,
      hasQuarantine: replica.quarantine.count > 0
    }
  }

  /**
   * Recomputes when this node started, because the cluster's time may have been corrected. It ignores small differences,
   * since every change of the facts makes the node send them to its peers again.
   */
  #updateStartTime(): void {
    const { network, lifecycle } = this.#sources
    const startedMs = Math.floor(network.clock.now() - lifecycle.uptimeMs)
    if (Math.abs(startedMs - this.#startedMs) > startJitterMs) this.#startedMs = startedMs
  }

  /** Counts the rows and the live keys of each partition. A list is empty while its counts cannot be trusted. */
  #keyCounts(): NodeStatus['keys'] {
    const { trees, counts } = this.#sources.storage
    const partitions = allPartitions(trees)
    // After a crash, the trees count too few rows until their leaves are recounted.
    const isCounted = partitions.every((partition) => trees.isTrusted(partition))
    if (!isCounted) return { counts: [], live: [] }
    return {
      counts: partitions.map((partition) => Math.max(0, trees.keysIn(partition))),
      live:
        counts.doubted.size > 0 ? [] : partitions.map((partition) => counts.liveKeysIn(partition))
    }
  }

  /** Returns the part of the status that changes all the time. */
  #figures({
    cpu,
    requestsPerSecond,
    hotKeys,
    p99Ms,
    shedShare,
    transactionsAcrossKeys,
    redisRefusals
  }: NodeLoad): NodeStatus['figures'] {
    const { ports, storage, network, repair, hints, metrics } = this.#sources
    const tombstones = repair.tombstoneCollector.counts
    const sessions = repair.service.totals.all
    const { disk } = storage
    const { selfId, clock, health } = network
    const { syncMs, linkMs } = health.speed
    return {
      ...this.#usage,
      memoryBudgetBytes: memoryBudget(ports.config.storage).totalBytes,
      cpu,
      requestsPerSecond,
      hotKeys,
      ...storage.keyCosts.report(network.cluster.generations),
      ...(transactionsAcrossKeys ? { transactionsAcrossKeys } : {}),
      redisRefusals,
      speed: {
        syncMs,
        linkMs,
        p99Ms,
        ...(shedShare ? { shedShare } : {}),
        slowNodes: slowNodesSeenBy(selfId, health),
        slowLinks: health.slowLinks
      },
      ...storageReport(storage),
      ...clock.report,
      nowMs: clock.now(),
      diskFreeBytes: disk.space?.freeBytes ?? 0,
      diskBytes: disk.space?.totalBytes ?? 0,
      diskMinFreeBytes: disk.minFreeBytes ?? 0,
      entropy: repair.entropy
        .accounts()
        .filter(
          (each) =>
            each.hinted.length + each.backlog + each.divergingPerSecond + each.convergingPerSecond >
            0
        ),
      hints: hintsReport(hints),
      healing: {
        readRepairs: metrics.replicasReadRepaired,
        tombstonesUnproven: tombstones.notProven,
        tombstonesInGrace: tombstones.waitingForGrace,
        tombstonesCollected: tombstones.collected,
        rowsRead: sessions.rowsRead,
        rowsShipped: sessions.rowsSent + sessions.rowsReceived,
        leavesCompared: sessions.leavesCompared,
        leavesExplained: sessions.leavesExplained,
        keyLogBytes: storage.keyLog.bytes
      }
    }
  }

  /** The part of the status that rarely changes. A peer that already has these facts does not get them again. */
  get #facts(): NodeFacts {
    const { ports, storage, network, replica, repair, founding, lifecycle } = this.#sources
    const { selfId, cluster, peers, placement } = network
    const partitions = allPartitions(placement).filter(placement.isReplica)
    const {
      behind = [],
      unfilled = [],
      damaged = []
    } = Object.groupBy(partitions, (id) => replica.standings.standingOf(id))
    const background = backgroundReport(repair.service, repair.governor)
    const votes = repair.ballots.catchUps.report
    return {
      release: ports.release,
      state: lifecycle.state,
      isAboutToStop: lifecycle.isAboutToStop,
      unreadiness: lifecycle.unreadiness,
      startedMs: this.#startedMs,
      epoch: cluster.ring.epoch,
      down: idsOf(cluster.others).filter((id) => !peers.isUp(id)),
      diskRefusal: storage.disk.refusal('value')?.message ?? '',
      refusals: peers.refusals.map(
        ({ address, detail }) => `${selfId} and the node at ${address} refuse each other: ${detail}`
      ),
      strangers: peers.foreignRefusals,
      behind,
      unfilled,
      unrepaired: damaged.length,
      quarantined: replica.quarantine.count,
      isDamaged: this.#isDamaged,
      repairState: background.state,
      repairReason: background.reason ?? '',
      isPausedByOperator: repair.service.isPaused,
      settings: sharedSettingsOf(ports.config),
      repairIntervalMs: repair.service.intervalMs,
      unreported: replica.watermarks.lag.withoutReport(cluster.ring.memberIds),
      tls: endpointsOf(ports.tls).map(({ options: { files, allowPlain } }) => ({
        expiresMs: files.path.expiry.endMs,
        certificateName: files.path.expiry.name,
        caExpiresMs: files.path.caExpiry?.endMs ?? 0,
        caName: files.path.caExpiry?.name ?? '',
        allowPlain,
        reloadFailure: files.failure ?? ''
      })),
      hasHttps: ports.tls.http !== null,
      isChangingSecret: isChangingSecret(ports.config),
      needsTokens: ports.config.http.auth.rootTokenFile !== null,
      processes: processCount(ports.config),
      lacksSeeds: founding.lacksSeeds,
      expectedNodes: ports.config.cluster.expectedNodes,
      ...(votes !== null && { votes })
    }
  }

  get #isDamaged(): boolean {
    const { ports, marks, repair, hints } = this.#sources
    return (
      ports.isSalvaged ||
      marks.hasFoundDamage ||
      repair.scrub.counters.leaves + hints.counters.damaged > 0
    )
  }
}
