/** The commands on a whole database. */

import { setImmediate } from 'node:timers/promises'
import { asBuffer, latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { Trace } from '../../../core/trace.ts'
import { overloaded } from '../../gateway/admission-ticket.ts'
import { matchesGlob } from '../commands/glob.ts'
import { fail, failSyntax, integerOf, optionOf } from '../commands/key-command.ts'
import { bytesOfWords } from '../connection/request-parser.ts'
import { bucketOf, databaseBuckets, type KeysPage } from '../databases.ts'
import { replyTooLarge } from '../error-replies.ts'
import { ok, type Reply } from '../reply.ts'
import type { Session } from '../session.ts'
import { type CommandCall, type Handler, handlersOf } from './handler.ts'

const define = handlersOf('keys', { keys: [0, 0, 0], runsAlone: true })
/** A page asks every node, so the default is larger than the 10 of Valkey. */
const pageKeysDefault = 100
const pageKeysMax = 1000
const matchSliceMs = 5

export const keyspaceHandlers: readonly Handler[] = [
  define('scan', -2, scan, {
    note: `Keys come in the order of their bytes, so a pattern with a fixed start reads only the keys that have it. \`COUNT\` is ${pageKeysDefault} by default and at most ${pageKeysMax}. A cursor works on any node, for the same access token. If all nodes have forgotten it, the scan starts again.`
  }),
  define('keys', 2, allKeys, { note: 'It reads page by page, so it is not a snapshot.' }),
  define(
    'dbsize',
    1,
    ({ session }) => {
      const bucket = bucketOf(session.database)
      return session.admit('list', async (ticket) => {
        const { keys, last } = await matchingPage(session, '*', null, pageKeysMax, ticket)
        if (last === null) return keys.length
        return (await session.server.databases.sizes(true)).get(bucket)?.keys ?? 0
      })
    },
    {
      note: `Above ${pageKeysMax} keys it reads counters, which can lag and can include keys that have just expired.`
    }
  ),
  define('flushdb', -1, ({ session }, args) => flush(session, session.database, args), {
    role: 'write',
    note: 'It needs the role `write`, and keeps the properties of the bucket.'
  }),
  define('flushall', -1, ({ session }, args) => flush(session, 'all', args), {
    role: 'write',
    note: 'It needs the role `write` for all databases, and leaves other buckets alone.'
  })
]

async function matchingPage(
  session: Session,
  pattern: string,
  after: Buffer | null,
  limit: number,
  trace: Trace
) {
  const { server, database } = session
  const { clock, config } = server.node
  if (pattern.length > 4 * config.limits.maxKeyBytes)
    fail('the pattern is much longer than any key: use a shorter one')
  const [prefix = ''] = pattern.slice(0, config.limits.maxKeyBytes).split(/[*?[\\]/, 1)
  const page = await server.databases.list(session, database, prefix, after, limit, trace)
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

/** A cursor is too short for a key, so it is a hash under which all nodes remember the last key of the page. */
async function scan(call: CommandCall, [given = '', ...args]: readonly string[]): Promise<Reply> {
  const { session } = call
  if (!/^\+?\d{1,20}$/.test(given) || BigInt(given) >= 2n ** 64n) fail('invalid cursor')
  let [pattern, count, type] = ['*', pageKeysDefault, '']
  for (let i = 0; i < args.length; i += 2) {
    const [name, value = failSyntax()] = [optionOf(args[i]), args[i + 1]]
    if (name === 'match') pattern = value
    else if (name === 'count' && integerOf(value) > 0) count = Math.min(Number(value), pageKeysMax)
    else if (name !== 'type') failSyntax()
    else if (/^(string|hash|set|zset|list|stream)$/.test(optionOf(value))) type = optionOf(value)
    else fail(`unknown type name '${value}'`)
  }
  const { keys: secrets, requests } = session.server.node
  const idOf = (cursor: bigint) => `${session.database} ${cursor}`
  const { keys, cursor } = await session.admit('list', async (ticket) => {
    const after =
      BigInt(given) === 0n
        ? null
        : await requests.redisState.find(session.table('cursors'), idOf(BigInt(given)))
    const { keys, last } = await matchingPage(
      session,
      pattern,
      after === null ? null : latin1Bytes(after),
      count,
      ticket
    )
    if (last === null) return { keys, cursor: 0n }
    const cursor =
      asBuffer(secrets.cursor(Buffer.from('redis'), last)).readBigUInt64BE() >> 11n || 1n
    await requests.redisState.share(session.table('cursors'), idOf(cursor), latin1Of(last))
    return { keys, cursor }
  })
  if (type === '') return [String(cursor), keys]
  const types = await Promise.all(keys.map((key) => call.onKey(key, ['type', key])))
  return [String(cursor), keys.filter((_, i) => String(types[i]) === `+${type}\r\n`)]
}

async function allKeys(
  { session }: CommandCall,
  [pattern = '']: readonly string[]
): Promise<Reply> {
  const { limits, gateway } = session.server
  const memory = session.memory.part()
  const keys: string[] = []
  try {
    for (let after: Buffer | null = null; ; ) {
      const from: Buffer | null = after
      const page: KeysPage = await session.admit('list', (ticket) =>
        matchingPage(session, pattern, from, pageKeysMax, ticket)
      )
      if (!memory.tryKeep(bytesOfWords(page.keys)))
        throw overloaded(`requests hold ${gateway.memory.used} bytes`)
      if (memory.amount > limits.replyBytesMax) throw replyTooLarge(limits.replyBytesMax)
      keys.push(...page.keys)
      if (page.last === null) return keys
      after = page.last
    }
  } finally {
    memory.release()
  }
}

function flush(
  session: Session,
  database: number | 'all',
  args: readonly string[]
): Promise<Reply> {
  if (args.length > 1 || !/^a?sync$/.test(optionOf(args[0] ?? 'sync'))) failSyntax()
  if (database === 'all') for (const bucket of databaseBuckets) session.authorize('write', bucket)
  const { databases, gateway } = session.server
  return session.admit('other', async (ticket) => {
    await ticket.checkStillWanted()
    const failure = await databases.flush(database).then(() => null, AnnealError.from)
    gateway.audit.action(session, session.tokenName, failure?.status ?? 200, {})
    if (failure !== null) throw failure
    return ok
  })
}
