import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Version } from '../../storage/versions/version.ts'
import type { Hold } from '../process/fair-share.ts'
import type { PaxosContext } from './paxos-context.ts'
import type { Submission } from './submission.ts'
import type { Term } from './term.ts'
import type { VoteTally } from './vote-tally.ts'

/** The commands of one key that a proposer decides together. */
export interface Round {
  readonly context: PaxosContext
  readonly term: Term
  readonly key: ObjectKey
  readonly commands: readonly Submission[]
  readonly memory: Hold
}

/** A version of the key, or null if it has no row, and the votes that a majority has granted for it. */
export interface VotedVersion {
  readonly version: Version | null
  readonly votes: VoteTally
}

/** The latest version that a read has found, and the version of each other replica. */
export interface RoundRead extends VotedVersion {
  readonly found: FoundVersions
}

/** The version that each other replica has returned for a read, or null if it has no row. */
export type FoundVersions = ReadonlyMap<string, Version | null>
