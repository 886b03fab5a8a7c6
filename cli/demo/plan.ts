import { join } from 'node:path'
import { portMax } from '../../server/config/address.ts'
import { usageExit } from '../common/exit.ts'
import { type PlannedAddress, requireFree } from '../common/free-ports.ts'

export interface DemoOptions {
  readonly nodes: number
  readonly data?: string
  readonly httpPort: number
  readonly peerPort: number
  readonly redisPort?: number
  readonly temporary?: true
  /** Further settings of a temporary cluster, each as `path=value`. */
  readonly set?: readonly string[]
}

/** The flags of `anneal start` for one node of the demo. */
export type DemoNodeFlags = {
  readonly id: string
  readonly data: string
  readonly http: string
  readonly peer: string
  readonly redis?: string
  readonly seeds: string
  readonly zone: string
  readonly set?: readonly string[]
}

export const defaultHttpPort = 8801
export const defaultRedisPort = 6381

/** Returns the `anneal start` flags of each node. Throws CliExit if the port ranges overlap or are too high. */
export function planDemo(options: DemoOptions, directory: string): DemoNodeFlags[] {
  const { nodes, httpPort, peerPort } = options
  // A demo on other ports may run beside the default one, and must not take its Redis ports.
  const redisPort = options.redisPort ?? (httpPort === defaultHttpPort ? defaultRedisPort : null)
  checkPorts(nodes, {
    '--http-port': httpPort,
    '--peer-port': peerPort,
    ...(redisPort !== null && { '--redis-port': redisPort })
  })
  const peers = Array.from({ length: nodes }, (_, index) => `127.0.0.1:${peerPort + index}`)
  return peers.map((peer, index) => ({
    id: `n${index + 1}`,
    data: join(directory, `n${index + 1}`),
    http: `127.0.0.1:${httpPort + index}`,
    peer,
    ...(redisPort !== null && { redis: `127.0.0.1:${redisPort + index}` }),
    seeds: peers.join(','),
    zone: `z${index + 1}`
  }))
}

function checkPorts(nodes: number, firstPorts: Readonly<Record<string, number>>): void {
  const ranges = Object.entries(firstPorts)
  if (ranges.some(([, first]) => first + nodes - 1 > portMax)) {
    throw usageExit(`the ports of ${nodes} nodes would exceed ${portMax}`)
  }
  for (const [i, [option, first]] of ranges.entries()) {
    const near = ranges.slice(i + 1).find(([, other]) => Math.abs(first - other) < nodes)
    if (near === undefined) continue
    const distance = `at least ${nodes} apart, one port for each node`
    throw usageExit(`${option} and ${near[0]} must be ${distance}`)
  }
}

export async function requireFreePorts(nodes: readonly DemoNodeFlags[]): Promise<void> {
  const addresses = nodes.flatMap<PlannedAddress>(({ id, http, peer }) => [
    [http, `HTTP of ${id}`],
    [peer, `the peers of ${id}`]
  ])
  await requireFree(addresses, 'free the ports, or choose others with --http-port and --peer-port')
  const forRedis = nodes.flatMap<PlannedAddress>(({ id, redis }) =>
    redis ? [[redis, `the Redis clients of ${id}`]] : []
  )
  await requireFree(forRedis, 'free the ports, or choose others with --redis-port')
}

/** Adds the demo's default settings to the user's environment. */
export function demoEnvironment(nodes: number, env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  // With fewer nodes than replicas, the quorum `all` could never be reached.
  const replicas = nodes < 3 ? { ANNEAL_REPLICATION__N: String(nodes) } : {}
  const quiet = { ANNEAL_LOG__LEVEL: 'warn', ANNEAL_BACKUP__WARN_IF_MISSING: 'false' }
  // With the default of a day, a user would never see a tombstone being collected.
  return { ...quiet, ANNEAL_TOMBSTONES__GRACE_MS: '5000', ...replicas, ...env }
}

/** Returns the option that selects this demo in a command; empty for the default port. */
export function portOption(httpPort: number): string {
  return httpPort === defaultHttpPort ? '' : ` --http-port ${httpPort}`
}
