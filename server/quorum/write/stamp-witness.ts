/**
 * A forwarded write takes one message if its coordinator may store it without returning the stamp first. The coordinator
 * leaves the stamp with a second replica instead, the *witness*. If the coordinator falls silent, the forwarding node asks
 * the witness, which either has the stamp or will never accept it (docs/decisions/0099-one-message.md).
 */

import { asBuffer, equalBytes, noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { notReady } from '../../../core/errors.ts'
import { smallMessageBytesMax } from '../../../core/limits.ts'
import { getOrCreate } from '../../../core/maps.ts'
import { noteWait } from '../../../core/trace.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { bytesOfWrite } from '../../../storage/versions/write.ts'
import { decodeFrame, encodeFrame } from '../../peers/codec/frame-codec.ts'
import type { Body } from '../../peers/codec/frames.ts'
import type { Outcome } from '../../peers/link-requests.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { failureReasonOf } from '../peer-outcome.ts'
import { CoordinatorChoice } from './coordinator-choice.ts'
import { sendWrite, toError, toResponse, toResult } from './forwarding-protocol.ts'
import type { KeyWrite, WitnessChoice, WriteResult } from './key-write.ts'
import { isRefusal, localErrors } from './write-errors.ts'

/** How the single message of a write has ended. */
export interface FirstAttempt {
  /** The write is done unless this has a stamp. If it is missing, no replica has stored the write or ever will. */
  readonly result?: WriteResult
  /** The coordinator, if it has failed or is silent. */
  readonly suspect?: string
}

const randomBytes = 12
const writesMax = 200_000
/** The time beyond the usual round trip for which a coordinator waits for the witness. */
const witnessPatienceMs = 100

/** The witness: remembers for each write what it has heard first, a stamp or that the forwarding node has given up. */
export class StampWitness {
  readonly #context: CoordinatorContext
  readonly #stamps = new Map<string, Uint8Array>()

  constructor(context: CoordinatorContext) {
    this.#context = context
  }

  /** Errors: `not_ready`, after which the coordinator returns the stamp instead of storing the write. */
  answer({ writeId, stamped, timeoutMs }: Body<'settleStamp'>): Body<'stampSettled'> {
    const { selfId, peers, deadlines } = this.#context
    if (
      !equalBytes(writeId.subarray(randomBytes), peers.processOf(selfId)) ||
      this.#stamps.size >= writesMax
    )
      throw notReady(`node ${selfId} has restarted, or keeps too many stamps`)
    const id = asBuffer(writeId).toString('latin1', 0, randomBytes)
    const first = getOrCreate(this.#stamps, id, () => {
      // Neither of the two nodes acts on an answer after the write's deadline. The margin covers the drift of the clocks.
      deadlines.deadline(() => this.#stamps.delete(id), 1.1 * timeoutMs)
      // A view would keep the whole message in memory.
      return Buffer.from(stamped)
    })
    return { kind: 'stampSettled', stamped: first }
  }
}

/** The coordinator: leaves its stamp with the witness, and resolves with whether it may store the write. */
export async function depositStamp(
  context: CoordinatorContext,
  witness: WitnessChoice,
  { timeoutMs }: KeyWrite,
  result: WriteResult
): Promise<boolean> {
  const { message } = encodeFrame({ id: 0, epoch: '', body: toResponse(result) })
  const patienceMs = context.peers.roundTripTo(witness.node).boundMs + witnessPatienceMs
  const outcome = await settle(
    context,
    witness,
    message,
    timeoutMs,
    Math.min(patienceMs, timeoutMs / 3)
  )
  return outcome.kind === 'stampSettled' && equalBytes(outcome.stamped, message)
}

/**
 * The forwarding node: sends a write in one message, if it is small and two replicas of this region can take part.
 * Errors: those of `WriteCoordinator.write`, if neither of them says whether the write was stored.
 */
export async function forwardOnce(
  context: CoordinatorContext,
  write: KeyWrite,
  deadlineMs: number
): Promise<FirstAttempt> {
  const { selfId, cluster, peers, slowPeers, random, clock, deadlines } = context
  const choice = new CoordinatorChoice(context, write, null)
  const isFit = (id: string) => id !== selfId && !cluster.isFar(id) && !slowPeers.has(id)
  const [target, node] = choice.candidates().filter(isFit)
  if (!target || !node || bytesOfWrite(write.change) > smallMessageBytesMax) return {}
  if (peers.wasPausedSince(write.wantedMs)) return {}
  const witness = {
    node,
    writeId: Buffer.concat([random.bytes(randomBytes), peers.processOf(node)])
  }
  const sentMs = clock.monotonic()
  choice.noteTry(target)
  noteWait(write.trace, target)
  const sent = sendWrite(context, target, { ...write, witness })
  const prompt = await withTimeLimit(
    deadlines,
    choice.patienceMs(target, [target, node], write.timeoutMs),
    sent
  )
  if (prompt === tooLate) slowPeers.add(target)
  else if (prompt.kind === 'coordinated') {
    slowPeers.forwarding.observe(clock.monotonic() - sentMs)
    if (prompt.stamp.length > 0) slowPeers.add(node)
    return { result: toResult(prompt, target, write) }
  } else if (hasStoredNothing(prompt, target, write)) {
    // A coordinator that was paused may refuse the write long after the client has left and written again.
    await write.stillWanted?.()
    return {}
  } else if (prompt.kind === 'failure' && !localErrors.has(prompt.code)) {
    throw toError(prompt, target, write)
  }

  mark('a forwarding node asks the witness')
  const settled = settle(
    context,
    witness,
    noBytes,
    write.timeoutMs,
    deadlineMs - clock.monotonic()
  ).then((outcome) =>
    outcome.kind === 'stampSettled' && clock.monotonic() < deadlineMs ? outcome : sent
  )
  const late = sent.then((outcome) => (outcome.kind === 'coordinated' ? outcome : settled))
  const outcome = await Promise.race([late, settled])
  if (outcome.kind === 'stampSettled' && outcome.stamped.length === 0) return { suspect: target }
  const reply = outcome.kind === 'stampSettled' ? decodeFrame(outcome.stamped).body : outcome
  if (reply?.kind !== 'coordinated') throw toError(outcome, target, write)
  return { result: toResult(reply, target, write), suspect: target }
}

/** Proposes a stamp to the witness, or no stamp. The answer is the proposal that has reached it first. */
function settle(
  { peers }: CoordinatorContext,
  { node, writeId }: WitnessChoice,
  stamped: Uint8Array,
  timeoutMs: number,
  waitMs: number
) {
  return peers.ask(node, 'small', { kind: 'settleStamp', writeId, stamped, timeoutMs }, waitMs)
}

function hasStoredNothing(failure: Outcome, target: string, write: KeyWrite): boolean {
  const reason = failureReasonOf(failure)
  return reason === 'epoch' || reason === 'not_ready' || isRefusal(toError(failure, target, write))
}
