/** Both ends of the request that forwards a write to its coordinator. */

import { ByteReader, ByteWriter, noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { siblingsCeiling, smallMessageBytesMax } from '../../../core/limits.ts'
import type { Trace } from '../../../core/trace.ts'
import { decodePatch, encodePatch } from '../../../storage/documents/patch.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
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
import { decodeDetails } from '../../peers/codec/failure-details.ts'
import type { Coordinated, CoordinateRequest } from '../../peers/codec/frames.ts'
import type { Cancellation, Outcome } from '../../peers/link-requests.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { failureReasonOf } from '../peer-outcome.ts'
import { parseQuorum } from '../quorum.ts'
import { mayCoordinate, roleFor } from './fitness.ts'
import type { KeyWrite, WriteResult } from './key-write.ts'
import { cannotCoordinate, notStored, startedTooLate, unknownOutcome } from './write-errors.ts'

/** After a process pause, a node refuses forwarded writes that are older than this. */
const ageAfterPauseMsMax = 1000

/** Sends a write to a coordinator, which must start it within its timeout or not at all. */
export function sendWrite(
  { peers, selfId, regionOf, replicasOf }: CoordinatorContext,
  target: string,
  write: KeyWrite,
  cancellation?: Cancellation
): Promise<Outcome> {
  const { key, change, w, timeoutMs, sloppy, returnObject, witness, trace } = write
  const given = withoutStamp(change)
  const put = given.kind === 'put' ? given : null
  const patch = given.kind === 'patch' ? given.group.patches[0] : undefined
  const request: CoordinateRequest = {
    kind: 'coordinate',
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
    stamp: change.kind === 'stamped' ? encodeStamp(change.stamp) : noBytes,
    onlyStamp: write.onlyStamp === true,
    readQuorum: String(write.readQuorum ?? ''),
    witness: witness?.node ?? '',
    writeId: witness?.writeId ?? noBytes
  }
  const channel = returnObject || bytesOfWrite(change) > smallMessageBytesMax ? 'bulk' : 'small'
  const options = channel === 'bulk' ? { cancellation, trace } : { trace }
  return peers.ask(target, channel, request, timeoutMs, options)
}

/** Decodes a forwarded write, or throws if this node must not coordinate it. It is never forwarded again. */
export function acceptForwarded(
  context: CoordinatorContext,
  request: CoordinateRequest,
  memory: Hold,
  trace?: Trace
): KeyWrite {
  const { selfId, hints, clock, peers } = context
  const { timeoutMs, writeQuorum } = request
  const nowMs = clock.monotonic()
  // A sender that lost its link to a paused node gave up then, before its timeout.
  const marginMs = peers.wasPaused ? Math.max(0, timeoutMs - ageAfterPauseMsMax) : 0
  if (nowMs > request.notAfterMs - marginMs) {
    mark('a forwarded write arrives too late')
    throw startedTooLate(selfId)
  }
  const change = changeOf(request)
  const key = keyOf(request.bucket, request.key)
  const write: KeyWrite = {
    key,
    change,
    w: parseQuorum(writeQuorum),
    timeoutMs,
    wantedMs: nowMs,
    stillWanted: undefined,
    memory,
    trace,
    notAfterMs: request.notAfterMs,
    sloppy: !request.strict,
    returnObject: request.returnObject,
    onlyStamp: request.onlyStamp,
    witness: request.witness ? { node: request.witness, writeId: request.writeId } : undefined,
    readQuorum: request.readQuorum ? parseQuorum(request.readQuorum) : undefined,
    localRegion: request.localRegion || undefined
  }
  const mayStore = roleFor(context, key) === 'replica' || (request.asFallback && hints !== null)
  if (mayStore && mayCoordinate(context, write)) return write
  throw cannotCoordinate(selfId)
}

/** Errors: DecodeError. */
function changeOf(request: CoordinateRequest): Write {
  const { value, contentType, meta, siblings, tombstone, coversAllHeld } = request
  checkForeignContent(request)
  if (siblings.length > (tombstone ? 0 : siblingsCeiling)) {
    throw new DecodeError(`a write with ${siblings.length} further siblings`)
  }
  for (const sibling of siblings) checkForeignContent(sibling)
  if (request.onlyStamp && bytesOfValues(request) > 0)
    throw new DecodeError('a request for a stamp with a value')
  const seen: WriteContext = {
    ...contextFromBytes(request.context),
    contextExtent: request.headsOnly ? 'heads' : 'whole'
  }
  if (request.patch.length > 0) {
    if (request.stamp.length > 0 || request.onlyStamp || request.witness)
      throw new DecodeError('a patch with a stamp')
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

export function toResponse(result: WriteResult): Coordinated {
  const object = result.versions === null ? noBytes : encodeObject(result.versions, 'whole')
  const stamp = result.stamp ? encodeStamp(result.stamp) : noBytes
  return { ...result, kind: 'coordinated', context: contextToBytes(result), object, stamp }
}

export function toResult(reply: Coordinated, coordinator: string, write: KeyWrite) {
  const isStamp = write.onlyStamp || reply.stamp.length > 0
  const versions = write.returnObject && !isStamp ? decodeForeignObject(reply.object) : null
  const given = withoutStamp(write.change)
  const count = given.kind === 'put' ? 1 + given.siblings.length : 1
  const stamp = isStamp ? decodeStamp(reply.stamp, count) : undefined
  return { ...reply, ...contextFromBytes(reply.context), coordinator, versions, stamp }
}

/** Turns the outcome of a forwarded write that has failed into the client's error. */
export function toError(
  outcome: Outcome,
  target: string,
  { timeoutMs, onlyStamp }: KeyWrite
): AnnealError {
  if (outcome.kind === 'failure' && outcome.code !== 'epoch') {
    return new AnnealError(outcome.code, outcome.message, decodeDetails(outcome.details))
  }
  const reason = failureReasonOf(outcome)
  // The link's queue was full, so the request was never sent.
  if (reason === 'overloaded') return startedTooLate(target)
  const what = reason === 'lost' ? 'disconnected' : `did not answer within ${timeoutMs} ms`
  const effect = onlyStamp ? 'nothing was written; retry' : unknownOutcome
  const error = new AnnealError('timeout', `the coordinator, node ${target}, ${what}: ${effect}`)
  return onlyStamp ? notStored(error) : error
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
