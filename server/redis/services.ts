import type { NodeEnvironment } from '../api/environment.ts'
import type { NodeFactsApi, SharedTablesApi } from '../api/redis-api.ts'
import type { Databases } from './databases.ts'
import type { RedisLimits } from './limits.ts'
import type { EncodedReply, Reply } from './reply.ts'
import type { Session } from './session.ts'

export interface AnsweredCommand {
  /** The address of the client. */
  readonly client: string
  readonly words: readonly string[]
  readonly reply: Reply | EncodedReply
}

/** What the commands of all connections share. `RedisListener` builds it. */
export interface CommandServices {
  readonly environment: NodeEnvironment
  readonly node: NodeFactsApi
  readonly limits: RedisLimits
  readonly databases: Databases
  /** Holds loaded scripts and the positions of scans. */
  readonly sharedTables: SharedTablesApi
  /** The open connections of this node. */
  readonly sessions: ReadonlySet<Session>
  /** The totals since the node started. */
  readonly counters: { connections: number; commands: number }
  /** Counts and logs the failure of a command, and returns its error reply. */
  readonly reportFailure: (thrown: unknown) => Reply
  /** Counts a command if its reply is a refusal. */
  readonly noteRefusal: (command: AnsweredCommand) => void
}
