// `npm run generate` writes this file from the server's schemas. Do not edit it.

export type ServerErrorCode =
  | 'bad_key'
  | 'bad_context'
  | 'bad_parameter'
  | 'bad_body'
  | 'bad_request'
  | 'idempotency_unsupported'
  | 'unauthenticated'
  | 'forbidden'
  | 'not_found'
  | 'no_such_route'
  | 'method_not_allowed'
  | 'request_timeout'
  | 'wrong_type'
  | 'too_many_siblings'
  | 'conflict'
  | 'cluster_exists'
  | 'impossible_change'
  | 'plan_changed'
  | 'plan_has_warnings'
  | 'token_exists'
  | 'bucket_not_empty'
  | 'idempotency_key_expired'
  | 'cursor_expired'
  | 'precondition_failed'
  | 'value_too_large'
  | 'range_not_satisfiable'
  | 'expectation_failed'
  | 'idempotency_key_reused'
  | 'backup_failed'
  | 'rate_limited'
  | 'headers_too_large'
  | 'internal'
  | 'overloaded'
  | 'quorum_unavailable'
  | 'stale'
  | 'bucket_dropped'
  | 'not_ready'
  | 'timeout'
  | 'disk_full'
  | 'quota_exceeded'
export type Role = 'metrics' | 'read' | 'write' | 'admin'

export interface ClusterStatus {
  readonly node: {
    readonly id: string
    readonly version: string
    readonly state: string
    /**
     * Why the node is not ready
     */
    readonly reason: string | null
    readonly uptimeSeconds: number
    /**
     * Partitions for which the node serves no reads until it has caught up
     */
    readonly behind: number
    /**
     * Why the node refuses values
     */
    readonly diskFull: string | null
    /**
     * The listeners that use TLS
     */
    readonly tls: readonly TlsStatus[]
  }
  readonly cluster: {
    readonly name: string
    /**
     * The random id of the cluster; null while the node belongs to none
     */
    readonly id: string | null
    /**
     * Identifies the ring; equal on nodes that know the same members
     */
    readonly epoch: string
    readonly partitions: number
    readonly members: readonly MemberStatus[]
    /**
     * Peers whose settings are incompatible with this node
     */
    readonly refused: readonly {
      readonly address: string
      readonly detail: string
    }[]
    /**
     * Items: A node of another cluster that has been in contact with this node, with advice
     */
    readonly strangers: readonly string[]
    /**
     * Why requests are refused, if there are fewer members than a quorum
     */
    readonly shortage: string | null
  }
  readonly hints: {
    /**
     * Hints stored on this node
     */
    readonly count: number
    readonly bytes: number
    readonly oldestSeconds: number | null
    readonly targets: readonly {
      readonly target: string
      readonly count: number
    }[]
  }
  readonly repair: {
    readonly state: string
    readonly reason: string | null
    /**
     * null: some replicas were never verified
     */
    readonly oldestEqualSeconds: number | null
    readonly neverEqual: number
    readonly sessionsInFlight: number
    readonly partitions: {
      readonly [k: string]: number
    }
  }
  /**
   * The whole cluster, as its members describe it. Every node gives the same answer
   */
  readonly overview?:
    | {
        readonly health: {
          readonly state: 'healthy' | 'recovering' | 'degraded' | 'unavailable'
          /**
           * What the state means for clients that use the default quorums
           */
          readonly summary: string
          /**
           * The keys that cannot be read, in the type of bucket that fares worst, from 0 to 1
           */
          readonly unreadable: number
          /**
           * The keys that cannot be written, in the type of bucket that fares worst, from 0 to 1
           */
          readonly unwritable: number
          /**
           * The highest number of replicas that are down in any partition
           */
          readonly copiesMissing: number
        }
        readonly replicas: {
          /**
           * Whether the replicas are equal, as far as any member knows
           */
          readonly summary: string
          readonly partitions: number
          /**
           * Partitions in which a replica is known to lack something
           */
          readonly differing: number
          /**
           * Partitions whose running replicas were never found equal
           */
          readonly unverified: number
          /**
           * The oldest verification of any partition; null while a replica is down, differs or has hints waiting
           */
          readonly verifiedAt: string | null
          /**
           * Keys in the cluster, without tombstones; null while they are counted, and for an access token that is limited to some buckets
           */
          readonly keys: number | null
        }
        readonly tolerance: {
          /**
           * How many nodes the cluster can lose at the same time
           */
          readonly summary: string
          /**
           * In each region, one group holds all replicas of a partition. The first is group 1
           */
          readonly groups: readonly {
            /**
             * The members of the group
             */
            readonly members: readonly string[]
            /**
             * How many more hosts the group can lose and keep serving all its keys
             */
            readonly spare: number
          }[]
        }
        /**
         * The findings about the cluster, the most severe first
         */
        readonly findings: readonly {
          /**
           * A problem makes the cluster degraded
           */
          readonly severity: 'problem' | 'warning' | 'info'
          readonly kind:
            | 'availability'
            | 'votes'
            | 'reachability'
            | 'speed'
            | 'members'
            | 'identity'
            | 'versions'
            | 'settings'
            | 'clocks'
            | 'disks'
            | 'files'
            | 'sizing'
            | 'damage'
            | 'quarantine'
            | 'certificates'
            | 'transitions'
            | 'differences'
            | 'verification'
            | 'repair'
            | 'hints'
            | 'copies'
            | 'quorums'
            | 'quotas'
            | 'keys'
            | 'processes'
            | 'transactions'
            | 'refusals'
            | 'backups'
          readonly text: string
          /**
           * What the operator should do. It is empty if no action is needed
           */
          readonly advice: string
          /**
           * The bucket of the key that a finding of the kind `keys` names
           */
          readonly bucket?: string | undefined
        }[]
        /**
         * The repairs that run on any node
         */
        readonly repairs: readonly {
          /**
           * The id for /admin/repair/{id} on the node that runs the repair; null for background repair
           */
          readonly id: string | null
          /**
           * The node that runs the repair
           */
          readonly node: string
          readonly kind: 'incremental' | 'full' | 'dry run' | 'background' | 'unknown'
          /**
           * The peers of the repair
           */
          readonly peers: readonly string[]
          readonly startedAt: string
          readonly partitions: {
            readonly done: number
            /**
             * The partitions to compare, each counted once for each peer
             */
            readonly total: number
          }
          /**
           * The estimated share of the work that is done, from 0 to 1
           */
          readonly progress: number
          /**
           * For background repair, the time until both nodes have all their rows, however many sessions that takes; null while there is no progress, or divergence grows faster than repair removes it
           */
          readonly etaSeconds: number | null
          /**
           * The keys that were found to differ
           */
          readonly differences: number
          /**
           * The rows that were read, on both sides together
           */
          readonly rowsRead: number
          /**
           * The rows that were shipped, in both directions
           */
          readonly rows: number
          readonly bytes: number
        }[]
        /**
         * The feature level of the cluster. It rises when all nodes follow a higher one, and older releases are then refused
         */
        readonly featureLevel: number
        /**
         * The running change. In its handover phase, the state is settled already
         */
        readonly change: RunningChange | null
        readonly waits: readonly {
          readonly what: string
          readonly waitsFor: string
          /**
           * The fields `what` and `waitsFor` as a sentence
           */
          readonly summary: string
        }[]
        /**
         * The pairs of regions that have a backlog, or whose replicas keep missing writes
         */
        readonly entropy: readonly {
          /**
           * The two regions between which rows are missing. Within one region, both are the same
           */
          readonly regions: readonly string[]
          /**
           * Copies of rows that are known to be missing
           */
          readonly backlog: number
          /**
           * The recent rate of missed writes; 0 unless they have gone on for some seconds
           */
          readonly divergingPerSecond: number
          /**
           * The recent rate at which hints and sessions deliver copies
           */
          readonly convergingPerSecond: number
          /**
           * The time until the backlog is gone at these rates; null if the backlog does not shrink, or a member that is behind is down
           */
          readonly etaSeconds: number | null
          readonly summary: string
        }[]
        readonly nodes: readonly {
          readonly id: string
          /**
           * The machine. It is the id of a node that runs alone
           */
          readonly host: string
          readonly http: string
          /**
           * The address that the processes of its host share, or empty
           */
          readonly sharedHttp: string
          readonly peer: string
          readonly zone: string
          readonly region: string
          readonly membership: 'joining' | 'normal' | 'leaving' | 'removed' | 'left'
          /**
           * The node is in no layout and waits for a join
           */
          readonly waiting: boolean
          /**
           * A node is silent if it runs, but has not answered
           */
          readonly state: 'ready' | 'starting' | 'stopping' | 'down' | 'silent'
          /**
           * Its supervisor has announced that it will stop the node
           */
          readonly aboutToStop: boolean
          /**
           * The members that cannot reach this node
           */
          readonly downAsSeenBy: readonly string[]
          /**
           * Why the node is slow, such as "its disk takes 700 ms for a sync"; null if it is not
           */
          readonly slowness: string | null
          readonly version: string | null
          readonly epoch: string | null
          /**
           * The time since the node has started. This and the other figures are null if the node has not answered
           */
          readonly uptimeSeconds: number | null
          readonly partitionsOwned: number
          readonly partitionsHeld: number
          /**
           * The number of keys, without tombstones; null while the node counts them after a crash or a clone
           */
          readonly keys: number | null
          /**
           * The size of its data directory
           */
          readonly dataBytes: number | null
          readonly storage: StorageFigures | null
          /**
           * The free space on the disk of its data directory
           */
          readonly diskFreeBytes: number | null
          /**
           * The size of that disk
           */
          readonly diskBytes: number | null
          /**
           * The time until its certificate or a CA on the path expires; null without TLS
           */
          readonly certificateSeconds: number | null
          /**
           * The resident memory of its process
           */
          readonly memoryBytes: number | null
          /**
           * The processor time that it uses, in cores
           */
          readonly cpu: number | null
          /**
           * The rate of the data requests that clients send to it. Each key of a batch counts
           */
          readonly requestsPerSecond: number | null
          /**
           * The longest of its recent syncs. An unfinished sync counts with its age
           */
          readonly syncMs: number | null
          /**
           * The median of its round trips to its peers. A usual round trip to another region counts as 0
           */
          readonly roundTripMs: number | null
          /**
           * The 99th percentile of the latency of its data requests in the last two seconds; null if there were none
           */
          readonly p99Ms: number | null
          readonly hints: {
            /**
             * The hints that this node keeps for other nodes
             */
            readonly count: number
            readonly bytes: number
          } | null
          readonly behind: {
            /**
             * The rows that it is known to lack. Missed overwrites without hints count as one row in each partition. Null if that is not known
             */
            readonly rows: number | null
            /**
             * The partitions in which it is known to differ; null if only hints tell what it lacks
             */
            readonly partitions: number | null
            /**
             * The time until it has caught up; null while it is down, while no rows arrive, and in their first seconds
             */
            readonly etaSeconds: number | null
          }
          readonly healing: {
            /**
             * The replicas that its reads have repaired since its start
             */
            readonly readRepairs: number
            /**
             * Its tombstones that wait for the proof that every replica has them
             */
            readonly tombstonesUnproven: number
            /**
             * Its tombstones that wait for the end of `tombstones.graceMs`
             */
            readonly tombstonesInGrace: number
            /**
             * The tombstones that it has collected since its start
             */
            readonly tombstonesCollected: number
            /**
             * The rows that it has read for anti-entropy since its start
             */
            readonly rowsRead: number
            /**
             * The rows that it has sent or received in anti-entropy since its start
             */
            readonly rowsShipped: number
            /**
             * The differing leaves in the sessions that it has started
             */
            readonly leavesCompared: number
            /**
             * Those that the key logs explained, and that were not read whole
             */
            readonly leavesExplained: number
            /**
             * The size of its key log
             */
            readonly keyLogBytes: number
          } | null
          readonly repair: {
            /**
             * The state of background repair
             */
            readonly state: 'running' | 'slowed' | 'paused'
            readonly reason: string | null
            /**
             * Whether an operator has paused background repair
             */
            readonly isPaused: boolean
            /**
             * The age of the oldest verification among its partitions; null if one was never verified
             */
            readonly oldestEqualSeconds: number | null
            /**
             * Partitions that were never verified
             */
            readonly neverEqual: number
          } | null
        }[]
        /**
         * The ten most requested keys that the access token may read, the hottest first. They are followed by the rest of the ten with the most bytes per second
         */
        readonly hotKeys: readonly {
          readonly bucket: string
          readonly key: string
          /**
           * An estimate, in which the last 20 seconds count most
           */
          readonly readsPerSecond: number
          readonly writesPerSecond: number
          /**
           * The bytes that its reads and writes move. Each counts with the whole key, even a patch. Null if the key was not measured, as are `bytes` and `siblings`
           */
          readonly bytesPerSecond: number | null
          /**
           * The stored size of all its siblings, or of the state of a document
           */
          readonly bytes: number | null
          /**
           * The number of its values
           */
          readonly siblings: number | null
        }[]
        /**
         * The recent repairs, membership changes, backups and alarms, the newest first
         */
        readonly history: readonly {
          readonly kind: 'repair' | 'members' | 'backup' | 'alarm'
          /**
           * The node that did the work or raised the alarm. An alarm is only the view of that node
           */
          readonly node: string | null
          readonly subject: string
          /**
           * An alarm is raised or resolved. The other outcomes are those of work
           */
          readonly outcome:
            | 'running'
            | 'done'
            | 'incomplete'
            | 'failed'
            | 'cancelled'
            | 'interrupted'
            | 'superseded'
            | 'raised'
            | 'resolved'
            | 'unknown'
          readonly detail: string
          readonly startedAt: string
          readonly finishedAt: string | null
        }[]
      }
    | undefined
}
export interface TlsStatus {
  readonly listener: 'http' | 'peer'
  /**
   * The serial number of the certificate in force
   */
  readonly serial: string
  readonly expires: string
  readonly caExpires: string | null
  readonly allowPlain: boolean
  /**
   * Why the files on disk are not in force
   */
  readonly reloadFailure: string | null
}
export interface MemberStatus {
  readonly id: string
  /**
   * The machine. It is the id of a node that runs alone.
   */
  readonly host: string
  readonly http: string
  readonly peer: string
  readonly zone: string
  readonly region: string
  readonly weight: number
  readonly state: string
  /**
   * The node is in no layout and waits for a join
   */
  readonly waiting: boolean
  /**
   * As this node sees it
   */
  readonly up: boolean
}
export interface RunningChange {
  readonly changes: readonly ChangeStep[]
  readonly started: string
  readonly phase: 'filling' | 'joint' | 'handover'
  readonly partitions: {
    /**
     * Partitions that have finished this phase
     */
    readonly done: number
    /**
     * Partitions whose replicas change
     */
    readonly total: number
    /**
     * The partitions that are not done
     */
    readonly waiting: readonly number[]
  }
  readonly rowsMoved: number
  readonly bytesMoved: number
  /**
   * The finished share of all phases, from 0 to 1
   */
  readonly progress: number
  /**
   * The time until the last phase ends; null while the change is stuck
   */
  readonly etaSeconds: number | null
  readonly waitingFor: readonly {
    readonly node: string
    /**
     * What to call the node, if not by its id: its host, or `n1.1` for a first process alone
     */
    readonly name?: string | undefined
    /**
     * How many partitions wait for this node
     */
    readonly partitions: number
    readonly reason: string
  }[]
}
export interface ChangeStep {
  readonly action: 'join' | 'leave' | 'remove' | 'replace' | 'set' | 'replicas' | 'cancel'
  /**
   * A node, or a host with all its nodes
   */
  readonly node?: string | undefined
  /**
   * For replace: the new node or host
   */
  readonly by?: string | undefined
  readonly zone?: string | undefined
  readonly region?: string | undefined
  readonly weight?: number | undefined
  /**
   * The copies of each key in every region, or by region. Zero retires a region, and one that is not listed keeps its number
   */
  readonly replicas?:
    | number
    | {
        readonly [k: string]: number
      }
    | undefined
  readonly force?: boolean | undefined
}
export interface StorageFigures {
  /**
   * The size of the current rows and values, before compression
   */
  readonly liveBytes: number
  /**
   * An upper bound on the size of the replaced and deleted rows that are still on disk
   */
  readonly deadBytes: number
  /**
   * The bytes that the pending compactions must rewrite
   */
  readonly compactionDebtBytes: number
  /**
   * Bytes written to disk for each byte stored, since the start of the node
   */
  readonly writeAmplification: number
  /**
   * The size of the current values in the value files, after compression
   */
  readonly fileLiveBytes: number
  /**
   * The size of the replaced and deleted values in the value files
   */
  readonly fileDeadBytes: number
  /**
   * The large values that were read from their cache since the start
   */
  readonly valueCacheHits: number
  /**
   * The large values that were read from the disk since the start
   */
  readonly valueCacheMisses: number
}
export interface ConfigReport {
  /**
   * The node that answers
   */
  readonly node: string
  readonly settings: readonly {
    /**
     * Such as repair.intervalMs
     */
    readonly name: string
    /**
     * The value in force; [redacted] for a secret that is set
     */
    readonly value: unknown
    /**
     * default, or the flag, variable or file that gave the value
     */
    readonly source: string
  }[]
  /**
   * Items: A setting that a reload found changed, and could not apply
   */
  readonly needsRestart: readonly string[]
  /**
   * Why the last reload changed nothing
   */
  readonly reloadFailure: string | null
}
export interface RingStatus {
  readonly epoch: string
  readonly partitions: readonly {
    readonly id: number
    /**
     * The owner first
     */
    readonly replicas: readonly string[]
    readonly pending: readonly string[]
  }[]
}
export interface KeyStatus {
  /**
   * The position of the key on the ring, as 16 hexadecimal digits
   */
  readonly token: string
  readonly partition: number
  readonly leaf: number
  readonly replicas: readonly {
    readonly node: string
    readonly state: 'ok' | 'missing' | 'damaged' | 'unreachable'
    readonly digest: string | null
    readonly versions: readonly ReplicaVersion[]
  }[]
}
export interface ReplicaVersion {
  readonly etag: string
  readonly dot: string
  /**
   * The dot in words. A node counts its writes of all keys together
   */
  readonly write: {
    /**
     * The member that has coordinated the write, or its incarnation if the member is not known
     */
    readonly node: string
    readonly counter: number
  }
  /**
   * The version vector: the writes of this key that the version replaces
   */
  readonly supersedes: readonly {
    /**
     * The member that has coordinated the write, or its incarnation if the member is not known
     */
    readonly node: string
    readonly first: number
    readonly last: number
  }[]
  /**
   * In a consistent bucket: the term that wrote this version
   */
  readonly ballot?: number | undefined
  /**
   * In a consistent bucket: as X-Revision
   */
  readonly revision?: string | undefined
  /**
   * An atomic write has locked the key, and has not been released yet
   */
  readonly intent?:
    | {
        /**
         * The key that decides the transaction
         */
        readonly anchor: string
        /**
         * Tells the transactions of one anchor apart
         */
        readonly transaction: string
        /**
         * On the anchor: the other keys
         */
        readonly otherKeys: readonly string[]
        /**
         * On the anchor: the transaction has committed. False on the other keys
         */
        readonly committed: boolean
        readonly op: 'put' | 'delete' | 'check'
        /**
         * The size of the value of a put
         */
        readonly bytes: number
        readonly since: string
      }
    | undefined
  readonly tombstone: boolean
  readonly lastModified: string
  readonly expires: string | null
  readonly bytes: number
}
export interface SlowRequestList {
  /**
   * Up to 100 requests, the most recent first
   */
  readonly requests: readonly {
    readonly at: string
    /**
     * The node that has received the request
     */
    readonly node: string
    /**
     * The id of an HTTP request, or the number of a Redis connection
     */
    readonly requestId: string
    /**
     * The kind of the request, such as get, put, list, batch, redisRead or redisWrite
     */
    readonly operation: string
    /**
     * Up to eight buckets of the request that the access token may read
     */
    readonly buckets: readonly string[]
    /**
     * The name of the request's token; null if it has none or is hidden
     */
    readonly token: string | null
    /**
     * The HTTP status, or the one that corresponds to the outcome in Redis
     */
    readonly status: number
    /**
     * The size of the request and its response together; null from a node of 0.9.0
     */
    readonly bytes: number | null
    /**
     * The time from the end of the upload to the response
     */
    readonly durationMs: number
    /**
     * What it waited for the longest: other nodes, or the disk, the queue or a pause of its node; null if no wait explains its duration
     */
    readonly waitedFor: string | null
    readonly traceId: string | null
  }[]
  /**
   * The members that have not answered
   */
  readonly missing: readonly string[]
}
export interface Compaction {
  readonly state: 'none' | 'running' | 'done' | 'failed'
  /**
   * The fraction of the key ranges that is compacted
   */
  readonly progress: number
  /**
   * Why the compaction has failed
   */
  readonly reason: string | null
  readonly storage: StorageFigures
}
export interface RepairOptions {
  /**
   * With full, both sides first recompute their trees from the rows
   */
  readonly mode?: 'incremental' | 'full' | undefined
  /**
   * Count the differences, but transfer no rows
   */
  readonly dryRun?: boolean | undefined
  /**
   * Record how the repair descends the Merkle trees, in `explanation`
   */
  readonly explain?: boolean | undefined
  /**
   * Default: all
   *
   * @maxItems 9007199254740991
   */
  readonly partitions?: readonly number[] | undefined
}
export interface RepairCounts {
  /**
   * Keys that differed
   */
  readonly differences: number
  readonly rowsSent: number
  readonly rowsReceived: number
  /**
   * Row bytes
   */
  readonly bytesSent: number
  /**
   * Row bytes
   */
  readonly bytesReceived: number
  readonly roundTrips: number
  readonly keysCompared: number
  /**
   * Rows that the replicas have read from their disks, on both sides together
   */
  readonly rowsRead: number
  /**
   * Leaves that differed, and whose rows were compared
   */
  readonly leavesCompared: number
  /**
   * Those whose difference the key logs explained. The others were read whole
   */
  readonly leavesExplained: number
  /**
   * Rows that one side lacks and that have not been sent yet
   */
  readonly rowsToShip: number
  /**
   * Bytes other than rows, in both directions
   */
  readonly indexBytes: number
  /**
   * Row bytes in both directions
   */
  readonly dataBytes: number
  readonly quarantined: number
  readonly refused: number
}
export interface RepairRunStatus {
  readonly id: string
  readonly mode: string
  readonly state: 'running' | 'done' | 'failed' | 'cancelled'
  readonly startedAt: string
  readonly finishedAt: string | null
  readonly dryRun: boolean
  /**
   * A human-readable explanation of the state
   */
  readonly reason: string | null
  readonly partitions: {
    readonly done: number
    /**
     * Pairs of partition and peer
     */
    readonly total: number
  }
  /**
   * The estimated share of the work that is done, 0 to 1
   */
  readonly progress: number
  /**
   * Pairs that are being compared now
   */
  readonly underWay: number
  /**
   * Items: An unreachable member
   */
  readonly skipped: readonly string[]
  /**
   * Keys that differed
   */
  readonly differences: number
  readonly rowsSent: number
  readonly rowsReceived: number
  /**
   * Row bytes
   */
  readonly bytesSent: number
  /**
   * Row bytes
   */
  readonly bytesReceived: number
  readonly roundTrips: number
  readonly keysCompared: number
  /**
   * Rows that the replicas have read from their disks, on both sides together
   */
  readonly rowsRead: number
  /**
   * Leaves that differed, and whose rows were compared
   */
  readonly leavesCompared: number
  /**
   * Those whose difference the key logs explained. The others were read whole
   */
  readonly leavesExplained: number
  /**
   * Rows that one side lacks and that have not been sent yet
   */
  readonly rowsToShip: number
  /**
   * Bytes other than rows, in both directions
   */
  readonly indexBytes: number
  /**
   * Row bytes in both directions
   */
  readonly dataBytes: number
  readonly quarantined: number
  readonly refused: number
  /**
   * null while there is no progress
   */
  readonly etaSeconds: number | null
  /**
   * Only with `explain`
   */
  readonly explanation?:
    | {
        /**
         * From the top down. Only the children of differing hashes are compared
         */
        readonly levels: readonly {
          readonly level: 'roots' | 'subtrees' | 'branches' | 'leaves' | 'rows'
          /**
           * The hashes that were compared
           */
          readonly compared: number
          /**
           * Those that differed. For `rows`, the keys that differed or that one side lacked
           */
          readonly different: number
        }[]
        /**
         * The first 32 trees that differed
         */
        readonly trees: readonly {
          readonly partition: number
          readonly peer: string
          /**
           * The differing ones of the 16 subtrees
           */
          readonly subtrees: readonly number[]
          /**
           * The differing ones of the 256 branches
           */
          readonly branches: readonly number[]
          /**
           * The differing ones of the 1,024 leaves
           */
          readonly leaves: readonly number[]
        }[]
        /**
         * The first 100 keys that differed, without those of buckets that the token may not read
         */
        readonly keys: readonly {
          readonly bucket: string | null
          /**
           * null, like `bucket`, if a dry run has found the key only on the peer
           */
          readonly key: string | null
          readonly partition: number
          readonly leaf: number
          /**
           * The node that had the version
           */
          readonly from: string
          /**
           * The node that lacked it
           */
          readonly to: string
        }[]
        /**
         * The present size of the key log of this node
         */
        readonly keyLog: {
          readonly bytes: number
          /**
           * The limit, `repair.maxKeyLogBytes`
           */
          readonly bytesMax: number
        }
        /**
         * An estimate of what it would take to send all compared rows instead
         */
        readonly everything: {
          readonly bytes: number
          readonly roundTrips: number
        }
      }
    | undefined
}
export interface RepairStatus {
  readonly background: BackgroundRepair
  readonly summary: {
    /**
     * null: some were never verified
     */
    readonly oldestEqualSeconds: number | null
    readonly neverEqual: number
    /**
     * By state
     */
    readonly partitions: {
      readonly [k: string]: number
    }
  }
  /**
   * The present size of the key log of this node
   */
  readonly keyLog: {
    readonly bytes: number
    /**
     * The limit, `repair.maxKeyLogBytes`
     */
    readonly bytesMax: number
  }
  readonly peers: readonly {
    readonly peer: string
    readonly up: boolean
    readonly partitions: number
    /**
     * Partitions that are compared ahead of schedule
     */
    readonly priority: number
    /**
     * A human-readable explanation of the state
     */
    readonly reason: string | null
  }[]
  readonly sessions: readonly {
    readonly peer: string
    readonly run: string | null
    readonly partitions: number
    readonly startedAt: string
    /**
     * Keys that differed
     */
    readonly differences: number
    readonly rowsSent: number
    readonly rowsReceived: number
    /**
     * Row bytes
     */
    readonly bytesSent: number
    /**
     * Row bytes
     */
    readonly bytesReceived: number
    readonly roundTrips: number
    readonly keysCompared: number
    /**
     * Rows that the replicas have read from their disks, on both sides together
     */
    readonly rowsRead: number
    /**
     * Leaves that differed, and whose rows were compared
     */
    readonly leavesCompared: number
    /**
     * Those whose difference the key logs explained. The others were read whole
     */
    readonly leavesExplained: number
    /**
     * Rows that one side lacks and that have not been sent yet
     */
    readonly rowsToShip: number
    /**
     * Bytes other than rows, in both directions
     */
    readonly indexBytes: number
    /**
     * Row bytes in both directions
     */
    readonly dataBytes: number
    readonly quarantined: number
    readonly refused: number
  }[]
  readonly runs: readonly {
    readonly id: string
    readonly mode: string
    readonly state: 'running' | 'done' | 'failed' | 'cancelled'
    readonly startedAt: string
    readonly finishedAt: string | null
  }[]
  readonly partitions: readonly {
    readonly partition: number
    readonly peer: string
    readonly state: 'equal' | 'differs' | 'running' | 'waiting' | 'never'
    readonly lastRepaired: string | null
    /**
     * Keys that differed
     */
    readonly differences: number
    readonly rowsSent: number
    readonly rowsReceived: number
    /**
     * Row bytes
     */
    readonly bytesSent: number
    /**
     * Row bytes
     */
    readonly bytesReceived: number
    readonly roundTrips: number
    readonly sessions: number
    /**
     * A human-readable explanation of the state
     */
    readonly reason: string | null
  }[]
  readonly watermarks: {
    /**
     * Partitions that this node replicates
     */
    readonly partitions: number
    /**
     * Partitions in which a pair of replicas has no proof yet
     */
    readonly unproven: number
    /**
     * Partitions in which the proof of a pair does not cover all writes
     */
    readonly lagging: number
    /**
     * Partitions in which peers have a higher watermark than this node
     */
    readonly behind: number
    /**
     * An upper bound on how long a watermark has lagged
     */
    readonly oldestSeconds: number | null
    /**
     * The pairs of replicas that hold watermarks up, with their partition counts
     */
    readonly pairs: readonly {
      /**
       * @minItems 2
       * @maxItems 2
       */
      readonly nodes: readonly string[]
      readonly unproven: number
      readonly lagging: number
    }[]
    /**
     * Partitions whose watermark waits until the replicas have caught up on consistent keys
     */
    readonly awaitingBallots: number
    /**
     * Items: A member that has never sent a report
     */
    readonly membersUnreported: readonly string[]
  }
}
export interface BackgroundRepair {
  readonly state: 'running' | 'slowed' | 'paused'
  /**
   * A human-readable explanation of the state
   */
  readonly reason: string | null
  readonly bytesPerSecond: number
  readonly bytesPerSecondMax: number
  readonly foregroundP99Ms: number | null
  readonly eventLoopDelayMs: number
  readonly intervalSeconds: number
}
export interface HintBacklog {
  readonly target: string
  readonly count: number
  readonly bytes: number
  readonly oldestSeconds: number | null
}
export interface TreeStatus {
  readonly partition: number
  readonly keys: number
  /**
   * Hexadecimal
   */
  readonly root: string
  readonly verified?: boolean | undefined
  /**
   * Items: A leaf that differed from its rows
   */
  readonly leaves?: readonly number[] | undefined
}
export interface QuarantineEntry {
  readonly id: string
  readonly bucket: string
  readonly key: string
  /**
   * The node that quarantined the version
   */
  readonly node: string
  /**
   * The node that still had the version
   */
  readonly from: string
  readonly since: string
  readonly reason: string
  readonly etag: string
  readonly tombstone: boolean
  readonly bytes: number
  readonly lastModified: string
}
export interface BackupAccess {
  /**
   * An absolute path on the node, or s3://bucket/prefix. Default: backup.target
   */
  readonly target?: string | undefined
  /**
   * The encryption key. Default: backup.key, or no encryption
   */
  readonly key?: string | undefined
  /**
   * Default: the node's AWS_* variables
   */
  readonly s3?:
    | {
        readonly accessKeyId: string
        readonly secretAccessKey: string
        readonly sessionToken?: string | undefined
        readonly region?: string | undefined
        readonly endpoint?: string | undefined
        /**
         * Whether the bucket is named in the path. Default: with an endpoint
         */
        readonly pathStyle?: boolean | undefined
        /**
         * The authorities to trust, as PEM text. Default: the node's AWS_CA_BUNDLE
         */
        readonly caBundle?: string | undefined
      }
    | undefined
  /**
   * Read backups that were made without a key, although there is one
   */
  readonly unencrypted?: boolean | undefined
}
export interface BackupRequests {
  readonly create: {
    /**
     * An absolute path on the node, or s3://bucket/prefix. Default: backup.target
     */
    readonly target?: string | undefined
    /**
     * The encryption key. Default: backup.key, or no encryption
     */
    readonly key?: string | undefined
    /**
     * Default: the node's AWS_* variables
     */
    readonly s3?:
      | {
          readonly accessKeyId: string
          readonly secretAccessKey: string
          readonly sessionToken?: string | undefined
          readonly region?: string | undefined
          readonly endpoint?: string | undefined
          /**
           * Whether the bucket is named in the path. Default: with an endpoint
           */
          readonly pathStyle?: boolean | undefined
          /**
           * The authorities to trust, as PEM text. Default: the node's AWS_CA_BUNDLE
           */
          readonly caBundle?: string | undefined
        }
      | undefined
    readonly maxBytesPerSecond?: number | undefined
    /**
     * The backups to keep: counts such as 7d,4w, with h for hours, d days, w weeks, m months, y years, or no unit for the latest backups. Default: all
     */
    readonly keep?: string | undefined
    /**
     * Write a plain backup, although the cluster encrypts its backups
     */
    readonly unencrypted?: boolean | undefined
    /**
     * Use no pack of an earlier backup
     */
    readonly full?: boolean | undefined
    /**
     * Read the new files back before the backup counts and older ones are deleted
     */
    readonly verify?: boolean | undefined
    /**
     * If nodes that it needs cannot be read, save the rest as an incomplete backup. The job still fails
     */
    readonly allowIncomplete?: boolean | undefined
    /**
     * Accept a target from which the earlier backups have vanished
     */
    readonly startAfresh?: boolean | undefined
  }
  readonly verify: {
    /**
     * An absolute path on the node, or s3://bucket/prefix. Default: backup.target
     */
    readonly target?: string | undefined
    /**
     * The encryption key. Default: backup.key, or no encryption
     */
    readonly key?: string | undefined
    /**
     * Default: the node's AWS_* variables
     */
    readonly s3?:
      | {
          readonly accessKeyId: string
          readonly secretAccessKey: string
          readonly sessionToken?: string | undefined
          readonly region?: string | undefined
          readonly endpoint?: string | undefined
          /**
           * Whether the bucket is named in the path. Default: with an endpoint
           */
          readonly pathStyle?: boolean | undefined
          /**
           * The authorities to trust, as PEM text. Default: the node's AWS_CA_BUNDLE
           */
          readonly caBundle?: string | undefined
        }
      | undefined
    readonly maxBytesPerSecond?: number | undefined
    /**
     * Read backups that were made without a key, although there is one
     */
    readonly unencrypted?: boolean | undefined
    /**
     * An id or a number. Default: all
     */
    readonly backup?: string | undefined
  }
  readonly restore: {
    /**
     * An absolute path on the node, or s3://bucket/prefix. Default: backup.target
     */
    readonly target?: string | undefined
    /**
     * Restore only this key. Needs bucket
     */
    readonly key?: string | undefined
    /**
     * Default: the node's AWS_* variables
     */
    readonly s3?:
      | {
          readonly accessKeyId: string
          readonly secretAccessKey: string
          readonly sessionToken?: string | undefined
          readonly region?: string | undefined
          readonly endpoint?: string | undefined
          /**
           * Whether the bucket is named in the path. Default: with an endpoint
           */
          readonly pathStyle?: boolean | undefined
          /**
           * The authorities to trust, as PEM text. Default: the node's AWS_CA_BUNDLE
           */
          readonly caBundle?: string | undefined
        }
      | undefined
    readonly maxBytesPerSecond?: number | undefined
    /**
     * Read backups that were made without a key, although there is one
     */
    readonly unencrypted?: boolean | undefined
    /**
     * An id or a number. Default: the newest
     */
    readonly backup?: string | undefined
    /**
     * Restore only this bucket
     */
    readonly bucket?: string | undefined
    /**
     * The encryption key. If it is empty or absent: backup.key, or no encryption
     */
    readonly encryptionKey?: string | undefined
    /**
     * Restore only the keys with this prefix
     */
    readonly prefix?: string | undefined
    /**
     * Write to this bucket instead. Needs bucket
     */
    readonly into?: string | undefined
    /**
     * Skip the keys that already have a value
     */
    readonly ifAbsent?: boolean | undefined
    /**
     * Check and count, but write nothing
     */
    readonly dryRun?: boolean | undefined
    /**
     * Skip what is damaged or exceeds the limits, and restore the rest
     */
    readonly skipDamaged?: boolean | undefined
    /**
     * Restore a backup that may lack acknowledged writes
     */
    readonly allowIncomplete?: boolean | undefined
    /**
     * Restore a backup that may hold only a part of an atomic write
     */
    readonly allowTorn?: boolean | undefined
    /**
     * Also restore the properties of buckets that are in use
     */
    readonly properties?: boolean | undefined
    /**
     * Do not skip what an interrupted restore has finished
     */
    readonly startAfresh?: boolean | undefined
    /**
     * Also restore expired values, with this time to live; 0 for none
     */
    readonly reviveSeconds?: number | undefined
  }
}
export interface BackupJob {
  readonly id: string
  readonly action: 'create' | 'verify' | 'restore'
  readonly state: 'running' | 'done' | 'failed' | 'cancelled'
  readonly phase: 'waiting' | 'copying' | 'cleaning' | 'checking' | 'restoring'
  readonly target: string
  /**
   * The id of the backup
   */
  readonly backup: string | null
  /**
   * Why the job waits or has failed
   */
  readonly reason: string | null
  readonly startedAt: string
  readonly finishedAt: string | null
  /**
   * The completed fraction of the phase
   */
  readonly progress: number
  /**
   * The time left in the phase
   */
  readonly etaSeconds: number | null
  /**
   * Rows in the backup, including tombstones
   */
  readonly rows: number
  /**
   * create: rows that the target did not have
   */
  readonly rowsSent: number
  /**
   * Bytes written to the target, or read from it
   */
  readonly bytes: number
  /**
   * verify: keys with a value. restore: keys that match the request, and are left to do
   */
  readonly keys: number
  /**
   * restore: keys written, or that a dry run would write
   */
  readonly restored: number
  /**
   * restore: keys that had a value, expired meanwhile, or were written by the interrupted run
   */
  readonly skipped: number
  /**
   * restore: keys that exceed a limit of this cluster
   */
  readonly failed: number
  /**
   * restore: matching values that have expired. Only reviveSeconds restores them
   */
  readonly expired: number
  /**
   * Items: create: a backup that retention deleted
   */
  readonly removed: readonly string[]
  /**
   * Items: A damaged or missing file, or a refused key. At most 100
   */
  readonly problems: readonly string[]
  /**
   * Items: Something else that the operator should know. At most 100
   */
  readonly notes: readonly string[]
}
export interface BackupListing {
  readonly target: string
  readonly encrypted: boolean
  /**
   * Oldest first
   */
  readonly backups: readonly {
    readonly id: string
    readonly startedAt: string
    readonly finishedAt: string
    /**
     * The name of the cluster
     */
    readonly cluster: string
    readonly clusterId: string
    readonly release: string
    /**
     * Includes tombstones
     */
    readonly rows: number
    /**
     * The size of all its packs
     */
    readonly bytes: number
    /**
     * The size of the packs that were written for it
     */
    readonly addedBytes: number
    /**
     * False if it may lack acknowledged writes
     */
    readonly complete: boolean
    /**
     * Items: A node that may hold such writes. At most 16
     */
    readonly missingNodes: readonly string[]
    /**
     * Items: A pack that is missing or known to be damaged. At most 20
     */
    readonly badPacks: readonly string[]
  }[]
  /**
   * Items: A manifest that cannot be read
   */
  readonly problems: readonly string[]
}
export interface MembershipStatus {
  /**
   * The number of the newest layout; 0 until the first change
   */
  readonly layout: number
  readonly state: 'settled' | 'filling' | 'joint'
  /**
   * Copies of each key in the newest layout, over all regions
   */
  readonly replicas: number
  /**
   * The same by region. The name is empty in a cluster without regions
   */
  readonly regions: {
    readonly [k: string]: number
  }
  readonly members: readonly RingMember[]
  readonly staged: readonly ChangeStep[]
  /**
   * The running change. In its handover phase, the state is settled already
   */
  readonly change: RunningChange | null
  /**
   * The latest changes, the oldest first
   */
  readonly history: readonly PastChange[]
}
export interface RingMember {
  readonly id: string
  /**
   * The machine. It is the id of a node that runs alone
   */
  readonly host: string
  readonly state: 'joining' | 'normal' | 'leaving'
  /**
   * The node is in no layout and waits for a join
   */
  readonly waiting: boolean
  /**
   * As this node sees it
   */
  readonly up: boolean
  readonly zone: string
  readonly region: string
  readonly weight: number
  /**
   * Its fraction of all copies, from 0 to 1
   */
  readonly share: number
}
export interface PastChange {
  readonly layout: number
  readonly changes: readonly ChangeStep[]
  readonly started: string
  readonly finished: string | null
  readonly rowsMoved: number
  readonly bytesMoved: number
  readonly outcome: 'running' | 'completed' | 'cancelled' | 'superseded'
}
export interface ChangeRequest {
  /**
   * Running nodes or hosts that are waiting to join
   *
   * @maxItems 1024
   */
  readonly join?: readonly string[] | undefined
  /**
   * Running members or hosts that hand over their rows
   *
   * @maxItems 1024
   */
  readonly leave?: readonly string[] | undefined
  /**
   * Dead nodes or hosts. Their ids can never be used again
   *
   * @maxItems 1024
   */
  readonly remove?: readonly string[] | undefined
  /**
   * Maps a member or host to the waiting node or host that takes its place
   */
  readonly replace?:
    | {
        readonly [k: string]: string
      }
    | undefined
  readonly set?:
    | {
        readonly [k: string]: {
          readonly zone?: string | undefined
          readonly region?: string | undefined
          readonly weight?: number | undefined
          /**
           * The new peer address of a node that has moved. It is not staged, but takes effect at once. For a host, it is the address of the first process, and the ports of the others keep their distance
           */
          readonly peer?: string | undefined
        }
      }
    | undefined
  /**
   * The copies of each key in every region, or by region. Zero retires a region, and one that is not listed keeps its number
   */
  readonly replicas?:
    | number
    | {
        readonly [k: string]: number
      }
    | undefined
  /**
   * With remove: the commit goes ahead despite warnings. With the new peer address of the answering node: it forms a separate cluster
   */
  readonly force?: boolean | undefined
}
export interface ChangePlan {
  /**
   * Identifies this plan in a commit
   */
  readonly digest: string
  readonly changes: readonly ChangeStep[]
  /**
   * Items: A node that counts as dead: it hands nothing over, and its id can never return
   */
  readonly removed: readonly string[]
  /**
   * Items: Why some of the partitions move, and how many
   */
  readonly reasons: readonly string[]
  readonly moves: readonly {
    /**
     * null: no replica of these partitions is left
     */
    readonly from: string | null
    readonly to: string
    /**
     * How many
     */
    readonly partitions: number
    readonly rows: number
    readonly bytes: number
  }[]
  readonly nodes: readonly {
    readonly id: string
    /**
     * The machine. It is the id of a node that runs alone
     */
    readonly host: string
    readonly zone: string
    readonly partitionsBefore: number
    readonly partitionsAfter: number
    readonly rowsIn: number
    readonly bytesIn: number
    /**
     * Rows that the node deletes afterwards
     */
    readonly rowsOut: number
    readonly bytesOut: number
    /**
     * Free disk space now; null if unknown
     */
    readonly freeBytes: number | null
  }[]
  /**
   * The partitions whose replicas change
   */
  readonly partitions: readonly {
    readonly id: number
    readonly before: readonly string[]
    readonly after: readonly string[]
  }[]
  readonly etaSeconds: number
  /**
   * Items: A risk. A commit needs force if there is one
   */
  readonly warnings: readonly string[]
  /**
   * Items: A risk that needs no force, such as one that exists already
   */
  readonly notes: readonly string[]
}
export interface Recovery {
  /**
   * The partitions that go on without a majority of intact disks
   */
  readonly partitions: readonly number[]
  /**
   * The partitions that stay blocked, because most of their replicas are down
   */
  readonly unreachable: readonly number[]
  /**
   * The replicas that are no longer waited for
   */
  readonly down: readonly string[]
  /**
   * The replicas that have lost data
   */
  readonly lost: readonly string[]
  /**
   * What may be lost
   */
  readonly warnings: readonly string[]
}
export interface Permissions {
  /**
   * Null on a node without authentication
   */
  readonly name: string | null
  readonly role: Role
  /**
   * Patterns; `*` stands for any text
   */
  readonly buckets: readonly string[]
  readonly expires: string | null
  /**
   * The limit on each node, in which a batch counts by its operations. Absent: no limit
   */
  readonly requestsPerSecond?: number | undefined
}
export interface TokenOptions {
  /**
   * Default: read
   */
  readonly role?: 'metrics' | 'read' | 'write' | 'admin' | undefined
  /**
   * Patterns; `*` stands for any text. Default: all buckets
   *
   * @minItems 1
   * @maxItems 32
   */
  readonly buckets?: readonly string[] | undefined
  /**
   * Default: never
   */
  readonly expiresInSeconds?: number | undefined
  /**
   * The limit on each node, in which a batch counts by its operations. Absent: no limit
   */
  readonly requestsPerSecond?: number | undefined
}
export interface TokenInfo {
  /**
   * The part of the token before the dot
   */
  readonly id: string
  readonly name: string
  readonly role: Role
  /**
   * Patterns; `*` stands for any text
   */
  readonly buckets: readonly string[]
  readonly state: 'active' | 'expired' | 'revoked'
  readonly created: string
  /**
   * The name of the token that created this one
   */
  readonly createdBy: string | null
  readonly expires: string | null
  readonly revoked: string | null
  /**
   * The limit on each node, in which a batch counts by its operations. Absent: no limit
   */
  readonly requestsPerSecond?: number | undefined
}
export interface CreatedToken {
  /**
   * ID.SECRET
   */
  readonly token: string
  /**
   * The part of the token before the dot
   */
  readonly id: string
  readonly name: string
  readonly role: Role
  /**
   * Patterns; `*` stands for any text
   */
  readonly buckets: readonly string[]
  readonly state: 'active' | 'expired' | 'revoked'
  readonly created: string
  /**
   * The name of the token that created this one
   */
  readonly createdBy: string | null
  readonly expires: string | null
  readonly revoked: string | null
  /**
   * The limit on each node, in which a batch counts by its operations. Absent: no limit
   */
  readonly requestsPerSecond?: number | undefined
  /**
   * The nodes that learn of the change once they are back
   */
  readonly unreached: readonly string[]
}
export interface Revocation {
  readonly tokens: readonly TokenInfo[]
  /**
   * The nodes that learn of the change once they are back
   */
  readonly unreached: readonly string[]
}
