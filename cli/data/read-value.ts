import { buffer } from 'node:stream/consumers'
import { usageExit } from '../common/exit.ts'
import type { Terminal } from '../common/terminal.ts'

/**
 * Returns the bytes of an argument, or those of stdin if the argument is `-`. A missing argument is refused: in a loop over
 * the lines of a file, an empty variable would otherwise turn all later lines into the value.
 */
export async function readValue(
  given: string | undefined,
  terminal: Terminal
): Promise<Uint8Array> {
  if (given === undefined)
    throw usageExit('no value, so nothing was written: give one, or - to read it from stdin')
  return given === '-' ? buffer(terminal.stdin()) : Buffer.from(given)
}
