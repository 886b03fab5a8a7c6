import type { Command } from 'commander'
import type { Terminal } from './common/terminal.ts'

/**
 * `npm start --data=./x` gives npm an option that it does not know, and the program none: npm warns, and what was to be kept
 * would lie in a temporary directory. What npm has taken is in the environment of its scripts.
 */
export function refuseWhatNpmTook(command: Command, { env }: Pick<Terminal, 'env'>): void {
  command.hook('preAction', () => {
    const nameForNpm = (long: string) => `npm_config_${long.slice(2).replaceAll('-', '_')}`
    const names = command.options.flatMap(({ long }) => long ?? [])
    const [taken] = names.filter((long) => env[nameForNpm(long)] !== undefined)
    if (taken === undefined) return
    command.error(
      `error: npm has kept ${taken} for itself; put -- in front of the options: npm start -- ${taken} ...`
    )
  })
}
