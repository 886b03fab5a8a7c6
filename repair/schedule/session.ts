import type {
  PartitionOutcome,
  SessionCounters,
  SessionOutcome
} from '../anti-entropy/session-outcome.ts'

export interface SessionRequest {
  readonly peer: string
  readonly partitions: readonly number[]
  /** Of the partitions those whose trees both sides recompute from the rows first. */
  readonly recompute: readonly number[]
  /** Finds differences, ships nothing. */
  readonly dryRun: boolean
  readonly onProgress: (counters: SessionCounters) => void
  /** Told of partitions that may take part in another exchange while this one goes on. */
  readonly onSettled: (outcomes: ReadonlyMap<number, PartitionOutcome>) => void
}

export interface OutgoingSession {
  /** Never rejects. */
  readonly done: Promise<SessionOutcome>
  /** From now on this side writes nothing on its behalf. */
  cancel(reason: string): void
}

/** Begins an exchange with a peer. */
export type StartSession = (request: SessionRequest) => OutgoingSession
