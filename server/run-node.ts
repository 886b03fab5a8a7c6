import { flushCompileCache } from 'node:module'
import { setTimeout } from 'node:timers/promises'
import type { Metric } from 'prom-client'
import { openTarget } from '../backup/target/open-target.ts'
import { AnnealError } from '../core/errors.ts'
import { featureLevelProblem } from '../core/feature-level.ts'
import { contextEntriesMax, receiptWindowMs } from '../core/limits.ts'
import type { Log } from '../core/ports.ts'
import { registerSecret } from '../core/redaction.ts'
import { type ClusterKeys, deriveKeys } from '../core/secrets.ts'
import { cleanSecret } from '../core/typed-text.ts'
import type { DatabaseDirectory } from '../storage/leveldb/database-directory.ts'
import { diskSizeOf } from '../storage/leveldb/files/disk-space.ts'
import {
  type LevelOptions,
  levelOptionsWithin,
  staggerFlushes
} from '../storage/leveldb/level-options.ts'
import { runWithDatabase } from '../storage/leveldb/run-with-database.ts'
import { areFilesDamaged, hasMetFullDisk } from '../storage/rows/damage.ts'
import type { OpenedStorage } from '../storage/values/open-values.ts'
import { featureLevelMaxOf } from './cluster/feature-level.ts'
import { followReplication } from './cluster/follow-replication.ts'
import { bufferSlabBytes, memoryBudget } from './config/memory-budget.ts'
import { processCount, reachable } from './config/processes.ts'
import type { Config } from './config/schema.ts'
import { Gateway } from './gateway/gateway.ts'
import { type ExtraRoutes, type HttpServer, startHttpServer } from './http/http-server.ts'
import { createNode } from './node/create-node.ts'
import { keepSecured } from './node/keep-secured.ts'
import { beginDrain, type Node, startNode, stopNode } from './node/node.ts'
import { gatewayApiOf, nodeApiOf, supervisedApiOf } from './node/node-api.ts'
import type { NodePorts } from './node/node-ports.ts'
import { redisApiOf } from './node/redis-api.ts'
import { logStartup } from './node/startup-log.ts'
import { createGrpcTransport } from './peers/grpc/transport.ts'
import { withAnyPorts } from './process/any-port.ts'
import { claimDirectory, markFeatureLevel } from './process/directory-format.ts'
import { lockDirectory } from './process/directory-lock.ts'
import { checkProtections } from './process/directory-protections.ts'
import { reserveBytesMin } from './process/disk-watch.ts'
import { LiveSettings } from './process/live-settings.ts'
import { createLog, rateLimitedLog } from './process/log.ts'
import { linkOfThread, type NodeStart } from './process/node-thread.ts'
import { clientsShare, connectionsWithin, tablesShare } from './process/open-file-limit.ts'
import type { OpenTelemetry } from './process/open-telemetry.ts'
import { descriptors } from './process/output.ts'
import { packageVersion } from './process/package-root.ts'
import { createProcessMetrics, watchEventLoop } from './process/process-metrics.ts'
import { readAheadOf } from './process/read-ahead.ts'
import { handleSignals } from './process/signals.ts'
import type { SupervisorLink } from './process/supervisor-link.ts'
import {
  processCpuMs,
  systemBoot,
  systemClock,
  systemRandom,
  systemTimers
} from './process/system-ports.ts'
import { openTracing } from './process/tracing.ts'
import { usageProbe } from './process/usage.ts'
import { collectionCache } from './redis/commands/collection-cache.ts'
import { redisChanges } from './redis/commands/command-list.ts'
import { RedisListener } from './redis/redis-listener.ts'
import { SupervisedNode } from './supervisor/supervised-node.ts'
import { openTls, reloadTls } from './tls/node-tls.ts'

/** Compactions may need this share of the space that is free at the start. */
const workingShare = 0.1
/**
 * The bytes of the memory budget that count for each client connection. An idle connection needs a tenth of them. A
 * connection with the longest headers and a small body needs a third.
 */
const budgetPerConnection = 128 * 1024
const eventLinesPerMinute = 60
/** The share of the drain time in which load balancers can notice that the node is not ready. */
const noticeShare = 0.1

/** The parts that survive when the node reopens its database. */
interface ProcessParts
  extends Pick<
    NodePorts,
    'log' | 'auditLog' | 'keys' | 'tls' | 'directoryMark' | 'usage' | 'eventLoopDelayMs'
  > {
  readonly stopping: AbortController
  readonly settings: LiveSettings
  /** Null if the node runs alone. */
  readonly supervisor: SupervisorLink | null
  readonly processMetrics: readonly Metric[]
  readonly extraRoutes: ExtraRoutes
  readonly tracer: OpenTelemetry | null
}

/**
 * Runs one node until SIGTERM, SIGINT or a failure.
 *
 * Errors: AnnealError or ConfigError if the data directory, an address or a setting prevents the start.
 */
export async function runNode(start: NodeStart, extraRoutes: ExtraRoutes): Promise<void> {
  const { config } = start
  Buffer.poolSize = bufferSlabBytes
  collectionCache.bytesMax = memoryBudget(config.storage).collectionCacheBytes
  registerSecrets(config)
  loadSourceMap()
  const { id, data } = config.node
  const supervisor = linkOfThread()
  const descriptor = supervisor ? descriptors.supervisedLog : descriptors.log
  const lines = createLog({ ...start.settings.log, node: id, descriptor })
  const log = rateLimitedLog(lines, systemClock, eventLinesPerMinute)
  const tls = await openTls(config, log)
  const settings = new LiveSettings(config, lines, start.settings)
  const stopping = handleSignals(
    log,
    () => reloadTls(tls),
    (reloaded) => settings.reload(reloaded)
  )
  const tracer = await openTracing(config, log)
  await claimDirectory(data, featureLevelMaxOf(config))
  await checkProtections(config)
  await using held = new AsyncDisposableStack()
  held.defer(() => tracer?.close())
  const lock = held.use(await lockDirectory(data))
  const parts: ProcessParts = {
    stopping,
    settings,
    supervisor,
    processMetrics: createProcessMetrics(),
    extraRoutes,
    log,
    auditLog: lines,
    keys: await clusterKeys(config, log),
    tls,
    directoryMark: lock.mark,
    usage: usageProbe(data),
    tracer,
    eventLoopDelayMs: watchEventLoop()
  }
  const readAhead = await readAheadOf(data)
  if (readAhead?.isLarge)
    log.info({ reason: readAhead.advice }, `the read-ahead of ${readAhead.device} is large`)
  const database = {
    data,
    level: await levelOptionsFor(config, log),
    log,
    signal: stopping.signal
  }
  await runWithDatabase(database, async (opened, files, onServing) =>
    serve(await resolveAddresses(config), opened, files, parts, onServing)
  )
}

/** Serves from one opened database. Resolves with null after a stop, or with the error for which it must be reopened. */
async function serve(
  config: Config,
  opened: OpenedStorage,
  files: DatabaseDirectory,
  parts: ProcessParts,
  onServing: () => void
): Promise<AnnealError | null> {
  const { stopping, supervisor, processMetrics, extraRoutes, log } = parts
  const ended = Promise.withResolvers<AnnealError | null>()
  const end = () => ended.resolve(null)
  stopping.signal.addEventListener('abort', end)
  if (stopping.signal.aborted) end()
  const onFailure = failureHandler(parts, ended.resolve)
  const clonedFrom = await files.readClonedFrom()
  const node = await createNode({ ...portsOf(config, opened, parts, onFailure), clonedFrom })
  parts.settings.onReload = () => node.repair.governor.applyLimits()
  followFeatureLevel(node, opened.values, onFailure)
  if (files.isRefilling) node.founding.noteSetAside()
  const stopFollowing = followReplication(node.cluster, config.node.id, files, log)
  for (const metric of processMetrics) node.metrics.registry.registerMetric(metric)
  const api = nodeApiOf(node)
  const gatewayApi = gatewayApiOf(node)
  let http: HttpServer
  let redis: RedisListener
  try {
    const gateway = new Gateway(gatewayApi, connectionsMax(config), parts.tracer)
    gateway.authenticator.openness = await keepSecured(node)
    http = await startHttpServer(api, gateway, { tls: parts.tls.http, supervisor, extraRoutes })
    redis = new RedisListener(redisApiOf(node), gateway)
    if (supervisor === null) await redis.listen()
    await startNode(node)
  } catch (thrown) {
    await stopNode(node).finally(stopFollowing)
    throw thrown
  }
  const shared = [http.sharedPort, redis.port].filter((port) => port !== null)
  const supervised =
    supervisor === null
      ? null
      : new SupervisedNode(
          gatewayApi.environment,
          api.health,
          supervisedApiOf(node),
          supervisor,
          shared
        )
  logServing(log, config, http.address)
  onServing()
  // Node.js writes its compile cache at exit, which a killed process never reaches.
  flushCompileCache()
  logStartup(node)
  const failure = await ended.promise
  stopping.signal.removeEventListener('abort', end)
  await drainAndStop(node, [http, redis], supervised).finally(stopFollowing)
  log.info({}, 'stopped')
  return stopping.signal.aborted ? null : failure
}

/** Returns the function that a failure of the node calls. It has the database reopened if that can help, and else stops the process. */
function failureHandler(
  { log, stopping }: ProcessParts,
  reopen: (error: AnnealError) => void
): NodePorts['onFailure'] {
  return (error) => {
    if (areFilesDamaged(error)) return reopen(error)
    if (hasMetFullDisk(error)) {
      log.warn({ reason: error.message }, 'the disk was full: reopening the database')
      return reopen(error)
    }
    log.error({ reason: error.message }, 'stopping after a failure')
    process.exitCode = 1
    stopping.abort('failure')
  }
}

function logServing(log: Log, { node, redis }: Config, http: string): void {
  const { peer, data } = node
  const addresses = redis.listen === null ? { http, peer } : { http, peer, redis: redis.listen }
  log.info({ ...addresses, data, release: packageVersion }, 'serving')
}

/**
 * Marks the data directory with the cluster's feature level, now and whenever the level rises. Stops the node if its release
 * does not support the level. That happens only if the directory has lost its mark, or the node joined while the level rose.
 */
function followFeatureLevel(
  { cluster, config, log }: Pick<Node, 'cluster' | 'config' | 'log'>,
  values: OpenedStorage['values'],
  onFailure: NodePorts['onFailure']
): void {
  const follow = () => {
    const level = cluster.featureLevel
    markFeatureLevel(config.node.data, level).then(
      () => values.followFeatureLevel(level),
      (error: unknown) =>
        log.warn({ error }, 'cannot record the feature level in the data directory')
    )
    const problem = featureLevelProblem('this node', featureLevelMaxOf(config), level)
    if (problem !== null) onFailure(new AnnealError('internal', problem))
  }
  cluster.featureLevels.onChange(follow)
  follow()
}

/** Returns the ports of a node that runs on the real machine. */
function portsOf(
  config: Config,
  opened: OpenedStorage,
  parts: ProcessParts,
  onFailure: NodePorts['onFailure']
): NodePorts {
  return {
    config,
    settings: parts.settings,
    keys: parts.keys,
    tls: parts.tls,
    log: parts.log,
    auditLog: parts.auditLog,
    directoryMark: parts.directoryMark,
    usage: parts.usage,
    tracer: parts.tracer,
    eventLoopDelayMs: parts.eventLoopDelayMs,
    cpuMs: processCpuMs,
    openTarget,
    sharedHttp: parts.supervisor?.assignment.advertiseSharedHttp ?? '',
    database: opened.database,
    values: opened.values,
    isSalvaged: opened.isSalvaged,
    onFailure,
    transport: createGrpcTransport({ tls: parts.tls.peer }),
    machineClock: systemClock,
    boot: systemBoot(),
    timers: systemTimers,
    random: systemRandom,
    release: packageVersion,
    changeFunctions: redisChanges,
    environment: process.env,
    readDisk: () => diskSizeOf(config.node.data),
    contextEntriesMax,
    receiptWindowMs
  }
}

/** Sizes the database from the memory budget, the free disk space and the open-file limit. */
async function levelOptionsFor(config: Config, log: Log): Promise<LevelOptions> {
  const budget = memoryBudget(config.storage)
  // If the directory cannot be read, opening the database reports that afterwards.
  const { freeBytes } = await diskSizeOf(config.node.data).catch(() => ({ freeBytes: 0 }))
  const reserveBytes = config.limits.minFreeDiskBytes ?? freeBytes
  const workingBytes = Math.min(freeBytes * workingShare, Math.max(reserveBytes, reserveBytesMin))
  const largest = levelOptionsWithin({
    ...budget,
    // The processes of a host share the disk, and may all compact at once.
    workingBytes: workingBytes / processCount(config),
    openFiles: connectionsWithin(tablesShare, Infinity)
  })
  const options = staggerFlushes(largest, config.node.id)
  const { writeBufferBytes, tableBytes, maxOpenTables } = options
  log.info(
    { memoryBytes: budget.totalBytes, writeBufferBytes, tableBytes, maxOpenTables },
    'sized the database'
  )
  return options
}

/** Returns the number of client connections that the settings, the memory budget and the open-file limit allow. */
function connectionsMax({ limits, storage }: Config): number {
  const affordable = Math.floor(memoryBudget(storage).totalBytes / budgetPerConnection)
  return connectionsWithin(clientsShare, Math.min(limits.maxConnections, affordable))
}

/**
 * Makes Node.js decode the source map now. It does so for the first stack trace, which takes some tens of milliseconds.
 * Otherwise that pause would come with the first link that fails, in the middle of a failover.
 */
function loadSourceMap(): void {
  void new Error().stack
}

/** Keeps the secrets of the settings and of the environment out of every field of the log. */
function registerSecrets({ cluster, backup }: Config): void {
  const { AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN } = process.env
  const own = [cluster.secret, cluster.previousSecret, backup.key]
  for (const secret of [...own, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN]) registerSecret(secret)
}

/** Derives the keys from the cluster's secret, and from the previous one while it is being changed. No secret counts as the empty one. */
function clusterKeys({ cluster }: Config, log: Log): Promise<ClusterKeys> {
  const previous = cluster.acceptNoSecret ? '' : cluster.previousSecret
  if (previous !== null) {
    const setting = cluster.acceptNoSecret ? 'cluster.acceptNoSecret' : 'cluster.previousSecret'
    log.warn({ setting }, 'the secret is being changed: remove this setting when it is done')
  }
  const secret = cleanSecret(cluster.secret ?? '')
  return deriveKeys(cluster.name, secret, previous === null ? null : cleanSecret(previous))
}

/** Replaces port 0 with a free port, and advertises the host name in place of a wildcard address. */
async function resolveAddresses({ node, redis, ...rest }: Config): Promise<Config> {
  const given = [node.http, node.peer, redis.listen].filter((address) => address !== null)
  const [http = node.http, peer = node.peer, listen = null] = await withAnyPorts(given)
  const advertiseHttp = node.advertiseHttp ?? reachable(http)
  const advertisePeer = node.advertisePeer ?? reachable(peer)
  return {
    ...rest,
    redis: { ...redis, listen },
    node: { ...node, http, peer, advertiseHttp, advertisePeer }
  }
}

/** Reports not ready while still serving, then finishes the requests of clients and peers, then stops. */
async function drainAndStop(
  node: Node,
  listeners: readonly Pick<HttpServer, 'close'>[],
  supervised: SupervisedNode | null
): Promise<void> {
  const { drainMs } = node.config.http
  beginDrain(node)
  await supervised?.update()
  await setTimeout(drainMs * noticeShare)
  await supervised?.close()
  const leftMs = drainMs * (1 - noticeShare)
  const timeout = setTimeout(leftMs, null, { ref: false })
  const forwarded = Promise.race([node.lifecycle.drainForwarded(), timeout])
  await Promise.all([...listeners.map((listener) => listener.close(leftMs)), forwarded])
  await stopNode(node)
}
