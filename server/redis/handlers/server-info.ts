/** The commands that describe the server. */

import { hash } from 'node:crypto'
import { distinct } from '../../../core/lists.ts'
import { hasBucket } from '../../cluster/access/permissions.ts'
import { matchesGlob } from '../commands/glob.ts'
import { fail, optionOf } from '../commands/key-command.ts'
import { referencePage } from '../commands/refused.ts'
import { databaseBuckets, databaseCount } from '../databases.ts'
import { refuseCommand } from '../error-replies.ts'
import { map, type Reply, set, status, verbatim } from '../reply.ts'
import type { Session } from '../session.ts'
import { type CommandCall, type Handler, handlersOf } from './handler.ts'

/** The version that Valkey reports to clients that expect Redis. */
export const redisVersion = '7.2.4'

const define = handlersOf('server')
const namesMax = 1000
/** Each byte of a pattern may be compared with each byte of all names. */
const patternBytesMax = 512

export const serverHandlers: readonly Handler[] = [
  define(
    'info',
    -1,
    async ({ session }, args) => {
      const keyspace = wantsSection(args, 'Keyspace') ? await keyspaceOf(session, args) : {}
      const sections = Object.entries({ ...sectionsOf(session), Keyspace: keyspace })
        .filter(([title]) => wantsSection(args, title))
        .map(([title, fields]) =>
          [`# ${title}`, ...Object.entries(fields).map((field) => field.join(':')), ''].join('\r\n')
        )
      return verbatim(sections.join('\r\n'))
    },
    {
      // It waits for the earlier commands, whose keys it counts. Unlike `runsAlone`, this leaves it usable in a transaction.
      preparation: () => async () => {},
      note: 'It describes this node, with the fields that clients rely on. The section `keyspace` [counts the keys of the cluster](#monitoring).'
    }
  ),
  define('time', 1, ({ session }) => {
    const nowMs = session.server.node.clock.now()
    return [Math.floor(nowMs / 1000), Math.floor((nowMs % 1000) * 1000)].map(String)
  }),
  define('config|get', -3, configuration, {
    note: 'It knows the few parameters that clients ask for.'
  })
]

export function runIdOf(nodeId: string): string {
  return hash('sha1', nodeId)
}

function sectionsOf({ server, socket }: Session) {
  const { node, gateway, sessions, counters } = server
  return {
    Server: {
      redis_version: redisVersion,
      redis_mode: 'standalone',
      server_name: 'anneal',
      anneal_version: node.release,
      anneal_node: node.id,
      arch_bits: 64,
      run_id: runIdOf(node.id),
      tcp_port: socket.localPort,
      uptime_in_seconds: Math.floor(node.lifecycle.uptimeMs / 1000)
    },
    Clients: {
      connected_clients: sessions.size,
      blocked_clients: 0,
      maxclients: gateway.connections.rules.limit
    },
    Memory: {
      used_memory: process.memoryUsage.rss(),
      maxmemory: 0,
      maxmemory_policy: 'noeviction'
    },
    Persistence: { loading: Number(!node.lifecycle.servesData), aof_enabled: 1 },
    Stats: {
      total_connections_received: counters.connections,
      total_commands_processed: counters.commands,
      evicted_keys: 0
    },
    Replication: { role: 'master', connected_slaves: 0 },
    Cluster: { cluster_enabled: 0 }
  }
}

function wantsSection(args: readonly string[], title: string): boolean {
  const names = ['default', 'all', 'everything', title.toLowerCase()]
  return args.length === 0 || args.some((name) => names.includes(optionOf(name)))
}

/** Returns the line of each database that has keys and that the access token matches. */
async function keyspaceOf(session: Session, args: readonly string[]) {
  const { server, grant } = session
  if (!server.node.lifecycle.servesData) return {}
  // Clients send a plain INFO when they connect, so it must be quick during a failover.
  const sizes = await session.admit('redisRead', () => server.databases.sizes(args.length > 0))
  return Object.fromEntries(
    databaseBuckets.flatMap((bucket, database) => {
      const size = hasBucket(grant, bucket) && sizes.get(bucket)
      return size ? [[`db${database}`, `keys=${size.keys},expires=${size.expiring},avg_ttl=0`]] : []
    })
  )
}

function configuration({ session }: CommandCall, args: readonly string[]): Reply {
  const { node, gateway } = session.server
  const parameters = {
    appendfsync: node.config.durability === 'fsync' ? 'always' : 'no',
    appendonly: 'yes',
    'cluster-enabled': 'no',
    databases: String(databaseCount),
    maxclients: String(gateway.connections.rules.limit),
    maxmemory: '0',
    'maxmemory-policy': 'noeviction',
    'notify-keyspace-events': '',
    port: String(session.socket.localPort),
    'proto-max-bulk-len': String(node.config.limits.maxValueBytes),
    save: '',
    timeout: '0'
  }
  if (args.join(' ').length > patternBytesMax)
    fail(`the patterns may have ${patternBytesMax} bytes together: ask for fewer parameters`)
  const patterns = args.map(optionOf)
  return map(
    Object.entries(parameters).filter(([name]) =>
      patterns.some((pattern) => matchesGlob(pattern, name))
    )
  )
}

type Table = ReadonlyMap<string, Handler>

/** The replies with all commands are long, so these commands run alone. */
export function commandHandlers(table: () => Table): Handler[] {
  const all = () => [
    ...new Set(
      table()
        .keys()
        .map((name) => name.replace(/\|.*/, ''))
    )
  ]
  const named = (args: readonly string[]) => {
    if (args.length > namesMax || args.some(({ length }) => length > 128))
      refuseCommand('command', `it accepts at most ${namesMax} short names`)
    return args.length > 0 ? args.map(optionOf) : all()
  }
  const describeAll: Handler['run'] = (_, args) =>
    named(args).map((name) => describe(table(), name))
  const document: Handler['run'] = (_, args) => {
    const page = map(
      Object.entries({ summary: `See ${referencePage}.`, since: '1.0.0', group: 'generic' })
    )
    const known = new Set(all())
    return map(named(args).flatMap((name) => (known.has(name) ? [[name, page]] : [])))
  }
  const alone = handlersOf('server', { runsAlone: true })
  return [
    alone('command', -1, describeAll, {
      note: 'It gives the arity, the keys and whether a command writes.'
    }),
    alone('command|info', -2, describeAll),
    alone('command|docs', -2, document, { note: 'It only points to this page.' }),
    alone('command|count', 2, () => all().length),
    alone('command|list', -2, (_, args) =>
      args.length === 0
        ? distinct([...all(), ...table().keys()])
        : refuseCommand('command|list', 'it has no filters')
    )
  ]
}

function describe(table: Table, name: string): Reply {
  const prefix = `${name}|`
  const subcommands = [...table.keys().filter((other) => other.startsWith(prefix))]
  if (!table.has(name) && subcommands.length === 0) return null
  const { arity = -2, keys, role } = table.get(name) ?? {}
  const flags = keys ? [status(role === 'read' ? 'readonly' : 'write')] : []
  return [
    name,
    arity,
    set(flags),
    ...(keys ?? [0, 0, 0]),
    set([]),
    set([]),
    set([]),
    subcommands.map((other) => describe(table, other))
  ]
}
