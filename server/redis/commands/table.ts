import { scriptCommands } from '../scripts/eval.ts'
import { hashCommands } from './hashes.ts'
import type { KeyCommand } from './key-command.ts'
import { genericCommands } from './keys.ts'
import { setCommands } from './sets.ts'
import { sortedSetCommands } from './sorted-sets.ts'
import { stringCommands } from './strings.ts'

const dataCommands = [
  ...genericCommands,
  ...stringCommands,
  ...hashCommands,
  ...setCommands,
  ...sortedSetCommands
]

/** The commands that run on a key's proposer, by their names in lower case. */
export const keyCommands: ReadonlyMap<string, KeyCommand> = new Map(
  [...dataCommands, ...scriptCommands(dataCommands)].map((command) => [command.name, command])
)
