import type { Registry } from 'prom-client'
import type { ErrorCode } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import type { TokenRecord } from '../cluster/access/token-record.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import type { LoadCounts } from '../status/collect/load-recorder.ts'
import type { SlowRecord } from '../status/collect/slow-requests.ts'
import type { NodeEnvironment } from './environment.ts'

/** What the gateway needs from a node, whatever protocol its clients speak. */
export interface GatewayApi {
  readonly environment: NodeEnvironment
  /** The log for audit events. Unlike the node's log, it is not rate-limited. */
  readonly auditLog: Log
  readonly memory: RequestMemory
  readonly admission: AdmissionApi
  readonly statistics: StatisticsApi
}

/**
 * Why a node may not know of a revoked access token.
 *
 * - `former-member`: the node has left the cluster, and gets no more gossip.
 * - `isolated`: the other nodes refuse this node.
 * - `not-caught-up`: the node has started, and has not yet compared its tokens with a peer.
 */
export type TokenDoubt = 'former-member' | 'isolated' | 'not-caught-up'

/** Whether the cluster lets a node without a root token serve. It is `unknown` until an entering node has the cluster's records. */
export type Openness = 'open' | 'unknown' | 'closed'

/** The state of the node that decides whether a request may run. */
export interface AdmissionApi {
  /** Returns why the node does not serve data, or null if it does. */
  unreadiness(): string | null
  /** Resolves when a node without a cluster has started, and so may have founded one. Null if it has a cluster. */
  untilStarted(): Promise<unknown> | null
  /** Returns this node's record of an access token, which may have expired or been revoked. */
  findToken(id: string): TokenRecord | undefined
  /** Returns null if the result of `findToken` can be trusted. */
  tokenDoubt(): TokenDoubt | null
  isFormerMember(): boolean
  /** Whether the process has just resumed from a pause. */
  wasPaused(): boolean
  /** Whether the process was paused after the given monotonic time. */
  wasPausedSince(sinceMs: number): boolean
  /** How long the process has been stalled since the given monotonic time, which must be recent. */
  stalledMsSince(sinceMs: number): number
  /** Whether the peers have confirmed the cluster's time since this node last doubted it. */
  knowsTime(): boolean
  /** Fetches the buckets and the tokens from the peers. Resolves with whether a majority has answered, and never rejects. */
  fetchRecords(timeoutMs: number): Promise<boolean>
}

type Series = readonly [labelValue: string, value: number]
type Gauge =
  | readonly [help: string, value: number]
  | readonly [help: string, series: readonly Series[], label: string]
/** Gauges by their names in Prometheus. */
type GaugeTable = Readonly<Record<string, Gauge>>

/** Takes the figures of client requests, for the metrics, the status and the pacing of repair. */
export interface StatisticsApi {
  /** The node's Prometheus registry. */
  readonly registry: Registry
  /** Adds gauges that are read at each scrape. */
  exposeGauges(read: () => GaugeTable): void
  countResponse(operation: string, status: number): void
  countProblem(code: ErrorCode): void
  /** Counts a response, or a result in a batch, that has the mark of a minority. */
  countMinority(): void
  /** Counts a data request that this node has not served because it has too many. */
  countShed(): void
  countBucketRequests(bucket: string, count: number): void
  countTokenRequests(tokenName: string, count: number): void
  countTokenRefusals(tokenName: string, count: number): void
  countTokenBytes(tokenName: string, bytes: number): void
  /** Records a data request and its latency from its arrival, for the load that the status shows. */
  observeLoad(counts: LoadCounts, durationMs: number | null): void
  /** Records the latency of a data request from its admission. Repair slows down when it rises. */
  observeForeground(durationMs: number): void
  /** Records the use of a key, for the list of hot keys. */
  observeKey(kind: 'read' | 'write', bucket: string, key: string): void
  addSlowRequest(record: SlowRecord): void
}
