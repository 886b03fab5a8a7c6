import { DecodeError, errorCodes } from '../../../core/errors.ts'
import { metaEntriesMax, siblingsCeiling } from '../../../core/limits.ts'
import type * as schema from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { Sibling } from '../../../storage/versions/write.ts'
import type { FullDisk } from '../../process/disk-watch.ts'
import type { BucketOf, MessageOf, Request, Response } from './frames.ts'
import { checkClock } from './handshake-codec.ts'
import type { BodyKind } from './request-table.ts'

// Most bodies have the fields of their generated message. This file converts the exceptions, which frames.ts lists.

/** A body as the generated code decodes it, with its kind beside its fields. */
export type GeneratedBody = {
  [Kind in BodyKind]: { kind: Kind } & BucketOf<Kind> & MessageOf<Kind>
}[BodyKind]

/** Returns the fields from which the generated code creates the message of a body. */
export function toGenerated(body: Request | Response): object {
  switch (body.kind) {
    case 'ping':
    case 'pong':
      return { ...body, fullDisk: body.fullDisk && encodeFullDisk(body.fullDisk) }
    case 'stamp':
    case 'coordinate':
      return {
        ...encodeContent(body),
        timeoutMs: wholeMs(body.timeoutMs),
        ttlMs: BigInt(wholeMs(body.ttlMs)),
        notAfterMs: BigInt(wholeMs(body.notAfterMs)),
        siblings: body.siblings.map(encodeContent)
      }
    case 'coordinated':
      return { ...body, expiresAtMs: BigInt(wholeMs(body.expiresAtMs)) }
    default:
      return body
  }
}

/** Errors: DecodeError if a field is out of range. */
export function fromGenerated(body: GeneratedBody): Request | Response {
  switch (body.kind) {
    case 'ping':
      return { ...body, fullDisk: decodeFullDisk(body.fullDisk) }
    case 'pong':
      for (const clockMs of [body.clockMs, body.wallMs, body.agreedMs]) checkClock(clockMs)
      return { ...body, fullDisk: decodeFullDisk(body.fullDisk) }
    case 'stamp':
    case 'coordinate':
      if (body.siblings.length > siblingsCeiling)
        throw new DecodeError(`a write has more than ${siblingsCeiling} further siblings`)
      return {
        ...body,
        ...decodeContent(body),
        ttlMs: toSafeInteger(body.ttlMs),
        notAfterMs: toSafeInteger(body.notAfterMs),
        siblings: body.siblings.map(decodeContent)
      }
    case 'coordinated':
      return { ...body, expiresAtMs: toSafeInteger(body.expiresAtMs) }
    case 'vote':
      checkClock(body.timeMs)
      return body
    case 'failure':
      return { ...body, code: failureCodes.find((code) => code === body.code) ?? 'internal' }
    default:
      return body
  }
}

const failureCodes = ['epoch', ...errorCodes] as const

/** Times may be computed from a clock, but the generated code refuses fractions and negative numbers. */
function wholeMs(ms: number): number {
  return Math.max(0, Math.trunc(ms))
}

/** Errors: DecodeError if a `number` cannot hold the value exactly. */
function toSafeInteger(value: bigint): number {
  if (value > Number.MAX_SAFE_INTEGER) throw new DecodeError(`the number ${value} is too large`)
  return Number(value)
}

function encodeContent(content: Sibling) {
  const meta = content.meta.map(([name, value]) => ({ name, value }))
  return { ...content, meta, expiresAtMs: BigInt(wholeMs(content.expiresAtMs)) }
}

function decodeContent(content: Omit<schema.Sibling, '$typeName'>): Sibling {
  if (content.meta.length > metaEntriesMax) {
    throw new DecodeError(`a value has more than ${metaEntriesMax} meta entries`)
  }
  return {
    value: content.value,
    contentType: content.contentType,
    meta: content.meta.map(({ name, value }) => [name, value]),
    expiresAtMs: toSafeInteger(content.expiresAtMs)
  }
}

function encodeFullDisk({ freeBytes, minFreeBytes, acceptsDeletes }: FullDisk) {
  return { freeBytes: BigInt(freeBytes), minFreeBytes: BigInt(minFreeBytes), acceptsDeletes }
}

function decodeFullDisk(disk: schema.FullDisk | undefined): FullDisk | null {
  if (disk === undefined) return null
  const { freeBytes, minFreeBytes, acceptsDeletes } = disk
  return {
    freeBytes: toSafeInteger(freeBytes),
    minFreeBytes: toSafeInteger(minFreeBytes),
    acceptsDeletes
  }
}
