/** Builds the interfaces of `server/api` from the parts of a node. The front ends see nothing else of it. */

import { notReady } from '../../core/errors.ts'
import { findById, sumOf } from '../../core/lists.ts'
import { deadlinesOf, withTimeLimit } from '../../core/waiting.ts'
import { summarizeHints } from '../../repair/hinted-handoff/hints-report.ts'
import { includesMember } from '../../ring/layout.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { replicaCount } from '../../ring/replication.ts'
import { allPartitions, targetOf } from '../../ring/ring.ts'
import { rowOverheadBytes } from '../../storage/leveldb/space-counters.ts'
import { BucketCatalog } from '../admin/bucket-catalog.ts'
import { CloneSource } from '../admin/clone-source.ts'
import { inspectKey } from '../admin/key-inspection.ts'
import { type ActionTargets, MemberActions } from '../admin/member-actions.ts'
import { repairAdmin } from '../admin/repair-admin.ts'
import { repairStatusReport } from '../admin/repair-report.ts'
import {
  clientRingOf,
  clusterFingerprint,
  describeTls,
  memberReports,
  ringReport,
  settingsReport,
  siblingMembersOf
} from '../admin/status-reports.ts'
import { storageReport } from '../admin/storage-report.ts'
import { TokenAdmin } from '../admin/token-admin.ts'
import { treesReport } from '../admin/trees-report.ts'
import { watermarkReport } from '../admin/watermark-report.ts'
import type { BackupsApi } from '../api/backups-api.ts'
import type { BucketsApi } from '../api/data-api.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { AdmissionApi, GatewayApi, StatisticsApi } from '../api/gateway-api.ts'
import type { HealthApi, HealthCheck, SupervisedApi } from '../api/health-api.ts'
import type { NodeApi } from '../api/node-api.ts'
import type { RepairApi, StorageApi, WatermarkReport } from '../api/repair-api.ts'
import type { LocalStatus, StatusApi } from '../api/status-api.ts'
import { hasAllBuckets } from '../cluster/access/permissions.ts'
import { isPresent } from '../cluster/cluster-state.ts'
import { dropAllButQuotas, dropBucket, ensureProperties } from '../data/change-bucket.ts'
import { listKeys } from '../data/list-keys.ts'
import { describeSlowness } from '../health/slowness.ts'
import { spread } from '../peers/spread-records.ts'
import { quorumSize } from '../quorum/quorum.ts'
import type { Node } from './node.ts'
import { refusalToClone } from './refusal-to-clone.ts'

/** A scrape waits this long for the disk. It then repeats the previous sizes, because a node whose disk hangs must still report that. */
const bucketSizesMs = 500

export function nodeApiOf(node: Node): NodeApi {
  const { clock, cluster, peers, config, keys, data } = node
  const targets = actionTargetsOf(node)
  return {
    keys: data,
    listKeys: (request, show) =>
      listKeys({ cluster, config, keys, data, listings: node.requests.listings }, request, show),
    buckets: bucketsOf(node),
    atomic: node.atomic,
    watches: node.watches,
    tokens: new TokenAdmin(node),
    health: healthOf(node),
    status: statusOf(node),
    founding: node.founding,
    membership: node.membership,
    memberActions: new MemberActions({ clock, cluster, peers, targets }),
    repair: targets.repair,
    quarantine: targets.quarantine,
    storage: storageOf(node),
    backups: targets.backups
  }
}

export function gatewayApiOf(node: Node): GatewayApi {
  return {
    environment: environmentOf(node),
    auditLog: node.auditLog,
    memory: node.memory,
    admission: admissionOf(node),
    statistics: statisticsOf(node)
  }
}

function admissionOf(node: Node): AdmissionApi {
  const { cluster, peers, health, clock, timers, lifecycle } = node
  const isFormerMember = () => {
    const { self } = cluster
    return self !== undefined && !isPresent(self)
  }
  let hasCaughtUp = false
  return {
    unreadiness: () => (lifecycle.servesData ? null : lifecycle.unreadiness || null),
    untilStarted: () => (cluster.id === null ? lifecycle.started.promise : null),
    findToken: (id) => cluster.tokens.get(id),
    tokenDoubt() {
      if (isFormerMember()) return 'former-member'
      if (peers.isolationReason !== null) return 'isolated'
      hasCaughtUp ||= knowsMissedTokens(node)
      return hasCaughtUp ? null : 'not-caught-up'
    },
    isFormerMember,
    wasPaused: () => peers.wasPaused,
    wasPausedSince: (sinceMs) => peers.wasPausedSince(sinceMs),
    stalledMsSince: (sinceMs) => health.stalledMsSince(sinceMs),
    knowsTime: () => clock.isAgreed,
    async fetchRecords(timeoutMs) {
      const reach = await spread({ cluster, peers, timers }, [], { until: 'majority', timeoutMs })
      return reach.isEnough
    }
  }
}

/**
 * Whether this node has learned what it missed while it was down. Otherwise a restart, or an old disk, would bring a
 * revoked token back for a moment. A node that reaches no peer trusts its disk, unless that was restored or salvaged.
 */
function knowsMissedTokens({ peers, cluster }: Node): boolean {
  if (peers.awaited.length > 0) return false
  const mustAsk = cluster.others.some(({ id }) => !cluster.standing.isWhole || peers.isUp(id))
  return cluster.table.hasCaughtUp || !mustAsk
}

function environmentOf({ id, release, config, clock, timers, random, log }: Node): NodeEnvironment {
  return { nodeId: id, release, config, clock, timers, random, log }
}

function statisticsOf({ metrics, overview, foreground, cluster }: Node): StatisticsApi {
  const { usage } = metrics
  return {
    registry: metrics.registry,
    exposeGauges: (read) => metrics.expose(read),
    countResponse: (operation, status) => metrics.countResponse(operation, status),
    countProblem: (code) => metrics.countProblem(code),
    countMinority: () => metrics.minorityAnswers.inc(),
    countBucketRequests: (bucket, count) =>
      usage.bucketRequests.add(bucket, count, cluster.buckets.get(bucket) !== undefined),
    countTokenRequests: (tokenName, count) => usage.tokenRequests.add(tokenName, count),
    countTokenRefusals: (tokenName, count) => usage.tokenRefusals.add(tokenName, count),
    countTokenBytes: (tokenName, bytes) => usage.tokenBytes.add(tokenName, bytes),
    observeLoad: (counts, durationMs) => overview.load.observe(counts, durationMs),
    countShed: () => overview.load.countShed(),
    observeForeground: (durationMs) => foreground.observe(durationMs),
    observeKey: (kind, bucket, key) => overview.hotKeys.observe(bucket, key, kind === 'read'),
    addSlowRequest: (record) => overview.slowRequests.add(record)
  }
}

function bucketsOf(node: Node): BucketsApi {
  const { cluster, peers, config, timers, requests, data } = node
  const catalog = new BucketCatalog({
    cluster,
    overview: node.overview,
    bucketSizes: (names, isLacking) => requests.bucketSizes(names, isLacking),
    fetchRecords: (timeoutMs) =>
      spread({ cluster, peers, timers }, [], { until: 'majority', timeoutMs })
  })
  return {
    checkName: (bucket) => data.checkName('bucket', bucket),
    describe: (bucket) => catalog.describe(bucket),
    list: (grant, limit, cursor) => catalog.list(grant, limit, cursor),
    async change(grant, bucket, change, onMinority) {
      const allowed = await requests.tenants.allowedChange(grant, bucket, change)
      return (await ensureProperties(node, bucket, allowed, onMinority)).properties
    },
    async drop(grant, bucket) {
      // Even the drop of a bucket that never existed leaves a record.
      await requests.tenants.checkNotNew(grant, bucket, config.http.defaultTimeoutMs)
      const drop = hasAllBuckets(grant) ? dropBucket : dropAllButQuotas
      await drop(node, bucket)
    }
  }
}

/** A slow node asks for no requests only while the others can do without it. Otherwise the load balancer could be left with none. */
function quorumChecksOf({ id, cluster, health, requests, lifecycle }: Node): HealthCheck[] {
  if (lifecycle.lacksRootToken)
    return [{ name: 'tokens', ok: false, detail: 'this node lacks the root token of its cluster' }]
  void health.checkIdleDisk()
  const isMember = cluster.self !== undefined && isPresent(cluster.self)
  const ok = isMember && requests.servesMostPartitions(health.isOperational)
  const detail = ok
    ? 'reachable'
    : 'this node is not a member, or most replicas are unreachable or have disks that hang'
  const quorum = { name: 'quorum', ok, detail }
  const slowness = health.slownessOf(id)
  if (slowness === null) return [quorum]
  const isNeeded = !slowness.hangs && !requests.servesMostPartitions(health.isWithinReach)
  return [
    quorum,
    {
      name: 'speed',
      ok: isNeeded,
      detail: `${describeSlowness(slowness)}${isNeeded ? ', but too few other nodes are faster' : ''}`
    }
  ]
}

function healthOf(node: Node): HealthApi {
  const { lifecycle, cluster, peers, health, requests, metrics, timers } = node
  return {
    started: lifecycle.started.promise,
    clusterId: () => cluster.id,
    ringEpoch: () => cluster.ring.epoch,
    readiness: () => lifecycle.readiness(),
    isStopping: () => lifecycle.isStopping,
    quorumChecks: () => quorumChecksOf(node),
    isCutOff: () => !requests.servesMostPartitions(peers.isRunning),
    async scrape() {
      void health.checkIdleDisk()
      const reading = requests.localBucketSizes().then((sizes) => {
        metrics.usage.sizes = sizes
      })
      await withTimeLimit(deadlinesOf(timers), bucketSizesMs, reading)
      return metrics.scrape()
    }
  }
}

export function supervisedApiOf({ id, cluster, lifecycle, membership }: Node): SupervisedApi {
  return {
    isInLayout() {
      const layouts = [...cluster.ring.inForce.slice(-1), targetOf(cluster.ring)]
      return layouts.every((layout) => includesMember(layout, id))
    },
    isRemoved: () => cluster.self?.state === 'removed',
    isDispensable: () => lifecycle.servesData && membership.driver.isDispensable,
    leaveTogether: (ids) => membership.driver.leaveTogether(ids)
  }
}

function statusOf(node: Node): StatusApi {
  const { id, cluster, peers, overview, history, repair, settings } = node
  return {
    local: () => localStatusOf(node),
    describeCluster: () => overview.collect(),
    announceStop(isAnnounced) {
      node.lifecycle.isAboutToStop = isAnnounced
      overview.forgetCollected()
    },
    load(seconds, stepSeconds, nodeOrHost) {
      const chosen = nodeOrHost === null ? null : new HostNames(cluster.members).idsOf(nodeOrHost)
      return overview.collectLoad(seconds, stepSeconds, chosen)
    },
    ring: () => ringReport(cluster.ring),
    clientRing: () => clientRingOf(cluster, node.health.slowNodes),
    settings: () => settingsReport(id, settings),
    replicaCount: () => replicaCount(cluster.ring.replication),
    quorumSize: (spec) => quorumSize(targetOf(cluster.ring), spec, cluster.regionOf(id)),
    clusterSize: () => ({ otherNodes: cluster.others.length, partitions: cluster.ring.partitions }),
    siblingMembers: () => siblingMembersOf(cluster),
    memberAddresses: () => cluster.members.map(({ http }) => http),
    fingerprint: () => `${clusterFingerprint(cluster, peers, history)} ${repair.service.isPaused}`
  }
}

function localStatusOf(node: Node): LocalStatus {
  const { id, cluster, peers, config, lifecycle, repair, clock } = node
  return {
    node: {
      id,
      version: node.release,
      state: lifecycle.state,
      reason: lifecycle.unreadiness || null,
      uptimeSeconds: Math.floor(lifecycle.uptimeMs / 1000),
      behind: node.replica.standings.partitionsBehind,
      diskFull: node.disk.refusal('value')?.message ?? null,
      tls: describeTls(node.tls)
    },
    cluster: {
      name: config.cluster.name,
      id: cluster.id,
      epoch: cluster.ring.epoch,
      partitions: cluster.ring.partitions,
      members: memberReports(id, cluster, peers),
      refused: peers.refusals,
      strangers: peers.foreignRefusals,
      shortage: node.requests.shortage()
    },
    hints: summarizeHints(node.handoff.store),
    repair: repairStatusReport(repair.service, repair.governor, clock.now())
  }
}

/** Returns the parts on which an operator's action works, whether this node or a peer has taken the call. */
export function actionTargetsOf(node: Node): ActionTargets {
  const { id, config, quarantine, overview, lifecycle } = node
  return {
    selfId: id,
    backupSettings: config.backup,
    repair: repairOf(node),
    quarantine,
    backups: backupsOf(node),
    slowRequests: () => overview.slowRequests.recent,
    isReady: () => lifecycle.isReady
  }
}

function repairOf(node: Node): RepairApi {
  const { clock, repair, handoff } = node
  const rowCount = () => sumOf(allPartitions(node), (partition) => node.trees.keysIn(partition))
  return repairAdmin({
    keyLog: node.keyLog,
    selfId: node.id,
    meanRowBytes: () =>
      Math.max(0, node.space.liveBytes / Math.max(1, rowCount()) - rowOverheadBytes),
    clock,
    service: repair.service,
    governor: repair.governor,
    hintStore: handoff.store,
    hintDelivery: handoff.delivery,
    watermarkReport: () => watermarkReportOf(node)
  })
}

export function watermarkReportOf({
  trees,
  isReplica,
  cluster,
  replica,
  repair
}: Node): WatermarkReport {
  return watermarkReport({
    trees,
    isReplica,
    memberIds: cluster.ring.memberIds,
    lag: replica.watermarks.lag,
    watermarkAges: replica.watermarkAges,
    standings: replica.standings,
    ballotCatchUps: repair.ballots.catchUps
  })
}

function storageOf(node: Node): StorageApi {
  const { data, requests, trees, keeper, isReplica, reclaim } = node
  const cloneSource = new CloneSource(node, (receiverId) => refusalToClone(node, receiverId))
  return {
    inspectKey: (bucket, name, asked) => inspectKey(node, data.checkKey(bucket, name), asked),
    async repairKey(bucket, name) {
      const key = data.checkKey(bucket, name)
      await requests.reads.repairKey(key)
      return inspectKey(node, key, 'all')
    },
    trees: ({ verify }) => treesReport({ trees, keeper, isReplica }, verify),
    compaction: () => ({ ...reclaim.requested, storage: storageReport(node) }),
    requestCompaction: () => reclaim.request(),
    cloneRound: (request) => cloneSource.round(request)
  }
}

/** A job that reads or writes keys starts only on a ready node. */
function backupsOf({ backup: { jobs }, lifecycle, data }: Node): BackupsApi {
  const checkReady = () => {
    if (lifecycle.isReady) return
    throw notReady(`this node is not ready (${lifecycle.unreadiness || 'stopping'})`)
  }
  return {
    create(request) {
      checkReady()
      return jobs.create(request).status()
    },
    verify: (request) => jobs.verify(request).status(),
    restore(request) {
      if (request.into !== undefined) data.checkName('bucket', request.into)
      checkReady()
      return jobs.restore(request).status()
    },
    list: (request) => jobs.list(request),
    recentJobs: () => jobs.all.map((job) => job.status()),
    describeJob: (id) => jobs.get(id).status(),
    cancelJob: (id) => findById(jobs.all, id)?.cancel('it was cancelled')
  }
}
