import type { Effect, Value } from '../../../../server/paxos/command.ts'
import {
  type ListOptions,
  listCommand,
  repliesOf
} from '../../../../server/redis/commands/command-list.ts'

/** One key that runs lists of commands as its proposer would, without a cluster. */
export class LocalKey {
  value: Value | null = null
  revision = 0n
  nowMs = 1_800_000_000_000

  /** Returns the encoded replies, or null if the watched revision is outdated. */
  list(
    commands: readonly (readonly string[])[],
    options: Partial<ListOptions> = {}
  ): string[] | null {
    const { value, revision, nowMs } = this
    const { change, argument } = listCommand(commands, {
      protocol: 2,
      valueBytesMax: 2 ** 20,
      isTransaction: false,
      ...options
    })
    const circumstances = { nowMs, revision, modifiedMs: 0, key: Buffer.from('k') }
    const { next, result = Buffer.of() } = change.apply(
      value && { ...value, revision },
      argument,
      circumstances
    ) as Effect
    if (next !== undefined) {
      this.value = next
      this.revision++
    }
    return repliesOf(result)?.map((reply) => reply.toString('latin1')) ?? null
  }

  run(...words: string[]): string {
    return this.list([words])?.[0] ?? ''
  }

  /** Runs a script with the key `k`. */
  script(source: string, ...args: string[]): string {
    return this.run('EVAL', source, '1', 'k', ...args)
  }
}
