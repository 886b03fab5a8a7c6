import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { distinct, idsOf } from '../../core/lists.ts'
import { ascending } from '../../core/order.ts'
import { refuseContradictions } from '../config/config-error.ts'
import {
  expectedHostsOf,
  processCount,
  processDirectory,
  processNode,
  processOfDirectory,
  processProblems,
  reachable,
  withSharedBudgets
} from '../config/processes.ts'
import type { Config } from '../config/schema.ts'
import { withAnyPorts } from '../process/any-port.ts'
import type { Assignment } from '../process/supervisor-link.ts'

/** The file that marks the directory of a surplus process that has left the cluster. */
export const leftMark = 'left'

/**
 * Returns the numbers of the processes to run: as many as `node.processes` asks for, and each further one whose
 * directory may still hold data.
 */
export function processNumbers(config: Config): number[] {
  const { data } = config.node
  const count = processCount(config)
  const surplus = namesIn(data)
    .flatMap((name) => processOfDirectory(name) ?? [])
    .filter((number) => number > count)
    .filter((number) => !existsSync(join(processDirectory(data, number), leftMark)))
  return [...Array.from({ length: count }, (_, i) => i + 1), ...surplus.sort(ascending)]
}

/** Lists a directory. An unreadable one counts as empty, because the first process reports that error. */
function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory)
  } catch {
    return []
  }
}

/**
 * Returns the settings of these processes. Port 0 is resolved here, because a process that is restarted must keep its
 * addresses. Errors: ConfigError.
 */
export async function planHost(config: Config, numbers: readonly number[]): Promise<Assignment[]> {
  refuseContradictions(
    `data directory ${config.node.data}`,
    processProblems(config, Math.max(...numbers))
  )
  const { nodes, sharedHttp, listen } = await resolvePorts(config, numbers)
  const count = processCount(config)
  const { cluster, redis } = config
  const { seeds, expectedNodes } = foundingSettingsOf(config, nodes)
  const common = {
    ...withSharedBudgets(config, numbers.length),
    redis: { ...redis, listen },
    seeds
  }
  const surplus = idsOf(nodes.slice(count))
  const advertiseSharedHttp = config.node.advertiseHttp ?? reachable(sharedHttp)
  return nodes.map((node) => {
    // A surplus process must never join again. With `processes: 1`, it does not join along with its siblings.
    const isSurplus = surplus.includes(node.id)
    const own = {
      node: { ...node, processes: isSurplus ? 1 : count },
      cluster: { ...cluster, expectedNodes, autoJoin: cluster.autoJoin && !isSurplus }
    }
    return { config: { ...common, ...own }, sharedHttp, advertiseSharedHttp, surplus }
  })
}

/** Returns the seeds and `cluster.expectedNodes` for the processes of a host, which are seeds of each other. */
export function foundingSettingsOf(config: Config, nodes: readonly Config['node'][]) {
  const siblings = nodes.map(({ peer, advertisePeer }) => advertisePeer ?? reachable(peer))
  return {
    seeds: distinct([...config.seeds, ...siblings.slice(0, processCount(config))]),
    expectedNodes: expectedHostsOf(config, nodes)
  }
}

async function resolvePorts(config: Config, numbers: readonly number[]) {
  const given = numbers.map((number) => processNode(config, number))
  const shared = [config.node.http, config.redis.listen].filter((address) => address !== null)
  const resolved = await withAnyPorts([
    ...given.flatMap(({ http, peer }) => [http, peer]),
    ...shared
  ])
  const nodes = given.map((node) => {
    const [http = node.http, peer = node.peer] = resolved.splice(0, 2)
    return { ...node, http, peer }
  })
  const [sharedHttp = config.node.http, listen = null] = resolved
  return { nodes, sharedHttp, listen }
}
