import { hashCommands } from './hashes.ts'
import type { KeyCommand } from './key-command.ts'
import { genericCommands } from './keys.ts'
import { setCommands } from './sets.ts'
import { sortedSetCommands } from './sorted-sets.ts'
import { stringCommands } from './strings.ts'

/** The commands that run on a key's proposer and in scripts, by their names in lower case. */
export const keyCommands: ReadonlyMap<string, KeyCommand> = new Map(
  [
    ...genericCommands,
    ...stringCommands,
    ...hashCommands,
    ...setCommands,
    ...sortedSetCommands
  ].map((command) => [command.name, command])
)

/** Whether the command is EVAL or EVAL_RO, which a list may have beside `keyCommands`. */
export function isScript([name = '']: readonly string[]): boolean {
  return /^eval(_ro)?$/i.test(name)
}

export function isReadOnlyCommand([name = '']: readonly string[]): boolean {
  return /^eval_ro$/i.test(name) || keyCommands.get(name.toLowerCase())?.isReadOnly === true
}
