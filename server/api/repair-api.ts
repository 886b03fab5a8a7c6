import type { ReportOf } from '../../core/report-of.ts'
import type { RunRequest } from '../../repair/schedule/repair-runs.ts'
import type { compactionSchema } from '../status/schemas.ts'
import type {
  backgroundSchema,
  cloneRequestSchema,
  hintsSchema,
  quarantinedSchema,
  repairCountFields,
  repairSchema,
  runSchema,
  treeSchema
} from './repair-schemas.ts'
import type { inspectionSchema } from './status-schemas.ts'

export type NodeRepairReport = ReportOf<typeof repairSchema>
export type BackgroundReport = ReportOf<typeof backgroundSchema>
export type WatermarkReport = NodeRepairReport['watermarks']
export type RunReport = ReportOf<typeof runSchema>
export type ExplanationReport = NonNullable<RunReport['explanation']>

/** The last sessions that a node has initiated. */
export interface SessionsReport {
  /** Up to five that found differences, and then up to five others. The newest of each come first. */
  readonly sessions: readonly (Pick<RunReport, keyof typeof repairCountFields | 'startedAt'> & {
    readonly peer: string
    readonly kind: 'background' | 'requested' | 'dry run'
    readonly outcome: string
  })[]
  /** How the first session has descended the trees. Null if no session has found a difference. */
  readonly descent: Omit<ExplanationReport, 'keyLog'> | null
}

type HintsReport = ReportOf<typeof hintsSchema>
type KeyReplicas = ReportOf<typeof inspectionSchema>
export type QuarantineEntry = ReportOf<typeof quarantinedSchema>
export type TreeReport = ReportOf<typeof treeSchema>
export type CloneRequest = ReportOf<typeof cloneRequestSchema>
export type CompactionReport = ReportOf<typeof compactionSchema>

/** Shows and steers the repair of this node: background repair, the runs that an operator requests, and hints. */
export interface RepairApi {
  report(): NodeRepairReport
  /** Names only the keys whose buckets are visible. */
  sessions(isVisible: (bucket: string) => boolean): SessionsReport
  pause(): Promise<BackgroundReport>
  resume(): Promise<BackgroundReport>
  /** Starts a run and returns its id, which is random unless it is given. Errors: `overloaded`, `not_ready`. */
  startRun(request: RunRequest, id?: string): string
  /** Returns the ids of the recent runs. */
  runIds(): readonly string[]
  /** Errors: `not_found`. */
  describeRun(id: string): RunReport
  /** Errors: `not_found`. */
  cancelRun(id: string): RunReport
  /** Returns the hints that this node holds, by target. */
  hints(): HintsReport
  /** Delivers the hints for reachable targets now. */
  flushHints(): Promise<void>
}

/** Shows what the replicas have stored, and repairs or compacts it on demand. */
export interface StorageApi {
  /** Returns what the replicas hold for a key, unmerged. Errors: `bad_key`. */
  inspectKey(bucket: string, key: string, asked: 'all' | 'local'): Promise<KeyReplicas>
  /** Repairs one key, and returns what the replicas hold afterwards. Errors: `bad_key` and the quorum errors. */
  repairKey(bucket: string, key: string): Promise<KeyReplicas>
  /** Describes the Merkle trees of this node. `verify` recomputes them from the rows first. */
  trees(options: { readonly verify: boolean }): Promise<readonly TreeReport[]>
  /** Describes the compaction that was requested last. */
  compaction(): CompactionReport
  /** Starts to compact all rows of this node, unless an earlier request is still running. */
  requestCompaction(): void
  /**
   * Yields the bytes of one round of a clone. Each buffer is valid until the next one is asked for.
   *
   * Errors: `not_ready` if this node must not be the source; `bad_body` for another format; `overloaded`.
   */
  cloneRound(request: CloneRequest): AsyncIterable<Buffer>
}

/** Lists, restores and drops the versions that this node has quarantined. `QuarantineAdmin` lists the errors of each call. */
export interface QuarantineApi {
  /** Lists the entries after the id `after` whose buckets are visible, in the order of their ids. */
  list(
    limit: number,
    after?: string,
    isVisible?: (bucket: string) => boolean
  ): Promise<readonly QuarantineEntry[]>
  /** Writes the value again, and drops the entry. */
  restore(id: string): Promise<void>
  drop(id: string): Promise<void>
}
