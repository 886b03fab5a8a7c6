/** Lets a slow node leave its atomic calls to a healthy one. Its own locks would last so long that they held up every other client. */

import { compareBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError, checkInput } from '../../core/errors.ts'
import { atomicKeysMax, smallMessageBytesMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { noteWait } from '../../core/trace.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { typeOf } from '../../storage/rows/stored-bucket.ts'
import { commandIdBytes } from '../../storage/versions/receipt-codec.ts'
import { notApplied, outcomeUnknown } from '../paxos/command.ts'
import { arrivalLimitMs } from '../paxos/late-arrival.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import { decodeDetails } from '../peers/failure-details.ts'
import type { Body } from '../peers/requests.ts'
import { ownRequest } from '../process/request-record.ts'
import {
  type AtomicCall,
  type CallOutcome,
  hasWrites,
  type KeyPart,
  requestOfStep
} from './atomic-call.ts'

type EncodedPart = Body<'transact'>['parts'][number]

const timeoutMsMax = 3_600_000
/** The time beyond the deadline in which the answer may still say that nothing was written. */
const lateAnswerMs = 100

/** Returns the node that should coordinate a call in the place of this one. Returns null unless this node is slow and that one is not. */
export function substituteFor(context: PaxosContext, { anchor }: AtomicCall): string | null {
  const { selfId, health, isRunning, replicasOf } = context
  if (health.isWithinReach(selfId)) return null
  const fit = replicasOf(anchor.key).filter((id) => isRunning(id) && health.isWithinReach(id))
  return fit.toSorted((a, b) => health.rankOf(a) - health.rankOf(b))[0] ?? null
}

/** Resolves with null if the peer has certainly not begun the call. Errors: those of `CommandRouter.run`. */
export async function forwardCall(
  context: PaxosContext,
  peer: string,
  call: AtomicCall
): Promise<CallOutcome | null> {
  const { peers, clock } = context
  const { anchor, parts, identity } = call
  const request = requestOfStep(call)
  const { leftMs } = request.deadline
  const encoded = parts.map(encodePart)
  const bytes = sumOf(encoded, ({ key, value }) => key.length + value.length)
  const body = {
    kind: 'transact',
    bucket: anchor.key.bucket,
    parts: encoded,
    notAfterMs: peers.clockOf(peer) + leftMs,
    arriveByMs: request.hasLeft && hasWrites(parts) ? arrivalLimitMs(context, peer, bytes) : 0,
    ...(identity ?? { id: noBytes, fingerprint: 0, isFirstAttempt: false })
  } as const
  const channel = bytes > smallMessageBytesMax ? 'bulk' : 'small'
  const sentMs = clock.monotonic()
  const answer = await peers.ask(peer, channel, body, leftMs + lateAnswerMs, {
    trace: request.trace
  })
  noteWait(request.trace, peer, clock.monotonic() - sentMs)
  if (answer.kind === 'transacted') {
    const { isCommitted, isUnmet, place, hasReceipt } = answer
    if (isCommitted) return { kind: 'committed', isOwn: false }
    return { kind: isUnmet ? 'unmet' : 'conflict', place, hasReceipt }
  }
  if (answer.kind === 'failure' && answer.code !== 'internal') {
    const details = decodeDetails(answer.details)
    if (answer.code === 'epoch' || !('applied' in details)) return null
    throw new AnnealError(answer.code, answer.message, details)
  }
  if (answer.kind === 'noResponse' && ['unreachable', 'overloaded'].includes(answer.reason))
    return null
  const why = `this node is slow and has left the call to ${peer}, which has not answered`
  if (hasWrites(parts)) throw outcomeUnknown('timeout', why)
  throw notApplied(new AnnealError('timeout', `${why}: retry, or use another node`))
}

/** Returns the call that a peer has forwarded. Errors: DecodeError. */
export function forwardedCallOf({ clock }: PaxosContext, body: Body<'transact'>): AtomicCall {
  const { bucket, id, fingerprint, isFirstAttempt, notAfterMs } = body
  checkInput(body.parts.length <= atomicKeysMax, 'an atomic write has too many keys')
  const parts = body.parts.map((part) => decodePart(bucket, part))
  const [anchor] = parts
  checkInput(anchor !== undefined && typeOf(anchor.key) === 'consistent', 'no consistent key')
  const isOrdered = parts
    .slice(1)
    .every(({ key }, i) => compareBytes(parts[i]?.key.key ?? noBytes, key.key) < 0)
  checkInput(isOrdered && !Number.isNaN(notAfterMs), 'keys out of order, or no deadline')
  checkInput(id.length === 0 || id.length === commandIdBytes, 'a call has a malformed id')
  const identity = id.length === 0 ? undefined : { id, fingerprint, isFirstAttempt }
  const timeoutMs = Math.min(Math.max(0, Math.floor(notAfterMs - clock.monotonic())), timeoutMsMax)
  return { anchor, parts, identity, request: ownRequest(clock, timeoutMs) }
}

export function answerOfOutcome(outcome: CallOutcome): Body<'transacted'> {
  return {
    kind: 'transacted',
    isCommitted: outcome.kind === 'committed',
    isUnmet: outcome.kind === 'unmet',
    place: outcome.kind === 'committed' ? 0 : outcome.place,
    hasReceipt: outcome.hasReceipt === true
  }
}

function encodePart({ key, conditions, write }: KeyPart): EncodedPart {
  return {
    key: key.key,
    ifMatch: conditions?.ifMatch ?? '',
    ifNoneMatch: conditions?.ifNoneMatch ?? '',
    isPut: Boolean(write),
    isDelete: write === null,
    value: write?.value ?? noBytes,
    contentType: write?.contentType ?? '',
    ttlMs: write?.ttlMs ?? 0,
    keepsExpiry: write?.keepsExpiry === true,
    clearsMeta: write?.meta !== undefined
  }
}

function decodePart(bucket: Uint8Array, part: EncodedPart): KeyPart {
  const { ifMatch, ifNoneMatch, isPut, isDelete, value, contentType, ttlMs, keepsExpiry } = part
  checkInput(Number.isSafeInteger(ttlMs) && ttlMs >= 0, 'a ttl is out of range')
  const conditions = { ifMatch: ifMatch || undefined, ifNoneMatch: ifNoneMatch || undefined }
  const check = {
    key: keyOf(bucket, part.key),
    conditions: ifMatch || ifNoneMatch ? conditions : undefined
  }
  const meta = part.clearsMeta ? [] : undefined
  if (isPut) return { ...check, write: { value, contentType, ttlMs, keepsExpiry, meta } }
  return isDelete ? { ...check, write: null } : check
}
