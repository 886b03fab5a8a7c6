import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { processOfDirectory } from '../config/processes.ts'
import { openFileLimit } from './open-file-limit.ts'

/** What this process uses. A figure is 0 if it is not known, as in the peer message that carries it. */
interface Usage {
  readonly dataBytes: number
  readonly openFiles: number
  readonly openFilesMax: number
  readonly memoryBytes: number
}

export interface UsageProbe {
  /** The processor time of this process since its start. */
  cpuMs(): number
  read(): Promise<Usage>
}

const recountMs = { min: 5000, perFile: 50 }
/** How long a caller waits for the files to be counted. A longer count finishes in the background. */
const waitMs = 300

/** The directory of a host's first process contains those of the other processes. */
const isOwn = (file: string) => processOfDirectory(file.split('/')[0] ?? '') === null

/** Measures what this process uses. Counting files takes time, so a large directory is counted rarely. */
export function usageProbe(directory: string): UsageProbe {
  const limit = openFileLimit() ?? 0
  const counted = { dataBytes: 0, openFiles: 0, openFilesMax: Number.isFinite(limit) ? limit : 0 }
  let dueMs = 0
  const count = async () => {
    dueMs = Infinity
    const files = await readdir(directory, { recursive: true }).catch(() => [])
    let bytes = 0
    // A compaction may delete a file meanwhile.
    for (const file of files.filter(isOwn))
      bytes += (await stat(join(directory, file)).catch(() => null))?.size ?? 0
    counted.dataBytes = bytes
    counted.openFiles = (await readdir('/proc/self/fd').catch(() => [])).length
    dueMs = performance.now() + recountMs.min + recountMs.perFile * files.length
  }
  return {
    cpuMs(): number {
      const { user, system } = process.cpuUsage()
      return (user + system) / 1000
    },
    async read() {
      if (performance.now() >= dueMs) {
        await Promise.race([count(), setTimeout(waitMs, null, { ref: false })])
      }
      return { ...counted, memoryBytes: process.memoryUsage.rss() }
    }
  }
}
