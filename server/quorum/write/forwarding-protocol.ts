/** Both ends of the request that forwards a write to its coordinator. */

import { ByteReader, ByteWriter, noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { siblingsCeiling, smallMessageBytesMax } from '../../../core/limits.ts'
import type { Trace } from '../../../core/trace.ts'
import { decodePatch, encodePatch } from '../../../storage/documents/patch.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { bytesOfWrite, type Write } from '../../../storage/versions/apply-write.ts'
import {
  checkForeignContent,
  decodeForeignObject,
  encodeObject
} from '../../../storage/versions/object-codec.ts'
import { decodeStamp, encodeStamp } from '../../../storage/versions/stamp.ts'
import { decodeTimestamp, encodeTimestamp } from '../../../storage/versions/timestamp.ts'
import { decodeVector, encodeVector } from '../../../storage/versions/version-vector.ts'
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
  const [patch] = change.group?.patches ?? []
  const request: CoordinateRequest = {
    kind: 'coordinate',
    bucket: key.bucket,
    key: key.key,
    tombstone: change.value === null,
    value: change.value ?? noBytes,
    contentType: change.contentType,
    meta: change.meta,
    ttlMs: change.ttlMs,
    expiresAtMs: change.expiresAtMs ?? 0,
    siblings: change.siblings ?? [],
    context: contextToBytes(change),
    headsOnly: change.headsOnly === true,
    coversAllHeld: change.coversAllHeld,
    writeQuorum: String(w),
    returnObject,
    strict: !sloppy,
    localRegion: w === 'local_quorum' ? regionOf(selfId) : '',
    asFallback: !replicasOf(key).includes(target),
    timeoutMs,
    notAfterMs: Math.ceil(peers.clockOf(target) + timeoutMs),
    patch: patch === undefined ? noBytes : encodePatch(patch),
    stamp: change.stamp ? encodeStamp(change.stamp) : noBytes,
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
  checkForeignContent(request)
  if (request.siblings.length > (request.tombstone ? 0 : siblingsCeiling)) {
    throw new DecodeError(`a write with ${request.siblings.length} further siblings`)
  }
  for (const sibling of request.siblings) checkForeignContent(sibling)
  const value = request.tombstone ? null : request.value
  const stamp =
    request.stamp.length === 0 ? undefined : decodeStamp(request.stamp, 1 + request.siblings.length)
  const group =
    request.patch.length === 0
      ? undefined
      : { patches: [decodePatch(request.patch)], refusals: new Map() }
  if (group && (stamp || request.onlyStamp || request.witness))
    throw new DecodeError('a patch with a stamp')
  if (request.onlyStamp && bytesOfWrite(request) > 0)
    throw new DecodeError('a request for a stamp with a value')
  const change: Write = { ...request, value, stamp, group, ...contextFromBytes(request.context) }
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

export function toResponse(result: WriteResult): Coordinated {
  const object = result.versions === null ? noBytes : encodeObject(result.versions, 'whole')
  const stamp = result.stamp ? encodeStamp(result.stamp) : noBytes
  return { ...result, kind: 'coordinated', context: contextToBytes(result), object, stamp }
}

export function toResult(reply: Coordinated, coordinator: string, write: KeyWrite) {
  const isStamp = write.onlyStamp || reply.stamp.length > 0
  const versions = write.returnObject && !isStamp ? decodeForeignObject(reply.object) : null
  const count = 1 + (write.change.siblings?.length ?? 0)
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

type TimedContext = Pick<Write, 'context' | 'contextTimeMs'>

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
