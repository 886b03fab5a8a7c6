/**
 * Bounds the memory of reads. A read names the bytes that its node has reserved. The proposer withholds a larger value and
 * returns its size, and the node asks again when it has room. A read may also name the hash of a version that its node has at
 * hand. If that version is chosen, the proposer says so, and sends no value.
 */
import { ByteReader, ByteWriter, equalBytes } from '../../core/bytes.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import type { Version } from '../../storage/versions/version.ts'
import { type Command, readVersion } from './command.ts'

/** No encoded object starts with this byte. */
const withheldMark = 0
/** The place of the hash in an argument, after the reservation and the mark of a lock. */
const hashOffset = 7

/** The result of a read whose node has the chosen version. No encoded object is so short. */
export const sameResult = Uint8Array.of(1)

/** A `readVersion` for a value of up to `bytes`. The holder of the key's lock passes its intent. */
export function reservedRead(bytes: number, holdsLock = false): Command {
  const argument = new ByteWriter().uint48(bytes)
  if (holdsLock) argument.uint8(1)
  return { change: readVersion.change, argument: argument.finish() }
}

/** A `reservedRead` of no bytes, for a node that has the version with this hash. */
export function comparingRead(contentHash: Uint8Array, holdsLock: boolean): Command {
  const argument = new ByteWriter().uint48(0).uint8(Number(holdsLock)).bytes(contentHash)
  return { change: readVersion.change, argument: argument.finish() }
}

/** Whether the command is a `comparingRead` that names this version. */
export function namesVersion({ change, argument }: Command, { contentHash }: Version): boolean {
  return change === readVersion.change && equalBytes(argument.subarray(hashOffset), contentHash)
}

/** The reservation of a `reservedRead`. Null for any other command. */
export function reservedBytesOf({ change, argument }: Command): number | null {
  return change === readVersion.change && argument.length >= 6
    ? new ByteReader(argument).uint48()
    : null
}

/** Whether the command is a read that may not get the value of this version. A small value needs no reservation. */
export function lacksRoom(command: Command, version: Version): boolean {
  const { size } = version
  if (size <= smallMessageBytesMax || namesVersion(command, version)) return false
  return size > (reservedBytesOf(command) ?? size)
}

/** The result of a read whose value of this size is withheld. */
export function withheldResult(bytes: number): Uint8Array {
  return new ByteWriter().uint8(withheldMark).uint48(bytes).finish()
}

/** The size of the value that the result of a read withholds, or 0. */
export function withheldBytesOf(result: Uint8Array): number {
  return result[0] === withheldMark ? new ByteReader(result, 1).uint48() : 0
}
