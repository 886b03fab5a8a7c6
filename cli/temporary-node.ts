import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ConfigFlags } from '../server/config/config-layers.ts'
import { withAnyPorts } from '../server/process/any-port.ts'
import { usageExit } from './common/exit.ts'
import type { Terminal } from './common/terminal.ts'
import { waitFor } from './common/wait-for.ts'

const anyPort = '127.0.0.1:0'
const temporarySettings = {
  'replication.n': 1,
  // The directory and the ports are new, so the node has no former cluster.
  'cluster.foundingDelayMs': 0,
  'http.drainMs': 0,
  'log.level': 'warn'
}

/**
 * Runs a cluster of one node on free ports, and deletes its data when it has stopped. Once the node is ready, it prints
 * the line `{"url","redisUrl"}`, which the test helpers of both clients wait for. Resolves with the exit code of `start`.
 */
export async function runTemporaryNode(
  flags: ConfigFlags,
  terminal: Terminal,
  start: (flags: ConfigFlags, terminal: Terminal) => Promise<number>
): Promise<number> {
  const { set: given = [] } = flags
  const isGiven = (path: string) => given.some((one) => one.startsWith(`${path}=`))
  if (isGiven('cluster.expectedNodes')) {
    throw usageExit(
      'a temporary node runs alone and cannot wait for others; remove cluster.expectedNodes'
    )
  }
  const [http, peer, redis] = await withAnyPorts([anyPort, anyPort].concat(flags.redis ?? []))
  const addresses = { url: `http://${http}`, redisUrl: redis ? `redis://${redis}` : null }
  const data = await mkdtemp(join(tmpdir(), 'anneal-temporary-'))
  const stopped = new AbortController()
  const isReady = () =>
    fetch(`${addresses.url}/readyz`).then(
      ({ ok }) => ok,
      () => false
    )
  // `start` reports why a node has stopped, and the node logs why it is not ready.
  waitFor('the node', stopped.signal, isReady)
    .then(() => terminal.out(`${JSON.stringify(addresses)}\n`))
    .catch(() => {})
  try {
    const defaults = Object.entries(temporarySettings)
      .filter(([path]) => !isGiven(path))
      .map((setting) => setting.join('='))
    const set = [...defaults, ...given]
    return await start({ ...flags, http, peer, redis, data, set, processes: '1' }, terminal)
  } finally {
    stopped.abort()
    await rm(data, { recursive: true, force: true })
  }
}
