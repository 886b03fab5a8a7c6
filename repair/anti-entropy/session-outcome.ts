/** The progress of one session. */
export type SessionCounters = Readonly<typeof noCounters>

export const noCounters = {
  roundTrips: 0,
  /** Bytes on the wire in both directions, without the rows. */
  indexBytes: 0,
  dataBytesSent: 0,
  dataBytesReceived: 0,
  rowsSent: 0,
  rowsReceived: 0,
  /** Rows that this node has read to find the differences, or to fill the peer. */
  rowsRead: 0,
  /** The same for the responder. Only the initiator counts them. */
  rowsReadByPeer: 0,
  /** Rows that are known to be missing and are not yet shipped. */
  rowsToShip: 0,
  /** The rows of each compared partition on the side that has more, and at least as many as differed in it. */
  keysCompared: 0,
  leavesCompared: 0,
  /** The compared leaves whose difference the key logs have explained, so that they were not read whole. */
  leavesExplained: 0,
  /** Leaves that are known to differ and are not yet compared. */
  leavesToCompare: 0,
  /** Keys found to differ. */
  differences: 0,
  /** How often a partition had to restart from its root. */
  restarts: 0,
  quarantined: 0,
  /** Rows that the receiver could not ingest, or that were not shipped because its disk is full. */
  refused: 0
}

export function addCounters(a: SessionCounters, b: SessionCounters): SessionCounters {
  const total = { ...a }
  for (const name of Object.keys(noCounters) as (keyof SessionCounters)[]) total[name] += b[name]
  return total
}

/** Returns the rows that both sides of an initiator's sessions have read. */
export function rowsReadByBoth({ rowsRead, rowsReadByPeer }: SessionCounters): number {
  return rowsRead + rowsReadByPeer
}

/** How far a running session is with its partitions. */
export interface SessionProgress {
  /** The partitions whose trees were found to differ. */
  readonly differing: ReadonlySet<number>
  /** The partitions that were equal, or whose differences are handled. Their proofs may still be missing. */
  readonly handled: ReadonlySet<number>
  readonly recomputed: ReadonlySet<number>
  /** False while the session recomputes trees, which it does before its first pass. */
  readonly hasBegunComparing: boolean
}

export const noProgress: SessionProgress = {
  differing: new Set(),
  handled: new Set(),
  recomputed: new Set(),
  hasBegunComparing: false
}

/** The work on one partition. Partitions share the round trips of their session. */
export const nothingShipped = {
  differences: 0,
  rowsSent: 0,
  rowsReceived: 0,
  bytesSent: 0,
  bytesReceived: 0,
  roundTrips: 0
}

/**
 * `caughtUp` takes the place of `equal` in a catch-up. `differs` means that a difference could not be repaired, `busy`
 * that another session holds the partition, and `later` that the comparison did not finish.
 */
export interface PartitionOutcome extends Readonly<typeof nothingShipped> {
  readonly verdict: 'equal' | 'caughtUp' | 'differs' | 'busy' | 'later'
  /** Empty for `equal` and `caughtUp`. */
  readonly reason: string
}

/** How a session ended. `reason` is for operators, and is empty for `done`. */
export interface SessionOutcome {
  readonly end: 'done' | 'busy' | 'failed' | 'cancelled'
  readonly reason: string
  readonly partitions: ReadonlyMap<number, PartitionOutcome>
  /** Partitions whose trees both sides have recomputed, even if the session failed later. */
  readonly recomputed: readonly number[]
  readonly counters: SessionCounters
}

/** The reason given for a partition that the peer cannot compare, because it is a new replica. */
export const peerIsUnfilled = 'the peer is still being filled'

/** The reason given for a partition that the peer cannot fill, because its disk may hold deleted values. */
export const peerIsBehind = 'the peer is behind the other replicas'

/** The reason given for a partition that still differs only because the session was a dry run. */
export const foundByDryRun = 'a dry run ships nothing'
