import type { ClusterSource } from '../../backup/create/cluster-source.ts'
import { Jobs } from '../../backup/jobs.ts'
import { LeafSource } from '../../backup/leaf-source.ts'
import type { NodeBackup } from '../../backup/node-backup.ts'
import type { Destination } from '../../backup/read/restore-backup.ts'
import { Schedule } from '../../backup/schedule.ts'
import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { replicaCount } from '../../ring/replication.ts'
import type { SourceRequest, SourceResponse } from '../peers/codec/frames.ts'
import { behindError } from '../replica/local-replica.ts'
import { changeBucket } from '../requests/change-bucket.ts'
import type { Node } from './node.ts'

type Parts = Omit<Node, 'overview' | 'backup'>

const readTimeoutMs = 60_000
const exchangeTimeoutMs = 5000
const timesRow = 'backup-times'

/** Connects backups and restores to the node. */
export function openBackup(node: Parts): NodeBackup {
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
    environment: node.environment ?? {},
    source: sourceOf(node, leaves),
    destination: destinationOf(node),
    courtesy: {
      giveWay: (sinceMs) => budget.giveWay(sinceMs),
      take: (bytes, signal) => budget.take(bytes, node.selfId, () => !signal.aborted)
    },
    onChange(job) {
      const { id, action, state, startedMs, target, reason, backup } = job
      const subject = `backup ${action} ${target}`
      const detail = state === 'done' ? (backup ?? '') : (reason ?? '')
      node.history.record({ kind: 'backup', id, subject, outcome: state, detail })
      if (action === 'create' && state === 'done') void schedule.record(Date.now() - startedMs)
    }
  })
  const schedule = openSchedule(node, jobs)
  return {
    leaves,
    jobs,
    schedule,
    start: () => schedule.start(),
    stop(): Promise<void> {
      schedule.close()
      return jobs.close()
    }
  }
}

function openSchedule(node: Parts, jobs: Jobs): Schedule {
  const { cluster, peers, store } = node
  const { target, keep, intervalMs, at, verify } = node.config.backup
  return new Schedule({
    ...node,
    plan: target === null ? null : { intervalMs, at },
    canRun: () => node.isReady && cluster.metadata.sealed,
    run: async () =>
      (await jobs.ended(jobs.create({ verify, ...(keep !== null && { keep }) }))).state === 'done',
    peers: () => cluster.others.map(({ id }) => id),
    async exchange(peer, times) {
      const body = { ...times, kind: 'tellBackupTimes' } as const
      const outcome = await peers.ask(peer, 'small', body, exchangeTimeoutMs)
      return outcome.kind === 'backupTimes' ? outcome : null
    },
    row: {
      read: () => store.readMeta(timesRow),
      write: async (content) => store.writeMeta(timesRow, content)
    }
  })
}

function sourceOf(node: Parts, leaves: LeafSource): ClusterSource {
  const { selfId, cluster, peers, requests, release } = node
  return {
    selfId,
    entryDigest: (...parts) => node.trees.entryDigest(...parts),
    ring: () => cluster.ring,
    isFar: (id) => id !== selfId && cluster.isFar(id),
    describe: () => ({
      release,
      cluster: clusterOf(node),
      buckets: [...cluster.metadata.buckets].flatMap(([name, { properties }]) =>
        properties === null ? [] : [{ name, properties }]
      )
    }),
    hintHolders: (partition) =>
      [...(requests.hintHoldersOf(partition) ?? [])]
        .filter(([replica]) => replica === selfId || peers.isUp(replica))
        .flatMap(([replica, holders]) => holders.map((holder) => [holder, replica] as const)),
    ask: (id, request) => (id === selfId ? leaves.answer(request, null) : ask(node, id, request)),
    async read(key, r) {
      const options = { r, sloppy: false, atLeast: null, timeoutMs: readTimeoutMs }
      return (await requests.reads.read(key, options)).versions
    }
  }
}

async function ask({ peers }: Parts, id: string, request: SourceRequest): Promise<SourceResponse> {
  if (!peers.isUp(id)) throw new AnnealError('not_ready', 'it is down')
  const outcome = await peers.ask(id, 'bulk', request, readTimeoutMs)
  const { kind } = outcome
  if (kind === 'leavesSummed' || kind === 'leavesRead' || kind === 'hintsListed') return outcome
  if (kind !== 'failure') throw new AnnealError('not_ready', 'it did not answer')
  throw new AnnealError(outcome.code === 'epoch' ? 'not_ready' : outcome.code, outcome.message)
}

function destinationOf(node: Parts): Destination {
  const { cluster } = node
  const { data } = node.requests
  return {
    cluster: () => clusterOf(node),
    nowMs: () => node.clock.now(),
    replicaCount: () => replicaCount(cluster.ring.replication),
    propertiesOf: (bucket) => cluster.metadata.buckets.get(bucket)?.properties ?? null,
    async setProperties(bucket, properties) {
      data.checkName('bucket', bucket)
      await changeBucket(node, bucket, properties)
    },
    has: async ({ bucket, key }) => (await data.get(bucket, key, {})).state === 'found',
    async set({ bucket, key, versions }, ifAbsent, r) {
      const siblings = versions.map(({ value, contentType, meta, expiresAtMs, timeMs }) => {
        return { value: value ?? noBytes, contentType, meta, expiresAtMs, timeMs }
      })
      const ifPresent = ifAbsent ? 'keep' : 'replace'
      return (await data.set(bucket, key, { siblings, ifPresent, r })).outcome === 'written'
    }
  }
}

function clusterOf({ config, cluster }: Parts) {
  return { name: config.cluster.name, ids: [...cluster.identity.ids] }
}
