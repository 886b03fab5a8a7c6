import type { PatchOperation, Quorum } from '../../client/index.ts'
import { utf8Text } from '../../core/typed-text.ts'
import { addCommand, type CliCommand } from '../common/command.ts'
import { usageExit } from '../common/exit.ts'
import { printableJson } from '../common/format.ts'
import { quorumOption, ttlOption } from '../common/options.ts'
import { noteMinority } from './note-minority.ts'
import { readValue } from './read-value.ts'

interface PatchFlags {
  readonly context?: string
  readonly ttl?: number
  readonly w?: Quorum
}

export function registerPatch(program: CliCommand): void {
  addCommand(program, 'patch', {
    summary: 'change a document in a crdt bucket',
    details:
      'The operations are JSON: one operation, a list of them, or {"ops":[...]}. The command applies all or none and prints the document. It never resends a patch that may have been applied.',
    examples: [
      `patch visits home '{"op":"increment","path":"/count","by":1}'`,
      'patch carts ada - < operations.json'
    ]
  })
    .keyArguments()
    .argument('[operations]', 'the operations, or - to read them from stdin')
    .addOption(ttlOption('unchanged'))
    .option('--context <context>', 'remove only what the read with this causal context has seen')
    .addOption(quorumOption('w'))
    .clusterAction<PatchFlags>(async ({ client, options, terminal, print }, bucket, key, given) => {
      const text = utf8Text(await readValue(given, terminal))
      if (text === null) throw usageExit('the operations are not UTF-8: save them in that encoding')
      const { ops, ttl } = parsePatch(text)
      const { context, ttl: ttlSeconds = ttl, w } = options
      const result = await client.patch(bucket, key, ops, { context, ttlSeconds, w })
      noteMinority(terminal, 'write', result)
      await print(
        { bucket, key, ...result },
        () => `${printableJson(JSON.stringify(result.document))}\n`
      )
    })
}

/** Parses one operation, a list of them, or a request body. The node validates the operations. */
function parsePatch(text: string): { ops: PatchOperation[]; ttl?: number } {
  try {
    const parsed = JSON.parse(text)
    const isBody = Object.keys(parsed).every((name) => name === 'ops' || name === 'ttl')
    return isBody ? parsed : { ops: [parsed].flat() }
  } catch {
    const example = '{"op":"increment","path":"/count","by":1}'
    throw usageExit(`the operations must be JSON, such as '${example}'`)
  }
}
