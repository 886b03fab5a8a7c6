/** The commands that describe the server. */

import { hash } from 'node:crypto'
import { hasBucket } from '../../cluster/access/permissions.ts'
import { databaseBuckets, databaseCount } from '../../cluster/buckets/database-buckets.ts'
import { matchesGlob } from '../commands/glob.ts'
import { fail, optionOf } from '../commands/key-command.ts'
import { map, type Reply, verbatim } from '../reply.ts'
import { type CommandCall, type Handler, handlersOf } from './handler.ts'

/** The version that Valkey reports to clients that expect Redis. */
export const redisVersion = '7.2.4'

/** The lines of one section of INFO. */
type Fields = Record<string, string | number | undefined>

const define = handlersOf('server')
/** Each byte of a pattern may be compared with each byte of all names. */
const patternBytesMax = 512

export const serverHandlers: readonly Handler[] = [
  define('info', -1, info, {
    // An empty preparation makes INFO wait for the earlier commands, whose keys it counts. Unlike `runsAlone`, it leaves
    // INFO usable in a transaction.
    preparation: () => async () => {},
    note: 'It describes this node, with the fields that clients rely on. The section `keyspace` [counts the keys of the cluster](#monitoring).'
  }),
  define('time', 1, time),
  define('config|get', -3, configuration, {
    note: 'It knows the few parameters that clients ask for.'
  })
]

export function runIdOf(nodeId: string): string {
  return hash('sha1', nodeId)
}

/** Replies with the seconds and the microseconds of the cluster's time. */
function time({ services }: CommandCall): Reply {
  const { clock } = services.environment
  const nowMs = clock.now()
  return [Math.floor(nowMs / 1000), Math.floor((nowMs % 1000) * 1000)].map(String)
}

async function info(call: CommandCall, args: readonly string[]): Promise<Reply> {
  const keyspace = wantsSection(args, 'Keyspace') ? await keyspaceOf(call, args) : {}
  const sections = Object.entries({ ...sectionsOf(call), Keyspace: keyspace })
    .filter(([title]) => wantsSection(args, title))
    .map(([title, fields]) => formatSection(title, fields))
  return verbatim(sections.join('\r\n'))
}

function formatSection(title: string, fields: Fields): string {
  const lines = Object.entries(fields).map(([name, value]) => `${name}:${value ?? ''}\r\n`)
  return `# ${title}\r\n${lines.join('')}`
}

function sectionsOf({ session, services }: CommandCall): Record<string, Fields> {
  const { environment, node, limits, sessions, counters } = services
  return {
    Server: {
      redis_version: redisVersion,
      redis_mode: 'standalone',
      server_name: 'anneal',
      anneal_version: environment.release,
      anneal_node: environment.nodeId,
      arch_bits: 64,
      run_id: runIdOf(environment.nodeId),
      tcp_port: session.socket.localPort,
      uptime_in_seconds: Math.floor(node.uptimeMs() / 1000)
    },
    Clients: {
      connected_clients: sessions.size,
      blocked_clients: 0,
      maxclients: limits.connectionsMax
    },
    Memory: {
      used_memory: process.memoryUsage.rss(),
      maxmemory: 0,
      maxmemory_policy: 'noeviction'
    },
    Persistence: { loading: Number(!node.servesData()), aof_enabled: 1 },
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

/** Returns a field for each database that has keys and that the access token matches. */
async function keyspaceOf(
  { session, services }: CommandCall,
  args: readonly string[]
): Promise<Fields> {
  const { grant } = session
  const { node, databases } = services
  if (!node.servesData()) return {}
  // Clients send a plain INFO when they connect, so it must be quick during a failover.
  const replicas = args.length === 0 ? 'any' : 'complete'
  const sizes = await session.admit('redisRead', () => databases.sizes(replicas))
  const fields: Fields = {}
  for (const [database, bucket] of databaseBuckets.entries()) {
    const size = sizes.get(bucket)
    if (size !== undefined && hasBucket(grant, bucket))
      fields[`db${database}`] = `keys=${size.keys},expires=${size.expiring},avg_ttl=0`
  }
  return fields
}

function configuration({ session, services }: CommandCall, args: readonly string[]): Reply {
  const { limits } = services
  const parameters = {
    appendfsync: 'always',
    appendonly: 'yes',
    'cluster-enabled': 'no',
    databases: String(databaseCount),
    maxclients: String(limits.connectionsMax),
    maxmemory: '0',
    'maxmemory-policy': 'noeviction',
    'notify-keyspace-events': '',
    port: String(session.socket.localPort),
    'proto-max-bulk-len': String(limits.valueBytesMax),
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
