import { readFile } from 'node:fs/promises'
import { readCpuMicros } from '../process-cpu.ts'

/** What a process used during a measurement. The figures are NaN on systems other than Linux. */
export interface ProcessUsage {
  readonly cpuMicros: number
  /** The highest sample of the resident memory without mapped files. */
  readonly anonymousBytesMax: number
}

const sampleMs = 250
const tickMicros = 10_000

/** Starts to watch a process. The returned function ends that. */
export async function watchUsage(pid: number): Promise<() => Promise<ProcessUsage>> {
  const cpuMicros = async () => (await readCpuMicros([pid])) ?? Number.NaN
  const before = await cpuMicros()
  let anonymousBytesMax = 0
  const sample = async () => {
    const kibibytes = await readField(pid, 'status', 'RssAnon')
    anonymousBytesMax = Math.max(anonymousBytesMax, kibibytes * 1024)
  }
  const timer = setInterval(sample, sampleMs).unref()
  return async () => {
    clearInterval(timer)
    await sample()
    return { cpuMicros: (await cpuMicros()) - before, anonymousBytesMax }
  }
}

/** Returns the CPU time of the children of this process that have ended, including their own children. */
export async function readChildrenCpuMicros(): Promise<number> {
  const stat = await readFile('/proc/self/stat', 'latin1').catch(() => '')
  const { 13: user, 14: system } = stat.slice(stat.lastIndexOf(') ') + 2).split(' ')
  return (Number(user) + Number(system)) * tickMicros
}

/** Returns the bytes that a process has written to files, even if it deleted them before they reached the disk. */
export function writtenBytesOf(pid: number): Promise<number> {
  return readField(pid, 'io', 'write_bytes')
}

async function readField(pid: number, file: string, name: string): Promise<number> {
  const text = await readFile(`/proc/${pid}/${file}`, 'latin1').catch(() => '')
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)?.[1])
}
