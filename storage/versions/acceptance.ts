import type { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { intentBytesMax, receiptsBytesMax } from '../../core/limits.ts'

/** The fields that Paxos adds to a version in a consistent bucket. */
export interface Acceptance {
  /** The ballot of the term that proposed the version. */
  readonly ballot: number
  /** Names the write. A later term that writes the value back keeps its revision. */
  readonly revision: bigint
  /** Absent if no command with an id has written the key. */
  readonly receipts?: StoredReceipts | undefined
  /** Absent unless an atomic write has locked the key. */
  readonly intent?: StoredIntent | undefined
}

/** The lock of an atomic write. Only `server/atomic/` looks into it. A version that has one neither expires nor is collected. */
export interface StoredIntent {
  readonly bytes: Uint8Array
  /** The cluster's time at which the key was locked. */
  readonly sinceMs: number
}

/** The results of the latest commands on a key. Only a proposer looks into them: see `server/paxos/receipts.ts`. */
export interface StoredReceipts {
  readonly bytes: Uint8Array
  /** A command may be repeated until this time, so the version must not be collected before it. */
  readonly keepUntilMs: number
}

/** With these limits, a revision fits into a signed 64-bit integer. */
export const ballotMax = 2 ** 39 - 1
const writeBits = 24
export const writesPerTermMax = 2 ** writeBits - 1

/** Terms follow each other more slowly than this, so ballots do not outrun the clock. */
const msPerBallot = 10
/** The year 2122. The remaining ballots are for clusters whose time is beyond it. */
const timedBallotMax = 2 ** 39 - 2 ** 36

/** The least ballot of a term that begins at this time. It is 0 if the time is out of range. */
export function ballotAt(timeMs: number): number {
  const ballot = Math.floor(timeMs / msPerBallot)
  return ballot > 0 && ballot <= timedBallotMax ? ballot : 0
}

/** The revision of the n-th write of a term. It depends on no row, so it also grows across the collection of a key. */
export function revisionOf(ballot: number, write: number): bigint {
  return (BigInt(ballot) << BigInt(writeBits)) + BigInt(write)
}

/** A tombstone that exists only for receipts or for an intent has this in the place of the revision 0. No write has it. */
export const unwrittenRevision = revisionOf(1, 0)

/** Returns the revision that a client sees. */
export function revisionIn({ revision }: Acceptance): bigint {
  return revision === unwrittenRevision ? 0n : revision
}

/** Whether the version repeats the write of an earlier term. */
export function isWrittenBack({ ballot, revision }: Acceptance): boolean {
  return revision < revisionOf(ballot, 0)
}

export function encodeAcceptance(writer: ByteWriter, acceptance: Acceptance): void {
  const { ballot, revision, receipts, intent } = acceptance
  writer
    .varint(ballot)
    .varint(Number(revision >> BigInt(writeBits)))
    .varint(Number(BigInt.asUintN(writeBits, revision)))
  if (receipts !== undefined) writer.varint(receipts.keepUntilMs).lengthPrefixed(receipts.bytes)
  if (intent !== undefined) writer.varint(intent.sinceMs).lengthPrefixed(intent.bytes)
}

/** Decodes the receipts that follow the result of `decodeAcceptance`. Errors: DecodeError. */
export function decodeStoredReceipts(reader: ByteReader): StoredReceipts {
  const keepUntilMs = reader.varint()
  const bytes = reader.lengthPrefixed()
  checkInput(bytes.length <= 2 * receiptsBytesMax, 'the receipts are too large')
  return { bytes, keepUntilMs }
}

/** Decodes the intent that follows the receipts. Errors: DecodeError. */
export function decodeStoredIntent(reader: ByteReader): StoredIntent {
  const sinceMs = reader.varint()
  const bytes = reader.lengthPrefixed()
  checkInput(bytes.length <= intentBytesMax, 'an intent is too large')
  return { bytes, sinceMs }
}

/** Decodes the ballot and the revision. Errors: DecodeError. */
export function decodeAcceptance(reader: ByteReader): Acceptance {
  const ballot = checkedBallot(reader.varint())
  const writtenIn = reader.varint()
  const write = reader.varint()
  checkInput(
    writtenIn !== 0 && writtenIn <= ballot && write <= writesPerTermMax,
    'a revision is out of range'
  )
  return { ballot, revision: revisionOf(writtenIn, write) }
}

/** Returns a ballot that comes from a peer. Errors: DecodeError. */
export function checkedBallot(ballot: number): number {
  if (!Number.isInteger(ballot) || ballot > ballotMax)
    throw new DecodeError(`the ballot ${ballot} is out of range`)
  return ballot
}
