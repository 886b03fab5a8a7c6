import type { BackupPorts } from '../../backup/ports.ts'
import type { AnnealError } from '../../core/errors.ts'
import type { Boot, Clock, Log, RandomSource, Timers, Transport } from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import type { Tracer } from '../../core/trace.ts'
import type { Database } from '../../storage/rows/database.ts'
import type { ValueFiles } from '../../storage/values/value-files.ts'
import type { Environment } from '../config/config-layers.ts'
import type { Config } from '../config/schema.ts'
import type { ChangeFunction } from '../paxos/command.ts'
import type { DiskSpace } from '../process/disk-watch.ts'
import type { LiveSettings } from '../process/live-settings.ts'
import type { UsageProbe } from '../process/usage.ts'
import type { NodeTls } from '../tls/node-tls.ts'

/** Everything a node needs from outside. Production passes real ports, the simulator its own. */
export interface NodePorts {
  /** The keys that are derived from the cluster's name and secret. */
  readonly keys: ClusterKeys
  readonly tls: NodeTls
  /** The clocks of this machine. Only `ClusterClock` may rely on the wall clock. Elsewhere, `clock` is the cluster's. */
  readonly machineClock: Clock
  readonly boot: Boot | null
  readonly timers: Timers
  readonly random: RandomSource
  readonly transport: Transport
  readonly database: Database
  /** The files in which `database` keeps its large values. */
  readonly values: ValueFiles
  /** The database was salvaged, or has lost synced batches: any row may be missing or stale. */
  readonly isSalvaged: boolean
  /** The id of the cluster that the database was cloned from, if the node has not joined it yet. */
  readonly clonedFrom?: string | null
  readonly log: Log
  /** The log for audit events. Unlike `log`, it is not rate-limited. */
  readonly auditLog: Log
  /** A reload changes the pace in `config.repair`, the seeds and `cluster.expectedNodes`, so read those values when they are used. */
  readonly config: Config
  /** The settings that a reload can change. Null in the simulator. */
  readonly settings: LiveSettings | null
  /** The advertised address that the processes of the host share; empty if the node runs alone. */
  readonly sharedHttp: string
  /** Distinguishes the data directory from a copy of it; empty if the file system cannot. */
  readonly directoryMark: string
  readonly release: string
  /** The change functions of Redis. A peer may forward their commands even if this node does not listen for Redis clients. */
  readonly changeFunctions: readonly ChangeFunction[]
  readonly readDisk: () => Promise<DiskSpace>
  /** Measures the process and its data directory. Null in the simulator. */
  readonly usage: UsageProbe | null
  /** Null if tracing is off. */
  readonly tracer: Tracer | null
  /** Returns the event-loop delay since the previous call. */
  readonly eventLoopDelayMs: () => number
  /** Returns the processor time that all threads of the process have used since its start. */
  readonly cpuMs: () => number
  readonly openTarget: BackupPorts['openTarget']
  /** The environment variables, which hold the credentials for backups to S3. */
  readonly environment: Environment
  /** A causal context with more entries is shortened to its heads. The simulator lowers it, to reach it in a short life. */
  readonly contextEntriesMax: number
  /** How long a command can be repeated. The simulator lowers it, so that tombstones are collected within a short life. */
  readonly receiptWindowMs: number
  /** Called when the node must stop, as after a failure of the storage. */
  readonly onFailure: (error: AnnealError) => void
}
