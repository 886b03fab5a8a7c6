import type { Clock, Log, Timers } from '../../../core/ports.ts'
import { FairShare } from '../../process/fair-share.ts'
import { AuditLog } from './audit-log.ts'
import { Authenticator, type AuthenticatorParts } from './authenticator.ts'
import { RequestMetrics, type RequestMetricsParts } from './request-metrics.ts'
import { Turns } from './turns.ts'

/** The parts of a node that the gateway uses. */
export interface GatewayParts extends AuthenticatorParts, RequestMetricsParts {
  readonly id: string
  readonly clock: Clock
  readonly timers: Timers
  /** The log without its rate limit. */
  readonly auditLog: Log
  readonly servesData: boolean
  readonly unreadiness: string
}

export const streamsMax = 32
const adminRequestsMax = 256
const concurrentScans = 8
const concurrentBatches = 16
/** A transfer that makes no progress for this long gives way when memory is short. */
const stalledMs = 1000
const never = Number.POSITIVE_INFINITY

/**
 * The entrance of a node for all clients, whatever their protocol. It holds what the requests share: the access tokens,
 * the audit log and the bounded resources. Each request passes through it with a `Ticket`.
 */
export class Gateway {
  readonly node: GatewayParts
  readonly authenticator: Authenticator
  readonly audit: AuditLog
  readonly metrics: RequestMetrics
  readonly dataRequests: FairShare
  /** Separate from the data requests, so that an overloaded node still answers its operator. */
  readonly adminRequests: FairShare
  /** The bytes of bodies that have arrived, and of responses that have not been read. */
  readonly memory: FairShare
  readonly connections: FairShare
  readonly streams: FairShare
  readonly scans: Turns
  readonly batches: Turns

  /** Errors: AnnealError if the root token cannot be read. */
  constructor(node: GatewayParts, connectionsMax: number) {
    const { clock, timers } = node
    const { maxInFlightRequests, maxInFlightBytes } = node.config.limits
    const share = (limit: number, reserve: number, patienceMs: number, ownPatienceMs: number) =>
      new FairShare({ limit, reserve, patienceMs, ownPatienceMs }, clock)
    const running = (limit: number) => share(limit, Math.max(2, limit), never, never)
    this.node = node
    this.authenticator = new Authenticator(node)
    this.audit = new AuditLog(node.auditLog, clock, timers)
    this.metrics = new RequestMetrics(node)
    this.dataRequests = running(maxInFlightRequests)
    this.adminRequests = running(adminRequestsMax)
    this.memory = share(maxInFlightBytes, maxInFlightBytes, stalledMs, stalledMs)
    this.connections = share(connectionsMax, Math.ceil(connectionsMax / 20), 0, 0)
    this.streams = share(streamsMax, 0, 0, never)
    this.scans = new Turns(running(concurrentScans), timers)
    this.batches = new Turns(running(concurrentBatches), timers)
    node.metrics.expose({
      anneal_http_requests_in_flight: ['Running data requests', () => this.dataRequests.used],
      anneal_http_bytes_in_flight: ['Bytes of bodies in memory', () => this.memory.used]
    })
  }
}
