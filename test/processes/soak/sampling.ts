import { readdir, readFile, stat } from 'node:fs/promises'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { sum } from '../../../core/lists.ts'
import { readCpuMicros } from '../../bench/process-cpu.ts'
import { metricsOf } from '../faults/node-admin.ts'
import { rest, type SoakJournal } from './journal.ts'
import { percentileOf } from './levelling.ts'
import type { SoakCluster, SoakNode } from './soak-cluster.ts'
import type { Traffic } from './traffic.ts'

const mib = 2 ** 20

type Figures = Record<string, number>

/** Appends a sample in each interval until `end` aborts. A figure that cannot be read is left out. */
export async function takeSamples(
  { nodes, backups }: SoakCluster,
  traffic: Traffic,
  intervalSeconds: number,
  journal: SoakJournal,
  end: AbortSignal
): Promise<void> {
  const cpuBefore = new Map<number, number>()
  const cpuOf = async (name: string, pid = 0): Promise<Figures> => {
    const [before, now] = [cpuBefore.get(pid), await readCpuMicros([pid])]
    if (now !== null) cpuBefore.set(pid, now)
    return before === undefined || now === null ? {} : { [`${name}.cpu`]: (now - before) / 10 / ms }
  }
  const isInFault = () => nodes.some((node) => node.isDisturbed)
  let ms = 0
  for (let lastMs = performance.now(); ; lastMs += ms) {
    const wasInFault = isInFault()
    await rest(lastMs + intervalSeconds * 1000 - performance.now(), end)
    if (end.aborted) return
    ms = performance.now() - lastMs
    const { seconds } = journal
    const isDisturbed = wasInFault || isInFault()
    const { latencies, failures } = traffic.takeTimes()
    const figures: Figures = {
      p99: percentileOf(latencies, 99),
      requests: (latencies.length * 1000) / ms,
      failures,
      load: loadavg()[0] ?? 0
    }
    const readings = await Promise.allSettled([
      mibBelow(backups).then((size) => ({ backups: size })),
      cpuOf('clients', process.pid),
      ...nodes.flatMap((node) => [cpuOf(node.id, node.pid), processFigures(node), ownFigures(node)])
    ])
    for (const reading of readings) {
      if (reading.status === 'fulfilled') Object.assign(figures, reading.value)
    }
    const rounded = Object.entries(figures)
      .filter(([, value]) => Number.isFinite(value))
      .map(([name, value]) => [name, Number(value.toFixed(2))])
    journal.sample({ seconds, isDisturbed, figures: Object.fromEntries(rounded) })
  }
}

/** Memory is the anonymous part of the resident set, because the rest counts LevelDB's mapped files. */
async function processFigures({ id, pid, data }: SoakNode): Promise<Figures> {
  const status = await readFile(`/proc/${pid}/status`, 'utf8')
  return {
    [`${id}.memory`]: Number(/RssAnon:\s+(\d+)/.exec(status)?.[1]) / 1024,
    [`${id}.descriptors`]: (await readdir(`/proc/${pid}/fd`)).length,
    [`${id}.mappings`]: (await readFile(`/proc/${pid}/maps`, 'utf8')).split('\n').length - 1,
    [`${id}.disk`]: await mibBelow(data)
  }
}

async function ownFigures(node: SoakNode): Promise<Figures> {
  if (!node.isInService) return {}
  const metrics = await metricsOf(node)
  const heap = metrics.sum('anneal_nodejs_heap_size_used_bytes') / mib
  if (heap === 0) return {}
  return { [`${node.id}.heap`]: heap, [`${node.id}.tombstones`]: metrics.sum('anneal_tombstones') }
}

/** Files may vanish while they are counted. */
async function mibBelow(folder: string): Promise<number> {
  const sizeOf = (name: string) =>
    stat(join(folder, name)).then(
      (file) => (file.isFile() ? file.size : 0),
      () => 0
    )
  return sum(await Promise.all((await readdir(folder, { recursive: true })).map(sizeOf))) / mib
}
