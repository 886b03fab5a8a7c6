import { assert } from '../../core/assert.ts'
import { AnnealError, DecodeError, notReady } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import { getOrCreate } from '../../core/maps.ts'
import { noteWait, type Trace } from '../../core/trace.ts'
import { pause } from '../../core/waiting.ts'
import { isVotingMajority, majority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { bucketDropped, bucketNameOf, typeOf } from '../../storage/rows/stored-bucket.ts'
import { decodeDetails } from '../peers/codec/failure-details.ts'
import type { Body } from '../peers/codec/frames.ts'
import { transferMs } from '../process/request-memory.ts'
import type { RequestRecord } from '../process/request-record.ts'
import {
  type ChangeFunction,
  type Command,
  type CommandOutcome,
  type CommandReply,
  notApplied,
  outcomeUnknown,
  readVersion
} from './command.ts'
import type { PaxosContext } from './paxos-context.ts'
import { Proposer } from './proposer.ts'
import { reservedBytesOf } from './reserved-read.ts'

/** A command on its way to a proposer. */
interface RoutedCommand {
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

/** The second hop reaches a proposer that only the first node cannot reach. Without it, two replicas would compete. */
const hopsMax = 2
/** A replica that has declined a command is passed over for this long. */
const declinedMs = 250
const timeoutMsMax = 3_600_000
/** The wait before a command is tried again. */
const pauseMs = 15
/** A read is sent again after this time, and the wait doubles with each attempt. Its proposer may have become silent. */
const readPatienceMs = 800
/** The time beyond the deadline in which the proposer's answer may still say that a command was not applied. */
const lateAnswerMs = 100

/**
 * The one entry for the commands on consistent keys. It brings each command to the first replica of its partition that is
 * up and votes, and tries again as long as the command has certainly had no effect.
 */
export class CommandRouter {
  readonly proposer: Proposer
  /** The commands of this node's clients whose outcome is unknown, since the node started. */
  unknownOutcomes = 0
  readonly #context: PaxosContext
  readonly #functions = new Map([[readVersion.change.name, readVersion.change]])
  /** By partition and replica: until when it is passed over, by the monotonic clock. */
  readonly #declined = new Map<number, Map<string, number>>()
  #isStopping = false

  constructor(context: PaxosContext) {
    this.#context = context
    this.proposer = new Proposer(context)
  }

  /** Makes change functions available to peers. Every node must register the same ones before it listens. */
  register(functions: readonly ChangeFunction[]): void {
    for (const change of functions) {
      assert(!this.#functions.has(change.name), 'each change function has its own name')
      this.#functions.set(change.name, change)
    }
  }

  /**
   * Runs a command on a key of a consistent bucket. It takes effect at most once, at one instant before the reply.
   *
   * Errors: those of the change function; `quorum_unavailable`, `timeout`, `overloaded`, `disk_full`, `value_too_large`,
   * `bucket_dropped`. Each has the detail `applied`, which is `false` or `"unknown"`.
   */
  async run(
    key: ObjectKey,
    command: Command,
    { deadline, trace }: RequestRecord
  ): Promise<CommandReply> {
    const { peers, partitionOf } = this.#context
    assert(typeOf(key) === 'consistent', 'commands run only in consistent buckets')
    peers.noteClient()
    const partition = partitionOf(key)
    const outcome = await this.#route({
      key,
      partition,
      command,
      deadlineMs: deadline.atMs,
      hops: 0,
      sender: null,
      trace
    })
    if (outcome === 'declined') throw noVotesError(this.#context, partition, deadline.timeoutMs)
    if (!(outcome instanceof AnnealError)) return outcome
    if (outcome.details['applied'] === 'unknown') this.unknownOutcomes++
    throw outcome
  }

  /** Runs a command for a peer. Errors: as `run`; DecodeError; `not_ready` without `applied` if this node declines it. */
  async answerForwarded(
    request: Body<'propose'>,
    sender: string,
    trace?: Trace
  ): Promise<Body<'proposed'>> {
    const { selfId, clock, partitionOf } = this.#context
    const key = keyOf(request.bucket, request.key)
    const change = this.#functions.get(request.function)
    if (change === undefined || typeOf(key) !== 'consistent' || Number.isNaN(request.notAfterMs)) {
      throw new DecodeError(
        'a command has an unknown function, no deadline, or a bucket of another type'
      )
    }
    const command = { change, argument: request.object }
    const deadlineMs = Math.min(request.notAfterMs, clock.monotonic() + timeoutMsMax)
    const outcome = await this.#route({
      key,
      partition: partitionOf(key),
      command,
      deadlineMs,
      hops: request.hops,
      sender,
      trace
    })
    if (outcome === 'declined') throw notReady(`node ${selfId} does not propose now`)
    if (outcome instanceof AnnealError) throw outcome
    const { result: object, revision, expiresAtMs, proposer, answered, asked } = outcome
    return { kind: 'proposed', object, revision, expiresAtMs, proposer, answered, asked }
  }

  /** Makes way for a peer that wants to propose. See `Proposer.resign`. */
  resign(partition: number, successor: string): Promise<void> {
    this.#declined.get(partition)?.delete(successor)
    return this.proposer.resign(partition)
  }

  /** From now on, this node proposes only if no other replica can. */
  beginStop(): void {
    this.#isStopping = true
  }

  async #route(routed: RoutedCommand): Promise<CommandOutcome> {
    const { selfId, clock, timers, cluster, isRunning } = this.#context
    const { key, partition, command, deadlineMs, sender } = routed
    const lostPeers = new Set<string>()
    for (let forwards = 0; clock.monotonic() < deadlineMs; ) {
      if (cluster.generations.isDropped(key.bucket))
        return notApplied(bucketDropped(bucketNameOf(key.bucket)))
      if (sender !== null && !this.proposer.mayPropose(partition)) break
      const chosen = this.#choose(routed)
      if (chosen === null && !isVotingMajority(cluster.ring, partition, isRunning)) break
      if (chosen !== null) {
        const outcome = await (chosen === selfId
          ? this.proposer.submit(key, command, deadlineMs, routed.trace)
          : forwardCommand(this.#context, routed, {
              peer: chosen,
              attempt: forwards++,
              lostPeers,
              passOver: () =>
                getOrCreate(this.#declined, partition, () => new Map()).set(
                  chosen,
                  clock.monotonic() + declinedMs
                )
            }))
        if (outcome !== 'declined') return outcome
      }
      if (chosen === null || chosen === selfId) await pause(timers, pauseMs)
    }
    return 'declined'
  }

  /** Returns the first replica that is fit to propose, or null if none is. A replica that is stopping or has a full disk comes last. */
  #choose({ partition, hops, sender }: RoutedCommand): string | null {
    const { selfId, cluster, peers, clock, accepts } = this.#context
    if (hops >= hopsMax) return selfId
    let lastResort: string | null = null
    for (const id of cluster.ring.replicas(partition)) {
      if (id === selfId) {
        if (!this.proposer.mayPropose(partition)) continue
        if (!this.#isStopping && accepts('value')) return id
      } else {
        const passedOverUntilMs = this.#declined.get(partition)?.get(id) ?? 0
        if (id === sender || !peers.isResponsive(id) || clock.monotonic() < passedOverUntilMs)
          continue
        // A stopping peer may close its link before it has answered.
        if (peers.isStopping(id)) continue
        if (peers.accepts(id, 'value')) return id
      }
      lastResort ??= id
    }
    return lastResort
  }
}

/** Sends a command to another replica. The outcome is `declined` only if the command has certainly had no effect (rule 4). */
async function forwardCommand(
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
    const { object: result, revision, expiresAtMs, proposer, answered, asked } = outcome
    return { result, revision, expiresAtMs, proposer, answered, asked }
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
    await context.peers.mergeMetadata(peer, Math.min(leftMs, readPatienceMs))
    // Either the peer has learned this node's ring, or the gossip has failed.
    if (ring === cluster.ring) await pause(context.timers, pauseMs)
  } else if ('applied' in details) return new AnnealError(code, message, details)
  else if (code === 'internal')
    return outcomeUnknown('quorum_unavailable', `the proposer ${peer} has failed (${message})`)
  else if (code === 'not_ready') passOver()
  else return notApplied(new AnnealError(code, message))
  return 'declined'
}

/** The error of a command that no replica could propose in time. */
function noVotesError(
  { cluster, isRunning }: PaxosContext,
  partition: number,
  timeoutMs: number
): AnnealError {
  const replicas = cluster.ring.replicas(partition)
  const down = replicas.filter((id) => !isRunning(id))
  const need = `a consistent key needs the votes of a majority of its replicas ${replicas.join(', ')}`
  const advice =
    'nothing was changed; retry, and run `anneal status` if this lasts. If a majority has lost its disks, see `anneal recover`'
  if (down.length === 0) {
    const message = `${need}, and did not get them within ${timeoutMs} ms: ${advice}`
    return new AnnealError('timeout', message, { applied: false })
  }
  const asked = replicas.length
  const needed = majority(asked)
  // With a majority up, the missing votes are those of replicas that are catching up. `answered` is then an upper bound.
  const isMajorityUp = isVotingMajority(cluster.ring, partition, isRunning)
  const answered = isMajorityUp ? needed - 1 : asked - down.length
  const message = isMajorityUp
    ? `${need}, but cannot reach ${down.join(', ')}, and another replica is slow or must catch up before it votes: ${advice}`
    : `${need}, and cannot reach ${down.join(', ')}: ${advice}`
  return new AnnealError('quorum_unavailable', message, {
    applied: false,
    needed,
    answered,
    asked,
    down
  })
}
