import type { NodeBackup } from '../../backup/node-backup.ts'
import { idsOf } from '../../core/lists.ts'
import { pastChangesOf } from '../../ring/membership/history.ts'
import { targetOf } from '../../ring/ring.ts'
import { SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import { Mover } from '../../storage/values/mover.ts'
import { QuarantineAdmin } from '../admin/quarantine-admin.ts'
import { isPresent } from '../cluster/cluster-state.ts'
import { isChangingSecret } from '../config/load-config.ts'
import { Founding } from '../membership/founding.ts'
import {
  indispensablePlaces,
  outgrownExpectedNodes,
  setupDangers
} from '../membership/setup-dangers.ts'
import { spread } from '../peers/spread-records.ts'
import { quotaFindings } from '../status/assess/quota-findings.ts'
import { History } from '../status/history/history.ts'
import { OverviewService, type OverviewSources } from '../status/overview-service.ts'
import { Lifecycle } from './lifecycle.ts'
import type { NodeMetrics } from './metrics/node-metrics.ts'
import type { NodePorts } from './node-ports.ts'
import { openNodeBackup } from './open-backup.ts'
import type { NodeNetwork } from './open-network.ts'
import type { NodeRepair, RepairNeeds } from './open-repair.ts'
import { OwnStatus } from './own-status.ts'

/** The parts through which an operator starts, observes and maintains a node. */
export interface Operations {
  readonly founding: Founding
  readonly lifecycle: Lifecycle
  readonly reclaim: SpaceReclaim
  readonly mover: Mover
  readonly quarantine: QuarantineAdmin
  readonly overview: OverviewService
  readonly backup: NodeBackup
}

interface OperationsNeeds extends Omit<RepairNeeds, 'governor'> {
  readonly ports: Pick<
    NodePorts,
    | 'config'
    | 'timers'
    | 'random'
    | 'log'
    | 'database'
    | 'environment'
    | 'release'
    | 'keys'
    | 'openTarget'
    | 'tls'
    | 'usage'
    | 'isSalvaged'
  >
  readonly metrics: Pick<NodeMetrics, 'replicasReadRepaired'>
  readonly repair: NodeRepair
}

const askTimeoutMs = 2000

/** Opens the cluster's history, in which repair, membership changes and backups record their events. */
export function openHistory(
  { timers, random }: Pick<NodePorts, 'timers' | 'random'>,
  { selfId, cluster, peers, clock }: NodeNetwork
): History {
  const toMajority = { until: 'majority', timeoutMs: askTimeoutMs } as const
  return new History({
    selfId,
    clock,
    random,
    table: cluster.table,
    spread: (record) => void spread({ cluster, peers, timers }, [record], toMajority)
  })
}

/** Assembles the parts for the operator. They start no work before `startNode`. */
export function openOperations(needs: OperationsNeeds): Operations {
  const { ports, storage, network, replica, handoff, requests, history, repair } = needs
  const { config, timers, random, log } = ports
  const { store, disk } = storage
  const { selfId, cluster, peers, clock } = network
  const { budget } = repair.governor
  const founding = new Founding({
    selfId,
    config,
    clock,
    timers,
    random,
    log,
    cluster,
    peers,
    store,
    disk
  })
  const { reclaim, mover } = openReclaim(needs)
  const quarantine = openQuarantineAdmin(needs)
  const lifecycle = new Lifecycle({
    cluster,
    peers,
    clock,
    failure: storage.storageState.failure,
    founding,
    ballots: replica.ballots,
    ballotCatchUps: repair.ballots.catchUps,
    trees: storage.trees,
    isChangingSecret: isChangingSecret(ports.config)
  })
  const overview = openOverview(needs, openOwnStatus(needs, founding, lifecycle))
  const backup = openNodeBackup({
    ports,
    storage,
    network,
    replica,
    hints: handoff.store,
    budget,
    foreground: repair.governor.foreground,
    requests,
    history,
    lifecycle
  })
  return { founding, lifecycle, reclaim, mover, quarantine, overview, backup }
}

/** Opens the two jobs that give the space of dead rows and values back. */
function openReclaim({
  ports,
  storage,
  network,
  repair
}: OperationsNeeds): Pick<Operations, 'reclaim' | 'mover'> {
  const { timers, log, database } = ports
  const shared = {
    clock: network.clock,
    timers,
    log,
    disk: storage.disk,
    budget: repair.governor.budget
  }
  const mover = new Mover({ ...shared, values: storage.values })
  const { store, throttle, space: counters } = storage
  const reclaim = new SpaceReclaim({
    ...shared,
    levels: database.levels,
    store,
    throttle,
    counters,
    mover
  })
  return { reclaim, mover }
}

function openQuarantineAdmin({
  ports,
  storage,
  network,
  replica,
  requests
}: OperationsNeeds): QuarantineAdmin {
  return new QuarantineAdmin({
    w: ports.config.replication.w,
    timeoutMs: ports.config.http.defaultTimeoutMs,
    disk: storage.disk,
    selfId: network.selfId,
    cluster: network.cluster,
    clock: network.clock,
    quarantine: replica.quarantine,
    reads: requests.reads,
    writes: requests.writes,
    consistentKeys: requests.consistentKeys,
    data: requests.data
  })
}

function openOwnStatus(
  { ports, metrics, storage, network, marks, replica, handoff, repair }: OperationsNeeds,
  founding: Founding,
  lifecycle: Lifecycle
): OwnStatus {
  return new OwnStatus({
    ports,
    metrics,
    storage,
    network,
    marks,
    replica,
    hints: handoff.store,
    repair,
    founding,
    lifecycle
  })
}

function openOverview(needs: OperationsNeeds, ownStatus: OwnStatus): OverviewService {
  const { selfId, cluster, peers, health, clock } = needs.network
  const others = () => idsOf(cluster.others)
  const group = () => [selfId, ...needs.repair.service.partners]
  return new OverviewService({
    selfId,
    clock,
    timers: peers.polls,
    random: needs.ports.random,
    history: needs.history,
    async ask(id, request) {
      const outcome = await peers.ask(id, 'small', request, askTimeoutMs)
      return outcome.kind === 'noResponse' ? null : outcome
    },
    others,
    peers: () => others().filter((id) => peers.isUp(id)),
    witnesses() {
      const ids = new Set(group())
      const hasHints = (id: string) =>
        peers.ifUp(id)?.pong?.hints.some(({ target }) => ids.has(target))
      return others().filter((id) => ids.has(id) || hasHints(id))
    },
    isPartnerInDoubt: () =>
      group().some((id) => health.isCatchingUp(id) || !health.isOperational(id)),
    view: viewOf(needs),
    measure: () => ownStatus.measure(),
    status: (load) => ownStatus.status(load),
    meters: () => ownStatus.meters(),
    vitals: () => ownStatus.vitals(),
    async change() {
      if (cluster.ring.phase === 'settled') return null
      return (await needs.repair.membership.status()).change
    }
  })
}

/** Returns the function that joins the members' answers with what this node knows about the cluster. */
function viewOf({
  ports: { config },
  network,
  handoff: { store },
  requests
}: OperationsNeeds): OverviewSources['view'] {
  const { selfId, cluster, peers, health, clock, backupTimes } = network
  const setup = { config, cluster, clock, backupTimes }
  const hintsFullOn = (id: string): string[] =>
    id === selfId
      ? store.targets.filter((target) => store.isFullFor(target))
      : (peers.ifUp(id)?.pong?.hints ?? []).flatMap(({ target, isFull }) => (isFull ? target : []))
  return (answers) => ({
    nowMs: clock.now(),
    ring: cluster.ring,
    featureLevel: cluster.featureLevel,
    members: cluster.members
      .filter((member) => member.id === selfId || isPresent(member))
      .map((member) => ({
        ...member,
        waiting: cluster.isWaiting(member.id),
        isReachable: peers.isRunning(member.id),
        acceptsWrites: health.accepts(member.id, 'value'),
        hintsFullFor: hintsFullOn(member.id),
        featureLevelMax: peers.featureLevelMaxOf(member.id),
        answer: answers.get(member.id) ?? null
      })),
    quorumOf: requests.defaultQuorum,
    hasFallbacks: config.replication.sloppy && config.hints.enabled,
    dangers: [
      ...setupDangers(setup, targetOf(cluster.ring), (id) => answers.get(id)?.facts.processes),
      ...outgrownExpectedNodes(
        targetOf(cluster.ring),
        (id) => answers.get(id)?.facts.expectedNodes
      ),
      ...indispensablePlaces(targetOf(cluster.ring)),
      ...quotaFindings(requests.quotas.uses)
    ],
    shortage: requests.shortage(),
    pastChanges: pastChangesOf(cluster.metadata.layouts)
  })
}
