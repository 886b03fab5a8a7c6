import type { Value } from '../../../../server/paxos/command.ts'
import {
  type CommandListOptions,
  listCommand,
  neededReplyBytes,
  repliesOf
} from '../../../../server/redis/commands/command-list.ts'

/** One key that runs lists of commands as its proposer would, without a cluster. */
export class LocalKey {
  value: Value | null = null
  revision = 0n
  sender = { token: 'a', connection: 'a' }
  nowMs = 1_800_000_000_000
  /** The result of the latest list that has changed the key, which a proposer would keep in a receipt. */
  writtenResult: Uint8Array = Buffer.of()

  /** Returns the encoded replies, or null if the watched revision is outdated or the replies have no room. */
  async list(
    commands: readonly (readonly string[])[],
    options: Partial<CommandListOptions> = {}
  ): Promise<string[] | null> {
    const { value, revision, nowMs } = this
    const { change, argument } = listCommand(commands, {
      protocol: 2,
      valueBytesMax: 2 ** 20,
      isTransaction: false,
      sender: this.sender,
      ...options
    })
    const circumstances = {
      nowMs,
      revision,
      intent: null,
      newToken: () => 0n,
      key: Buffer.from('k')
    }
    const { next, result = Buffer.of() } = await change.apply(
      value && { ...value, revision },
      argument,
      circumstances
    )
    if (next !== undefined) {
      this.value = next
      this.revision++
      this.writtenResult = result
    }
    if (neededReplyBytes(result) !== null) return null
    return repliesOf(result)?.map((reply) => reply.toString('latin1')) ?? null
  }

  async run(...words: string[]): Promise<string> {
    return (await this.list([words]))?.[0] ?? ''
  }

  /** Runs a script with the key `k`. */
  script(source: string, ...args: string[]): Promise<string> {
    return this.run('EVAL', source, '1', 'k', ...args)
  }
}
