import { except, idsOf, sumOf } from '../../core/lists.ts'
import { hintsReport } from '../../repair/hinted-handoff/hints-report.ts'
import { allPartitions } from '../../ring/ring.ts'
import { processCount } from '../config/processes.ts'
import { sharedSettingsOf } from '../config/settings.ts'
import type { NodeFacts, NodeLoad, NodeStatus } from '../status/cluster-view.ts'
import type { Meters } from '../status/collect/load-recorder.ts'
import { OwnRepairs } from '../status/collect/own-repairs.ts'
import type { Vitals } from '../status/history/alarm-watch.ts'
import { endpointsOf, hasFailedReload } from '../tls/node-tls.ts'
import type { NodeParts } from './node.ts'
import { backgroundReport } from './repair-report.ts'
import { storageReport } from './storage-report.ts'

/** The time that nodes need to find each other when they start together. */
const startMs = 5000

/** Collects the status that this node reports to its peers. */
export class OwnStatus {
  readonly #node: NodeParts
  readonly #repairs: OwnRepairs
  #startedMs = 0
  #usage = { dataBytes: 0, memoryBytes: 0, openFiles: 0, openFilesMax: 0 }

  constructor(node: NodeParts) {
    this.#node = node
    this.#repairs = new OwnRepairs(node.id, node.repair.service)
  }

  readonly measure = async (): Promise<void> => {
    this.#usage = (await this.#node.usage?.read()) ?? this.#usage
  }

  readonly status = (load: NodeLoad): NodeStatus => {
    const { repair, handoff, trees, disk, clock, lifecycle } = this.#node
    const { state, reason } = repair.governor.pace
    // The start follows a correction of the cluster's time. It ignores jitter, so that equal facts need not be sent again.
    const startedMs = Math.floor(clock.now() - lifecycle.uptimeMs)
    if (Math.abs(startedMs - this.#startedMs) > 1000) this.#startedMs = startedMs
    const partitions = allPartitions(trees)
    // After a crash, the trees count too few rows until their leaves are recounted.
    const isCounted = partitions.every((partition) => trees.isTrusted(partition))
    const counts = isCounted ? partitions.map((id) => Math.max(0, trees.keysIn(id))) : []
    const live = counts.map((_, id) => this.#node.counts.liveKeysIn(id))
    const figures = {
      ...this.#usage,
      ...load,
      ...storageReport(this.#node),
      ...clock.report,
      nowMs: clock.now(),
      diskFreeBytes: disk.space?.freeBytes ?? 0,
      diskBytes: disk.space?.totalBytes ?? 0,
      entropy: repair.entropy
        .accounts()
        .filter((each) => each.backlog + each.divergingPerSecond + each.convergingPerSecond > 0),
      hints: hintsReport(handoff.store)
    }
    const repairs = this.#repairs.running(
      state === 'paused' ? `the node is too busy (${reason})` : ''
    )
    return {
      facts: this.#facts,
      ledger: { peers: this.#repairs.ledger(this.#node.cluster.ring) },
      keys: { counts, live },
      figures,
      repairs
    }
  }

  readonly meters = (): Meters => {
    const { clock, usage, repair, handoff, disk } = this.#node
    const totals = [...repair.service.totals.byPeer.values()]
    return {
      nowMs: clock.now(),
      cpuMs: usage?.cpuMs() ?? 0,
      diskUsed: disk.space?.totalBytes ? 1 - disk.space.freeBytes / disk.space.totalBytes : 0,
      rowsRepaired: sumOf(totals, ({ counters }) => counters.rowsReceived),
      hints: sumOf(handoff.store.targets, (id) => handoff.store.countFor(id))
    }
  }

  /** Null while the node starts or stops, because an alarm would then be false. */
  readonly vitals = (): Vitals | null => {
    const node = this.#node
    const { cluster, peers, replica } = node
    const members = cluster.ring.memberIds
    const others = except(members, node.id)
    const down = others.filter((id) => !peers.isUp(id))
    if (!node.lifecycle.isReady || (down.length > 0 && node.lifecycle.uptimeMs < startMs))
      return null
    return {
      members,
      down,
      full: others.filter((id) => peers.isUp(id) && !peers.accepts(id, 'value')),
      isDiskFull: node.disk.full !== null,
      hasUnusableTlsFiles: hasFailedReload(node.tls),
      isBehind: replica.standings.isBehindAnywhere,
      isDamaged: this.#isDamaged,
      hasQuarantine: replica.quarantine.count > 0
    }
  }

  get #facts(): NodeFacts {
    const node = this.#node
    const { cluster, peers, replica, repair } = node

    const partitions = allPartitions(node).filter(node.isReplica)
    const {
      behind = [],
      unfilled = [],
      damaged = []
    } = Object.groupBy(partitions, (id) => replica.standings.standingOf(id))
    const background = backgroundReport(repair.service, repair.governor)
    const votes = repair.ballots.catchUps.report
    return {
      release: node.release,
      state: node.lifecycle.state,
      unreadiness: node.lifecycle.unreadiness,
      startedMs: this.#startedMs,
      epoch: cluster.ring.epoch,
      down: idsOf(cluster.others).filter((id) => !peers.isUp(id)),
      diskRefusal: node.disk.refusal('value')?.message ?? '',
      refusals: peers.refusals.map(
        ({ address, detail }) =>
          `${node.id} and the node at ${address} refuse each other: ${detail}`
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
      settings: sharedSettingsOf(node.config),
      repairIntervalMs: repair.service.intervalMs,
      unreported: replica.watermarks.lag.withoutReport(cluster.ring.memberIds),
      tls: endpointsOf(node.tls).map(({ options: { files, allowPlain } }) => ({
        expiresMs: files.path.expiry.endMs,
        certificateName: files.path.expiry.name,
        caExpiresMs: files.path.caExpiry?.endMs ?? 0,
        caName: files.path.caExpiry?.name ?? '',
        allowPlain,
        reloadFailure: files.failure ?? ''
      })),
      isChangingSecret: node.keys.previous !== null,
      needsTokens: node.config.http.auth.rootTokenFile !== null,
      processes: processCount(node.config),
      lacksSeeds: node.founding.lacksSeeds,
      ...(votes && { votes })
    }
  }

  get #isDamaged(): boolean {
    const { marks, repair, handoff, isSalvaged } = this.#node
    return (
      isSalvaged ||
      marks.hasFoundDamage ||
      repair.scrub.counters.leaves + handoff.store.counters.damaged > 0
    )
  }
}
