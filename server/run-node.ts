import { statfs } from 'node:fs/promises'
import { flushCompileCache } from 'node:module'
import { hostname } from 'node:os'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { collectDefaultMetrics, type Metric, Registry } from 'prom-client'
import type { AnnealError } from '../core/errors.ts'
import { messageBytesMax } from '../core/limits.ts'
import type { Log } from '../core/ports.ts'
import { deriveKeys } from '../core/secrets.ts'
import { runWithDatabase } from '../storage/leveldb/salvage/run-with-database.ts'
import { areFilesDamaged, hasMetFullDisk } from '../storage/rows/damage.ts'
import { parseAddress } from './config/address.ts'
import type { Config } from './config/schema.ts'
import { type ExtraRoutes, type HttpServer, startHttpServer } from './http/http-server.ts'
import { createNode } from './node/create-node.ts'
import type { Node } from './node/node.ts'
import type { NodePorts } from './node/node-ports.ts'
import { createGrpcTransport } from './peers/grpc/transport.ts'
import { withAnyPorts } from './process/any-port.ts'
import { lockDirectory } from './process/directory-lock.ts'
import { limitHeap } from './process/heap-limits.ts'
import { lowerHelperThreads } from './process/helper-threads.ts'
import { createLog, rateLimitedLog } from './process/log.ts'
import { keepObjectShapes } from './process/object-shapes.ts'
import { packageVersion } from './process/package-root.ts'
import { systemClock, systemRandom, systemTimers } from './process/system-ports.ts'

const keepaliveMs = 3000
const readyPollMs = 100
const behindPollMs = 1000
const noticeFraction = 0.1
const eventLinesPerMinute = 60
const othersStartWithinMs = 10_000

// Gauges that are called totals, which Prometheus' own linter refuses; the figures are sums of others that stay.
const misnamed = ['handles', 'requests', 'resources'].map(
  (what) => `anneal_nodejs_active_${what}_total`
)

/**
 * Runs one node in this process until SIGTERM or SIGINT, or until its storage fails. Resolves after a clean stop.
 *
 * Errors: AnnealError where the node cannot start: its data directory, its addresses, its settings.
 */
export async function runNode(config: Config, extraRoutes: ExtraRoutes): Promise<void> {
  // Otherwise every few MiB of buffers, which one large value takes, cost a collection of the whole heap.
  setFlagsFromString('--external-memory-accounted-in-global-limit')
  const lines = createLog({
    level: config.log.level,
    pretty: config.log.pretty,
    node: config.node.id
  })
  const log = rateLimitedLog(lines, systemClock, eventLinesPerMinute)
  limitHeap()
  keepObjectShapes()
  lowerHelperThreads()
  const stopping = untilStopped(log)
  const lock = await lockDirectory(config.node.data)
  try {
    const running = {
      log,
      stopping,
      directoryMark: lock.mark,
      extraRoutes,
      eventLoopDelayMs: watchEventLoop(),
      processMetrics: watchProcess()
    }
    await runWithDatabase(
      { data: config.node.data, level: config.storage, log, signal: stopping.signal },
      (opened, onServing) => serve(config, { ...running, onServing }, opened)
    )
  } finally {
    await lock.release()
  }
}

interface Running {
  readonly extraRoutes: ExtraRoutes
  readonly log: Log

  readonly stopping: Stopping
  readonly directoryMark: string
  readonly eventLoopDelayMs: () => number
  readonly processMetrics: readonly Metric[]
  readonly onServing: () => void
}

/** Errors: what is met where the node cannot start. */
async function serve(
  config: Config,
  {
    log,
    stopping,
    directoryMark,
    eventLoopDelayMs,
    processMetrics,
    onServing,
    extraRoutes
  }: Running,
  opened: Pick<NodePorts, 'database' | 'isSalvaged'>
): Promise<AnnealError | null> {
  const settled = withAdvertisedAddresses(await withPorts(config))
  const ended = Promise.withResolvers<AnnealError | null>()
  const end = () => ended.resolve(null)
  stopping.signal.addEventListener('abort', end)
  if (stopping.signal.aborted) ended.resolve(null)
  const node = await createNode({
    ...opened,
    keys: await deriveKeys(config.cluster.name, config.cluster.secret ?? ''),
    clock: systemClock,
    timers: systemTimers,
    random: systemRandom,
    transport: createGrpcTransport({ messageBytesMax, keepaliveMs }),
    log,
    config: settled,
    directoryMark,
    release: packageVersion,
    readDisk: () => readDisk(config.node.data),
    eventLoopDelayMs,
    onFailure: (error) => {
      if (areFilesDamaged(error)) return ended.resolve(error)
      if (hasMetFullDisk(error)) {
        log.warn({ reason: error.message }, 'the disk was full: the node opens its database anew')
        return ended.resolve(error)
      }
      log.error({ reason: error.message }, 'the node stops')
      process.exitCode = 1
      stopping.stop('storage failure')
    }
  })
  for (const metric of processMetrics) node.metrics.registry.registerMetric(metric)
  let http: HttpServer
  try {
    http = await startHttpServer(node, extraRoutes)
    await node.start()
  } catch (thrown) {
    await node.stop()
    throw thrown
  }
  log.info(
    {
      http: http.address,
      peer: settled.node.peer,
      data: config.node.data,
      release: packageVersion
    },
    'serving'
  )
  onServing()
  // Where NODE_COMPILE_CACHE is set, a node that is killed shall not have compiled everything in vain.
  flushCompileCache()
  if (!node.isReady) void tellWhenReady(node, log)
  void tellOfShortage(node, log)
  void tellWhileBehind(node, log)
  const damage = await ended.promise
  stopping.signal.removeEventListener('abort', end)
  await stop(node, http, config.http.drainMs)
  log.info({}, 'stopped')
  return stopping.signal.aborted ? null : damage
}

/** Not at once: the other nodes may be starting, too. */
async function tellOfShortage(node: Node, log: Log): Promise<void> {
  await setTimeout(othersStartWithinMs, null, { ref: false })
  // Who is refused by the others is not to found a cluster of its own.
  const [refusal] = node.peers.refusals
  if (node.shortage !== null && !node.isStopping)
    log.warn({ reason: refusal?.detail ?? node.shortage }, 'too few nodes')
}

/** A node whose disk is new, or an old copy, looks like any other, but answers no reads for a while. */
async function tellWhileBehind(node: Node, log: Log): Promise<void> {
  let wasBehind = false
  while (!node.isStopping) {
    const partitions = node.arriving.watermarks.partitionsBehind
    if (partitions > 0 && !wasBehind) {
      log.warn(
        { partitions },
        'the data directory is empty or an old copy: this node fetches what it lacks from the others, and answers no reads of these partitions before it has'
      )
    } else if (partitions === 0 && wasBehind) {
      log.info({}, 'this node has fetched all that it lacked, and answers reads again')
    }
    wasBehind = partitions > 0
    await setTimeout(behindPollMs, null, { ref: false })
  }
}

async function tellWhenReady(node: Node, log: Log): Promise<void> {
  log[node.expectsTooMany ? 'warn' : 'info']({ reason: node.unreadiness }, 'not ready yet')
  while (!node.isReady && !node.isStopping) await setTimeout(readyPollMs, null, { ref: false })
  if (node.isReady) log.info({}, 'ready')
}

/**
 * Not ready first, with time for load balancers to notice while everything is still served; then the requests in
 * progress, also those of other nodes, then the peers, then the mark of a clean stop.
 */
async function stop(node: Node, http: HttpServer, drainMs: number): Promise<void> {
  node.beginStop()
  const noticeMs = drainMs * noticeFraction
  await setTimeout(noticeMs)
  const leftMs = drainMs - noticeMs
  const doneForPeers = Promise.race([
    node.requests.writes.drainForwarded(),
    setTimeout(leftMs, null, { ref: false })
  ])
  await Promise.all([http.close(leftMs), doneForPeers])
  await node.stop()
}

interface Stopping {
  /** Aborted once the process is to stop. */
  readonly signal: AbortSignal
  stop(reason: string): void
}

function untilStopped(log: Log): Stopping {
  const requested = new AbortController()
  const stop = (reason: string) => {
    log.info({ reason }, 'stopping')
    requested.abort()
  }
  // Further signals change nothing: the stop is under way and bounded in time.
  process.once('SIGTERM', () => stop('SIGTERM'))
  process.once('SIGINT', () => stop('SIGINT'))
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => {})
  return { signal: requested.signal, stop }
}

async function withPorts(config: Config): Promise<Config> {
  const { http, peer } = config.node
  const [chosenHttp = http, chosenPeer = peer] = await withAnyPorts([http, peer])
  return { ...config, node: { ...config.node, http: chosenHttp, peer: chosenPeer } }
}

/** Nobody can connect to a wildcard address: where one is listened on, others are told the name of this machine. */
function withAdvertisedAddresses(config: Config): Config {
  const { node } = config
  return {
    ...config,
    node: {
      ...node,
      advertiseHttp: node.advertiseHttp ?? reachable(node.http),
      advertisePeer: node.advertisePeer ?? reachable(node.peer)
    }
  }
}

function reachable(address: string): string {
  const { host, port } = parseAddress(address)
  return host === '0.0.0.0' || host === '::' ? `${hostname()}:${port}` : address
}

/** Each call answers for the time since the one before. */
function watchEventLoop(): () => number {
  const resolutionMs = 10
  const histogram = monitorEventLoopDelay({ resolution: resolutionMs })
  histogram.enable()
  return () => {
    const delayMs = histogram.count === 0 ? 0 : histogram.percentile(99) / 1e6 - resolutionMs
    histogram.reset()
    return Math.max(0, delayMs)
  }
}

/** Once a process: what observes it is never let go, nor is the registry that it was made for. */
function watchProcess(): readonly Metric[] {
  const register = new Registry()
  collectDefaultMetrics({ register, prefix: 'anneal_' })
  for (const name of misnamed) register.removeSingleMetric(name)
  return register.getMetricsAsArray().flatMap(({ name }) => register.getSingleMetric(name) ?? [])
}

async function readDisk(directory: string) {
  const { bavail, blocks, bsize } = await statfs(directory)
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize }
}
