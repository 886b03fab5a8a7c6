/** Derives the settings of each process of a host from the settings that the operator gave. */

import { availableParallelism, hostname } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { formatAddress, isLoopback, parseAddress, portMax } from './address.ts'
import { formatByteSize } from './byte-size.ts'
import type { Contradiction } from './config-error.ts'
import { memoryBudget } from './memory-budget.ts'
import { type Config, memoryBytesMin, processesMax } from './schema.ts'

/** The ports of a host's processes are this far apart, so that 8801, 8802 and 8803 can each have several processes. */
const portStep = 10

const idLengthMax = 64
/** `auto` starts no more processes than can have this much of the memory budget each. */
const autoMemoryBytes = 2 * memoryBytesMin

/** Only Linux is known to spread the connections of one port evenly over several processes. */
export const canSharePorts = process.platform === 'linux'

/** The value of `node.processes`, with `auto` resolved. */
export function processCount({ node, storage }: Config): number {
  if (node.processes !== 'auto') return node.processes
  if (!canSharePorts) return 1
  const affordable = Math.floor(memoryBudget(storage).totalBytes / autoMemoryBytes)
  return Math.max(1, Math.min(availableParallelism(), affordable, processesMax))
}

/** The data directory of a process. Processes are numbered from 1. */
export function processDirectory(data: string, number: number): string {
  return number === 1 ? data : join(data, `process-${number}`)
}

/** The absolute path of the directory that holds the data of all processes of a host, given that of one process. */
export function hostDirectoryOf(data: string): string {
  return resolve(processOfDirectory(basename(data)) === null ? data : dirname(data))
}

/** The number of the process whose directory has this name, or null for any other name. */
export function processOfDirectory(name: string): number | null {
  const number = Number(/^process-([1-9]\d?)$/.exec(name)?.[1])
  return number >= 2 ? number : null
}

/**
 * The `node` settings of one process. The first process keeps the id, directory and peer address of a node that runs
 * alone. Each process has an HTTP port of its own, because all of them share `node.http`. Port 0 stays 0.
 */
export function processNode({ node }: Config, number: number): Config['node'] {
  return {
    ...node,
    id: number === 1 ? node.id : `${node.id}.${number}`,
    host: node.host ?? node.id,
    data: processDirectory(node.data, number),
    http: shifted(node.http, number),
    advertiseHttp: node.advertiseHttp && shifted(node.advertiseHttp, number),
    peer: shifted(node.peer, number - 1),
    advertisePeer: node.advertisePeer && shifted(node.advertisePeer, number - 1)
  }
}

function shifted(address: string, steps: number): string {
  const { host, port } = parseAddress(address)
  return formatAddress({ host, port: port === 0 ? 0 : port + steps * portStep })
}

/** Divides the budgets of a host among the processes that run on it. */
export function withSharedBudgets(config: Config, running: number): Config {
  const { storage, repair, limits, hints } = config
  const share = (total: number, least = 1) => Math.max(Math.floor(total / running), least)
  return {
    ...config,
    storage: { ...storage, memory: share(memoryBudget(storage).totalBytes, memoryBytesMin) },
    repair: {
      ...repair,
      maxBytesPerSecond: share(repair.maxBytesPerSecond),
      maxBytesPerSecondAcrossRegions: share(repair.maxBytesPerSecondAcrossRegions)
    },
    limits: {
      ...limits,
      maxConnections: share(limits.maxConnections),
      maxInFlightBytes:
        limits.maxInFlightBytes && share(limits.maxInFlightBytes, limits.maxValueBytes)
    },
    hints: { ...hints, maxBytesPerTarget: share(hints.maxBytesPerTarget, 0) }
  }
}

/** Whether the seeds name no other node. A DNS name may lead to several nodes, so it never counts as this node. */
export function hasOnlyOwnSeeds(seeds: readonly string[], own: readonly Config['node'][]): boolean {
  const addresses = own.flatMap(({ peer, advertisePeer }) => [peer, advertisePeer])
  return seeds.every(
    (seed) =>
      addresses.includes(seed) || addresses.includes(seed.replace(/^localhost:/, '127.0.0.1:'))
  )
}

/**
 * Returns the number of hosts that bootstrap a cluster by themselves, or 0 if the host waits for an operator. A host that
 * other machines can reach must be told, because it may be a member whose volume is not mounted.
 */
export function expectedHostsOf(
  { cluster, seeds }: Pick<Config, 'cluster' | 'seeds'>,
  own: readonly Config['node'][]
): number {
  if (cluster.expectedNodes > 0) return cluster.expectedNodes
  return own.every(hasLoopbackPeer) && hasOnlyOwnSeeds(seeds, own) ? 1 : 0
}

/** Whether only this machine can reach the peer port of a node. */
export function hasLoopbackPeer({ peer, advertisePeer }: Config['node']): boolean {
  return isLoopback(peer) && isLoopback(advertisePeer ?? peer)
}

/** Replaces a wildcard address with the name of this machine. */
export function reachable(address: string): string {
  const { host, port } = parseAddress(address)
  return isWildcard(host) ? `${hostname()}:${port}` : address
}

function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || host === '::'
}

/** Finds the settings that do not allow the processes 1 to `last`. */
export function processProblems(config: Config, last = processCount(config)): Contradiction[] {
  if (last === 1) return []
  const { node, storage } = config
  const problems: Contradiction[] = []
  if (!canSharePorts) {
    const problem = `${last} processes cannot share a port on ${process.platform}`
    problems.push(['node.processes', problem, 'use one process, or Linux'])
  }
  if (`${node.id}.${last}`.length > idLengthMax) {
    const problem = `the id of the last process, ${node.id}.${last}, has over ${idLengthMax} characters`
    problems.push(['node.id', problem, 'choose a shorter one'])
  }
  const count = processCount(config)
  if (storage.memory !== null && storage.memory < count * memoryBytesMin) {
    const problem = `${formatByteSize(storage.memory)} is too little for ${count} processes, which need ${formatByteSize(memoryBytesMin)} each`
    problems.push(['storage.memory', problem, 'raise it, or lower node.processes'])
  }
  const tooHigh = portsTooHigh(config, last)
  return [...problems, ...(tooHigh.length > 0 ? tooHigh : portCollision(config, last))]
}

function portsTooHigh({ node }: Config, last: number): Contradiction[] {
  return (['http', 'advertiseHttp', 'peer', 'advertisePeer'] as const).flatMap((name) => {
    const steps = name === 'http' || name === 'advertiseHttp' ? last : last - 1
    const address = node[name]
    const highest = address === null ? 0 : parseAddress(address).port + steps * portStep
    const problem = `process ${last} would need port ${highest}, which does not exist`
    return highest > portMax ? [[`node.${name}`, problem, 'choose a lower port']] : []
  })
}

/** Finds the first two listeners that would have the same address. */
function portCollision(config: Config, last: number): Contradiction[] {
  const listeners: [purpose: string, address: string | null][] = [
    ['node.http', config.node.http],
    ['redis.listen', config.redis.listen]
  ]
  for (let number = 1; number <= last; number++) {
    const { id, http, peer } = processNode(config, number)
    listeners.push([`the dedicated HTTP port of ${id}`, http], [`the peer port of ${id}`, peer])
  }
  const fixed = listeners
    .flatMap(([purpose, address]) =>
      address === null ? [] : { purpose, ...parseAddress(address) }
    )
    .filter(({ port }) => port !== 0)
  for (const [index, a] of fixed.entries()) {
    const isSame = (b: typeof a) =>
      a.port === b.port && (a.host === b.host || isWildcard(a.host) || isWildcard(b.host))
    const b = fixed.slice(index + 1).find(isSame)
    if (b === undefined) continue
    const problem = `port ${a.port} would be both ${a.purpose} and ${b.purpose}`
    const advice = `each process adds ${portStep} to the ports of node.http and node.peer, so choose them further apart`
    return [['node.processes', problem, advice]]
  }
  return []
}
