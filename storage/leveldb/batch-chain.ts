import { ByteReader, ByteWriter, latin1Of } from '../../core/bytes.ts'
import { tryDecode } from '../../core/errors.ts'
import { checksum64 } from '../../core/hash.ts'
import type { Log } from '../../core/ports.ts'
import { ballotRows } from '../rows/ballot-store.ts'
import { type Database, type DatabaseOperation, slicesOf } from '../rows/database.ts'
import { chainRange, metaRange, tableRange } from '../rows/keys.ts'
import { decodeSealed, encodeSealed } from '../rows/row-codec.ts'
import { deleteDerivedRows } from './derived-rows.ts'

/** The number of a synced batch, kept outside the database. It is a lower bound, so it may be old or 0. */
export interface SyncedMark {
  readonly number: number
  record(number: number): void
}

/** The database for one start of the node. */
export interface OpenedDatabase {
  readonly database: Database
  /** Rows of any partition may be missing or outdated. */
  readonly isSalvaged: boolean
  /** Call it when the node has staged its response to a loss. Until the next batch, every start reports that loss. */
  onStarted(): void
}

/** The row that a batch adds and the next batch deletes. */
interface Link {
  readonly number: number
  /** The last batch that was written with a sync. It is this one, unless a release up to 0.4.0 ran with `durability: os`. */
  readonly synced: number
  /** `RecordDigest.value` after the batch. */
  readonly digest: number
  /** The node has found a loss, and has not completed its start. */
  readonly isLossPending: boolean
}

/**
 * Checks that the database has all its synced batches, and numbers the batches from here on. See
 * docs/internals/storage.md#evidence-of-loss.
 *
 * Each batch adds a link and deletes the link of its predecessor. A lost batch leaves that link behind, so the oldest link
 * tells up to which batch the database is complete. A power cut loses only batches after the last synced one.
 *
 * After any other loss, also one that the caller knows of, this deletes the rows that vouch for other rows.
 */
export async function openBatchChain(
  disk: Database,
  mark: SyncedMark,
  log: Log,
  knownLoss: string | null = null
): Promise<OpenedDatabase> {
  const rows: [Buffer, Buffer][] = []
  for await (const slice of slicesOf(disk, chainRange)) rows.push(...slice)
  const links = rows.map(([key, bytes]) => decodeLink(key, bytes))
  let digest = await RecordDigest.read(disk)
  const reason = evidenceOfLoss(links, mark.number, digest.value) ?? knownLoss
  if (reason !== null) {
    log.error({ reason }, 'the database is damaged: fetching the lost rows from the other replicas')
    await deleteDerivedRows(disk)
    digest = await RecordDigest.read(disk)
  }
  let number = Math.max(mark.number, links.at(-1)?.number ?? 0)
  let isLossPending = reason !== null
  let previous = rows.map(([key]) => key)
  const batch: Database['batch'] = async (operations) => {
    number++
    for (const operation of operations) digest.note(operation)
    const link = { number, synced: number, digest: digest.value, isLossPending }
    const addition = encodeLink(link)
    const deletions = previous.map((key) => ({ type: 'del', key }) as const)
    previous = [addition.key]
    await disk.batch(operations.concat(deletions, addition))
    // The caller acknowledges the batch next, and the mark must not claim it before it is on the disk.
    mark.record(link.number)
  }
  const onStarted = () => {
    isLossPending = false
  }
  return { database: { ...disk, batch }, isSalvaged: reason !== null, onStarted }
}

/** Returns why the database has lost synced rows, or null. The links are in ascending order, and null if damaged. */
function evidenceOfLoss(links: readonly (Link | null)[], marked: number, digest: number) {
  if (links.includes(null)) return 'the number of a batch is unreadable'
  if (links.at(-1)?.isLossPending) return 'the start that found the damage was interrupted'
  const complete = links[0]?.number ?? 0
  const synced = Math.max(marked, links.at(-1)?.synced ?? 0)
  if (complete < synced) return `batch ${synced} was synced, but batch ${complete + 1} is missing`
  // If a power cut has left a gap among the unsynced batches of an earlier release, no link describes the rows.
  if (links.length > 1 || digest === (links[0]?.digest ?? 0)) return null
  return 'a ballot row or a record of the node or the cluster has vanished or changed'
}

function encodeLink({ number, synced, digest, isLossPending }: Link): DatabaseOperation {
  const key = new ByteWriter(8).bytes(chainRange.from).uint48(number).finish()
  const content = new ByteWriter(16)
    .varint(synced)
    .uint32(digest)
    .uint8(Number(isLossPending))
    .finish()
  return { type: 'put', key, value: encodeSealed(key, content) }
}

/** Returns null if the link is damaged. */
function decodeLink(key: Buffer, bytes: Buffer): Link | null {
  return tryDecode(() => {
    const content = new ByteReader(decodeSealed(key, bytes))
    const number = new ByteReader(key, chainRange.from.length).uint48()
    return {
      number,
      synced: content.varint(),
      digest: content.uint32(),
      isLossPending: content.uint8() === 1
    }
  })
}

const recordRanges = [ballotRows, tableRange, metaRange]
const recordPrefixes = new Set(recordRanges.map(({ from }) => from[0]))

/**
 * A digest of the ballot rows, the gossiped table and the node's own records. A start believes these rows, and no Merkle
 * tree would show that one of them has vanished or reverted.
 */
class RecordDigest {
  value = 0
  readonly #checksums = new Map<string, number>()

  static async read(disk: Database): Promise<RecordDigest> {
    const digest = new RecordDigest()
    for (const range of recordRanges) {
      for await (const rows of slicesOf(disk, range)) {
        for (const [key, value] of rows) digest.note({ type: 'put', key, value })
      }
    }
    return digest
  }

  note(operation: DatabaseOperation): void {
    const { key } = operation
    if (!recordPrefixes.has(key[0])) return
    const id = latin1Of(key)
    const before = this.#checksums.get(id) ?? 0
    const after =
      operation.type === 'put' ? new ByteReader(checksum64(key, operation.value)).uint32() : 0
    this.value = (this.value ^ before ^ after) >>> 0
    if (operation.type === 'put') this.#checksums.set(id, after)
    else this.#checksums.delete(id)
  }
}
