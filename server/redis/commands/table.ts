import type { KeyCommand } from './key-command.ts'
import { genericCommands } from './keys.ts'
import { stringCommands } from './strings.ts'

/** The commands that run on a key's proposer, by their names in lower case. */
export const keyCommands: ReadonlyMap<string, KeyCommand> = new Map(
  [...genericCommands, ...stringCommands].map((command) => [command.name, command])
)
