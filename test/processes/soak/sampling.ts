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
/** The spaces of V8's heap that hold machine code, bytecode, and the data with which V8 leaves optimised code. */
const codeSpaces = ['code', 'code_large_object', 'trusted', 'trusted_large_object']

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
  let ticksBefore = await readMachineTicks()
  const stolenShare = async (): Promise<Figures> => {
    const before = ticksBefore
    ticksBefore = await readMachineTicks()
    return { stolen: (100 * (ticksBefore.stolen - before.stolen)) / (ticksBefore.all - before.all) }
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
      stolenShare(),
      cpuOf('clients', process.pid),
      ...nodes.flatMap((node) => [cpuOf(node.id, node.pid), processFigures(node), ownFigures(node)])
    ])
    for (const reading of readings) {
      if (reading.status === 'fulfilled') Object.assign(figures, reading.value)
    }
    for (const { id } of nodes) {
      const [memory = Number.NaN, code = Number.NaN] = [
        figures[`${id}.memory`],
        figures[`${id}.code`]
      ]
      figures[`${id}.otherMemory`] = memory - code
    }
    const rounded = Object.entries(figures)
      .filter(([, value]) => Number.isFinite(value))
      .map(([name, value]) => [name, Number(value.toFixed(2))])
    journal.sample({ seconds, isDisturbed, figures: Object.fromEntries(rounded) })
  }
}

/** Returns the clock ticks of all processors since the machine started, and those that the hypervisor has given to others. */
async function readMachineTicks(): Promise<{ all: number; stolen: number }> {
  // The first line counts user, nice, system, idle, iowait, irq, softirq and steal, in this order.
  const ticks = (await readFile('/proc/stat', 'latin1')).split(/\s+/, 9).slice(1).map(Number)
  return { all: sum(ticks), stolen: ticks.at(-1) ?? 0 }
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
  const bytesOf = (space: string) =>
    metrics.sum('anneal_nodejs_heap_space_size_total_bytes', { space })
  return {
    [`${node.id}.heap`]: heap,
    [`${node.id}.code`]: sum(codeSpaces.map(bytesOf)) / mib,
    [`${node.id}.tombstones`]: metrics.sum('anneal_tombstones')
  }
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
