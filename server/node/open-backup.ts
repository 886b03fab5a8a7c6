import { createHash } from 'node:crypto'
import type {
  ClusterSource,
  SourceRequest,
  SourceResponse
} from '../../backup/create/cluster-source.ts'
import { Jobs } from '../../backup/jobs.ts'
import type { KnownTargets } from '../../backup/known-targets.ts'
import { LeafSource } from '../../backup/leaf-source.ts'
import type { NodeBackup } from '../../backup/node-backup.ts'
import type { Destination } from '../../backup/read/destination.ts'
import { type BackupTimes, Schedule } from '../../backup/schedule.ts'
import { noBytes } from '../../core/bytes.ts'
import { AnnealError, notReady } from '../../core/errors.ts'
import { findById, idsOf } from '../../core/lists.ts'
import { type QuorumSpec, replicaCount } from '../../ring/replication.ts'
import { modeOf, storedBucket } from '../../storage/rows/stored-bucket.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { checkBucketLimits } from '../cluster/buckets/bucket-limits.ts'
import {
  type BucketProperties,
  changedRecord,
  validateBucketRecord
} from '../cluster/buckets/bucket-record.ts'
import { readSmallFile } from '../config/small-file.ts'
import { changeBucket } from '../data/change-bucket.ts'
import { spread } from '../peers/spread-records.ts'
import { survivorsOf } from '../quorum/write/set-siblings.ts'
import { checkSiblings } from '../quorum/write/value-limits.ts'
import { behindError } from '../replica/local-replica.ts'
import type { NodeParts } from './node.ts'

const readTimeoutMs = 60_000
const exchangeTimeoutMs = 5000

/** Connects backups and restores to the node. */
export function openNodeBackup(node: NodeParts): NodeBackup {
  const { config, replica, keeper, log } = node
  const { budget } = node.repair.governor
  const leaves = new LeafSource({
    ...node,
    budget,
    hints: node.handoff.store,
    async checkReadable(partition, asking) {
      if (!(await replica.standings.mayServeAfterStartup(partition, asking))) throw behindError()
      await keeper.ready(partition)
    }
  })
  const jobs: Jobs = new Jobs({
    log,
    settings: config.backup,
    environment: node.environment,
    readFile: (path) => readSmallFile(path, 'regular'),
    knownTargets: knownTargetsOf(node),
    source: sourceOf(node, leaves),
    destination: destinationOf(node),
    courtesy: {
      isBusy: () => budget.isBusy,
      giveWay: (sinceMs) => budget.giveWay(sinceMs),
      take: (bytes, signal) => budget.take(bytes, node.selfId, () => !signal.aborted)
    },
    onChange(job) {
      const { id, action, state, startedMs, target, reason, backup } = job
      const subject = `backup ${action} ${target}`
      const detail = state === 'done' ? (backup ?? '') : (reason ?? '')
      node.history.record({ kind: 'backup', id, subject, outcome: state, detail })
      if (action === 'create' && state === 'done')
        void schedule.record(node.clock.now() - startedMs)
    }
  })
  const schedule = openSchedule(node, jobs)
  return {
    leaves,
    jobs,
    schedule,

    stop(): Promise<void> {
      schedule.close()
      return jobs.close()
    }
  }
}

function openSchedule(node: NodeParts, jobs: Jobs): Schedule {
  const { cluster, peers } = node
  const { target, keep, intervalMs, at, verify } = node.config.backup
  return new Schedule({
    ...node,
    plan: target === null ? null : { intervalMs, at },
    canRun: () => node.lifecycle.isReady && node.clock.isAgreed,
    async run() {
      // The first attempt of an interval may save an incomplete backup of the readable keys. A retry must be complete.
      const hasSaved = jobs.all.some(
        (job) =>
          job.action === 'create' &&
          job.state === 'failed' &&
          job.backup !== null &&
          node.clock.now() - job.startedMs < intervalMs
      )
      const job = jobs.create({
        verify,
        allowIncomplete: !hasSaved,
        ...(keep !== null && { keep })
      })
      return (await jobs.ended(job)).state === 'done'
    },
    peers: () => idsOf(cluster.others),
    async ask(peer) {
      const outcome = await peers.ask(peer, 'small', { kind: 'askSchedule' }, exchangeTimeoutMs)
      return outcome.kind === 'scheduleState' ? outcome : null
    },
    times: backupTimesOf(node)
  })
}

/**
 * Stores the known targets in the history, which reaches every node and outlasts restarts. It has one entry for each
 * target.
 */
function knownTargetsOf({ history, clock }: NodeParts): KnownTargets {
  const idOf = (target: string) => createHash('sha256').update(target).digest('hex')
  return {
    get(target) {
      const id = idOf(target)
      const entry = findById(history.entries, id)
      return entry ? { backup: entry.detail, isEncrypted: entry.subject !== 'plain' } : null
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

function backupTimesOf(node: NodeParts): BackupTimes {
  const records = node.backupTimes
  const toAll = { until: 'all', timeoutMs: exchangeTimeoutMs } as const
  return {
    of: (series) =>
      [...records].flatMap(([key, { startedMs }]) => (key.startsWith(series) ? [startedMs] : [])),
    async set(series, startedMs) {
      const key = `${series}/${node.selfId}`
      const version = (records.get(key)?.version ?? 0) + 1
      await spread(node, [records.put(key, { version, startedMs: Math.floor(startedMs) })], toAll)
    },
    async refresh() {
      await spread(node, [], toAll)
    }
  }
}

function sourceOf(node: NodeParts, leaves: LeafSource): ClusterSource {
  const { selfId, cluster, peers, requests, release } = node
  return {
    selfId,
    entryDigest: (...parts) => node.trees.entryDigest(...parts),
    ring: () => cluster.ring,
    isFar: (id) => id !== selfId && cluster.isFar(id),
    catchUp: () => spread(node, [], { until: 'majority', timeoutMs: exchangeTimeoutMs }),
    describe: () => ({
      release,
      cluster: { name: node.config.cluster.name, id: cluster.id ?? '' },
      buckets: [...cluster.buckets].map(([name, { generation, properties }]) => ({
        name,
        generation,
        properties
      }))
    }),
    smallestWriteQuorum() {
      const specs = [
        node.config.replication.w,
        ...cluster.buckets.all.map(({ properties }) => properties.w)
      ]
      const counts = specs.map((w) => (w === 'one' ? 1 : w)).filter((w) => typeof w === 'number')
      return Math.min(...new Set(counts))
    },
    unreachableFallbacks: (partition) =>
      node.config.replication.sloppy
        ? cluster.ring.preferenceList(partition).filter((id) => id !== selfId && !peers.isUp(id))
        : [],
    hintHolders: (partition) =>
      [...requests.hintHoldersOf(partition)]
        .filter(([replica]) => peers.isRunning(replica))
        .flatMap(([replica, holders]) => holders.map((holder) => [holder, replica] as const)),
    ask: (id, request) => (id === selfId ? leaves.answer(request, null) : ask(node, id, request)),
    async read(key, r) {
      const options = { r, sloppy: false, atLeast: null, timeoutMs: readTimeoutMs }
      const isDropped = () => cluster.generations.isDropped(key.bucket)
      try {
        return isDropped() ? [] : (await requests.reads.read(key, options)).versions
      } catch (thrown) {
        if (isDropped()) return []
        throw thrown
      }
    }
  }
}

async function ask(
  { peers }: NodeParts,
  id: string,
  request: SourceRequest
): Promise<SourceResponse> {
  if (!peers.isUp(id)) throw notReady('it is down')
  const outcome = await peers.ask(id, 'bulk', request, readTimeoutMs)
  const { kind } = outcome
  if (kind === 'leavesSummed' || kind === 'leavesRead' || kind === 'hintsListed') return outcome
  if (kind !== 'failure') throw notReady('it did not answer')
  throw new AnnealError(outcome.code === 'epoch' ? 'not_ready' : outcome.code, outcome.message)
}

function destinationOf(node: NodeParts): Destination {
  const { cluster, config } = node
  const { data } = node.requests
  return {
    clusterId: () => cluster.id ?? '',
    nowMs: () => node.clock.now(),
    replicaCount: () => replicaCount(cluster.ring.replication),
    checkReady() {
      node.eras.checkTime()
      node.disk.checkRoom()
    },
    generationOf: (bucket) => cluster.generationOf(bucket).number,
    propertiesOf: (bucket) => cluster.propertiesOf(bucket),
    isConfigured(bucket) {
      const { properties, stamps } = cluster.bucketRecord(bucket)
      return properties.type !== 'siblings' || Object.keys(stamps).length > 0
    },
    hasKeys(bucket) {
      const options = { sloppy: false, timeoutMs: exchangeTimeoutMs }
      const ask = (r: QuorumSpec) =>
        data.listInCurrentGeneration(bucket, () =>
          node.requests.listings.hasLiveKey(data.checkBucket(bucket), { ...options, r })
        )
      // A change of the type looks as far, so it finds no key that this call has missed.
      return ask('all').catch(() => ask('quorum'))
    },
    prepareChange(bucket, saved) {
      // The validation below refuses what this cast lets through.
      const change = saved as Partial<BucketProperties>
      const record = changedRecord(cluster.bucketRecord(bucket), change, node.selfId)
      validateBucketRecord(bucket, record)
      checkBucketLimits(cluster.buckets, bucket, record)
      return () => changeBucket(node, bucket, change)
    },
    beginEra: (ballot, bucket) => node.eras.begin(ballot, bucket),
    async rehearse({ bucket, key, versions }, { type, w }) {
      const mode = modeOf({ bucket: storedBucket(bucket, { number: 0, type }) })
      data.checkName('key', key, type === 'consistent')
      checkSiblings(survivorsOf(siblingsOf(versions), mode, node.clock.now()), config.limits)
      // Only a bucket without keys gets another type.
      if (type !== cluster.propertiesOf(bucket).type) return false
      // A read from as many replicas as the write needs fails where the write would.
      await data.get(bucket, key, { r: (w ?? config.replication.w) as QuorumSpec })
      return (await data.get(bucket, key, {})).state === 'found'
    },
    async set({ bucket, key, versions }, { ifAbsent, read, type }) {
      const siblings = siblingsOf(versions)
      const ifPresent = ifAbsent ? 'keep' : 'replace'
      const r = read === 'all' ? read : undefined
      const request = { siblings, ifPresent, type, r, isKnownAbsent: read === 'none' } as const
      return (await data.set(bucket, key, { ...request, ignoresQuota: true })).outcome === 'written'
    }
  }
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
