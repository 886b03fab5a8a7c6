import { open, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ByteReader } from '../../../core/bytes.ts'
import { corruption, levelChecksum, rethrowAsCorruption } from './checksum.ts'

/** The files that make up a LevelDB, according to the intact records at the start of its manifest. */
export interface LevelManifest {
  readonly path: string
  /** The length of those records. */
  intactBytes: number
  /** The name of the oldest log whose rows are in no table. Null in a database that was never opened. */
  log: string | null
  /** The size of each table by its name. */
  readonly tables: Map<string, number>
  /** The fields that no later edit has replaced, as Latin-1 text, by what they are about. */
  readonly fields: Map<string, string>
}

const blockBytes = 32 * 1024
/** checksum 4 | length 2 | type 1 */
const headerBytes = 7
const fragmentTypes = { whole: 1, first: 2, middle: 3, last: 4 }
/** The fields of an edit, from LevelDB's db/version_edit.cc. All others hold one number. */
const tags = { comparator: 1, log: 2, compactPointer: 5, deletedTable: 6, newTable: 7 }

/** Reads the manifest that the file CURRENT names. Errors: a corruption if either is missing or unusable. */
export async function readLevelManifest(directory: string): Promise<LevelManifest> {
  const current = await readFile(join(directory, 'CURRENT'), 'latin1').catch((thrown) =>
    rethrowAsCorruption(directory, thrown)
  )
  if (!/^MANIFEST-\d+\n$/.test(current)) throw corruption(directory, 'CURRENT names no manifest')
  const path = join(directory, current.trimEnd())
  const manifest: LevelManifest = {
    path,
    intactBytes: 0,
    log: null,
    tables: new Map(),
    fields: new Map()
  }
  await readNewEdits(manifest)
  if (manifest.intactBytes === 0) throw corruption(directory, 'the manifest has no intact record')
  return manifest
}

/** Applies the records that LevelDB has appended since the manifest was read. Errors: as `readLevelManifest`. */
export async function readNewEdits(manifest: LevelManifest): Promise<void> {
  try {
    for await (const { record, end } of intactRecords(manifest.path, manifest.intactBytes)) {
      for (const edit = new ByteReader(record); edit.remaining > 0;) {
        const start = edit.offset
        const subject = applyField(manifest, edit)
        if (subject !== null)
          manifest.fields.set(subject, record.toString('latin1', start, edit.offset))
      }
      manifest.intactBytes = end
    }
  } catch (thrown) {
    rethrowAsCorruption(dirname(manifest.path), thrown)
  }
}

/**
 * Replaces the manifest of a closed database by one record with the same result. LevelDB needs about 300 bytes of memory for each
 * table that its manifest has ever named, so a node could not start again after a year of compactions.
 */
export async function condenseManifest({ path, fields }: LevelManifest): Promise<void> {
  const condensed = join(dirname(path), 'condensed-manifest')
  try {
    const record = Buffer.from([...fields.values()].join(''), 'latin1')
    await writeFile(condensed, fragmentsOf(record), { flush: true })
    await rename(condensed, path)
  } finally {
    await rm(condensed, { force: true })
  }
}

/**
 * Yields the records from an offset up to the first bad one. LevelDB's doc/log_format.md describes the format. The manifest
 * grows with every compaction, so it is read block by block.
 */
async function* intactRecords(
  path: string,
  from: number
): AsyncGenerator<{ record: Buffer; end: number }> {
  await using file = await open(path)
  const fragments: Buffer[] = []
  for (let position = from; ;) {
    const length = blockBytes - (position % blockBytes)
    const { buffer, bytesRead } = await file.read(Buffer.alloc(length), { position })
    for (let at = 0; at + headerBytes <= bytesRead;) {
      const end = at + headerBytes + buffer.readUInt16LE(at + 4)
      const typed = buffer.subarray(at + headerBytes - 1, end)
      if (end > bytesRead || levelChecksum(typed) !== buffer.readUInt32LE(at)) return
      fragments.push(typed.subarray(1))
      if (typed[0] === fragmentTypes.whole || typed[0] === fragmentTypes.last)
        yield { record: Buffer.concat(fragments.splice(0)), end: position + end }
      at = end
    }
    if (bytesRead < length) return
    position += length
  }
}

/** Yields the blocks of a file that has only this record. */
function* fragmentsOf(record: Buffer): Generator<Buffer> {
  const room = blockBytes - headerBytes
  for (let at = 0; at < record.length; at += room) {
    const part = record.subarray(at, at + room)
    const fragment = Buffer.concat([Buffer.alloc(headerBytes), part])
    const [ifMore, ifLast] =
      at === 0 ? (['first', 'whole'] as const) : (['middle', 'last'] as const)
    fragment.writeUInt16LE(part.length, 4)
    fragment.writeUInt8(fragmentTypes[at + room < record.length ? ifMore : ifLast], 6)
    fragment.writeUInt32LE(levelChecksum(fragment.subarray(headerBytes - 1)))
    yield fragment
  }
}

/** Applies the next field of an edit, and returns its key in `fields`. That is null for the deletion of a table. */
function applyField(manifest: LevelManifest, edit: ByteReader): string | null {
  const tag = edit.varint()
  // This is a length, a file number or a level.
  const first = edit.varint()
  if (tag === tags.deletedTable) {
    const name = levelFileName(edit.varint(), 'ldb')
    manifest.tables.delete(name)
    manifest.fields.delete(name)
    return null
  }
  if (tag === tags.newTable) {
    const name = levelFileName(edit.varint(), 'ldb')
    manifest.tables.set(name, edit.varint())
    // The smallest and the largest key follow.
    edit.lengthPrefixed()
    edit.lengthPrefixed()
    return name
  }
  if (tag === tags.compactPointer) {
    edit.lengthPrefixed()
    return `${tag} ${first}`
  }
  if (tag === tags.comparator) edit.bytes(first)
  else if (tag === tags.log) manifest.log = first === 0 ? null : levelFileName(first, 'log')
  return String(tag)
}

function levelFileName(number: number, extension: string): string {
  return `${String(number).padStart(6, '0')}.${extension}`
}
