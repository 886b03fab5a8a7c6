import { failedExit, usageExit } from './exit.ts'
import type { Terminal } from './terminal.ts'

/** Asks the user a question. Unless the answer is yes, it ends the command with the message `otherwise`. */
export async function requireConfirmation(
  terminal: Terminal,
  question: string,
  otherwise: string
): Promise<void> {
  if (!terminal.stdinIsInteractive) {
    throw usageExit(`${otherwise}: the input is not a terminal, so confirm with --yes`)
  }
  terminal.err(`${question} This cannot be undone. [y/N] `)
  // A terminal delivers its input line by line.
  for await (const line of terminal.stdin()) {
    if (/^y(es)?$/i.test(Buffer.from(line).toString().trim())) return
    break
  }
  throw failedExit(otherwise)
}
