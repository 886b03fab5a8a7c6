import type { Log, RandomSource, Timers } from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import type { Deadlines } from '../../core/waiting.ts'
import type { Ingest } from '../../repair/ingest/ingest.ts'
import type { PeerCheck } from '../../repair/ingest/peer-check.ts'
import type { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import type { Standings } from '../../repair/standings.ts'
import type { CollectedDeletes } from '../../repair/tombstones/collected-deletes.ts'
import type { RemoteHints } from '../../repair/tombstones/remote-hints.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import type { BucketCounts } from '../../storage/counts/bucket-counts.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Versions } from '../../storage/versions/version.ts'
import type { ClusterClock } from '../cluster/cluster-clock.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Eras } from '../cluster/eras.ts'
import type { Config } from '../config/schema.ts'
import type { Health } from '../health/health.ts'
import type { Peers } from '../peers/peers.ts'
import type { Relays } from '../peers/regions/relays.ts'
import type { RoundTrip } from '../peers/traffic.ts'
import type { FullDisk } from '../process/disk-watch.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import type { LocalHints } from '../replica/local-hints.ts'
import type { LocalReplica } from '../replica/local-replica.ts'
import type { DocumentTurns } from './document-turns.ts'

/** The parts of a node that all its coordinators share. The functions answer from the current ring. */
export interface CoordinatorContext {
  readonly config: Config
  readonly log: Log
  readonly clock: ClusterClock
  readonly timers: Timers
  /** Timers whose tick ends after its reads from the disk, if those are fast. */
  readonly timersAfterReads: Timers
  readonly deadlines: Deadlines
  readonly random: RandomSource
  readonly keys: ClusterKeys
  readonly cluster: ClusterState
  readonly eras: Eras
  readonly peers: Peers
  readonly health: Health
  readonly relays: Relays
  readonly memory: RequestMemory
  readonly store: Store
  readonly counts: BucketCounts
  readonly local: LocalReplica
  readonly ingest: Ingest
  readonly standings: Standings
  readonly peerCheck: PeerCheck
  readonly watermarks: Watermarks
  readonly collected: CollectedDeletes
  /** Null if hinted handoff is off, which also turns off fallbacks. */
  readonly hints: LocalHints | null
  readonly marks: Pick<PriorityMarks, 'noteUnhinted'>
  /** May still hold earlier hints when hinted handoff is off. */
  readonly hintStore: HintStore
  readonly remoteHints: RemoteHints
  readonly metrics: {
    readonly speculations: { inc(): void }
    countReadRepair(outcome: string): void
  }
  /** Takes the reads of clients, for the hot keys and the histogram of siblings. */
  readonly keyCosts: {
    noteGet(key: ObjectKey, versions: Versions): void
    noteRead(key: ObjectKey, bytes: number, siblings: number): void
  }
  /** Null while this node's disk has room for values. */
  readonly fullDisk: () => FullDisk | null
  readonly selfId: string
  /** How long the requests usually take that this node forwards to healthy replicas. */
  readonly forwardingTimes: { readonly reads: RoundTrip; readonly writes: RoundTrip }
  readonly documentTurns: DocumentTurns
  readonly partitionOf: (key: ObjectKey) => number
  readonly replicasOf: (key: ObjectKey) => readonly string[]
  readonly regionOf: (node: string) => string
  /** Whether the node is this one, or a peer that is up. A node whose storage has failed counts as down while it stops. */
  readonly isRunning: (node: string) => boolean
  /** A causal context with more entries than this is shortened to its heads. */
  readonly contextEntriesMax: number
}

/** How often a request is retried after a ring epoch mismatch. */
export const epochRetriesMax = 3
