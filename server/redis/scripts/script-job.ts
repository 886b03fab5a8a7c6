/** The messages between a node and its script worker. */
import type { Value } from '../../paxos/command.ts'
import { referencePage } from '../commands/refused.ts'
import { encodeReply, error, type Protocol } from '../reply.ts'

/** Who has sent a script. */
export interface ScriptSender {
  /** Identifies the access token. Scripts of different tokens never share a Lua engine. */
  readonly token: string
  /** Identifies the connection within the cluster. Connections take turns at the worker. */
  readonly connection: string
}

export interface ScriptJob {
  readonly sender: ScriptSender
  /** `compile` only checks the syntax. */
  readonly mode: 'compile' | 'read' | 'write'
  /** The words after `EVAL`, as byte strings: the script, the number of keys, the keys and the arguments. */
  readonly args: readonly string[]
  /** The value of the script's key. */
  readonly value: Value | null
  /** The cluster's time. */
  readonly nowMs: number
  readonly valueBytesMax: number
  readonly protocol: Protocol
}

export interface ScriptResult {
  /** The encoded reply. */
  readonly reply: Uint8Array
  /** The key's new value, null if the script has deleted the key, or undefined if it has changed nothing. */
  readonly next?: Value | null | undefined
  /** See `OpenKey.hasSetExpiry`. */
  readonly hasSetExpiry?: boolean
}

/** Returns the result of a script that has exceeded a limit. */
export function stoppedResult(reason: string): ScriptResult {
  const text = `ERR the script was stopped and has changed nothing, because ${reason}; see ${referencePage}`
  return { reply: encodeReply(error(text), 2) }
}

/** Ends a script, whose changes are then discarded. The message completes "the script was stopped, because". */
export class ScriptStopped extends Error {}
