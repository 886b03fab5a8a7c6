import { createHash } from 'node:crypto'
import type {
  ClusterSource,
  SourceRequest,
  SourceResponse
} from '../../backup/create/cluster-source.ts'
import { Envelope } from '../../backup/format/encryption.ts'
import type { SavedProperties } from '../../backup/format/manifest.ts'
import { Jobs } from '../../backup/jobs.ts'
import type { KnownTargets } from '../../backup/known-targets.ts'
import { LeafSource } from '../../backup/leaf-source.ts'
import type { NodeBackup } from '../../backup/node-backup.ts'
import type { BackedUpKey } from '../../backup/read/backup-reader.ts'
import type { Destination } from '../../backup/read/destination.ts'
import type { RestoreMembers } from '../../backup/read/shared-passes.ts'
import { SliceWorker, type SliceWorkerOptions } from '../../backup/read/slice-worker.ts'
import { type BackupTimes, Schedule } from '../../backup/schedule.ts'
import { ScheduledBackup } from '../../backup/scheduled-backup.ts'
import { backupFailed } from '../../backup/target/target.ts'
import { noBytes } from '../../core/bytes.ts'
import { AnnealError, notReady } from '../../core/errors.ts'
import { findById, idsOf } from '../../core/lists.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { names } from '../../core/wording.ts'
import type { Budget } from '../../repair/pacing/budget.ts'
import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import { majority } from '../../ring/quorum.ts'
import { type QuorumSpec, replicaCount } from '../../ring/replication.ts'
import { allPartitions } from '../../ring/ring.ts'
import { isDecidingQuorum } from '../../ring/table-quorums.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import { partitionRange, valuesOfRange } from '../../storage/rows/keys.ts'
import { type BucketType, modeOf, storedBucket } from '../../storage/rows/stored-bucket.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { checkBucketLimits } from '../cluster/buckets/bucket-limits.ts'
import {
  type BucketProperties,
  type BucketRecord,
  changedRecord,
  nextChange,
  validateBucketRecord,
  wasConfigured
} from '../cluster/buckets/bucket-record.ts'
import { type EncodedRecord, soleKey } from '../cluster/table/records.ts'
import { memoryBudget } from '../config/memory-budget.ts'
import { hostDirectoryOf } from '../config/processes.ts'
import { readSmallFile } from '../config/small-file.ts'
import { changeBucket } from '../data/change-bucket.ts'
import type { Requests } from '../data/open-requests.ts'
import type { Peers } from '../peers/peers.ts'
import { spread } from '../peers/spread-records.ts'
import { formatCopyFile } from '../process/directory-format.ts'
import { transferMs } from '../process/request-memory.ts'
import { ownRequest, RequestDeadline } from '../process/request-record.ts'
import { survivorsOf } from '../quorum/write/set-siblings.ts'
import { checkSiblings } from '../quorum/write/value-limits.ts'
import { behindError } from '../replica/local-replica.ts'
import type { History } from '../status/history/history.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { NodePorts } from './node-ports.ts'
import type { NodeNetwork } from './open-network.ts'
import type { Replica } from './open-replica.ts'
import type { NodeStorage } from './open-storage.ts'

interface BackupNeeds {
  readonly ports: Pick<
    NodePorts,
    | 'config'
    | 'timers'
    | 'random'
    | 'log'
    | 'environment'
    | 'release'
    | 'keys'
    | 'openTarget'
    | 'database'
  >
  readonly storage: NodeStorage
  readonly network: NodeNetwork
  readonly replica: Replica
  readonly hints: HintStore
  /** Backups share the budget of background repair. */
  readonly budget: Budget
  readonly foreground: Pick<ForegroundLatency, 'hasOwnClients'>
  readonly requests: Requests
  readonly history: History
  readonly lifecycle: Lifecycle
}

/** A manifest with an unknown property cannot be read, so a new property of buckets must not compile without its place there. */
type KnownToManifest<Properties> = {
  [Name in keyof Properties]: Name extends keyof SavedProperties
    ? Properties[Name]
    : 'add this property to propertiesSchema in backup/format/manifest.ts'
}

/** The known target with this name has no backups. It says that a node has had `backup.key`. */
const anyTarget = ''
const readTimeoutMs = 60_000
const exchangeTimeoutMs = 5000

/** Connects backups and restores to the node. */
export function openNodeBackup(needs: BackupNeeds): NodeBackup {
  const { replica, hints, budget, history } = needs
  const { timers, random, log } = needs.ports
  const { store, trees, keeper } = needs.storage
  const { selfId, cluster, clock } = needs.network
  const leaves = new LeafSource({
    selfId,
    clock,
    timers,
    random,
    store,
    trees,
    generations: cluster.generations,
    budget,
    hints,
    lockedBuckets: needs.storage.lockedBuckets,
    async checkReadable(partition, asking) {
      if (!(await replica.standings.mayServeAfterStartup(partition, asking))) throw behindError()
      await keeper.ready(partition)
    }
  })
  const parts = jobPartsOf(needs, leaves)
  const slices = new SliceWorker(parts)
  const jobs: Jobs = new Jobs({
    log,
    dataDirectory: hostDirectoryOf(needs.ports.config.node.data),
    dataMarker: formatCopyFile,
    settings: parts.settings,
    environment: parts.environment,
    readFile: parts.readFile,
    knownTargets: parts.knownTargets,
    ports: parts.ports,
    source: parts.source,
    destination: parts.destination,
    courtesy: {
      isBusy: () => budget.isBusy,
      giveWay: (sinceMs) => budget.routine.giveWay(sinceMs),
      take: parts.courtesy.take
    },
    members: restoreMembersOf(needs, slices),
    onChange(job) {
      const { id, action, state, startedMs, target, reason, backup } = job
      const subject = `backup ${action} ${target}`
      const detail = state === 'done' ? (backup ?? '') : (reason ?? '')
      history.record({ kind: 'backup', id, subject, outcome: state, detail })
      if (action === 'create' && state === 'done') void schedule.record(clock.now() - startedMs)
    }
  })
  const schedule = openSchedule(needs, jobs)
  // The other nodes must know of the key before its first backup, because this node may be down then.
  if (parts.settings.key !== null) {
    void needs.lifecycle.started.promise.then(() => {
      if (parts.knownTargets.get(anyTarget) === null)
        parts.knownTargets.set(anyTarget, { backup: '', isEncrypted: true })
    })
  }
  return {
    leaves,
    slices,
    jobs,
    schedule,

    async stop(): Promise<void> {
      schedule.close()
      await Promise.all([jobs.close(), slices.close()])
    }
  }
}

/** Returns what the slices of a restore work with. The other jobs share most of it. */
function jobPartsOf(needs: BackupNeeds, leaves: LeafSource): SliceWorkerOptions {
  const { budget, foreground, history } = needs
  const { config, timers, random, environment, keys, openTarget } = needs.ports
  const { selfId, clock } = needs.network
  return {
    settings: config.backup,
    environment,
    readFile: (path) => readSmallFile(path, 'regular'),
    knownTargets: knownTargetsOf(history, clock),
    source: sourceOf(needs, leaves),
    destination: destinationOf(needs),
    // The budget counts the writes of the other members' slices as clients, so the members would give way to each other.
    courtesy: {
      isBusy: () => foreground.hasOwnClients,
      giveWay: async (sinceMs) =>
        foreground.hasOwnClients ? budget.routine.giveWay(sinceMs) : sinceMs,
      take: (bytes, signal) => budget.take(bytes, selfId, () => !signal.aborted)
    },
    envelope: new Envelope(keys.restoreKey.toHex(), (length) => random.bytes(length)),
    ports: { clock, timers, random, openTarget }
  }
}

function restoreMembersOf({ ports, network }: BackupNeeds, own: SliceWorker): RestoreMembers {
  const { selfId, cluster, peers, health, clock, restoreLeases, restoreProgress } = network
  const links = { cluster, peers, timers: ports.timers }
  const exchange = async (...records: EncodedRecord[]) => {
    const terms = { until: isDecidingQuorum, timeoutMs: exchangeTimeoutMs }
    const { isEnough, unreached } = await spread(links, records, terms)
    if (isEnough) return
    const message = `a restore needs a majority of the nodes, and ${names(unreached)} did not answer; see \`anneal status\``
    throw new AnnealError('quorum_unavailable', message)
  }
  return {
    own,
    leases: {
      selfId,
      known: () => new Map(restoreLeases),
      fetch: () => exchange(),
      store: (node, record) => exchange(restoreLeases.put(node, record))
    },
    isFit: (id) => health.isWithinReach(id),
    outOfReach: () =>
      cluster.ring.memberIds.filter((id) => id !== selfId && !health.isWithinReach(id)),
    async ask(id, slice, untilMs) {
      // In this order, a pause between the two readings makes the peer's deadline earlier.
      const peerMs = peers.clockOf(id)
      const leftMs = Math.max(0, untilMs - clock.monotonic())
      const request = { kind: 'restoreSlice', ...slice, untilMs: peerMs + leftMs } as const
      const outcome = await peers.ask(id, 'bulk', request, leftMs)
      if (outcome.kind === 'sliceRestored') return outcome
      throw backupFailed(outcome.kind === 'failure' ? outcome.message : 'it did not answer')
    },
    progress: () => restoreProgress.get(soleKey) ?? null,
    saveProgress(progress) {
      const savedMs = Math.max(progress.savedMs, (restoreProgress.get(soleKey)?.savedMs ?? 0) + 1)
      return exchange(restoreProgress.put(soleKey, { ...progress, savedMs, isPacked: false }))
    }
  }
}

function openSchedule({ ports, network, requests, lifecycle }: BackupNeeds, jobs: Jobs): Schedule {
  const { config, timers, log } = ports
  const { selfId, cluster, peers, clock } = network
  const { target, intervalMs, at } = config.backup
  const hasKeys = async () =>
    (await requests.bucketSizes({ from: noBytes, to: null }, () => false)).sizes.size > 0
  const backup = new ScheduledBackup({ settings: config.backup, jobs, clock, log, hasKeys })
  network.restoreLeases.onChange(() => backup.giveWayToRestore())
  return new Schedule({
    selfId,
    clock,
    timers,
    log,
    plan: target === null ? null : { intervalMs, at },
    canRun: () => lifecycle.isReady && clock.isAgreed,
    run: () => backup.run(),
    peers: () => idsOf(cluster.others),
    async ask(peer) {
      const outcome = await peers.ask(peer, 'small', { kind: 'askSchedule' }, exchangeTimeoutMs)
      return outcome.kind === 'scheduleState' ? outcome : null
    },
    times: backupTimesOf(network, timers)
  })
}

/**
 * Stores the known targets in the history, which reaches every node and outlasts restarts. It has one entry for each
 * target.
 */
function knownTargetsOf(history: History, clock: Clock): KnownTargets {
  const idOf = (target: string) => createHash('sha256').update(target).digest('hex')
  const entryOf = (target: string) => findById(history.entries, idOf(target))
  return {
    get(target) {
      const entry = entryOf(target)
      return entry ? { backup: entry.detail, isEncrypted: entry.subject !== 'plain' } : null
    },
    expectsKey(target) {
      const own = entryOf(target)
      if (own?.subject === 'plain') return own.startedMs < (entryOf(anyTarget)?.startedMs ?? 0)
      return history.entries.some(
        ({ kind, subject }) => kind === 'backupTarget' && subject !== 'plain'
      )
    },
    set(target, { backup, isEncrypted }) {
      history.record({
        kind: 'backupTarget',
        id: idOf(target),
        subject: isEncrypted ? 'encrypted' : 'plain',
        outcome: 'done',
        detail: backup,
        startedMs: clock.now()
      })
    }
  }
}

/** Keeps the times of the backups in the gossiped table, so that every node knows when the next one is due. */
function backupTimesOf(network: NodeNetwork, timers: Timers): BackupTimes {
  const { selfId, cluster, peers, backupTimes: records } = network
  const links = { cluster, peers, timers }
  const toAll = { until: 'all', timeoutMs: exchangeTimeoutMs } as const
  return {
    of: (series) =>
      [...records].filter(([key]) => key.startsWith(series)).map(([, { startedMs }]) => startedMs),
    async set(series, startedMs) {
      const key = `${series}/${selfId}`
      const version = (records.get(key)?.version ?? 0) + 1
      await spread(links, [records.put(key, { version, startedMs: Math.floor(startedMs) })], toAll)
    },
    async refresh() {
      await spread(links, [], toAll)
    }
  }
}

/** Returns the cluster as a backup reads it. */
function sourceOf(
  { ports, storage, network, requests, budget }: BackupNeeds,
  leaves: LeafSource
): ClusterSource {
  const { config, timers, release } = ports
  const { selfId, cluster, peers } = network
  const links = { cluster, peers, timers }
  return {
    selfId,
    memoryBytes: memoryBudget(config.storage).totalBytes,
    entryDigest: (...parts) => storage.trees.entryDigest(...parts),
    ring: () => cluster.ring,
    estimateBytes: () => estimateBytes(ports, network),
    isFar: (id) => id !== selfId && cluster.isFar(id),
    catchUp: () => spread(links, [], { until: 'majority', timeoutMs: exchangeTimeoutMs }),
    describe: () => ({
      release,
      cluster: { name: config.cluster.name, id: cluster.id ?? '' },
      buckets: [...cluster.buckets].map(([name, { generation, properties }]) => ({
        name,
        generation,
        properties: properties satisfies KnownToManifest<BucketProperties>
      }))
    }),
    smallestWriteQuorum() {
      const specs = [
        config.replication.w,
        ...cluster.buckets.all.map(({ properties }) => properties.w)
      ]
      const counts = specs
        .map((w) => (w === 'one' || w === 'available' ? 1 : w))
        .filter((w) => typeof w === 'number')
      return Math.min(...new Set(counts))
    },
    unreachableFallbacks: (partition) =>
      config.replication.sloppy
        ? cluster.ring.preferenceList(partition).filter((id) => id !== selfId && !peers.isUp(id))
        : [],
    hintHolders: (partition) =>
      [...requests.hintHoldersOf(partition)]
        .filter(([replica]) => peers.isRunning(replica))
        .flatMap(([replica, holders]) => holders.map((holder) => [holder, replica] as const)),
    async ask(id, request) {
      if (id === selfId) return leaves.answer(request)
      const sinceMs = network.clock.monotonic()
      const response = await askPeer(peers, id, request)
      // The rows of all replicas pass through this node. Their cost is spread over gRPC, the pack and the target, so the wait stands for it.
      if (response.kind === 'leavesRead') await budget.routine.giveWay(sinceMs)
      return response
    },
    async readResolved(key) {
      const request = ownRequest(network.clock, readTimeoutMs)
      return (await requests.consistentKeys.getStable(key, request)).versions
    },
    async read(key, r) {
      const terms = { r, sloppy: false, atLeast: null }
      const request = ownRequest(network.clock, readTimeoutMs)
      const isDropped = () => cluster.generations.isDropped(key.bucket)
      try {
        return isDropped() ? [] : (await requests.reads.read(key, terms, request)).versions
      } catch (thrown) {
        if (isDropped()) return []
        throw thrown
      }
    }
  }
}

async function estimateBytes(
  { database: { levels } }: BackupNeeds['ports'],
  { selfId, cluster: { ring } }: NodeNetwork
): Promise<number> {
  const held = allPartitions(ring).filter((partition) => ring.holds(partition, selfId)).length
  if (levels === null || held === 0) return 0
  const rows = partitionRange(0, 1)
  const bytes = (await levels.sizeOf(rows)) + (await levels.sizeOf(valuesOfRange(rows)))
  return (bytes * ring.partitions) / held
}

async function askPeer(peers: Peers, id: string, request: SourceRequest): Promise<SourceResponse> {
  if (!peers.isUp(id)) throw notReady('it is down')
  const outcome = await peers.ask(id, 'bulk', request, readTimeoutMs)
  const { kind } = outcome
  if (kind === 'leavesSummed' || kind === 'leavesRead' || kind === 'hintsListed') return outcome
  if (kind !== 'failure') throw notReady('it did not answer')
  throw new AnnealError(outcome.code === 'epoch' ? 'not_ready' : outcome.code, outcome.message)
}

/** Returns the cluster as a restore writes to it. */
function destinationOf(needs: BackupNeeds): Destination {
  const { config } = needs.ports
  const { disk } = needs.storage
  const { cluster, clock, eras } = needs.network
  const { data } = needs.requests
  /** A restore writes to a majority, or to more replicas if the bucket asks for that. */
  const writeQuorum = (ofBucket: unknown): QuorumSpec => {
    const w = ofBucket ?? config.replication.w
    const isMore = typeof w === 'number' && w > majority(replicaCount(cluster.ring.replication))
    return isMore || w === 'all' || w === 'each_quorum' ? w : 'quorum'
  }
  return {
    clusterId: () => cluster.id ?? '',
    nowMs: () => clock.now(),
    replicaCount: () => replicaCount(cluster.ring.replication),
    checkReady() {
      eras.checkTime()
      disk.checkRoom()
    },
    generationOf: (bucket) => cluster.generationOf(bucket).number,
    generationMsOf: (bucket) => cluster.bucketRecord(bucket).horizonMs ?? 0,
    propertiesOf: (bucket) => cluster.propertiesOf(bucket),
    isConfigured: (bucket) => wasConfigured(cluster.bucketRecord(bucket)),
    hasKeys: (bucket) => hasKeys(needs.requests, bucket),
    prepareChange: (bucket, saved) => prepareChange(needs, bucket, saved),
    beginEra: (ballot, bucket) => eras.begin(ballot, bucket),
    checkLimits: (key, type) => checkLimits(needs, key, type),
    async rehearse({ bucket, key }, { type, w }) {
      // A restore changes the type only of a bucket without keys, so the key cannot be present.
      if (type !== cluster.propertiesOf(bucket).type) return false
      // A read from as many replicas as the write needs fails where the write would.
      await data.get(bucket, key, { r: writeQuorum(w), sloppy: false })
      return (await data.get(bucket, key, {})).state === 'found'
    },
    timeoutMsOf: ({ versions }) =>
      config.http.defaultTimeoutMs + transferMs(valueBytesOf(versions)),
    async set({ bucket, key, versions }, { ifAbsent, read, type, untilMs }) {
      const nowMs = clock.monotonic()
      const { outcome } = await data.set(bucket, key, {
        siblings: siblingsOf(versions),
        ifPresent: ifAbsent ? 'keep' : 'replace',
        type,
        isKnownAbsent: read === 'none',
        ignoresQuota: true,
        r: read === 'all' ? read : 'quorum',
        w: writeQuorum(cluster.propertiesOf(bucket).w),
        // A cut-off zone could otherwise go on writing to fallbacks of its own.
        sloppy: false,
        deadline: new RequestDeadline(
          clock,
          nowMs,
          Math.max(0, Math.floor(untilMs - nowMs)),
          'chosen'
        )
      })
      return outcome === 'written'
    }
  }
}

function checkLimits(
  { ports, network, requests: { data } }: BackupNeeds,
  { bucket, key, versions }: BackedUpKey,
  type: BucketType
): void {
  data.checkName('bucket', bucket)
  data.checkKeyName(key, type)
  const mode = modeOf({ bucket: storedBucket(bucket, { number: 0, type }) })
  checkSiblings(survivorsOf(siblingsOf(versions), mode, network.clock.now()), ports.config.limits)
}

function hasKeys({ data, listings }: Requests, bucket: string): Promise<boolean> {
  const ask = (r: QuorumSpec) =>
    data.listInCurrentGeneration(bucket, () =>
      listings.hasLiveKey(data.checkBucket(bucket), {
        sloppy: false,
        timeoutMs: exchangeTimeoutMs,
        r
      })
    )
  // A change of the bucket's type asks the same replicas, so it finds no key that this call has missed.
  return ask('all').catch(() => ask('quorum'))
}

/** Checks the properties that a backup has saved for a bucket, and returns the function that applies them. */
function prepareChange(
  { ports, storage, network, requests, lifecycle }: BackupNeeds,
  bucket: string,
  saved: object
): () => Promise<BucketRecord> {
  const { config, timers } = ports
  const { selfId, cluster, peers, clock } = network
  // The validation below refuses what this cast lets through.
  const change = saved as Partial<BucketProperties>
  const known = cluster.bucketRecord(bucket)
  const record = changedRecord(known, change, nextChange(known, selfId, 0))
  validateBucketRecord(bucket, record)
  checkBucketLimits(cluster.buckets, bucket, record)
  const coordinator = {
    selfId,
    cluster,
    peers,
    config,
    clock,
    timers,
    requests,
    lifecycle,
    disk: storage.disk
  }
  return () => changeBucket(coordinator, bucket, change)
}

function siblingsOf(versions: Versions) {
  return versions.map(({ value, contentType, meta, expiresAtMs, timeMs }) => ({
    value: value ?? noBytes,
    contentType,
    meta,
    expiresAtMs,
    timeMs
  }))
}
