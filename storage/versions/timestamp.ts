/**
 * The timestamp of a version is a hybrid logical clock (Kulkarni et al. 2014), packed into one number. The integer part
 * is wall-clock milliseconds since 1970. The fraction is the logical part: it counts, in steps of 1/1024, the writes
 * that followed each other within that millisecond. So timestamps compare as numbers, and a hot key stays in the present.
 */
import type { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'

export const stepsPerMs = 1024

/** The latest time that a Date can represent. */
export const timeMsMax = 8.64e15

/** From the year 2248 on, a number has no bits left for the logical part. */
const logicalUntilMs = 2 ** 53 / stepsPerMs

/** The timestamp of a write at `nowMs` that follows a version with the timestamp `latestMs`. */
export function nextTimestamp(nowMs: number, latestMs: number): number {
  return Math.max(nowMs, latestMs + (latestMs < logicalUntilMs ? 1 / stepsPerMs : 1))
}

export function logicalPartOf(timeMs: number): number {
  return (timeMs - Math.floor(timeMs)) * stepsPerMs
}

/** The time that clients see. A node whose clock was ahead may have put the timestamp into the future. */
export function lastModifiedMs(timeMs: number, nowMs: number): number {
  return Math.min(Math.floor(timeMs), nowMs)
}

export function encodeTimestamp(writer: ByteWriter, timeMs: number): void {
  writer.varint(Math.floor(timeMs)).varint(logicalPartOf(timeMs))
}

/** Errors: DecodeError. */
export function decodeTimestamp(reader: ByteReader): number {
  return timestampOf(reader.varint(), reader.varint())
}

/** Errors: DecodeError if a part is out of range. */
export function timestampOf(wallMs: number, logical: number): number {
  if (wallMs > timeMsMax) throw new DecodeError(`a time of ${wallMs} is out of range`)
  if (logical >= (wallMs < logicalUntilMs ? stepsPerMs : 1)) {
    throw new DecodeError(`a logical time of ${logical} is out of range`)
  }
  return wallMs + logical / stepsPerMs
}
