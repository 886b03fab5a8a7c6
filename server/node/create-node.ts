import { toHex } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { type ClusterKeys, deriveKeys } from '../../core/secrets.ts'
import { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import { WorkShare } from '../../repair/pacing/work-share.ts'
import { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import { WatermarkAges } from '../../repair/tombstones/watermark-ages.ts'
import type { Member } from '../../ring/cluster-metadata.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { CoordinateRules } from '../../storage/versions/apply-write.ts'
import { readCluster, writeCluster } from '../cluster/cluster-rows.ts'
import { ClusterState } from '../cluster/cluster-state.ts'
import { type DataPlace, recognizeCopy } from '../cluster/copied-directory.ts'
import { objectBytesOf } from '../config/object-bytes.ts'
import { replicasSetting, replicationOf } from '../config/replicas-setting.ts'
import type { Config } from '../config/schema.ts'
import { Peers } from '../peers/peers.ts'
import { spokenVersions } from '../peers/protocol-versions.ts'
import type { NodeCondition } from '../peers/wire/frames.ts'
import { IngestService } from '../replica/ingest-service.ts'
import { LocalReplica } from '../replica/local-replica.ts'
import { contextEntriesFor } from '../requests/context-token.ts'
import { type CoordinatorContext, replicasOf } from '../requests/coordinator-context.ts'
import { DataService } from '../requests/data-service.ts'
import { KeyInspection } from '../requests/key-inspection.ts'
import { KeyRepair } from '../requests/key-repair.ts'
import { KeyScan } from '../requests/list/key-scan.ts'
import { memberShortage } from '../requests/member-shortage.ts'
import { ReadCoordinator } from '../requests/read/read-coordinator.ts'
import { createReadRepair } from '../requests/read/repair-by-push.ts'
import { ResurrectionCheck } from '../requests/read/resurrection-check.ts'
import { WriteCoordinator } from '../requests/write/write-coordinator.ts'
import { describeHealingMetrics } from './metrics/healing-metrics.ts'
import { describeGauges } from './metrics/node-gauges.ts'
import { NodeMetrics } from './metrics/node-metrics.ts'
import { describeRepairMetrics } from './metrics/repair-metrics.ts'
import { Node, type NodePorts } from './node.ts'
import { createNodePacer } from './node-pacer.ts'
import { createHintedHandoff, type HintedHandoff } from './open-hints.ts'
import { openIngest } from './open-ingest.ts'
import { NodeRepair } from './open-repair.ts'
import { type NodeStorage, openNodeStorage } from './open-storage.ts'
import { PeerService } from './peer-service.ts'
import { QuarantineDesk } from './quarantine-admin.ts'
import { createReportGossip } from './report-requests.ts'
import { surveyOf } from './survey.ts'

const processBytes = 16
const percentilesShown = [50, 95, 99]
const lookEveryMsMin = 1000
const lookEveryMsMax = 10_000
const fromAll = { r: 'all', sloppy: false, atLeast: null } as const

/**
 * Opens the storage and listens for peers; `start` then lets it join.
 *
 * Errors: AnnealError where the data directory belongs to another node or cluster, or an address is taken; what the
 * database throws where its files cannot be read. Nothing works on the database then; the caller closes it.
 */
export async function createNode(ports: NodePorts): Promise<Node> {
  const { config } = ports
  const early = new PriorityMarks()
  const metrics = new NodeMetrics()
  const keys = deriveKeys(config.cluster.name, config.cluster.secret ?? '')
  const storage = await openNodeStorage(ports, { metrics, keys, early })
  try {
    return await assemble(ports, { early, metrics, keys, storage })
  } catch (thrown) {
    await storage.close()
    throw thrown
  }
}

interface OpenedParts {
  readonly early: PriorityMarks
  readonly metrics: NodeMetrics
  readonly keys: ClusterKeys
  readonly storage: NodeStorage
}

async function assemble(
  ports: NodePorts,
  { early, metrics, keys, storage }: OpenedParts
): Promise<Node> {
  const { clock, timers, random, transport, log, config } = ports
  const { node: own, replication: replicas, limits } = config
  const objectBytesMax = objectBytesOf(limits)
  const { partitions, heartbeatMs } = config.cluster
  // Who says seldom that he is up need not look more often what there is to do.
  const lookEveryMs = Math.min(Math.max(heartbeatMs, lookEveryMsMin), lookEveryMsMax)
  // Peers may ask before this node is put together.
  let node: Node | null = null
  const { disk, store, trees, keeper, writesRefused } = storage
  const foreground = new ForegroundLatency(clock)
  const pacer = createNodePacer(
    ports,
    storage,
    foreground,
    () => arriving.watermarks.isBehindAnywhere || peers.isAnyBehind
  )
  const share = new WorkShare({
    clock,
    timers,
    requestsPerSecond: () => foreground.requestsPerSecond
  })
  const replication = replicationOf(replicas)

  const self = describeSelf(config)
  const process = random.bytes(processBytes)
  const cluster = new ClusterState(
    {
      self,
      newId: toHex(process),
      ring: { partitions, replication },
      log,
      // Where the store has failed already that, too, is a rejection: this may be called for what a peer sent.
      persist: async (change) => writeCluster(store, change),
      onChange: () => {
        peers.clusterChanged()
        arriving.watermarks.ringChanged()
      }
    },
    await recognizeCopy(store, await readCluster(store), placeOf(ports), log)
  )
  const modeOf = ({ bucket }: ObjectKey) => cluster.conflictModeOf(bucket)
  const watermarkAges = new WatermarkAges(clock)
  const arriving = await openIngest({
    selfId: own.id,
    store,
    clock,
    timers,
    log,
    ring: () => cluster.ring,
    peers: {
      isUp: (id) => peers.isUp(id),
      request: (...request) => peers.request(...request)
    },
    isReachable: (id) => peers.isUp(id) || peers.awaited.includes(id),
    modeOf,
    graceMs: config.tombstones.graceMs,
    checkRows: (key) => keeper.check(key),
    onLevel: (partition) => trees.confirm(partition),
    onWatermarks: (partitions) => watermarkAges.rose(partitions)
  })
  const budget = (bytes: number, peer: string, isWanted?: () => boolean): Promise<void> =>
    pacer.pass(bytes, cluster.isFar(peer), isWanted)
  const handoff: HintedHandoff = await createHintedHandoff({
    selfId: own.id,
    partitions,
    store,
    clock,
    timers,
    random,
    lookEveryMs,
    log,
    settings: config.hints,
    modeOf,
    beforeWrite: () => cluster.seal(),
    accepts: (kind) => writesRefused(kind) === null,
    onRangeMissed: (partition, target) => early.missed(partition, target),
    onUnreadable: (thrown) => storage.fail(AnnealError.from(thrown)),
    followDamage: storage.onSystemRowDamage,
    budget,
    share,
    rateLeft: () => pacer.rateLeft,
    parts: () => ({ cluster, peers, local })
  })
  const { ingest, watermarks } = arriving
  const condition = (): NodeCondition => ({
    acceptsWrites: writesRefused('value') === null,
    fullDisk: disk?.full ?? null,
    behind: watermarks.isBehindAnywhere,
    hints: handoff.store.targets.map((target) => ({
      target,
      count: handoff.store.countFor(target),
      places: handoff.store.places.encode(target)
    })),
    stopping: node?.isStopping === true
  })
  const local = new LocalReplica({
    store,
    ingest,
    modeOf,
    beforeWrite: () => cluster.seal()
  })
  const peers: Peers = new Peers(
    {
      self: {
        ...spokenVersions,
        clusterName: config.cluster.name,
        partitions,
        replicas: replicasSetting(config.replication),
        nodeId: own.id,
        release: ports.release,
        process,
        peerAddress: self.peer
      },
      listenAddress: own.peer,
      seeds: config.seeds,
      heartbeatMs,
      transport,
      clock,
      timers,
      random,
      log,
      keys,
      handle: (request, origin, respond) => service.handle(request, origin, respond),
      onUp: (id) => {
        void reports.exchangeWith(id)
        repair.service.cameUp(id)
      },
      condition
    },
    cluster
  )
  const context: CoordinatorContext = {
    selfId: own.id,
    region: own.region ?? '',
    replication,
    cluster,
    peers,
    local,
    hints: handoff.local,
    hintStore: handoff.store,
    elsewhere: handoff.elsewhere,
    clock,
    timers,
    random,
    accepts: (kind) => writesRefused(kind) === null,
    fullDisk: () => disk?.full ?? null
  }
  const resurrections = new ResurrectionCheck({
    ...arriving,
    selfId: own.id,
    partitions,
    replicasOf: (key) => replicasOf(context, key)
  })
  const reads = new ReadCoordinator({
    context,
    resurrections,
    repair: createReadRepair(context, metrics),
    policy: config.readRepair,
    onSpeculation: () => metrics.speculations.inc(),
    onStale: (count) => metrics.staleReplicas.inc(count)
  })
  const contextEntries = () => contextEntriesFor(peers.commonVersion, ports.contextEntriesMax)
  const rulesOf = (key: ObjectKey): CoordinateRules => ({
    mode: modeOf(key),
    siblingsMax: limits.maxSiblings,
    contextEntriesMax: contextEntries(),
    objectBytesMax,
    nowMs: clock.now(),
    expiryMs: () => arriving.expiryMsOf(key)
  })
  const writes = new WriteCoordinator(context, rulesOf, reads)
  const quarantine = new QuarantineDesk({
    nodeId: own.id,
    quarantine: arriving.quarantine,
    reads,
    writes,
    modeOf,
    clock,
    expiryMsOf: arriving.expiryMsOf,
    w: config.replication.w,
    timeoutMs: config.http.defaultTimeoutMs,
    disk
  })
  const walk = new KeyScan(context, store, reads)
  const reports = createReportGossip({
    selfId: own.id,
    cluster,
    store,
    peers,
    ...arriving,
    hinted: (incarnations) => handoff.store.ownDotsByPartition(incarnations),
    elsewhere: handoff.elsewhere,
    timers,
    random,
    lookEveryMs
  })
  const arrivals = new IngestService({ local, ingest, reports })
  const repair = new NodeRepair({
    config,
    clock,
    timers,
    random,
    lookEveryMs,
    log,
    store,
    trees,
    keeper,
    cluster,
    peers,
    local,
    arriving,
    reports,
    handoff,
    pacer,
    budget,
    share,
    modeOf,
    writesRefused,
    disk,
    readFromAll: (key) => reads.read(key, { ...fromAll, timeoutMs: config.http.defaultTimeoutMs })
  })
  early.connect({ service: repair.service, watermarks: arriving.watermarks })
  const service = new PeerService({
    arrivals,
    exchanges: repair.answered,
    cluster,
    local,
    hints: handoff.local,
    hintStore: handoff.store,
    writes,
    walk,
    log,
    writesRefused,
    condition,
    onCondition: (id, told) => peers.hear(id, told),
    metrics,
    foreground,
    clock,
    isReady: () => node?.isReady === true,
    survey: () => surveyOf(node)
  })
  const data = new DataService({
    cluster,
    reads,
    writes,
    keys,
    clock,
    contextEntries,
    expiryMsOf: arriving.expiryMsOf,
    limits,
    defaults: { ...config.replication, timeoutMs: config.http.defaultTimeoutMs }
  })
  const inspection = new KeyInspection(context)
  const keyRepair = new KeyRepair({ context, resurrections, metrics })
  describeGauges(metrics, { store, peers, cluster, disk })
  describeRepairMetrics(metrics, { ...repair, nowMs: () => clock.now() })
  describeHealingMetrics(metrics, { repair, handoff, arriving, watermarkAges, cluster })
  // No histogram: recent answers weigh more, so its counts would go down, which Prometheus takes for a restart.
  metrics.labelledGauge(
    'anneal_peer_read_latency_seconds',
    'How long other replicas take to answer a read, the recent answers before all; by percentile',
    'percentile',
    () =>
      percentilesShown.map(
        (p) => [String(p), reads.remoteLatency.percentileMs(p / 100) / 1000] as const
      )
  )
  await peers.listen()
  node = new Node({
    ports,
    store,
    cluster,
    peers,
    data,
    walk,
    inspection,
    keyRepair,
    watermarkAges,
    disk,
    metrics,
    arriving,
    quarantine,
    reports,
    handoff,
    repair,
    foreground,
    failure: storage.failure,
    shortage: () => memberShortage(context, replicas)
  })
  return node
}

function describeSelf({
  node,
  replication
}: Config): Omit<Member, 'version' | 'state' | 'joinedAt' | 'removedAt'> {
  return {
    id: node.id,
    http: node.advertiseHttp ?? node.http,
    peer: node.advertisePeer ?? node.peer,
    zone: node.zone ?? '',
    region: node.region ?? (replication.regions === null ? '' : 'default'),
    weight: node.weight
  }
}

function placeOf({ config, directoryMark: mark }: NodePorts): DataPlace {
  const { movedFrom, copiedFrom } = config.node
  const { id: nodeId, peer: peerAddress } = describeSelf(config)
  return { nodeId, mark, peerAddress, movedFrom, copiedFrom }
}
