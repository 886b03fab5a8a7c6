import { join } from 'node:path'
import { CliExit, exitCodes } from '../common/exit.ts'

export interface DemoOptions {
  readonly nodes: number
  readonly data?: string
  readonly httpPort: number
  readonly peerPort: number
}

export const defaultHttpPort = 8801
export const portMax = 65_535

/** Returns the `anneal start` flags of each node. Throws CliExit if the port ranges overlap or are too high. */
export function planDemo({ nodes, httpPort, peerPort }: DemoOptions, directory: string) {
  if (Math.max(httpPort, peerPort) + nodes - 1 > portMax) {
    throw new CliExit(exitCodes.usage, `the ports of ${nodes} nodes would exceed ${portMax}`)
  }
  if (Math.abs(httpPort - peerPort) < nodes) {
    const distance = `at least ${nodes} apart, one port for each node`
    throw new CliExit(exitCodes.usage, `--http-port and --peer-port must be ${distance}`)
  }
  const peers = Array.from({ length: nodes }, (_, index) => `127.0.0.1:${peerPort + index}`)
  return peers.map((peer, index) => ({
    id: `n${index + 1}`,
    data: join(directory, `n${index + 1}`),
    http: `127.0.0.1:${httpPort + index}`,
    peer,
    seeds: peers.join(','),
    zone: `z${index + 1}`,
    set: `cluster.expectedNodes=${nodes}`
  }))
}

/** Adds the demo's default settings to the user's environment. */
export function demoEnvironment(nodes: number, env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  // With fewer nodes than replicas, the quorum `all` could never be reached.
  const replicas = nodes < 3 ? { ANNEAL_REPLICATION__N: String(nodes) } : {}
  return { ANNEAL_LOG__LEVEL: 'warn', ANNEAL_LOG__PRETTY: 'true', ...replicas, ...env }
}

/** Returns the option that selects this demo in a command; empty for the default port. */
export function portOption(httpPort: number): string {
  return httpPort === defaultHttpPort ? '' : ` --http-port ${httpPort}`
}
