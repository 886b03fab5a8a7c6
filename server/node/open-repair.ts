import { AnnealError } from '../../core/errors.ts'
import type { Clock, Log, RandomSource, Timers } from '../../core/ports.ts'
import { Initiator, type InitiatorOptions } from '../../repair/anti-entropy/initiator.ts'
import { PartitionLocks } from '../../repair/anti-entropy/partition-locks.ts'
import type { HintsSource } from '../../repair/hints/hints-report.ts'
import type { Pacer } from '../../repair/pacing/pacer.ts'
import type { WorkShare } from '../../repair/pacing/work-share.ts'
import { BackgroundTasks } from '../../repair/schedule/background-tasks.ts'
import { IncomingSessions } from '../../repair/schedule/incoming-sessions.ts'
import { RepairService } from '../../repair/schedule/repair-service.ts'
import { SessionTotals } from '../../repair/schedule/session-totals.ts'
import { createStartSession } from '../../repair/schedule/start-session.ts'
import { Collection } from '../../repair/tombstones/collection.ts'
import type { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { HashTrees } from '../../storage/trees/hash-trees.ts'
import type { TreeKeeper } from '../../storage/trees/tree-keeper.ts'
import type { TreesSource } from '../../storage/trees/trees-report.ts'
import type { ConflictMode } from '../../storage/versions/version.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Outcome } from '../peers/peer-link.ts'
import type { PeerRequests } from '../peers/peer-requests.ts'
import type { DiskWatch } from '../process/full-disk.ts'
import type { LocalReplica } from '../replica/local-replica.ts'
import { NodeRangeSide } from '../replica/node-range-side.ts'
import { maintenanceTasks } from '../../repair/schedule/maintenance-tasks.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { OpenedIngest } from './open-ingest.ts'

export interface NodeRepairParts {
  readonly config: Config
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  /** Between two looks at what there is to do in the background. */
  readonly lookEveryMs: number
  readonly log: Log
  readonly store: Store
  readonly trees: HashTrees
  readonly keeper: TreeKeeper
  readonly cluster: ClusterState
  readonly peers: PeerRequests
  readonly local: LocalReplica
  readonly arriving: OpenedIngest
  readonly reports: ReportGossip
  readonly handoff: HintedHandoff
  readonly pacer: Pacer
  /** See `InitiatorOptions`. */
  readonly budget: InitiatorOptions['budget']
  readonly share: WorkShare
  readonly modeOf: (key: ObjectKey) => ConflictMode
  readonly writesRefused: (kind: WriteKind) => AnnealError | null
  readonly disk: DiskWatch | null
  /** See `DamageHealingOptions`. */
  readonly readFromAll: (key: ObjectKey) => Promise<unknown>
}

const pausedRow = 'repair-paused'
const ledgerRow = 'repair-ledger '

function unlessDiskFull(thrown: unknown): void {
  if (AnnealError.from(thrown).code !== 'disk_full') throw thrown
}

/** Everything on one node that brings replicas together again, but for reads and writes. */
export class NodeRepair {
  readonly service: RepairService
  readonly answered: IncomingSessions
  readonly pacer: Pacer
  readonly totals: SessionTotals
  readonly collection: Collection
  readonly keeper: TreeKeeper
  readonly trees: TreesSource
  readonly hints: HintsSource
  readonly backgroundTasks: BackgroundTasks
  readonly requestFailures = new Map<string, number>()
  readonly scrubbed: { rows: number; leaves: number; rounds: number }

  readonly #log: Log

  constructor(parts: NodeRepairParts) {
    this.#log = parts.log
    const {
      store,
      clock,
      timers,
      random,
      log,
      config,
      cluster,
      trees,
      keeper,
      pacer,
      budget,
      share
    } = parts
    const { lookEveryMs } = parts
    const { id: selfId } = config.node
    const { graceMs } = config.tombstones
    const isReplica = (partition: number) => cluster.ring.replicas(partition).includes(selfId)
    const locks = new PartitionLocks()
    const side = new NodeRangeSide({ ...parts, ...parts.arriving, graceMs, isReplica })
    const hintsFor = (id: string) => parts.handoff.store.countFor(id) + parts.peers.hintsFor(id)
    const shared = { side, locks, clock, timers, share, budget }
    this.pacer = pacer
    this.keeper = keeper
    this.totals = new SessionTotals({
      keysIn: (partition) => trees.keysIn(partition),
      begun: () => this.service.exchanges.inFlight,
      answering: () => this.answered.inProgress
    })
    this.service = new RepairService({
      ...config.repair,
      selfId,
      clock,
      timers,
      random,
      lookEveryMs,
      log,
      ring: () => cluster.ring,
      isUp: (peer) => parts.peers.isUp(peer),
      isFar: (peer) => cluster.isFar(peer),
      hintsBetween: (peer) => {
        const isUrgent = parts.arriving.watermarks.isBehindAnywhere || parts.peers.isBehind(peer)
        if (isUrgent) return 0
        return hintsFor(peer) + (parts.peers.isUp(peer) ? hintsFor(selfId) : 0)
      },
      pace: () => pacer.pace,
      storage: {
        read: (peer) => readLedger(store, peer),
        write: (peer, record) => store.writeMeta(ledgerRow + peer, record)
      },
      paused: {
        read: () => store.readMeta(pausedRow)?.[0] === 1,
        write: async (paused) => {
          const written = store.writeMeta(pausedRow, Uint8Array.of(paused ? 1 : 0))
          // It holds at once, and where there is no room it is not worth waiting until it holds over a restart too.
          await (parts.disk?.unlessFull(written).catch(unlessDiskFull) ?? written)
        }
      },
      begin: createStartSession({
        runner: new Initiator({
          ...shared,
          random,
          request: (peer, channel, body, timeoutMs, callback) =>
            parts.peers.request(peer, channel, body, timeoutMs, (outcome) => {
              this.#countFailure(outcome)
              callback(outcome)
            })
        }),
        timers,
        connectedSinceMs: (peer) => clock.now() - parts.peers.upForMs(peer),
        refreshReports: () => parts.reports.refresh(),
        reportTable: () => parts.arriving.facts.offers([], '')[0]?.name ?? ''
      }),
      onSession: (peer, outcome) => this.totals.note(peer, outcome),
      onMemberGone: (peer) => this.totals.forget(peer),
      onRingChange: () => this.answered.close()
    })
    this.answered = new IncomingSessions({
      ...shared,
      selfId,
      concurrency: config.repair.concurrency,
      ledgerNow: () => this.service.ledger.now,
      onEnd: (report, outcomes, since) => {
        this.totals.noteAnswered(report)
        this.service.responded(report.peer, outcomes, since)
      }
    })
    this.collection = new Collection({
      store,
      watermarks: parts.arriving.watermarks,
      modeOf: parts.modeOf,
      nowMsOf: parts.arriving.nowMsOf,
      partitions: trees.partitions,
      graceMs,
      isReplica
    })
    this.trees = {
      get partitions() {
        return Array.from({ length: trees.partitions }, (_, id) => id).filter(isReplica)
      },
      ready: (partition) => keeper.ready(partition),
      keysIn: (partition) => trees.keysIn(partition),
      root: (partition) => trees.root(partition),
      verify: (partition) => keeper.verify(partition)
    }
    const { store: hintStore, delivery } = parts.handoff
    const acceptsWrites = () => parts.writesRefused('value') === null
    this.hints = {
      backlog: () => hintStore.backlog(),
      flush: () => delivery.flush()
    }
    const damage = {
      damagedKeys: (countMax: number) => store.damagedKeys(countMax),
      readFromAll: parts.readFromAll
    }
    const { tasks, scrubbed } = maintenanceTasks(
      { keeper, pacer, collection: this.collection, acceptsWrites, damage, lookEveryMs },
      config,
      clock
    )
    this.scrubbed = scrubbed
    this.backgroundTasks = new BackgroundTasks({ timers, random, log, tasks })
  }

  start(): void {
    this.pacer.start()
    this.service.start()
    this.backgroundTasks.start()
  }

  /** Ends what is in progress, and writes the trees down, so that a start counts nothing. */
  async stop(): Promise<void> {
    this.service.stop()
    this.answered.close()
    this.pacer.close()
    // A scrub may wait for what cannot be counted while no file can be opened.
    await Promise.all([this.backgroundTasks.stop(), this.keeper.stopCounting()])
    // A storage that has failed takes nothing any more: the next start counts what was not written down.
    await this.keeper.close().catch((error: unknown) => {
      this.#log.warn({ error: String(error) }, 'the hash trees could not be written down')
    })
  }

  #countFailure(outcome: Outcome): void {
    if (outcome.kind !== 'noResponse' && outcome.kind !== 'failure') return
    const reason = outcome.kind === 'failure' ? outcome.code : outcome.reason
    this.requestFailures.set(reason, (this.requestFailures.get(reason) ?? 0) + 1)
  }
}

/** Without it everything is compared once more, which does no harm. */
function readLedger(store: Store, peer: string): Buffer | null {
  try {
    return store.readMeta(ledgerRow + peer)
  } catch (thrown) {
    if (thrown instanceof AnnealError) return null
    throw thrown
  }
}
