import type { Tracer } from '../../core/trace.ts'
import type { Node } from '../node/node.ts'
import { FairShare, type Hold } from '../process/fair-share.ts'
import { AuditLog } from './audit-log.ts'
import { Authenticator } from './authenticator.ts'
import { RequestMetrics } from './request-metrics.ts'
import { ResumeGate } from './resume-gate.ts'
import { TokenRates } from './token-rates.ts'

export const streamsMax = 32
const adminRequestsMax = 256
const concurrentScans = 8
const concurrentBatches = 16
/** The uncounted memory of an upload that waits: the buffers of its socket and its stream. */
const pausedUploadBytes = 128 * 1024
const pausedUploadsMin = 64
/** The uncounted memory of a key that a Redis command waits for: its job, its promises and its reply. */
const pipelinedKeyBytes = 2048
const never = Infinity

/**
 * The entrance of a node for all clients, whatever their protocol. It holds what the requests share: the access tokens,
 * the audit log and the bounded resources. Each request passes through it with a `Ticket`.
 */
export class Gateway {
  readonly node: Node
  /** Null if tracing is off. */
  readonly tracer: Tracer | null
  readonly authenticator: Authenticator
  readonly audit: AuditLog
  readonly metrics: RequestMetrics
  readonly rates: TokenRates
  readonly resumeGate: ResumeGate
  readonly dataRequests: FairShare
  /** Separate from the data requests, so that an overloaded node still answers its operator. */
  readonly adminRequests: FairShare
  /** The clients' pool of `RequestMemory`. */
  readonly memory: FairShare
  /** The keys that Redis commands have named and not finished. Their work waits for `memory`, so they need a pool of their own. */
  readonly pipelinedKeys: FairShare
  readonly connections: FairShare
  readonly streams: FairShare
  readonly scans: FairShare
  readonly batches: FairShare
  /** The uploads that wait for memory. */
  readonly #pausedUploads: FairShare

  /** Errors: AnnealError if the root token cannot be read. */
  constructor(node: Node, connectionsMax: number, tracer: Tracer | null = null) {
    const { clock, timers } = node
    const { maxInFlightRequests } = node.config.limits
    const share = (limit: number, reserve: number, patienceMs: number, ownPatienceMs: number) =>
      new FairShare({ limit, reserve, patienceMs, ownPatienceMs }, clock, timers)
    // A request that is running is never evicted.
    const running = (limit: number) => share(limit, Math.max(2, limit), never, never)
    this.node = node
    this.tracer = tracer
    this.authenticator = new Authenticator(node)
    this.audit = new AuditLog(node.auditLog, clock, timers)
    this.metrics = new RequestMetrics(node)
    this.rates = new TokenRates(clock)
    this.resumeGate = new ResumeGate(node)
    this.dataRequests = running(maxInFlightRequests)
    this.adminRequests = running(adminRequestsMax)
    this.memory = node.memory.clients
    this.#pausedUploads = running(
      Math.max(pausedUploadsMin, Math.floor(this.memory.rules.limit / pausedUploadBytes))
    )
    this.pipelinedKeys = running(this.memory.rules.limit / pipelinedKeyBytes)
    this.connections = share(connectionsMax, Math.ceil(connectionsMax / 20), 0, 0)
    this.streams = share(streamsMax, 0, 0, never)
    // A `FairShare` lets one waiting request exceed its limit.
    this.scans = running(concurrentScans - 1)
    this.batches = running(concurrentBatches - 1)
    const { forwarded, rounds, replica } = node.memory
    node.metrics.expose(() => ({
      anneal_http_requests_in_flight: ['Running data requests', this.dataRequests.used],
      anneal_http_bytes_in_flight: ['Bytes that requests of clients hold', this.memory.used],
      anneal_peer_bytes_in_flight: [
        'Bytes that requests of peers hold',
        forwarded.used + replica.used
      ],
      anneal_memory_waits: [
        'Reservations that wait for memory',
        this.memory.waiting + forwarded.waiting + rounds.waiting + replica.waiting
      ]
    }))
  }

  /** Counts requests to a bucket, for the metrics. */
  countBucket(bucket: string, count = 1): void {
    const { metrics, cluster } = this.node
    metrics.usage.bucketRequests.add(bucket, count, cluster.buckets.get(bucket) !== undefined)
  }

  /**
   * Waits until the hold of a paused upload has grown to `bytes`. `messageBytes` is the size of the whole upload. Resolves
   * with false after `waitMs`, or at once if too many uploads are waiting.
   */
  async waitForMemory(
    hold: Hold,
    bytes: number,
    messageBytes: number,
    waitMs: number
  ): Promise<boolean> {
    const place = this.#pausedUploads.hold(hold.party)
    const message = this.memory.message(messageBytes, hold.amount)
    hold.stopWaiting()
    const hasRoom = await hold.reserve(bytes - hold.amount, place.tryGrow(1) ? waitMs : 0, message)
    place.release()
    return hasRoom
  }
}
