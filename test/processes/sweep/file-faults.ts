import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { type BlockHandle, checkTable } from '../../../storage/leveldb/files/check-table.ts'
import { readLevelManifest } from '../../../storage/leveldb/files/manifest.ts'
import type { SeededRandom } from '../../simulator/world/seeded-random.ts'

/** The kinds of file, by their paths in the data directory. The first three are kinds of block in a table. */
const patterns = {
  data: /^db\/.*\.ldb$/,
  index: /^db\/.*\.ldb$/,
  filter: /^db\/.*\.ldb$/,
  log: /^db\/.*\.log$/,
  manifest: /^db\/MANIFEST/,
  CURRENT: /^db\/CURRENT$/,
  synced: /^synced$/,
  format: /^format/,
  lock: /^lock\/(CURRENT|MANIFEST)/,
  opening: /^opening$/
}
type Kind = keyof typeof patterns
const blockKinds = ['data', 'index', 'filter'] as const
const harms = ['flip', 'truncate', 'delete', 'roll back'] as const

export interface Fault {
  readonly kind: Kind
  readonly harm: (typeof harms)[number]
  readonly isRunning: boolean
}

export const faults: readonly Fault[] = [
  ...(Object.keys(patterns) as Kind[]).flatMap((kind) =>
    harms.map((harm) => ({ kind, harm, isRunning: false }))
  ),
  ...blockKinds.map((kind) => ({ kind, harm: 'flip', isRunning: true }) as const)
]

export const isOwnFile = (kind: Kind) => !patterns[kind].source.startsWith('^db')

/** The contents of the files in a data directory, by their paths in it. */
export type Snapshot = ReadonlyMap<string, Buffer>

export async function takeSnapshot(data: string): Promise<Snapshot> {
  const files = new Map<string, Buffer>()
  for (const path of (await readdir(data, { recursive: true })).sort()) {
    if (!Object.values(patterns).some((pattern) => pattern.test(path))) continue
    // A running node may have deleted the file.
    const bytes = await readFile(join(data, path)).catch(() => null)
    if (bytes !== null) files.set(path, bytes)
  }
  return files
}

/** Harms one file that is in use, asserts that it has changed, and describes the change. */
export async function inflict(
  { kind, harm }: Fault,
  data: string,
  earlier: readonly Snapshot[],
  random: SeededRandom
): Promise<string> {
  const name = random.pick(await filesInUse(kind, data))
  const path = join(data, name)
  const before = await readFile(path)
  const blockKind = blockKinds.find((one) => one === kind)
  const part: BlockHandle = blockKind
    ? random.pick((await checkTable(path, before.length))[blockKind])
    : { offset: 0, size: before.length }
  const at = part.offset + random.int(part.size)
  const bytes = Buffer.from(before)
  if (harm === 'delete') await rm(path)
  else if (harm === 'truncate') await truncate(path, at)
  else if (harm === 'flip') {
    bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << random.int(8)), at)
    await writeFile(path, bytes, { flag: 'r+' })
  } else {
    const older = earlier
      .flatMap((snapshot) => [...snapshot])
      .filter(([other, content]) => patterns[kind].test(other) && !content.equals(before))
    // A block or file that is written only once goes back to the zeros from before that write.
    const isZeroed = older.length === 0 || (blockKind !== undefined && random.chance(0.5))
    bytes.fill(0, part.offset, part.offset + part.size)
    await writeFile(path, isZeroed ? bytes : random.pick(older)[1])
  }
  assert.ok(!existsSync(path) || !before.equals(await readFile(path)), `${name} has changed`)
  return harm === 'flip' || harm === 'truncate' ? `${name} at ${at} of ${before.length}` : name
}

async function filesInUse(kind: Kind, data: string): Promise<string[]> {
  const { path, log, tables } = await readLevelManifest(join(data, 'db'))
  const paths = isOwnFile(kind)
    ? [...(await takeSnapshot(data)).keys()]
    : [relative(data, path), ...['CURRENT', log, ...tables.keys()].map((name) => `db/${name}`)]
  const found = paths.filter((one) => patterns[kind].test(one))
  assert.ok(found.length > 0, `there is a file of the kind ${kind}`)
  return found
}
