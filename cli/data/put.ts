import { buffer } from 'node:stream/consumers'
import { type Command, InvalidArgumentError } from 'commander'
import type { PatchOperation, Quorum, WriteResult } from '../../client/index.ts'
import { addCommand, addKeyArguments, clusterAction, type Invocation } from '../common/command.ts'
import { CliExit, exitCodes } from '../common/exit.ts'
import { count, printable } from '../common/format.ts'
import { quorumOption, timeToLive } from '../common/options.ts'
import type { Terminal } from '../common/terminal.ts'

type Write = Invocation<{
  readonly context?: string
  readonly r?: Quorum
  readonly w?: Quorum
  readonly blind?: boolean
  readonly contentType?: string
  readonly ttl?: number
  readonly by?: bigint
  readonly ifMatch?: string
  readonly ifAbsent?: boolean
}>

export function registerPut(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'put', {
    summary: 'store a value',
    details:
      'The command reads the key first and replaces all its values. With --blind, the new value may become a sibling of the old one.',
    examples: [
      'put users ada "Ada Lovelace"',
      'put images logo - < logo.png',
      'put sessions 4711 "signed in" --ttl 1h'
    ]
  })
  addKeyArguments(command)
    .argument('[value]', 'the value; read from stdin if it is - or omitted')
    .option('--if-absent', 'only if the key has no value; atomic only in a consistent bucket')
    .option('--content-type <type>', 'stored with the value', 'text/plain; charset=utf-8')
    .option(
      '--ttl <time>',
      "time to live, such as 90s or 1h; 0 for never (default: the bucket's)",
      timeToLive
    )
  clusterAction(addWriteOptions(command), terminal, put)
}

export function registerPatch(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'patch', {
    summary: 'change a document in a crdt bucket',
    details:
      'The operations are JSON: one operation, a list of them, or {"ops":[...]}. The command applies all or none and prints the document. It never resends a patch that may have been applied.',
    examples: [
      `patch visits home '{"op":"increment","path":"/count","by":1}'`,
      'patch carts ada - < operations.json'
    ]
  })
  addKeyArguments(command)
    .argument('[operations]', 'the operations; read from stdin if they are - or omitted')
    .option(
      '--ttl <time>',
      'time to live, such as 90s or 1h; 0 for never (default: unchanged)',
      timeToLive
    )
    .option('--context <context>', 'remove only what the read with this causal context has seen')
    .addOption(quorumOption('w', 'the write quorum'))
  clusterAction(command, terminal, patch)
}

export function registerDelete(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'delete', {
    summary: 'delete a key',
    details:
      'The command reads the key first and deletes exactly those versions. With --blind or in a consistent bucket, it deletes all versions that exist at the time.',
    examples: ['delete users ada']
  })
  clusterAction(addWriteOptions(addKeyArguments(command)), terminal, remove)
}

export function registerIncrement(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'increment', {
    summary: 'add to a number in a consistent bucket',
    details:
      'A key without a value starts at 0. The command prints the new number. It never resends an increment that may have been applied.',
    examples: ['increment limits ada --ttl 1m', 'increment stock tea --by -2']
  })
  addIfMatch(addKeyArguments(command))
    .option('--by <number>', 'the amount, which may be negative (default: 1)', amount)
    .option('--ttl <time>', "time to live of a new key (default: the bucket's)", timeToLive)
  clusterAction(command, terminal, increment)
}

export function registerTouch(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'touch', {
    summary: 'set the expiry of a key in a consistent bucket',
    details: 'The exit code is 1 if the key has no value.',
    examples: ['touch sessions 4711 --ttl 1h']
  })
  addIfMatch(addKeyArguments(command)).option(
    '--ttl <time>',
    "time to live, such as 90s or 1h; 0 for never (default: the bucket's)",
    timeToLive
  )
  clusterAction(command, terminal, touch)
}

function amount(text: string): bigint {
  if (/^-?\d+$/.test(text)) return BigInt(text)
  throw new InvalidArgumentError('It must be a whole number.')
}

function addIfMatch(command: Command): Command {
  return command.option(
    '--if-match <etag>',
    'only if the key has this ETag; atomic only in a consistent bucket'
  )
}

function addWriteOptions(command: Command): Command {
  return addIfMatch(command)
    .option('--context <context>', 'use this causal context instead of reading first')
    .option('--blind', 'do not read first')
    .addOption(quorumOption('r', 'the quorum of the initial read'))
    .addOption(quorumOption('w', 'the write quorum'))
}

async function put(write: Write, bucket: string, key: string, given?: string): Promise<void> {
  const value = await readValue(given, write.terminal)
  const { contentType, ttl: ttlSeconds, w, ifMatch, ifAbsent } = write.options
  await readThenWrite(write, bucket, key, async (context) => {
    const result = await write.client.put(bucket, key, value, {
      context,
      contentType,
      ifMatch,
      ifNoneMatch: ifAbsent ? '*' : undefined,
      ttlSeconds,
      w
    })
    const expiry = result.expires === null ? '' : `, which expires at ${result.expires}`
    return { result, text: `stored ${count(value.length, 'byte')} as ${bucket}/${key}${expiry}` }
  })
}

async function increment({ client, options, print }: Write, bucket: string, key: string) {
  const { by, ttl: ttlSeconds, ifMatch } = options
  const { value, etag, revision, expires } = await client.increment(bucket, key, {
    by,
    ttlSeconds,
    ifMatch
  })
  await print({ bucket, key, value, etag, revision, expires }, () => `${value}\n`)
}

async function touch({ client, options, print }: Write, bucket: string, key: string) {
  const result = await client.touch(bucket, key, {
    ttlSeconds: options.ttl,
    ifMatch: options.ifMatch
  })
  const name = printable(`${bucket}/${key}`)
  if (result === null) throw new CliExit(exitCodes.failed, `${name} has no value`)
  const { etag, revision, expires } = result
  const expiry = expires === null ? 'never expires' : `expires at ${expires}`
  await print({ bucket, key, etag, revision, expires }, () => `${name} ${expiry}\n`)
}

async function patch(write: Write, bucket: string, key: string, given?: string): Promise<void> {
  const { ops, ttl } = parsePatch(Buffer.from(await readValue(given, write.terminal)).toString())
  const { context, ttl: ttlSeconds = ttl, w } = write.options
  const result = await write.client.patch(bucket, key, ops, { context, ttlSeconds, w })
  await write.print(
    { bucket, key, ...result },
    () => `${printable(JSON.stringify(result.document))}\n`
  )
}

/** The node checks the operations themselves. */
function parsePatch(text: string): { ops: PatchOperation[]; ttl?: number } {
  try {
    const parsed = JSON.parse(text)
    const isBody = Object.keys(parsed).every((name) => name === 'ops' || name === 'ttl')
    return isBody ? parsed : { ops: [parsed].flat() }
  } catch {
    const example = '{"op":"increment","path":"/count","by":1}'
    throw new CliExit(exitCodes.usage, `the operations must be JSON, such as '${example}'`)
  }
}

function remove(write: Write, bucket: string, key: string): Promise<void> {
  const { blind, w, ifMatch } = write.options
  return readThenWrite(write, bucket, key, async (context) => {
    // A delete without a context would remove versions that were written after the read.
    if ((context ?? ifMatch) === undefined && !blind) {
      return { text: `there is no ${bucket}/${key}: nothing was deleted` }
    }
    const result = await write.client.delete(bucket, key, { context, w, ifMatch })
    return { result, text: `deleted ${bucket}/${key}` }
  })
}

async function readValue(given: string | undefined, terminal: Terminal): Promise<Uint8Array> {
  if (given !== undefined && given !== '-') return Buffer.from(given)
  if (given === undefined && terminal.stdinIsInteractive) {
    throw new CliExit(exitCodes.usage, 'no value: give one, or - to type it and end with Ctrl-D')
  }
  return buffer(terminal.stdin())
}

/** Obtains the causal context, passes it to `write`, and prints the result. */
async function readThenWrite(
  { client, options, terminal, print }: Write,
  bucket: string,
  key: string,
  write: (context?: string) => Promise<{ result?: WriteResult; text: string }>
): Promise<void> {
  const { blind, context, r, ifMatch, ifAbsent } = options
  if (blind && context !== undefined) {
    throw new CliExit(exitCodes.usage, '--blind and --context exclude each other')
  }
  const skipsRead = blind || ifAbsent || (context ?? ifMatch) !== undefined
  const read = skipsRead ? null : await client.get(bucket, key, { r })
  const { result, text } = await write(read?.context ?? context)
  const written = result ?? { context: null, etag: null, expires: null }
  const siblingsSettled = read?.kind === 'siblings' ? read.siblings.length : 0
  await print({ bucket, key, ...written, siblingsSettled }, () => `${printable(text)}\n`)
  if (siblingsSettled > 0) terminal.err(`anneal: this replaced ${siblingsSettled} siblings\n`)
}
