import { type Check, clusterCheck, grade } from './check.ts'
import type { NodeAddress } from './nodes.ts'

const timeoutMs = 2000
/** The Date header has whole seconds. */
const resolutionMs = 1000

/** Checks the clock skew between the nodes. */
export async function checkClocks(nodes: readonly NodeAddress[]): Promise<Check> {
  const probed = await Promise.all(nodes.map((node) => probeClock(node).catch(() => null)))
  const probes = probed.filter((probe) => probe !== null).sort((a, b) => a.offsetMs - b.offsetMs)
  const [slowest] = probes
  const fastest = probes.at(-1)
  if (slowest === undefined || fastest === undefined || probes.length < nodes.length) {
    const advice = 'a proxy may be removing the Date header; connect to the nodes directly'
    return clusterCheck('clocks', 'warn', 'not every node reports its time', advice)
  }
  const skewMs = fastest.offsetMs - slowest.offsetMs - fastest.errorMs - slowest.errorMs
  if (skewMs <= 0) return clusterCheck('clocks', 'ok', 'equal to within about a second')
  const seconds = `${(skewMs / 1000).toFixed(1)} s or more`
  // The finding blames the clock that is farthest from the median.
  const median = probes[Math.floor(probes.length / 2)] ?? fastest
  const isSlowOne = median.offsetMs - slowest.offsetMs > fastest.offsetMs - median.offsetMs
  const finding =
    isSlowOne && probes.length > 2
      ? `${slowest.id} is ${seconds} behind ${fastest.id}`
      : `${fastest.id} is ${seconds} ahead of ${slowest.id}`
  const advice =
    'synchronize the clocks (chrony, systemd-timesyncd): `lww` buckets, expiry and Last-Modified depend on them'
  const outcome = grade({ warn: skewMs > 2000, fail: skewMs > 60_000 })
  return clusterCheck('clocks', outcome, finding, advice)
}

/** Estimates the node's clock minus the local clock, by Cristian's algorithm with one round trip. */
async function probeClock({ id, url }: NodeAddress) {
  const sentAt = Date.now()
  const response = await fetch(new URL('livez', url), { signal: AbortSignal.timeout(timeoutMs) })
  const receivedAt = Date.now()
  await response.arrayBuffer()
  const serverMs = Date.parse(response.headers.get('date') ?? '')
  if (Number.isNaN(serverMs)) return null
  const offsetMs = serverMs + resolutionMs / 2 - (sentAt + receivedAt) / 2
  return { id, offsetMs, errorMs: (receivedAt - sentAt + resolutionMs) / 2 }
}
