/** Both ends of the two requests that forward a write to its coordinator. */

import { ByteReader, ByteWriter, noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { checkInput } from '../../../core/errors.ts'
import { smallMessageBytesMax } from '../../../core/limits.ts'
import { decodePatch, encodePatch } from '../../../storage/documents/patch.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import {
  checkForeignContent,
  decodeForeignObject,
  encodeObject
} from '../../../storage/versions/object-codec.ts'
import { decodeStamp, encodeStamp } from '../../../storage/versions/stamp.ts'
import { decodeTimestamp, encodeTimestamp } from '../../../storage/versions/timestamp.ts'
import { decodeVector, encodeVector } from '../../../storage/versions/version-vector.ts'
import {
  bytesOfValues,
  bytesOfWrite,
  expiryAfter,
  expiryAt,
  type PlainWrite,
  type Write,
  type WriteContext,
  withoutStamp
} from '../../../storage/versions/write.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import type { RequestOrigin } from '../../peers/peer-server.ts'
import type { Body, Cancellation, ForwardedWrite, Outcome } from '../../peers/requests.ts'
import { RequestDeadline } from '../../process/request-record.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { parseQuorum } from '../quorum.ts'
import {
  type KeyWrite,
  mayCoordinate,
  roleFor,
  type StampedResult,
  type WriteResult
} from './key-write.ts'
import { cannotCoordinate, startedTooLate, timedOutBeforeStart } from './write-errors.ts'

/** After a process pause, a node refuses forwarded writes that are older than this. */
const ageAfterPauseMsMax = 1000
const noContent = { value: noBytes, contentType: '', meta: [] }
const noPatch = { operations: [], ttlMs: null, defaultTtlMs: 0, observed: null }

/** Returns a write as the first step sends it: with its context and its expiries, but without its values or operations. */
export function withoutValues(write: Write): Write {
  if (write.kind === 'patch')
    return { ...write, group: { patches: [noPatch], refusals: new Map() } }
  if (write.kind !== 'put') return write
  const siblings = write.siblings.map(({ expiresAtMs }) => ({ ...noContent, expiresAtMs }))
  return { ...write, ...noContent, siblings }
}

/** Sends a step of a write to a coordinator, which must start it by the deadline or not at all. */
export function sendWrite(
  { peers, selfId, regionOf, replicasOf }: CoordinatorContext,
  target: string,
  kind: ForwardedWrite['kind'],
  { key, change, terms, request }: KeyWrite,
  cancellation: Cancellation
): Promise<Outcome<ForwardedWrite['kind']>> {
  const { w, sloppy, returnObject } = terms
  const { trace } = request
  const timeoutMs = request.deadline.leftMs
  const given = withoutStamp(change)
  const put = given.kind === 'put' ? given : null
  const patch = given.kind === 'patch' ? given.group.patches[0] : undefined
  const fields = {
    bucket: key.bucket,
    key: key.key,
    tombstone: kindOfWrite(given) === 'delete',
    value: put?.value ?? noBytes,
    contentType: put?.contentType ?? '',
    meta: put?.meta ?? [],
    ttlMs: put?.expiry.kind === 'after' ? put.expiry.ttlMs : 0,
    expiresAtMs: put?.expiry.kind === 'at' ? put.expiry.atMs : 0,
    siblings: put?.siblings ?? [],
    context: contextToBytes(given),
    headsOnly: given.contextExtent !== 'whole',
    coversAllHeld: given.kind !== 'patch' && given.coversAllHeld,
    writeQuorum: String(w),
    returnObject,
    strict: !sloppy,
    localRegion: w === 'local_quorum' ? regionOf(selfId) : '',
    asFallback: !replicasOf(key).includes(target),
    timeoutMs,
    notAfterMs: Math.ceil(peers.clockOf(target) + timeoutMs),
    patch: patch === undefined ? noBytes : encodePatch(patch),
    stamp: change.kind === 'stamped' ? encodeStamp(change.stamp) : noBytes
  }
  if (kind === 'stamp') return peers.ask(target, 'small', { kind, ...fields }, timeoutMs, { trace })
  const isLarge = returnObject || bytesOfWrite(change) > smallMessageBytesMax
  const options = isLarge ? { cancellation, trace } : { trace }
  return peers.ask(target, isLarge ? 'bulk' : 'small', { kind, ...fields }, timeoutMs, options)
}

/** Decodes a step of a forwarded write. Errors: DecodeError; a refusal if this node must not coordinate the write. */
export function acceptForwarded(
  context: CoordinatorContext,
  request: ForwardedWrite,
  { memory, trace }: Pick<RequestOrigin, 'memory' | 'trace'>
): KeyWrite {
  const { selfId, hints, clock, peers } = context
  const { timeoutMs, notAfterMs } = request
  checkInput(typeOf(request) !== 'consistent', 'a forwarded write of a consistent key')
  const nowMs = clock.monotonic()
  // A sender that lost its link to a paused node gave up then, before its timeout.
  const marginMs = peers.wasPaused ? Math.max(0, timeoutMs - ageAfterPauseMsMax) : 0
  if (nowMs > notAfterMs - marginMs) {
    mark('a forwarded write arrives too late')
    throw peers.wasPaused ? startedTooLate(selfId) : timedOutBeforeStart(timeoutMs)
  }
  const startedMs = Math.min(nowMs, notAfterMs - timeoutMs)
  const key = keyOf(request.bucket, request.key)
  const write: KeyWrite = {
    key,
    change: changeOf(request),
    terms: {
      w: parseQuorum(request.writeQuorum),
      localRegion: request.localRegion || undefined,
      sloppy: !request.strict,
      returnObject: request.returnObject
    },
    request: {
      deadline: new RequestDeadline(clock, startedMs, timeoutMs, 'chosen'),
      memory,
      trace
    },
    wantedMs: nowMs
  }
  const mayStore = roleFor(context, key) === 'replica' || (request.asFallback && hints !== null)
  if (mayStore && mayCoordinate(context, write)) return write
  throw cannotCoordinate(selfId)
}

/** Errors: DecodeError. */
function changeOf(request: ForwardedWrite): Write {
  const { value, contentType, meta, siblings, tombstone, coversAllHeld } = request
  checkForeignContent(request)
  checkInput(!tombstone || siblings.length === 0, 'a delete with further siblings')
  for (const sibling of siblings) checkForeignContent(sibling)
  checkInput(
    request.kind === 'coordinate' || bytesOfValues(request) + request.stamp.length === 0,
    'a request for a stamp with a value or a stamp'
  )
  const seen: WriteContext = {
    ...contextFromBytes(request.context),
    contextExtent: request.headsOnly ? 'heads' : 'whole'
  }
  if (request.patch.length > 0) {
    checkInput(request.stamp.length === 0, 'a patch with a stamp')
    const group = { patches: [decodePatch(request.patch)], refusals: new Map() }
    return { kind: 'patch', group, deletesDocument: tombstone, ...seen }
  }
  const expiry =
    request.expiresAtMs === 0 ? expiryAfter(request.ttlMs) : expiryAt(request.expiresAtMs)
  const write: PlainWrite = tombstone
    ? { kind: 'delete', coversAllHeld, ...seen }
    : { kind: 'put', value, contentType, meta, expiry, siblings, coversAllHeld, ...seen }
  if (request.stamp.length === 0) return write
  return { kind: 'stamped', stamp: decodeStamp(request.stamp, 1 + siblings.length), write }
}

export function encodeStamped(stamped: StampedResult | null): Body<'stamped'> {
  if (stamped === null)
    return { kind: 'stamped', stamp: noBytes, context: noBytes, headsOnly: false }
  const { stamp, headsOnly } = stamped
  return { kind: 'stamped', stamp: encodeStamp(stamp), context: contextToBytes(stamped), headsOnly }
}

/** Decodes the answer to the first step of a write. Returns null if it has no stamp. Errors: DecodeError. */
export function decodeStamped(reply: Body<'stamped'>, write: Write): StampedResult | null {
  if (reply.stamp.length === 0) return null
  checkInput(write.kind !== 'patch', 'a stamp for a patch')
  const stamp = decodeStamp(reply.stamp, write.kind === 'put' ? 1 + write.siblings.length : 1)
  const { context, contextTimeMs } = contextFromBytes(reply.context)
  return { stamp, context, contextTimeMs, headsOnly: reply.headsOnly }
}

export function encodeCoordinated(result: WriteResult): Body<'coordinated'> {
  const { contentHash, answered, asked, hinted, headsOnly, expiresAtMs, versions } = result
  const object = versions === null ? noBytes : encodeObject(versions, 'whole')
  const context = contextToBytes(result)
  return {
    kind: 'coordinated',
    context,
    contentHash,
    answered,
    asked,
    object,
    hinted,
    isMinority: result.isMinority,
    headsOnly,
    expiresAtMs
  }
}

/** Errors: DecodeError. */
export function decodeCoordinated(
  reply: Body<'coordinated'>,
  coordinator: string,
  { terms }: KeyWrite
): WriteResult {
  const { contentHash, answered, asked, hinted, headsOnly, expiresAtMs } = reply
  const { context, contextTimeMs } = contextFromBytes(reply.context)
  const versions = terms.returnObject ? decodeForeignObject(reply.object) : null
  return {
    asked,
    answered,
    hinted,
    isMinority: reply.isMinority,
    context,
    headsOnly,
    contextTimeMs,
    contentHash,
    expiresAtMs,
    coordinator,
    versions
  }
}

type TimedContext = Pick<WriteContext, 'context' | 'contextTimeMs'>

function contextToBytes({ context, contextTimeMs }: TimedContext): Uint8Array {
  const writer = new ByteWriter()
  encodeTimestamp(writer, contextTimeMs)
  encodeVector(writer, context)
  return writer.finish()
}

function contextFromBytes(bytes: Uint8Array): TimedContext {
  const reader = new ByteReader(bytes)
  const contextTimeMs = decodeTimestamp(reader)
  const context = decodeVector(reader)
  reader.finish()
  return { context, contextTimeMs }
}
