/** Brings a node close to a flush, and finds the flushes that have happened. No metric shows either, so this reads LevelDB's files. */
import { randomBytes, randomUUID } from 'node:crypto'
import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeProcess } from '../../../cli/demo/node-process.ts'
import { AnnealClientError } from '../../../client/index.ts'
import { readLevelManifest } from '../../../storage/leveldb/files/manifest.ts'
import { fillBucketName, patientClient, waitForCompactions } from '../fill/bench-nodes.ts'

/** With large values, the memtable fills quickly, and is about as large as its log. */
const fillerBytes = 64 * 1024
const fillersInFlight = 16

/** Writes new keys until the log of the memtable has at least `logBytes`, and LevelDB will compact after the next flush. */
export async function approachFlush(node: NodeProcess, logBytes: number, signal: AbortSignal) {
  const folder = join(node.options.flags.data, 'db')
  const client = patientClient(node)
  const putFiller = () =>
    client.put(fillBucketName, randomUUID(), randomBytes(fillerBytes)).catch((error) => {
      if (!(error instanceof AnnealClientError && error.isTransient)) throw error
    })
  for (;;) {
    signal.throwIfAborted()
    node.assertRunning()
    const logs = (await readdir(folder)).filter((name) => name.endsWith('.log')).sort()
    const lackingBytes = logBytes - (await stat(join(folder, logs.at(-1) ?? ''))).size
    if (lackingBytes <= 0) {
      await waitForCompactions(node, signal)
      if (compactsAfterFlush(await readLevels(folder))) return
    }
    const length =
      lackingBytes > 0 && lackingBytes < fillersInFlight * fillerBytes ? 1 : fillersInFlight
    await Promise.all(Array.from({ length }, putFiller))
  }
}

/** The fourth table of level 0 starts a compaction. If levels 0 and 1 are empty, the table goes to level 1, and overfills it. */
function compactsAfterFlush(levels: readonly number[]): boolean {
  return levels.filter((level) => level === 0).length === 3 || levels.every((level) => level > 1)
}

/** Returns the level of each table. The manifest has it in the byte before the table's number and size. */
async function readLevels(folder: string): Promise<number[]> {
  const { path, tables } = await readLevelManifest(folder)
  const bytes = await readFile(path)
  return [...tables].map(([name, size]) => {
    const entry = Buffer.from([Number.parseInt(name, 10), size].flatMap(varint))
    return bytes[bytes.lastIndexOf(entry) - 1] ?? Infinity
  })
}

function varint(value: number): number[] {
  return value < 128 ? [value] : [128 + (value % 128), ...varint(Math.floor(value / 128))]
}

/** Returns when the flushes and the compactions of a node began, in seconds after the Unix time `fromMs`. */
export async function readFlushes(node: NodeProcess, fromMs: number, seconds: number) {
  // A wiped node has no such file.
  const log = await readFile(join(node.options.flags.data, 'db', 'LOG'), 'utf8').catch(() => '')
  const secondsOf = (event: string) =>
    [...log.matchAll(new RegExp(`^(\\S+)-(\\S+) \\S+ ${event}`, 'gm'))]
      .map(([, day = '', time]) => Date.parse(`${day.replaceAll('/', '-')}T${time}`))
      .map((atMs) => Math.floor((atMs - fromMs) / 1000))
      .filter((second) => second >= 0 && second < seconds)
  return {
    node: node.id,
    flushes: secondsOf('Level-0 table #\\d+: started'),
    compactions: secondsOf('Compacting ')
  }
}
