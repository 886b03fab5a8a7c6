/**
 * Steps to stage. They are added to the steps that are staged already. The name of a host means all its nodes, and `n1.1`
 * means only the first process of the host `n1`.
 */
export interface ChangeRequest {
  /** Running nodes that wait to join. */
  readonly join?: readonly string[]
  /** Running members that hand over their rows. */
  readonly leave?: readonly string[]
  /** Dead nodes. Their ids can never be used again. */
  readonly remove?: readonly string[]
  /** Maps a member to the waiting node that takes its place. */
  readonly replace?: Readonly<Record<string, string>>
  /** `peer` is the new address of a node that has moved. It takes effect at once, and needs a request of its own. */
  readonly set?: Readonly<
    Record<string, { readonly zone?: string; readonly weight?: number; readonly peer?: string }>
  >
  /** Copies of each key; with regions, in each region. */
  readonly replicas?: number
  /** With `remove`: accepts the warnings of the plan in advance, so that the commit needs no `force`. */
  readonly force?: boolean
}

export interface ChangeStep {
  readonly action: 'join' | 'leave' | 'remove' | 'replace' | 'set' | 'replicas' | 'cancel'
  readonly node?: string
  /** For `replace`: the new node. */
  readonly by?: string
  readonly zone?: string
  readonly weight?: number
  readonly replicas?: number
  /** For `remove`: the step was staged with `force`. */
  readonly force?: boolean
}

export interface RingMember {
  readonly id: string
  /** The machine. It is the id of a node that runs alone. */
  readonly host: string
  readonly state: 'joining' | 'normal' | 'leaving'
  /** The node is in no layout and waits for a join. */
  readonly waiting: boolean
  /** Whether the answering node considers the member up. */
  readonly up: boolean
  readonly zone: string
  readonly region: string
  readonly weight: number
  /** The member's fraction of all copies, from 0 to 1. */
  readonly share: number
}

export interface RunningChange {
  readonly changes: readonly ChangeStep[]
  readonly started: string
  readonly phase: 'filling' | 'joint' | 'handover'
  /** The partitions whose replicas change, and how many have finished this phase. */
  readonly partitions: {
    readonly done: number
    readonly total: number
    readonly waiting: readonly number[]
  }
  readonly rowsMoved: number
  readonly bytesMoved: number
  /** The completed fraction of the whole change, from 0 to 1. Like `etaSeconds`, it covers all three phases. */
  readonly progress?: number
  readonly etaSeconds: number | null
  readonly waitingFor: readonly {
    readonly node: string
    /** What to call the node, if not by its id: its host, or `n1.1` for a first process alone. */
    readonly name?: string
    readonly partitions: number
    readonly reason: string
  }[]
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

export interface MembershipStatus {
  /** The number of the newest layout; 0 until the first change. */
  readonly layout: number
  readonly state: 'settled' | 'filling' | 'joint'
  /** Copies of each key in the newest layout, over all regions. */
  readonly replicas: number
  readonly members: readonly RingMember[]
  readonly staged: readonly ChangeStep[]
  /** The running change, or null. During its handover phase, `state` is already `settled`. */
  readonly change: RunningChange | null
  /** The latest changes, the oldest first. */
  readonly history: readonly PastChange[]
}

/** What a commit of the staged steps would do. */
export interface ChangePlan {
  /** Identifies this plan in a commit. */
  readonly digest: string
  readonly changes: readonly ChangeStep[]
  /** The nodes that count as dead. They hand nothing over, and their ids can never return. */
  readonly removed: readonly string[]
  readonly moves: readonly {
    /** The node that sends the rows. Null if no replica of these partitions is left. */
    readonly from: string | null
    readonly to: string
    readonly partitions: number
    readonly rows: number
    readonly bytes: number
  }[]
  readonly nodes: readonly {
    readonly id: string
    readonly host: string
    readonly zone: string
    readonly partitionsBefore: number
    readonly partitionsAfter: number
    readonly rowsIn: number
    readonly bytesIn: number
    /** Rows that the node deletes afterwards. */
    readonly rowsOut: number
    readonly bytesOut: number
    /** Free disk space now; null if unknown. */
    readonly freeBytes: number | null
  }[]
  /** The partitions whose replicas change. */
  readonly partitions: readonly {
    readonly id: number
    readonly before: readonly string[]
    readonly after: readonly string[]
  }[]
  readonly etaSeconds: number
  /** The dangers of the change. If there are any, the commit needs `force`. */
  readonly warnings: readonly string[]
}

/** What the recovery of a lost majority gives up. */
export interface Recovery {
  /** The partitions that go on without a majority of intact disks. */
  readonly partitions: readonly number[]
  /** The partitions that stay blocked, because most of their replicas are down. */
  readonly unreachable: readonly number[]
  /** The replicas that are no longer waited for. */
  readonly down: readonly string[]
  /** The replicas that have lost data. */
  readonly lost: readonly string[]
  readonly warnings: readonly string[]
}
