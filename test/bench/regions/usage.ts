import { sum } from '../../../core/lists.ts'
import { readCpuMicros } from '../process-cpu.ts'
import type { RegionalCluster } from './regional-cluster.ts'

/** What all nodes together have used in a span of time. */
export interface Usage {
  readonly seconds: number
  /** IP packets between regions and their bytes, as the kernel counts them. */
  readonly packets: number
  readonly bytes: number
  readonly cpuSeconds: number
  /** Bytes of rows that the nodes have written to their databases. */
  readonly diskBytes: number
  /** Requests between regions, and their bytes with those of the responses, as the nodes count them. */
  readonly causes: Readonly<Record<string, { requests: number; bytes: number }>>
}

/** Runs `work` and returns what the cluster used meanwhile. */
export async function measure(
  cluster: RegionalCluster,
  work: () => Promise<unknown>
): Promise<Usage> {
  // A scrape costs processor time, so both lie outside the span.
  const before = await scrape(cluster)
  const start = await readKernel(cluster)
  await work()
  const end = await readKernel(cluster)
  const after = await scrape(cluster)
  const causes = [...after.causes].map(([cause, { requests, bytes }]) => {
    const earlier = before.causes.get(cause) ?? { requests: 0, bytes: 0 }
    return [cause, { requests: requests - earlier.requests, bytes: bytes - earlier.bytes }] as const
  })
  return {
    seconds: (end.atMs - start.atMs) / 1000,
    packets: end.packets - start.packets,
    bytes: end.bytes - start.bytes,
    cpuSeconds: (end.cpuMicros - start.cpuMicros) / 1e6,
    diskBytes: after.diskBytes - before.diskBytes,
    causes: Object.fromEntries(causes.filter(([, { requests }]) => requests > 0))
  }
}

async function readKernel(cluster: RegionalCluster) {
  for (const node of cluster.nodes) node.assertRunning()
  const sent = await cluster.sent()
  return {
    atMs: performance.now(),
    packets: sum(sent.map(({ packets }) => packets)),
    bytes: sum(sent.map(({ bytes }) => bytes)),
    cpuMicros: (await readCpuMicros(cluster.nodes.map(({ pid }) => pid))) ?? Number.NaN
  }
}

const trafficSample =
  /^anneal_peer_(requests|request_bytes|response_bytes)_total\{cause="(\w+)",region="(\w*)"\} (\S+)$/gm
const diskSample = /^anneal_storage_batch_bytes_total (\S+)$/m

async function scrape(cluster: RegionalCluster) {
  const causes = new Map<string, { requests: number; bytes: number }>()
  let diskBytes = 0
  for (const { region: own, process } of cluster.members) {
    const text = await (await fetch(`${process.url}/metrics`)).text()
    diskBytes += Number(diskSample.exec(text)?.[1])
    for (const [, name, cause = '', region, value] of text.matchAll(trafficSample)) {
      if (region === own) continue
      const counts = causes.get(cause) ?? { requests: 0, bytes: 0 }
      counts[name === 'requests' ? 'requests' : 'bytes'] += Number(value)
      causes.set(cause, counts)
    }
  }
  return { causes, diskBytes }
}
