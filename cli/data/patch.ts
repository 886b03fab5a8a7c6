import type { PatchOperation, Quorum } from '../../client/index.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { usageExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { quorumOption, ttlOption } from '../common/options.ts'
import { readValue } from './read-value.ts'

type PatchCommand = Invocation<{
  readonly context?: string
  readonly ttl?: number
  readonly w?: Quorum
}>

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
    .argument('[operations]', 'the operations; read from stdin if they are - or omitted')
    .addOption(ttlOption('unchanged'))
    .option('--context <context>', 'remove only what the read with this causal context has seen')
    .addOption(quorumOption('w'))
    .clusterAction(patch)
}

async function patch(
  write: PatchCommand,
  bucket: string,
  key: string,
  given?: string
): Promise<void> {
  const { ops, ttl } = parsePatch(Buffer.from(await readValue(given, write.terminal)).toString())
  const { context, ttl: ttlSeconds = ttl, w } = write.options
  const result = await write.client.patch(bucket, key, ops, { context, ttlSeconds, w })
  await write.print(
    { bucket, key, ...result },
    () => `${printable(JSON.stringify(result.document))}\n`
  )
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
