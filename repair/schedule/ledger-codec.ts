import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'

/** The stored state of one partition with one peer. */
export interface LedgerRecord {
  readonly partition: number
  /** Wall clock; null if the two were never found equal. */
  readonly lastEqualMs: number | null
  readonly priority: PriorityReason | null
}

/** Why a partition is compared ahead of schedule. Stored by index, so only append. */
export const priorityReasons = ['hints were lost', 'damage was found', 'marked'] as const
export type PriorityReason = (typeof priorityReasons)[number]

const format = 1

/** format | count | (partition, last equal + 1 or 0, priority reason + 1 or 0)... */
export function encodeLedger(records: readonly LedgerRecord[]): Uint8Array {
  const writer = new ByteWriter().uint8(format).varint(records.length)
  for (const { partition, lastEqualMs, priority } of records) {
    writer.varint(partition)
    writer.varint(lastEqualMs === null ? 0 : Math.max(0, Math.floor(lastEqualMs)) + 1)
    writer.uint8(priority === null ? 0 : priorityReasons.indexOf(priority) + 1)
  }
  return writer.finish()
}

/** Throws `DecodeError` for malformed bytes. */
export function decodeLedger(bytes: Uint8Array): readonly LedgerRecord[] {
  const reader = new ByteReader(bytes)
  const found = reader.uint8()
  if (found !== format) throw new DecodeError(`ledger format ${found}, where ${format} is known`)
  const count = reader.varint()
  const records: LedgerRecord[] = []
  for (let i = 0; i < count; i++) {
    const partition = reader.varint()
    const equal = reader.varint()
    const reason = reader.uint8()
    const priority = reason === 0 ? null : priorityReasons[reason - 1]
    if (priority === undefined) throw new DecodeError(`unknown reason ${reason} in the ledger`)
    records.push({ partition, lastEqualMs: equal === 0 ? null : equal - 1, priority })
  }
  reader.finish()
  return records
}
