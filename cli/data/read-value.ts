import { buffer } from 'node:stream/consumers'
import { usageExit } from '../common/exit.ts'
import type { Terminal } from '../common/terminal.ts'

/** Returns the bytes of an argument, or those of stdin if the argument is `-` or omitted. */
export async function readValue(
  given: string | undefined,
  terminal: Terminal
): Promise<Uint8Array> {
  if (given !== undefined && given !== '-') return Buffer.from(given)
  if (given === undefined && terminal.stdinIsInteractive) {
    throw usageExit('no value: give one, or - to type it and end with Ctrl-D')
  }
  return buffer(terminal.stdin())
}
