import { constants, open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import { messageOf } from '../../../core/errors.ts'
import type { Log } from '../../../core/ports.ts'
import { decodeSealed, encodeSealed } from '../../rows/row-codec.ts'
import type { SyncedMark } from '../batch-chain.ts'

export const syncedFileName = 'synced'
/** The pause after a write. A write for each batch would take 4 % of the time of a small put. */
const pauseMs = 50
const sealKey = Buffer.from(syncedFileName)
const encode = (number: number) => encodeSealed(sealKey, new ByteWriter(8).uint48(number).finish())

/** Reads the number of the `SyncedMark`. Errors: DecodeError; those of the disk. */
export async function readSyncedNumber(data: string): Promise<number> {
  const bytes = await readFile(join(data, syncedFileName))
  return new ByteReader(decodeSealed(sealKey, bytes.subarray(0, encode(0).length))).uint48()
}

/**
 * Opens the file of a data directory that holds the `SyncedMark`. The file is overwritten in place and never synced. A
 * power cut may tear it, so a missing or damaged file counts as 0.
 */
export async function openSyncedFile(
  data: string,
  log: Log
): Promise<SyncedMark & { close(): Promise<void> }> {
  const path = join(data, syncedFileName)
  let hasWarned = false
  const warn = (thrown: unknown): null => {
    const message = 'cannot record the last synced batch: a shortened log may go unnoticed'
    if (!hasWarned) log.warn({ path, reason: messageOf(thrown) }, message)
    hasWarned = true
    return null
  }
  const number = await readSyncedNumber(data).catch((thrown: NodeJS.ErrnoException) => {
    if (thrown.code !== 'ENOENT')
      log.warn({ path, reason: thrown.message }, 'replacing an unreadable file')
    return 0
  })
  // A full disk must not prevent the start.
  const file = await open(path, constants.O_WRONLY | constants.O_CREAT, 0o600).catch(warn)
  let latest = number
  let writing: Promise<void> | null = null
  const writeLatest = async () => {
    for (let written = 0; written !== latest;) {
      written = latest
      await file?.writev([encode(written)], 0).catch(warn)
      await sleep(pauseMs)
    }
    writing = null
  }
  return {
    number,
    // Nothing waits for the write, because the mark may be old. A synchronous one would stop the event loop if the disk hangs.
    record(synced) {
      latest = synced
      writing ??= writeLatest()
    },
    async close() {
      await writing
      await file?.close()
    }
  }
}
