/**
 * Bounds the memory of reads. A read names the bytes that its node has reserved. The proposer withholds a larger value and
 * returns its size, and the node asks again when it has room.
 */
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import { type Command, readVersion } from './command.ts'

/** No encoded object starts with this byte. */
const withheldMark = 0

/** A `readVersion` for a value of up to `bytes`. The holder of the key's lock passes its intent. */
export function reservedRead(bytes: number, holdsLock = false): Command {
  const argument = new ByteWriter().uint48(bytes)
  if (holdsLock) argument.uint8(1)
  return { change: readVersion.change, argument: argument.finish() }
}

/** The reservation of a `reservedRead`. Null for any other command. */
export function reservedBytesOf({ change, argument }: Command): number | null {
  return change === readVersion.change && argument.length >= 6
    ? new ByteReader(argument).uint48()
    : null
}

/** Whether the command is a read that may not get a value of this size. A small value needs no reservation. */
export function lacksRoom(command: Command, bytes: number): boolean {
  return bytes > smallMessageBytesMax && bytes > (reservedBytesOf(command) ?? bytes)
}

/** The result of a read whose value of this size is withheld. */
export function withheldResult(bytes: number): Uint8Array {
  return new ByteWriter().uint8(withheldMark).uint48(bytes).finish()
}

/** The size of the value that the result of a read withholds, or 0. */
export function withheldBytesOf(result: Uint8Array): number {
  return result[0] === withheldMark ? new ByteReader(result, 1).uint48() : 0
}
