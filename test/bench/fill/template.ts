import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { copyFile, link, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { type FillBench, fillBucketName, startAtRest, withPair, writeKeys } from './bench-nodes.ts'

/** A node recognizes a copied data directory by the inode of this folder, so the folder stays where it is. */
const lockFolder = 'lock'
const evictionMs = 1000

/** Loads the source and saves its files as the template, unless an earlier benchmark has left one. */
export async function prepareTemplate(bench: FillBench): Promise<void> {
  await keepTemplate(bench, bench.template, () => loadSource(bench))
}

/** Calls `make`, unless `template` is complete already. */
export async function keepTemplate(bench: FillBench, template: string, make: () => Promise<void>) {
  const label = `${template}.txt`
  const wanted = `--keys ${bench.keys} --value-bytes ${bench.valueBytes}`
  if (existsSync(label)) {
    const found = await readFile(label, 'utf8')
    if (found === wanted) return
    throw new Error(`${template} was loaded with ${found}; pass those, or keep another directory`)
  }
  await rm(template, { recursive: true, force: true })
  await make()
  await writeFile(label, wanted)
}

async function loadSource(bench: FillBench): Promise<void> {
  const { template, sourceData, keys, progress, signal } = bench
  await rm(sourceData, { recursive: true, force: true })
  progress(`writing ${keys} keys`)
  await withPair(bench, async ({ source }) => {
    await source.start(signal)
    await prepareBucket([source.client], fillBucketName, 'lww')
    await writeKeys(bench, source, keys)
    progress('waiting for compactions')
    // A start turns the log into a table, which may cause another compaction.
    await source.stop()
    await startAtRest(source, signal)
    await source.stop()
  })
  await cloneFiles(sourceData, template)
}

/** Runs `work` with the source's files as they were after loading, and without any files of a receiver. */
export async function fromTemplate<T>(bench: FillBench, work: () => Promise<T>): Promise<T> {
  const { template, sourceData, receiverData } = bench
  await rm(receiverData, { recursive: true, force: true })
  await wipe(sourceData)
  await cloneFiles(template, sourceData)
  if (!bench.cold) return work()
  await evictTables(sourceData)
  let isWorking = true
  const evicting = (async () => {
    // A compaction may delete a table while `find` lists it.
    while (isWorking)
      await Promise.all([evictTables(sourceData).catch(() => {}), sleep(evictionMs)])
  })()
  try {
    return await work()
  } finally {
    isWorking = false
    await evicting
  }
}

/** Empties the data directory of a stopped node. */
export async function wipe(data: string): Promise<void> {
  for (const name of await readdir(data)) {
    if (name !== lockFolder) await rm(join(data, name), { recursive: true })
  }
}

/** LevelDB never changes a table, so a hard link is as good as a copy. */
export async function cloneFiles(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true })
  for (const entry of await readdir(from, { withFileTypes: true })) {
    if (entry.name === lockFolder) continue
    const clone = entry.isDirectory() ? cloneFiles : entry.name.endsWith('.ldb') ? link : copyFile
    await clone(join(from, entry.name), join(to, entry.name))
  }
}

/** Linux keeps the pages that a running process has mapped and touched. */
async function evictTables(directory: string): Promise<void> {
  const evict = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none']
  await promisify(execFile)('find', [directory, '-name', '*.ldb', '-exec', ...evict, ';'])
}
