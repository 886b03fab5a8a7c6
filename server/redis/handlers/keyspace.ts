/** The commands on a whole database. */

import { setImmediate } from 'node:timers/promises'
import { asBuffer, latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { Trace } from '../../../core/trace.ts'
import { bucketOf, databaseBuckets } from '../../cluster/buckets/database-buckets.ts'
import { costOfKeys } from '../../gateway/token-rates.ts'
import { matchesGlob } from '../commands/glob.ts'
import { fail, failSyntax, integerOf, optionOf } from '../commands/key-command.ts'
import { bytesOfWords } from '../connection/request-parser.ts'
import type { KeysPage } from '../databases.ts'
import { replyTooLarge } from '../error-replies.ts'
import { ok, type Reply } from '../reply.ts'
import { type CommandCall, type Handler, handlersOf } from './handler.ts'

const define = handlersOf('keys', { keys: [0, 0, 0], runsAlone: true })
/** A page asks every node, so the default is larger than the 10 of Valkey. */
const pageKeysDefault = 100
const pageKeysMax = 1000
const rarePattern = '\xff\xff\xff\xff*'
const matchSliceMs = 5
const typeNames = ['string', 'hash', 'set', 'zset', 'list', 'stream']

export const keyspaceHandlers: readonly Handler[] = [
  define('scan', -2, scan, {
    note: `Keys are sorted in byte order, so a pattern with a fixed start reads only the keys that have it. \`COUNT\` is ${pageKeysDefault} by default and at most ${pageKeysMax}. A cursor works on any node, for the same access token. If all nodes have forgotten it, the scan starts again.`
  }),
  define('keys', 2, allKeys, { note: 'It reads page by page, so it is not a snapshot.' }),
  define('dbsize', 1, countKeys, {
    note: `Above ${pageKeysMax} keys it reads counters, which can lag and can include keys that have just expired.`
  }),
  define('flushdb', -1, (call, args) => flush(call, call.session.database, args), {
    role: 'write',
    note: 'It needs the role `write`, and keeps the properties of the bucket.'
  }),
  define('flushall', -1, (call, args) => flush(call, 'all', args), {
    role: 'write',
    note: 'It needs the role `write` for all databases, and leaves other buckets alone.'
  })
]

/** Reads a page of up to `limit` keys, and returns those that match the pattern. */
async function matchingPage(
  { session, services }: CommandCall,
  pattern: string,
  after: Buffer | null,
  limit: number,
  trace: Trace
): Promise<KeysPage> {
  const { environment, limits, databases } = services
  const { clock } = environment
  if (pattern.length > 4 * limits.keyBytesMax)
    fail('the pattern is much longer than any key: use a shorter one')
  const [prefix = ''] = pattern.slice(0, limits.keyBytesMax).split(/[*?[\\]/, 1)
  const page = await databases.list(session, session.database, { prefix, after, limit, trace })
  session.addCost(costOfKeys(page.examined))
  if (pattern === `${prefix}*`)
    return { keys: page.keys.filter((key) => key.startsWith(prefix)), last: page.last }
  const keys: string[] = []
  let sliceEndMs = clock.monotonic() + matchSliceMs
  for (const key of page.keys) {
    if (matchesGlob(pattern, key)) keys.push(key)
    if (clock.monotonic() < sliceEndMs) continue
    await setImmediate()
    sliceEndMs = clock.monotonic() + matchSliceMs
  }
  return { keys, last: page.last }
}

/** Lists only a small database, whose count must be exact. A listing also reads all tombstones between its keys. */
function countKeys(call: CommandCall): Promise<Reply> {
  const { session, services } = call
  const bucket = bucketOf(session.database)
  return session.admit('list', async (ticket) => {
    const estimate = (await services.databases.sizes('any')).get(bucket)?.keys ?? 0
    if (estimate > pageKeysMax) {
      // Counters need no quorum. A listing of next to nothing fails without one, and tells this node of a flush.
      await matchingPage(call, rarePattern, null, 1, ticket)
    } else {
      const { keys, last } = await matchingPage(call, '*', null, pageKeysMax, ticket)
      if (last === null) return keys.length
    }
    const sizes = await services.databases.sizes('complete')
    return sizes.get(bucket)?.keys ?? 0
  })
}

interface ScanOptions {
  pattern: string
  count: number
  /** Null for keys of any type. */
  type: string | null
}

/** A cursor is too short for a key, so it is a hash under which all nodes remember the last key of the page. */
async function scan(call: CommandCall, [given = '', ...args]: readonly string[]): Promise<Reply> {
  const { session } = call
  const { node, sharedTables } = call.services
  if (!/^\+?\d{1,20}$/.test(given) || BigInt(given) >= 2n ** 64n) fail('invalid cursor')
  const start = BigInt(given)
  const { pattern, count, type } = parseScanOptions(args)
  const idOf = (cursor: bigint) => `${session.database} ${cursor}`
  const { keys, cursor } = await session.admit('list', async (ticket) => {
    const found =
      start === 0n ? null : await sharedTables.find(session.table('cursors'), idOf(start))
    const after = found === null ? null : latin1Bytes(found)
    const { keys, last } = await matchingPage(call, pattern, after, count, ticket)
    if (last === null) return { keys, cursor: 0n }
    const cursor = cursorOf(node.hashPosition(last))
    await sharedTables.share(session.table('cursors'), idOf(cursor), latin1Of(last))
    return { keys, cursor }
  })
  if (type === null) return [String(cursor), keys]
  session.addCost(keys.length)
  const types = await Promise.all(keys.map((key) => call.onKey(key, ['type', key])))
  return [String(cursor), keys.filter((_, i) => types[i]?.line === type)]
}

function parseScanOptions(args: readonly string[]): ScanOptions {
  const options: ScanOptions = { pattern: '*', count: pageKeysDefault, type: null }
  for (let i = 0; i < args.length; i += 2) {
    const name = optionOf(args[i])
    const value = args[i + 1] ?? failSyntax()
    if (name === 'match') options.pattern = value
    else if (name === 'count' && integerOf(value) > 0)
      options.count = Math.min(Number(value), pageKeysMax)
    else if (name === 'type') {
      options.type = optionOf(value)
      if (!typeNames.includes(options.type)) fail(`unknown type name '${value}'`)
    } else failSyntax()
  }
  return options
}

/** Takes 53 bits of a hash, which a client can hold in a double. The cursor 0 would end the scan. */
function cursorOf(hash: Uint8Array): bigint {
  const cursor = asBuffer(hash).readBigUInt64BE() >> (64n - 53n)
  return cursor === 0n ? 1n : cursor
}

async function allKeys(call: CommandCall, [pattern = '']: readonly string[]): Promise<Reply> {
  const { session } = call
  const { limits } = call.services
  using memory = session.memory.part()
  const keys: string[] = []
  for (let after: Buffer | null = null; ;) {
    const from: Buffer | null = after
    const page: KeysPage = await session.admit('list', (ticket) =>
      matchingPage(call, pattern, from, pageKeysMax, ticket)
    )
    if (!memory.tryKeep(bytesOfWords(page.keys))) throw session.memoryShortage()
    if (memory.amount > limits.replyBytesMax) throw replyTooLarge(limits.replyBytesMax)
    keys.push(...page.keys)
    if (page.last === null) return keys
    after = page.last
  }
}

function flush(
  { session, services }: CommandCall,
  database: number | 'all',
  args: readonly string[]
): Promise<Reply> {
  if (args.length > 1 || !/^a?sync$/.test(optionOf(args[0] ?? 'sync'))) failSyntax()
  if (database === 'all') for (const bucket of databaseBuckets) session.authorize('write', bucket)
  return session.admit('other', async (ticket) => {
    await ticket.stillWanted()
    const failure = await services.databases
      .flush(ticket.grant, database)
      .then(() => null, AnnealError.from)
    session.auditAction(failure?.status ?? 200)
    if (failure !== null) throw failure
    return ok
  })
}
