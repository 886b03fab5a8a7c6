/** Forwards a write to the node that coordinates it. This file has both ends of that request. */

import { ByteReader, ByteWriter, noBytes } from '../../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { siblingsCeiling, smallMessageBytesMax } from '../../../core/limits.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Write } from '../../../storage/versions/apply-write.ts'
import {
  checkForeignContent,
  decodeForeignObject,
  encodeObject
} from '../../../storage/versions/object-codec.ts'
import { decodeTimestamp, encodeTimestamp } from '../../../storage/versions/timestamp.ts'
import { decodeVector, encodeVector } from '../../../storage/versions/version-vector.ts'
import { kindOfWrite, type WriteKind } from '../../../storage/versions/write-kind.ts'
import { isQuorumSpec } from '../../cluster/buckets/bucket-record.ts'
import { decodeDetails } from '../../peers/codec/failure-details.ts'
import type { Coordinated, CoordinateRequest } from '../../peers/codec/frames.ts'
import type { Outcome } from '../../peers/peer-link.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { fallbackCandidates } from '../fallbacks.ts'
import { reasonOf } from '../peer-outcome.ts'
import { resolveQuorum } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { notStored, startedTooLate, timedOutBeforeStart, unknownOutcome } from './write-errors.ts'
import type { WriteOptions, WriteResult } from './write-operation.ts'

/** After a process pause, a node refuses forwarded writes that are older than this. */
const ageAfterPauseMsMax = 1000

/**
 * A replica that is behind may hold deleted versions, so it must not return its object. One that is not filled yet
 * coordinates nothing.
 */
export function mayCoordinate(
  { accepts, standings }: CoordinatorContext,
  key: ObjectKey,
  write: Write,
  { returnObject }: WriteOptions
): boolean {
  if (!accepts(kindOfWrite(write)) || !standings.may('coordinate', key)) return false
  return !returnObject || standings.may('serve', key)
}

/**
 * Offers the write to one coordinator after another. It moves on only if the last one certainly
 * stored nothing, because a write that is coordinated twice becomes two versions.
 */
export async function forwardWrite(
  context: CoordinatorContext,
  key: ObjectKey,
  write: Write,
  options: WriteOptions,
  coordinateHere: (asFallback: boolean) => Promise<WriteResult>
): Promise<WriteResult> {
  const { clock, peers, selfId, replicasOf } = context
  const kind = kindOfWrite(write)
  const startedMs = clock.monotonic()
  const leftMs = () => {
    const left = Math.ceil(options.timeoutMs - (clock.monotonic() - startedMs))
    if (left <= 0) throw timedOutBeforeStart(options.timeoutMs)
    if (peers.wasPausedSince(options.wantedMs)) throw startedTooLate(selfId)
    return left
  }
  const tried = new Set<string>()
  let epochRetries = 0
  let refusal: AnnealError | null = null
  for (;;) {
    const target = coordinatorsOf(context, key, kind, options).find((id) => !tried.has(id))
    if (target === undefined) break
    const timeoutMs = leftMs()
    if (target === selfId) return coordinateHere(true)
    tried.add(target)
    const outcome = await send(context, target, key, write, { ...options, timeoutMs })
    if (outcome.kind === 'coordinated') return toResult(outcome, target, options)
    const reason = reasonOf(outcome)
    if (reason === 'epoch' && epochRetries++ < epochRetriesMax) {
      await new Promise<void>((done) => peers.gossipMetadata(target, leftMs(), done))
      const isHere = replicasOf(key).includes(selfId) && mayCoordinate(context, key, write, options)
      if (isHere && leftMs() > 0) return coordinateHere(false)
      tried.delete(target)
    } else if (reason !== 'unreachable' && reason !== 'not_ready') {
      refusal = toError(outcome, target, options)
      if (refusal.details['stored'] !== false) throw refusal
    }
  }
  if (refusal !== null) throw refusal
  const replicas = replicasOf(key)
  const quorum = resolveQuorum(context, 'w', options.w, context.partitionOf(key), replicas)
  throw notStored(writeUnavailable(context, { kind, replicas, quorum, counts: () => false }))
}

/**
 * Lists possible coordinators, best first: the healthy replicas or, if there are none, fallbacks.
 * A replica in another region costs two slow round trips, and a stopping node may drop the request.
 */
function coordinatorsOf(
  context: CoordinatorContext,
  key: ObjectKey,
  kind: WriteKind,
  { sloppy }: WriteOptions
): string[] {
  const { peers, selfId, accepts, hints, region, regionOf } = context
  let nodes = context.replicasOf(key).filter((id) => peers.accepts(id, kind))
  nodes.sort((a, b) => Number(regionOf(a) !== region) - Number(regionOf(b) !== region))
  if (nodes.length === 0 && sloppy && hints !== null) {
    const isHealthy = (id: string) => (id === selfId ? accepts(kind) : peers.accepts(id, kind))
    nodes = fallbackCandidates(context, key).filter(isHealthy)
  }
  return nodes.sort((a, b) => Number(peers.isStopping(a)) - Number(peers.isStopping(b)))
}

function send(
  { peers, region, replicasOf }: CoordinatorContext,
  target: string,
  key: ObjectKey,
  write: Write,
  { w, timeoutMs, sloppy, returnObject }: WriteOptions
): Promise<Outcome> {
  const request: CoordinateRequest = {
    kind: 'coordinate',
    bucket: key.bucket,
    key: key.key,
    tombstone: write.value === null,
    value: write.value ?? noBytes,
    contentType: write.contentType,
    meta: write.meta,
    ttlMs: write.ttlMs,
    expiresAtMs: write.expiresAtMs ?? 0,
    siblings: write.siblings ?? [],
    context: contextToBytes(write),
    headsOnly: write.headsOnly === true,
    coversAllHeld: write.coversAllHeld,
    writeQuorum: String(w),
    returnObject,
    strict: !sloppy,
    localRegion: w === 'local_quorum' ? region : '',
    asFallback: !replicasOf(key).includes(target),
    timeoutMs,
    notAfterMs: Math.ceil(peers.clockOf(target) + timeoutMs)
  }
  const bytes = request.siblings.reduce(
    (sum, { value }) => sum + value.length,
    request.value.length
  )
  const channel = returnObject || bytes > smallMessageBytesMax ? 'bulk' : 'small'
  return peers.ask(target, channel, request, timeoutMs)
}

/** Decodes a forwarded write, or throws if this node must not coordinate it. It is never forwarded again. */
export function acceptForwarded(
  context: CoordinatorContext,
  key: ObjectKey,
  request: CoordinateRequest
) {
  const { selfId, hints, clock, peers } = context
  const { timeoutMs, writeQuorum } = request
  const nowMs = clock.monotonic()
  // A sender that lost its link to a paused node gave up then, before its timeout.
  const marginMs = peers.wasPaused ? Math.max(0, timeoutMs - ageAfterPauseMsMax) : 0
  if (nowMs > request.notAfterMs - marginMs) throw startedTooLate(selfId)
  checkForeignContent(request)
  if (request.siblings.length > (request.tombstone ? 0 : siblingsCeiling)) {
    throw new DecodeError(`a write with ${request.siblings.length} further siblings`)
  }
  for (const sibling of request.siblings) checkForeignContent(sibling)
  const value = request.tombstone ? null : request.value
  const write: Write = { ...request, value, ...contextFromBytes(request.context) }
  const w = /^\d+$/.test(writeQuorum) ? Number(writeQuorum) : writeQuorum
  if (!isQuorumSpec(w)) throw new AnnealError('bad_parameter', `"${writeQuorum}" is not a quorum`)
  const options: WriteOptions = {
    w,
    timeoutMs,
    wantedMs: nowMs,
    sloppy: !request.strict,
    returnObject: request.returnObject,
    localRegion: request.localRegion || undefined
  }
  const asFallback = !context.replicasOf(key).includes(selfId)
  const mayStore = !asFallback || (request.asFallback && hints !== null)
  if (mayStore && mayCoordinate(context, key, write, options)) return { write, options, asFallback }
  throw new AnnealError('not_ready', `node ${selfId} cannot coordinate this write now`)
}

export function toResponse(result: WriteResult): Coordinated {
  const object = result.versions === null ? noBytes : encodeObject(result.versions, 'whole')
  return { ...result, kind: 'coordinated', context: contextToBytes(result), object }
}

function toResult(reply: Coordinated, coordinator: string, options: WriteOptions) {
  const versions = options.returnObject ? decodeForeignObject(reply.object) : null
  return { ...reply, ...contextFromBytes(reply.context), coordinator, versions }
}

function toError(outcome: Outcome, target: string, { timeoutMs }: WriteOptions): AnnealError {
  if (outcome.kind === 'failure' && outcome.code !== 'epoch') {
    return new AnnealError(outcome.code, outcome.message, decodeDetails(outcome.details))
  }
  const reason = reasonOf(outcome)
  // The link's queue was full, so the request was never sent.
  if (reason === 'overloaded') return startedTooLate(target)
  const what = reason === 'lost' ? 'disconnected' : `did not answer within ${timeoutMs} ms`
  return new AnnealError('timeout', `the coordinator, node ${target}, ${what}: ${unknownOutcome}`)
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
