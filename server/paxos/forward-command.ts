import { AnnealError } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import { noteWait, type Trace } from '../../core/trace.ts'
import { pause } from '../../core/waiting.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { decodeDetails } from '../peers/codec/failure-details.ts'
import type { Body } from '../peers/codec/frames.ts'
import { transferMs } from '../process/request-memory.ts'
import { mergeMetadataWith } from '../quorum/peer-outcome.ts'
import { type Command, type CommandOutcome, notApplied, outcomeUnknown } from './command.ts'
import type { PaxosContext } from './paxos-context.ts'
import { reservedBytesOf } from './reserved-read.ts'

/** A command on its way to a proposer. */
export interface RoutedCommand {
  readonly key: ObjectKey
  readonly partition: number
  readonly command: Command
  /** Monotonic. */
  readonly deadlineMs: number
  /** How often it has been forwarded, and by which node. */
  readonly hops: number
  readonly sender: string | null
  readonly trace: Trace | undefined
}

interface ForwardTarget {
  readonly peer: string
  /** How often this node has forwarded the command before. */
  readonly attempt: number
  /** The peers whose connection was lost while they had the command. `forwardCommand` adds to it. */
  readonly lostPeers: Set<string>
  /** Called if the peer is unreachable or does not propose, so that the next commands avoid it for a while. */
  readonly passOver: () => void
}

/** The wait before a command is tried again. */
export const pauseMs = 15
/** A read is sent again after this time, and the wait doubles with each attempt. Its proposer may have become silent. */
const readPatienceMs = 800
/** The time beyond the deadline in which the proposer's answer may still say that a command was not applied. */
const lateAnswerMs = 100

/** Sends a command to another replica. The outcome is `declined` only if the command has certainly had no effect (rule 4). */
export async function forwardCommand(
  context: PaxosContext,
  routed: RoutedCommand,
  target: ForwardTarget
): Promise<CommandOutcome> {
  const { peer, attempt, lostPeers, passOver } = target
  const { peers, clock } = context
  const { change, argument: object } = routed.command
  const isSimpleRead = change.isReadOnly && !change.isDemanding
  const { bucket, key } = routed.key
  const leftMs = routed.deadlineMs - clock.monotonic()
  const notAfterMs = peers.clockOf(peer) + leftMs
  const body = {
    kind: 'propose',
    bucket,
    key,
    function: change.name,
    notAfterMs,
    hops: routed.hops + 1,
    object
  } as const
  const bytes = reservedBytesOf(routed.command) ?? object.length
  const channel = bytes > smallMessageBytesMax ? 'bulk' : 'small'
  const timeoutMs = isSimpleRead
    ? Math.min(leftMs, readPatienceMs * 2 ** attempt + transferMs(bytes))
    : leftMs + lateAnswerMs
  noteWait(routed.trace, peer)
  const outcome = await peers.ask(peer, channel, body, timeoutMs, { trace: routed.trace })
  if (outcome.kind === 'proposed') {
    const { kind: _, object: result, ...reply } = outcome
    return { ...reply, result }
  }
  if (outcome.kind === 'failure') return judgeFailure(context, routed, target, outcome)
  const reason = outcome.kind === 'noResponse' ? outcome.reason : 'lost'
  if (reason === 'overloaded') {
    return notApplied(
      new AnnealError(
        reason,
        `too many requests wait for the proposer ${peer}; try again in a second`
      )
    )
  }
  if (reason === 'timeout') {
    return change.isReadOnly
      ? 'declined'
      : outcomeUnknown(reason, `the proposer ${peer} has not answered in time`)
  }
  passOver()
  if (reason === 'lost') lostPeers.add(peer)
  // Even a simple read stops at the second proposer that it loses (decision 0042).
  if (reason === 'unreachable' || (isSimpleRead && lostPeers.size < 2)) return 'declined'
  if (change.isReadOnly) {
    const message = `the connection to the proposer ${peer} was lost, and this read was not passed on because it may be the cause: retry once, and read the log of ${peer} if that fails too`
    return notApplied(new AnnealError('quorum_unavailable', message))
  }
  return outcomeUnknown('quorum_unavailable', `the connection to the proposer ${peer} was lost`)
}

async function judgeFailure(
  context: PaxosContext,
  routed: RoutedCommand,
  { peer, passOver }: ForwardTarget,
  failure: Body<'failure'>
): Promise<CommandOutcome> {
  const { cluster, clock } = context
  const { code, message } = failure
  const details = decodeDetails(failure.details)
  if (code === 'epoch') {
    const { ring } = cluster
    const leftMs = routed.deadlineMs - clock.monotonic()
    await mergeMetadataWith(context, peer, Math.min(leftMs, readPatienceMs))
    // Either the peer has learned this node's ring, or the gossip has failed.
    if (ring === cluster.ring) await pause(context.timers, pauseMs)
  } else if ('applied' in details) return new AnnealError(code, message, details)
  else if (code === 'internal')
    return outcomeUnknown('quorum_unavailable', `the proposer ${peer} has failed (${message})`)
  else if (code === 'not_ready') passOver()
  else return notApplied(new AnnealError(code, message))
  return 'declined'
}
