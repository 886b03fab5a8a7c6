import type { Command } from 'commander'
import { usageExit } from './exit.ts'

/**
 * Refuses what an unset variable leaves in a command line. With quotes it is an empty text, and `--prefix "$UNSET"` would select
 * every key. Without quotes the next flag takes its place, and `--into $UNSET --dry-run` would write.
 */
export function refuseUnsetVariables(command: Command): void {
  const flags = command.options.flatMap(({ long, short }) => [long, short])
  for (const option of command.options) {
    const values: unknown[] = [command.getOptionValue(option.attributeName())].flat()
    // The first node of a cluster may have no seeds.
    if (values.includes('') && option.long !== '--seeds')
      throw usageExit(`${option.long} is empty: give it a value, or leave it out`)
    const flag = values.find((value) => typeof value === 'string' && flags.includes(value))
    if (flag !== undefined) throw usageExit(`${option.long} needs a value before ${flag}`)
  }
  for (const [place, argument] of command.registeredArguments.entries()) {
    // `put` checks its value, which may be empty on request.
    if (argument.name() !== 'value' && [command.processedArgs[place]].flat().includes(''))
      throw usageExit(`the ${argument.name()} is empty`)
  }
}
