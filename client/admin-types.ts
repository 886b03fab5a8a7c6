export interface MemberStatus {
  readonly id: string
  readonly http: string
  readonly peer: string
  readonly zone: string
  readonly region: string
  readonly state: string
  /** The opinion of the node that was asked. */
  readonly up: boolean
}

export interface ClusterStatus {
  readonly node: {
    readonly id: string
    readonly version: string
    readonly state: string
    /** What it lacks to be ready; null where that is nothing. */
    readonly reason?: string | null
    readonly uptimeSeconds: number
    /** Partitions of which it answers no reads before it has fetched what its disk lacks. */
    readonly behind?: number
    /** Why its disk has no room for writes; null where it has. */
    readonly diskFull?: string | null
  }
  readonly cluster: {
    readonly name: string
    /** Drawn when the cluster was founded; null while some members run release 0.1. */
    readonly id?: string | null
    readonly epoch: string
    readonly members: readonly MemberStatus[]
    /** Nodes that the one that was asked looks for and whose settings do not go with its own, by their peer addresses. */
    readonly refused?: readonly { readonly address: string; readonly detail: string }[]
    /** Nodes of other clusters that the one that was asked has met, and what to do. */
    readonly strangers?: readonly string[]
    /** Why reads and writes are refused where there are fewer members than a quorum; null where there are enough. */
    readonly shortage?: string | null
  }
  readonly hints?: Readonly<Record<string, unknown>>
  readonly repair?: Readonly<Record<string, unknown>>
}

export interface RingStatus {
  readonly epoch: string
  readonly partitions: readonly {
    readonly id: number
    /** Node ids, the owner first. */
    readonly replicas: readonly string[]
    readonly pending: readonly string[]
  }[]
}

export interface ReplicaVersion {
  readonly etag: string
  readonly tombstone: boolean
  readonly lastModified: string
  readonly expires?: string | null
  readonly bytes: number
}

export interface KeyStatus {
  readonly partition: number
  readonly leaf: number
  readonly replicas: readonly {
    readonly node: string
    readonly state: string
    readonly digest?: string | null
    readonly versions?: readonly ReplicaVersion[]
  }[]
}

/** The Merkle tree of one partition on one node. */
export interface TreeStatus {
  readonly partition: number
  readonly keys: number
  readonly root: string
  /** Whether the tree matches the rows. Present only if verification was requested. */
  readonly verified?: boolean
  /** The leaves that did not match their rows. */
  readonly leaves?: readonly number[]
}

/** What a repair is to do; everything unless said otherwise. */
export interface RepairOptions {
  /** `full`: the trees are recomputed from the rows on both sides first. */
  readonly mode?: 'incremental' | 'full'
  /** Finds and counts differences, ships nothing. */
  readonly dryRun?: boolean
  readonly partitions?: readonly number[]
}

/** What an exchange or a repair has done so far. */
export interface RepairCounts {
  readonly keysCompared: number
  readonly differences: number
  readonly rowsSent: number
  readonly rowsReceived: number
  /** Known to be missing on one side and not shipped yet. */
  readonly rowsToShip: number
  readonly bytesSent: number
  readonly bytesReceived: number
  /** All bytes on the wire but those of the rows. */
  readonly indexBytes: number
  readonly dataBytes: number
  readonly roundTrips: number
}

export interface RepairRunStatus extends RepairCounts {
  readonly id: string
  readonly mode: string
  readonly dryRun: boolean
  readonly state: 'running' | 'done' | 'failed' | 'cancelled'
  /** Why it failed or what it waits for. */
  readonly reason: string | null
  /** Pairs of a partition and a peer. */
  readonly partitions: { readonly done: number; readonly total: number }
  /** Those of them that are being compared now. */
  readonly underWay: number
  /** Members that could not be reached. */
  readonly skipped: readonly string[]
  readonly startedAt: string
  readonly finishedAt: string | null
  /** For the pairs under way: how much differs in the others is not known yet. Null while nothing can be said. */
  readonly etaSeconds: number | null
}

export interface BackgroundRepair {
  readonly state: 'running' | 'slowed' | 'paused'
  readonly reason: string | null
  readonly bytesPerSecond: number
  readonly bytesPerSecondMax: number
  readonly intervalSeconds: number
}

export interface RepairStatus {
  readonly background: BackgroundRepair
  readonly summary: {
    /** Null: some were never found equal. */
    readonly oldestEqualSeconds: number | null
    readonly neverEqual: number
    /** Pairs of a partition and a peer, by state. */
    readonly partitions: Readonly<Record<string, number>>
  }
  readonly peers: readonly {
    readonly peer: string
    readonly up: boolean
    readonly partitions: number
    readonly early: number
    readonly reason: string | null
  }[]
  readonly exchanges: readonly (RepairCounts & {
    readonly peer: string
    readonly run: string | null
    readonly partitions: number
    readonly startedAt: string
  })[]
  readonly partitions: readonly {
    readonly partition: number
    readonly peer: string
    readonly state: string
    readonly lastRepaired: string | null
    readonly reason: string | null
  }[]
}

export interface HintBacklog {
  readonly target: string
  readonly count: number
  readonly bytes: number
  readonly oldestSeconds: number | null
}

export interface QuarantineEntry {
  readonly id: string
  readonly bucket: string
  readonly key: string
  readonly node: string
  readonly from: string
  readonly since: string
  readonly reason: string
  readonly etag: string
  readonly tombstone: boolean
  readonly bytes: number
  readonly lastModified: string
}
