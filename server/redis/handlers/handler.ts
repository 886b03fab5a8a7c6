import { assert } from '../../../core/assert.ts'
import type { Role } from '../../cluster/access/permissions.ts'
import { bucketOf } from '../../cluster/buckets/database-buckets.ts'
import { noBucket } from '../../gateway/admission-ticket.ts'
import { fail } from '../commands/key-command.ts'
import { isReadOnlyCommand } from '../commands/table.ts'
import type { KeyReplies, KeyWork } from '../connection/key-queues.ts'
import type { RedisLimits } from '../limits.ts'
import type { EncodedReply, Reply } from '../reply.ts'
import type { CommandServices } from '../services.ts'
import type { Session } from '../session.ts'

export type HandlerReply = Reply | EncodedReply

/** Work that must be done before a command runs or is queued. No other command of the connection runs meanwhile. */
export type Preparation = () => Promise<unknown>

/** What the node that a client is connected to does for a command. */
export interface Handler {
  /** In lower case. A subcommand has the form `client|id`. */
  readonly name: string
  /** The number of words, including the name. A negative number is a minimum. */
  readonly arity: number
  readonly group: string
  readonly role: Role | 'none'
  /** The first key, the last key and the step, as `COMMAND` gives them. The access token must match the database. */
  readonly keys?: readonly [first: number, last: number, step: number]
  /** The command waits for the earlier ones of its connection, and the later ones wait for it. It cannot be part of a transaction. */
  readonly runsAlone?: true
  /** What differs from Valkey, as a sentence for the reference. */
  readonly note?: string | undefined
  /** Returns the preparation of a command, or null if it needs none. */
  readonly preparation?: (call: CommandCall, args: readonly string[]) => Preparation | null
  /**
   * `args` are the byte strings after the name. Unless the command runs alone, it must start its work on keys before it first
   * waits, because that fixes its place in the order of each key. Errors: ReplyError, AnnealError.
   */
  readonly run: (call: CommandCall, args: readonly string[]) => HandlerReply | Promise<HandlerReply>
}

/** A command that has passed the checks of `dispatch`. */
export interface CheckedCommand {
  readonly handler: Handler
  readonly args: readonly string[]
  readonly keyCount: number
}

type DefineHandler = (
  name: string,
  arity: number,
  run: Handler['run'],
  more?: Partial<Handler>
) => Handler

/** Returns the function that defines the handlers of a group. The default role is `read`. */
export function handlersOf(group: string, shared: Partial<Handler> = {}): DefineHandler {
  return (name, arity, run, more = {}) => ({
    name,
    arity,
    group,
    role: 'read',
    run,
    ...shared,
    ...more
  })
}

/** A command's place in its pipeline. */
interface Pipeline {
  /** EXEC holds the work back, and runs it together with that of the other commands. */
  readonly isTransaction: boolean
  /** See `KeyQueues.run`. */
  run(work: KeyWork): Promise<KeyReplies>
  /** Holds back the later commands until this one has its reply, and resolves when the earlier ones have theirs. */
  alone(): Promise<void>
  /**
   * Counts the keys of this command against the node's limit, until it has its reply. Returns null if there is room, and
   * otherwise the work that waits for room. Errors of that work: `overloaded`.
   */
  reserveKeys(count: number): Preparation | null
  /** Counts more memory for this command, until it has its reply. */
  keep(bytes: number): void
}

/** One command of a session. */
export class CommandCall {
  readonly session: Session
  readonly services: CommandServices
  readonly pipeline: Pipeline

  constructor(session: Session, services: CommandServices, pipeline: Pipeline) {
    this.session = session
    this.services = services
    this.pipeline = pipeline
  }

  /** Runs a script or a command of `keyCommands`, and resolves with its encoded reply. Errors: AnnealError. */
  async onKey(key: string, words: readonly string[]): Promise<EncodedReply> {
    const isReadOnly = isReadOnlyCommand(words)
    const { database } = this.session
    const parts = [{ key, commands: [words] }]
    const replies = await this.pipeline.run({ kind: 'command', database, parts, isReadOnly })
    assert(replies?.[0] !== undefined, 'a command has a reply')
    return replies[0]
  }
}

/** Checks that the access token allows the command in the selected database. Errors: ReplyError. */
export function checkAccess(session: Session, { role, keys }: Handler): void {
  if (role !== 'none') session.authorize(role, keys ? bucketOf(session.database) : noBucket)
}

/** Errors: ReplyError if the key is too long. */
export function checkKey({ keyBytesMax }: RedisLimits, key: string): void {
  if (key.length > keyBytesMax)
    fail(
      `the key has ${key.length} bytes, and limits.maxKeyBytes is ${keyBytesMax}: shorten it, or raise the limit`
    )
}
