import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { forEachAtOnce } from '../../core/waiting.ts'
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
  /** `writtenBytes` is what the storage has written since its start. */
  read(writtenBytes: number): Promise<Usage>
}

const recountMs = { min: 5000, perFile: 50 }
/** How long a caller waits for the files to be counted. A longer count finishes in the background. */
const waitMs = 300
/** A count is outdated once the storage has written this share of it. */
const outdatingShare = 0.1
const filesAtOnce = 8

/** The directory of a host's first process contains those of the other processes. */
const isOwn = (file: string) => processOfDirectory(file.split('/')[0] ?? '') === null

/**
 * Measures what this process uses. Counting files takes time, so a large directory is counted rarely, unless much has been
 * written to it. An outdated size is not shown, even if the new count is late.
 */
export function usageProbe(directory: string): UsageProbe {
  const limit = openFileLimit() ?? 0
  const openFilesMax = Number.isFinite(limit) ? limit : 0
  let latest = { dataBytes: 0, openFiles: 0, writtenBytes: 0, dueMs: 0 }
  let counting: Promise<void> | null = null
  const count = async (writtenBytes: number) => {
    const files = await readdir(directory, { recursive: true }).catch(() => [])
    let dataBytes = 0
    await forEachAtOnce(files.values().filter(isOwn), filesAtOnce, async (file) => {
      // A compaction may delete a file meanwhile.
      const found = await stat(join(directory, file)).catch(() => null)
      dataBytes += found?.size ?? 0
    })
    const openFiles = (await readdir('/proc/self/fd').catch(() => [])).length
    const dueMs = performance.now() + recountMs.min + recountMs.perFile * files.length
    latest = { dataBytes, openFiles, writtenBytes, dueMs }
    counting = null
  }
  return {
    cpuMs(): number {
      const { user, system } = process.cpuUsage()
      return (user + system) / 1000
    },
    async read(writtenBytes) {
      const isOutdated = () =>
        writtenBytes - latest.writtenBytes > outdatingShare * latest.dataBytes
      if (performance.now() >= latest.dueMs || isOutdated()) {
        counting ??= count(writtenBytes)
        await Promise.race([counting, setTimeout(waitMs, null, { ref: false })])
      }
      return {
        dataBytes: isOutdated() ? 0 : latest.dataBytes,
        openFiles: latest.openFiles,
        openFilesMax,
        memoryBytes: process.memoryUsage.rss()
      }
    }
  }
}
