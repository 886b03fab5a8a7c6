import type { Tracer } from '../../core/trace.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { AdmissionApi, GatewayApi, StatisticsApi } from '../api/gateway-api.ts'
import { FairShare, type Hold } from '../process/fair-share.ts'
import type { Party } from '../process/party-usage.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import { AuditLog } from './audit-log.ts'
import { Authenticator } from './authenticator.ts'
import { RequestMetrics } from './request-metrics.ts'
import { ResumeGate } from './resume-gate.ts'
import { TickQueue } from './tick-queue.ts'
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
  readonly environment: NodeEnvironment
  readonly admission: AdmissionApi
  readonly statistics: StatisticsApi
  /** Null if tracing is off. */
  readonly tracer: Tracer | null
  readonly authenticator: Authenticator
  readonly audit: AuditLog
  readonly metrics: RequestMetrics
  readonly rates: TokenRates
  readonly resumeGate: ResumeGate
  readonly queue: TickQueue
  readonly dataRequests: FairShare
  /** The scans and batches that wait for their turn. They do not count against the lowered limit of an overload. */
  readonly waitingRequests: FairShare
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
  constructor(api: GatewayApi, connectionsMax: number, tracer: Tracer | null = null) {
    const { environment, admission, statistics } = api
    const { config, clock, timers } = environment
    this.environment = environment
    this.admission = admission
    this.statistics = statistics
    this.tracer = tracer
    this.authenticator = new Authenticator(environment, admission)
    this.audit = new AuditLog(api.auditLog, clock, timers)
    this.metrics = new RequestMetrics(statistics)
    this.rates = new TokenRates(clock)
    this.resumeGate = new ResumeGate(environment, admission)
    this.queue = new TickQueue(clock)

    const share = (rules: FairShare['rules']) => new FairShare(rules, clock, timers)
    // A request that is running is never evicted.
    const running = (limit: number) =>
      share({ limit, reserve: Math.max(2, limit), patienceMs: never, ownPatienceMs: never })
    const { overload } = this.queue
    const { maxInFlightRequests } = config.limits
    this.dataRequests = share({
      get limit() {
        return Math.min(maxInFlightRequests, overload.requestsMax)
      },
      get reserve() {
        return Math.max(2, Math.min(maxInFlightRequests, overload.requestsMax / 2))
      },
      // The limit falls below what is running, and one client's slow requests can keep it there.
      ceiling: 2 * maxInFlightRequests,
      patienceMs: never,
      ownPatienceMs: never
    })
    this.waitingRequests = running(maxInFlightRequests)
    this.adminRequests = running(adminRequestsMax)
    this.memory = api.memory.clients
    this.#pausedUploads = running(
      Math.max(pausedUploadsMin, Math.floor(this.memory.rules.limit / pausedUploadBytes))
    )
    this.pipelinedKeys = running(this.memory.rules.limit / pipelinedKeyBytes)
    this.connections = share({
      limit: connectionsMax,
      reserve: Math.ceil(connectionsMax / 20),
      patienceMs: 0,
      ownPatienceMs: 0
    })
    this.streams = share({ limit: streamsMax, reserve: 0, patienceMs: 0, ownPatienceMs: never })
    // A `FairShare` lets one waiting request exceed its limit.
    this.scans = running(concurrentScans - 1)
    this.batches = running(concurrentBatches - 1)
    this.#exposeGauges(api.memory)
  }

  #exposeGauges({ clients, forwarded, rounds, replica }: RequestMemory): void {
    this.statistics.exposeGauges(() => ({
      anneal_root_token_reload_failed: [
        '1 if the root token file is unusable, so the previous root token is still used',
        Number(this.authenticator.isRootTokenFileBroken)
      ],
      anneal_http_requests_in_flight: [
        'Admitted data requests',
        this.dataRequests.used + this.waitingRequests.used
      ],
      anneal_http_bytes_in_flight: ['Bytes that requests of clients hold', clients.used],
      anneal_peer_bytes_in_flight: [
        'Bytes that requests of peers hold',
        forwarded.used + replica.used
      ],
      anneal_memory_waits: [
        'Reservations that wait for memory',
        clients.waiting + forwarded.waiting + rounds.waiting + replica.waiting
      ]
    }))
  }

  /** Whether an overloaded node has no room for another data request of this party. */
  refuses(party: Party): boolean {
    if (this.dataRequests.used < this.queue.overload.requestsMax) return false
    const trial = this.dataRequests.hold(party)
    const hasRoom = trial.tryGrow(1)
    trial.release()
    return !hasRoom
  }

  /** Counts requests to a bucket, for the metrics. */
  countBucket(bucket: string, count = 1): void {
    this.statistics.countBucketRequests(bucket, count)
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
