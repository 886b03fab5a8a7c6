import { existsSync } from 'node:fs'
import { readFile, realpath, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'

/** The read-ahead of the block device that holds a directory. */
export interface ReadAhead {
  readonly device: string
  readonly kibibytes: number
  /** Whether random reads suffer from it. */
  readonly isLarge: boolean
  /** What a large read-ahead costs, and the command that lowers it. */
  readonly advice: string
}

/** Four blocks of a table. */
const kibibytesMax = 32

/**
 * Looks up the read-ahead in sysfs. LevelDB maps its tables into memory, so a read that misses the page cache reads that
 * much from the device. Returns null if there is no such device: on other systems than Linux, on tmpfs or on btrfs.
 */
export async function readAheadOf(directory: string, sysfs = '/sys'): Promise<ReadAhead | null> {
  try {
    const { dev } = await stat(directory, { bigint: true })
    // glibc's encoding of device numbers.
    const major = ((dev >> 8n) & 0xfffn) | ((dev >> 32n) & 0xffff_f000n)
    const minor = (dev & 0xffn) | ((dev >> 12n) & 0xffff_ff00n)
    const own = await realpath(join(sysfs, 'dev', 'block', `${major}:${minor}`))
    // A partition shares the queue of its disk.
    const disk = existsSync(join(own, 'partition')) ? dirname(own) : own
    const kibibytes = Number(await readFile(join(disk, 'queue', 'read_ahead_kb'), 'utf8'))
    const device = `/dev/${basename(disk)}`
    const advice = `each read that misses the page cache reads ${kibibytes} KiB; if the data is larger than the memory, run \`sudo blockdev --setra 16 ${device}\` on the host at every boot, before the node starts`
    return { device, kibibytes, isLarge: kibibytes > kibibytesMax, advice }
  } catch {
    return null
  }
}
