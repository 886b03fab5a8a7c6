import { assert } from '../../core/assert.ts'
import { ByteWriter, noBytes } from '../../core/bytes.ts'
import { AnnealError, checkInput, DecodeError, notReady } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import { describeWait, noteWait, type Trace } from '../../core/trace.ts'
import { forEachAtOnce, pause } from '../../core/waiting.ts'
import { isVotingMajority, majority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { bucketDropped, bucketNameOf, typeOf } from '../../storage/rows/stored-bucket.ts'
import type { StoredIntent } from '../../storage/versions/acceptance.ts'
import { commandIdBytes } from '../../storage/versions/receipt-codec.ts'
import { outOfReach } from '../health/health.ts'
import { decodeDetails } from '../peers/failure-details.ts'
import type { Body } from '../peers/requests.ts'
import { abandoned, type RequestRecord } from '../process/request-record.ts'
import {
  type ChangeFunction,
  type Command,
  type CommandIdentity,
  type CommandOutcome,
  type CommandReply,
  evictReceipts,
  findReceipt,
  KeyLockedError,
  notApplied,
  outcomeUnknown,
  readVersion
} from './command.ts'
import { arrivalLimitMs, checkArrival } from './late-arrival.ts'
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
  /** See `Propose.is_detour` in paxos.proto. */
  readonly isDetour: boolean
  /** An attempt has arrived late. The next ones have no limit, so that a command also passes a link that stays slow. */
  readonly wasLate?: boolean
  readonly trace: Trace | undefined
}

/**
 * How one attempt ends for its sender, beside the outcomes that a proposer reports.
 *
 * - `passed`: the replica is unreachable or does not propose, so the command goes on to the next.
 * - `late`: the command was long on its way, and the replica has declined it.
 * - `lost`: the replica has died or gone out of reach while it had the command, which may take effect.
 */
type AttemptOutcome = CommandOutcome | 'passed' | 'late' | 'lost' | 'interrupted'

/** A command that waits for an intent. */
export interface IntentWaiter {
  readonly command: Command
  readonly timeoutMs: number
  /** Called once: when the key may be free, after the timeout, or when a lock must give way to end a deadlock. */
  resume(verdict: 'goOn' | 'giveWay'): void
}

/** What the router needs of the layer of atomic writes, which alone can resolve an intent. */
export interface IntentWaits {
  wait(key: ObjectKey, intent: StoredIntent, waiter: IntentWaiter): void
  /** Called when a command that may pass an intent is queued on this node, and again when it has run. */
  noteCommand(key: ObjectKey, change: ChangeFunction): void
}

/** The second hop reaches a proposer that only the first node cannot reach. Without it, two replicas would compete. */
const hopsMax = 2
/** A command that has lost this many proposers may be the cause, so it goes to no further one. */
const lostProposersMax = 2
const timeoutMsMax = 3_600_000
/** The wait before a command is tried again. */
const pauseMs = 15
/** How long a command waits for the ring of a proposer that has another. */
const gossipMs = 800
/** The time beyond the deadline in which the proposer's answer may still say that a command was not applied. */
const lateAnswerMs = 100
/** A lock waits for this share of its time. Otherwise a long line would give the key only to callers with no time left to use it. */
const lockWaitShare = 2 / 3
/** The rounds that evict receipts at once, and the time after which the collector goes on with its other work. */
const eviction = { keysAtOnce: 128, timeoutMs: 2000 }
/** The answer to a forwarded command names a wait of at least this duration, in at most this many characters. */
const reportedWait = { msMin: 20, charactersMax: 200 }

/**
 * The one entry for the commands on consistent keys. It brings each command to the healthiest replica of its partition that
 * votes. If that proposer dies or goes out of reach, it repeats the command at the next, and receipts make it take effect once.
 */
export class CommandRouter {
  readonly proposer: Proposer
  /** The commands of this node's clients whose outcome is unknown, since the node started. */
  unknownOutcomes = 0
  /** The layer of atomic writes sets it before the node listens. */
  intents: IntentWaits | null = null
  readonly #context: PaxosContext
  readonly #functions = new Map(
    [readVersion, findReceipt].map(({ change }) => [change.name, change])
  )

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
   * `bucket_dropped`; `not_ready` if the client has left; for a command with an identity those of `Receipts.find`. Each has the detail `applied`, which is `false` or `"unknown"`.
   */
  async run(
    key: ObjectKey,
    command: Command,
    { deadline, trace, hasLeft }: RequestRecord
  ): Promise<CommandReply> {
    const { clock, peers, partitionOf } = this.#context
    assert(typeOf(key) === 'consistent', 'commands run only in consistent buckets')
    peers.noteClient()
    const partition = partitionOf(key)
    const { change, argument } = command
    const route = (identity: CommandIdentity | undefined) =>
      this.#route({
        key,
        partition,
        command: { change, argument, identity, hasLeft: change.isReadOnly ? undefined : hasLeft },
        deadlineMs: deadline.atMs,
        hops: 0,
        sender: null,
        isDetour: false,
        trace
      })
    const needsIdentity = !isHarmlessTwice(command.change) && command.identity === undefined
    let outcome = await route(needsIdentity ? this.#newIdentity(clock.now()) : command.identity)
    if (needsIdentity && isIdRefused(outcome)) {
      // This node's time may differ from that of the voters, so its next id has theirs.
      outcome = await route(
        this.#newIdentity(Number(outcome.details['clusterTimeMs'] ?? clock.now()))
      )
      // A hot key must not starve a command, so the last attempt has no id.
      if (isIdRefused(outcome)) outcome = await route(undefined)
    }
    if (outcome === 'declined') throw noVotesError(this.#context, partition, deadline.timeoutMs)
    if (!(outcome instanceof AnnealError)) return outcome
    if (isUnknown(outcome) && !command.change.isIdempotent) this.unknownOutcomes++
    throw outcome
  }

  /** Runs a command for a peer. Errors: as `run`; DecodeError; `not_ready` without `applied` if this node declines it. */
  async answerForwarded(
    request: Body<'propose'>,
    sender: string,
    senderTrace?: Trace
  ): Promise<Body<'proposed'>> {
    const { selfId, clock, partitionOf } = this.#context
    const key = keyOf(request.bucket, request.key)
    const change = this.#functions.get(request.function)
    if (change === undefined || typeOf(key) !== 'consistent' || Number.isNaN(request.notAfterMs)) {
      throw new DecodeError(
        'a command has an unknown function, no deadline, or a bucket of another type'
      )
    }
    const { id, fingerprint, isFirstAttempt } = request
    checkInput(id.length === 0 || id.length === commandIdBytes, 'a command has a malformed id')
    checkArrival(this.#context, request.arriveByMs)
    const identity = id.length === 0 ? undefined : { id, fingerprint, isFirstAttempt }
    const command = { change, argument: request.object, identity }
    const deadlineMs = Math.min(request.notAfterMs, clock.monotonic() + timeoutMsMax)
    const trace: Trace = senderTrace ?? { span: null, longestWait: null }
    const outcome = await this.#route({
      key,
      partition: partitionOf(key),
      command,
      deadlineMs,
      hops: request.hops,
      sender,
      isDetour: request.isDetour,
      trace
    })
    if (outcome === 'declined') throw notReady(`node ${selfId} does not propose now`)
    if (outcome instanceof AnnealError) throw outcome
    const { result: object, revision, expiresAtMs, hasReceipt, proposer, answered, asked } = outcome
    const wait = trace.longestWait
    const hasWaited = wait !== null && wait.ms >= reportedWait.msMin
    return {
      kind: 'proposed',
      waitedFor: hasWaited ? describeWait(wait, selfId) : '',
      waitedMs: hasWaited ? wait.ms : 0,
      object,
      revision,
      expiresAtMs,
      hasReceipt,
      proposer,
      answered,
      asked
    }
  }

  /**
   * Evicts the old receipts of those keys whose proposer is this node. Every replica calls it for the same keys, so no command
   * is forwarded. Like any command, an eviction resolves the intent that it meets, so this is also the sweep of abandoned intents.
   * It reports no failure, because the collector calls again for the rows that have not changed.
   */
  evictOldReceipts(keys: readonly ObjectKey[]): Promise<void> {
    const { selfId, clock, cluster, partitionOf } = this.#context
    const deadlineMs = clock.monotonic() + eviction.timeoutMs
    return forEachAtOnce(keys.values(), eviction.keysAtOnce, async (key) => {
      if (clock.monotonic() >= deadlineMs || cluster.generations.isDropped(key.bucket)) return
      const route = { partition: partitionOf(key), hops: 0, sender: null, isDetour: false }
      if (this.#choose(route, new Set()) === selfId)
        await this.#propose(key, evictReceipts, deadlineMs)
    })
  }

  /** Proposes a command on this node. If the key has an intent, the command waits in line until that is resolved, or until `untilMs`. */
  async #propose(
    key: ObjectKey,
    command: Command,
    deadlineMs: number,
    trace?: Trace,
    untilMs = waitEndMs(command, this.#context.clock.monotonic(), deadlineMs)
  ): Promise<CommandOutcome> {
    const { clock, partitionOf } = this.#context
    const { intents } = this
    const { change } = command
    const submitted = this.proposer.submit(key, command, deadlineMs, trace)
    // The waiting commands share the round of a release, so that no later command overtakes them.
    if (change.passes) intents?.noteCommand(key, change)
    const outcome = await submitted
    if (!(outcome instanceof KeyLockedError) || intents === null) {
      if (change.passes) intents?.noteCommand(key, change)
      return outcome
    }
    const sinceMs = clock.monotonic()
    const { promise, resolve } = Promise.withResolvers<CommandOutcome>()
    const resume: IntentWaiter['resume'] = (verdict) => {
      noteWait(trace, 'an atomic write that had locked the key', clock.monotonic() - sinceMs)
      if (verdict === 'giveWay' || clock.monotonic() + pauseMs >= untilMs) {
        const conflict = new AnnealError('conflict', 'other atomic writes kept the key locked')
        resolve(change.isLock ? notApplied(conflict) : outcome)
      } else if (!this.proposer.proposes(partitionOf(key))) resolve('declined')
      else resolve(this.#propose(key, command, deadlineMs, trace, untilMs))
    }
    intents.wait(key, outcome.intent, { command, timeoutMs: untilMs - sinceMs, resume })
    return promise
  }

  #newIdentity(timeMs: number): CommandIdentity {
    const { random } = this.#context
    const writer = new ByteWriter(commandIdBytes).uint48(Math.floor(timeMs))
    const id = writer.bytes(random.bytes(commandIdBytes - writer.length)).finish()
    return { id, fingerprint: 0, isFirstAttempt: true }
  }

  /** Makes attempts until one has an answer that counts. The outcome is `declined` only if the command has certainly had no effect. */
  async #route(first: RoutedCommand): Promise<CommandOutcome> {
    const { selfId, clock, timers, cluster, isRunning } = this.#context
    const { key, partition, deadlineMs, sender } = first
    const { change, identity, hasLeft } = first.command
    const passed = new Set<string>()
    const lost = new Set<string>()
    let routed = first
    /** The error for an attempt that may take effect. From then on, only an answer with a receipt counts (rule 2 of receipts). */
    let open: AnnealError | null = null
    while (clock.monotonic() < deadlineMs) {
      // Rule 6 of receipts: the next generation does not have the receipts of this one.
      if (cluster.generations.isDropped(key.bucket))
        return open ?? notApplied(bucketDropped(bucketNameOf(key.bucket)))
      // Another proposer cannot see the client. This node's own checks it again, and declines the command.
      if (hasLeft?.()) return open ?? notApplied(abandoned(selfId))
      if (sender !== null && !this.proposer.mayPropose(partition)) break
      const best = this.#choose(routed, passed)
      if (best !== null && best === sender) break
      const chosen = best === selfId ? (this.#detour(routed, passed) ?? selfId) : best
      if (chosen === null && !isVotingMajority(cluster.ring, partition, isRunning)) break
      const outcome =
        chosen === null ? 'declined' : await this.#attempt(routed, chosen, lost, chosen !== best)
      if (chosen === null || outcome === 'declined') {
        passed.clear()
        await pause(timers, pauseMs)
      } else if (outcome === 'passed') passed.add(chosen)
      else if (outcome === 'late') routed = { ...routed, wasLate: true }
      else if (
        typeof outcome === 'string' ||
        (outcome instanceof AnnealError && isUnknown(outcome))
      ) {
        // A proposer that has lost only its connection gets the command again.
        if (chosen !== selfId && outcome !== 'interrupted') {
          lost.add(chosen)
          passed.add(chosen)
        }
        const error = errorOfAttempt(outcome, chosen, change)
        if (!isHarmlessTwice(change)) open = error
        if (lost.size >= lostProposersMax || !isRepeatable(first.command)) return error
        const repeat = identity && { ...identity, isFirstAttempt: false }
        routed = { ...routed, command: { ...first.command, identity: repeat } }
      } else return open === null || hasReceipt(outcome) ? outcome : open
    }
    return open ?? 'declined'
  }

  /** Returns the first of the healthiest replicas that may propose, or null if there is none. A silent one is never asked. */
  #choose(
    {
      partition,
      hops,
      sender,
      isDetour
    }: Pick<RoutedCommand, 'partition' | 'hops' | 'sender' | 'isDetour'>,
    passed: ReadonlySet<string>
  ): string | null {
    const { selfId, cluster, health, isRunning } = this.#context
    if (hops >= hopsMax) return selfId
    let best: string | null = null
    for (const id of cluster.ring.replicas(partition)) {
      const state = health.stateOf(id)
      if ((id === sender && !isDetour) || passed.has(id) || state === 'silent' || !isRunning(id))
        continue
      if (id === selfId && !this.proposer.mayPropose(partition)) continue
      if (state === 'healthy') return id
      if (best === null || health.rankOf(id) < health.rankOf(best)) best = id
    }
    return best
  }

  /**
   * Returns a replica that may pass a command on to a proposer that this node cannot reach, or null if this node should propose.
   * The sign of such a proposer is that this node's term was displaced, although it has not heard an earlier replica since that term
   * began. Without the detour, the two would keep taking the partition from each other.
   */
  #detour(routed: RoutedCommand, passed: ReadonlySet<string>): string | null {
    const { selfId, cluster, peers } = this.#context
    const termBeganMs = this.proposer.displacedTermBeganMs(routed.partition)
    if (termBeganMs === null || routed.hops >= hopsMax - 1) return null
    const replicas = cluster.ring.replicas(routed.partition)
    const earlier = replicas.slice(0, replicas.indexOf(selfId))
    if (earlier.every((id) => peers.hasHeardAfter(id, termBeganMs))) return null
    return this.#choose(routed, new Set([...passed, selfId]))
  }

  /** Gives a command to one proposer. It stops waiting if that proposer falls ill, and the command can go to a healthier one. */
  async #attempt(
    routed: RoutedCommand,
    proposer: string,
    lost: ReadonlySet<string>,
    isDetour: boolean
  ): Promise<AttemptOutcome> {
    const { selfId, health, clock } = this.#context
    const { key, command, deadlineMs, trace } = routed
    const rank = health.rankOf(proposer)
    const answer =
      proposer === selfId
        ? this.#propose(key, command, deadlineMs, trace)
        : forwardCommand(this.#context, routed, proposer, isDetour)
    const mayMoveOn = isRepeatable(command) && new Set([...lost, proposer]).size < lostProposersMax
    if (!mayMoveOn) return answer
    const givenMs = clock.monotonic()
    const outcome = await health.whileWithinReach(proposer, answer, () => {
      const next = this.#choose(routed, new Set())
      const rankNow = health.rankOf(proposer)
      return rankNow > rank && next !== null && health.rankOf(next) < rankNow
    })
    if (outcome === outOfReach) noteWait(trace, proposer, clock.monotonic() - givenMs)
    return outcome === outOfReach ? 'lost' : outcome
  }
}

function waitEndMs({ change }: Command, nowMs: number, deadlineMs: number): number {
  return change.isLock ? nowMs + (deadlineMs - nowMs) * lockWaitShare : deadlineMs
}

function isHarmlessTwice({ isReadOnly, isIdempotent }: ChangeFunction): boolean {
  return isReadOnly || isIdempotent === true
}

function isRepeatable({ change, identity }: Command): boolean {
  return isHarmlessTwice(change) || identity !== undefined
}

function isIdRefused(
  outcome: CommandOutcome
): outcome is AnnealError & { readonly code: 'idempotency_key_expired' } {
  return outcome instanceof AnnealError && outcome.code === 'idempotency_key_expired'
}

function isUnknown({ details }: AnnealError): boolean {
  return details['applied'] === 'unknown'
}

function hasReceipt(outcome: CommandReply | AnnealError): boolean {
  return !(outcome instanceof AnnealError) && outcome.hasReceipt
}

function errorOfAttempt(
  outcome: 'lost' | 'interrupted' | AnnealError,
  proposer: string,
  change: ChangeFunction
): AnnealError {
  if (outcome instanceof AnnealError) return outcome
  if (outcome === 'lost') return lostProposerError(proposer, change)
  return outcomeUnknown('timeout', `the connection to the proposer ${proposer} was closed`)
}

function lostProposerError(proposer: string, { isReadOnly }: ChangeFunction): AnnealError {
  const why = `the proposer ${proposer} has died or stopped answering`
  if (!isReadOnly) return outcomeUnknown('quorum_unavailable', why)
  const message = `${why}, and so has another that had this read, which may be the cause: retry once, and read the log of ${proposer} if that fails too`
  return notApplied(new AnnealError('quorum_unavailable', message))
}

/** Sends a command to another replica. Never rejects. */
async function forwardCommand(
  context: PaxosContext,
  routed: RoutedCommand,
  peer: string,
  isDetour: boolean
): Promise<AttemptOutcome> {
  const { peers, clock } = context
  const { change, argument: object, identity, hasLeft } = routed.command
  const leftMs = routed.deadlineMs - clock.monotonic()
  const body = {
    kind: 'propose',
    bucket: routed.key.bucket,
    key: routed.key.key,
    function: change.name,
    notAfterMs: peers.clockOf(peer) + leftMs,
    arriveByMs: hasLeft && !routed.wasLate ? arrivalLimitMs(context, peer, object.length) : 0,
    hops: routed.hops + 1,
    isDetour,
    object,
    id: identity?.id ?? noBytes,
    fingerprint: identity?.fingerprint ?? 0,
    isFirstAttempt: identity?.isFirstAttempt ?? false
  } as const
  const bytes = reservedBytesOf(routed.command) ?? object.length
  const channel = bytes > smallMessageBytesMax ? 'bulk' : 'small'
  const { trace } = routed
  const sentMs = clock.monotonic()
  const outcome = await peers.ask(peer, channel, body, leftMs + lateAnswerMs, { trace })
  const tookMs = clock.monotonic() - sentMs
  if (outcome.kind === 'proposed' && outcome.waitedMs > tookMs / 2) {
    const cause = outcome.waitedFor.slice(0, reportedWait.charactersMax)
    noteWait(trace, `${peer}, which waited for ${cause}`, tookMs)
  } else noteWait(trace, peer, tookMs)
  if (outcome.kind === 'proposed') {
    const { object: result, revision, expiresAtMs, hasReceipt, proposer, answered, asked } = outcome
    return { result, revision, expiresAtMs, hasReceipt, proposer, answered, asked }
  }
  if (outcome.kind === 'failure') return judgeFailure(context, routed, peer, outcome)
  switch (outcome.kind === 'noResponse' ? outcome.reason : 'lost') {
    case 'overloaded': {
      const message = `too many requests wait for the proposer ${peer}; try again in a second`
      return notApplied(new AnnealError('overloaded', message))
    }
    case 'timeout':
      if (change.isReadOnly) return 'declined'
      return outcomeUnknown('timeout', `the proposer ${peer} has not answered in time`)
    case 'unreachable':
      return 'passed'
    case 'interrupted':
      return 'interrupted'
    case 'lost':
      return 'lost'
  }
}

async function judgeFailure(
  { peers, clock }: PaxosContext,
  routed: RoutedCommand,
  peer: string,
  { code, message, details: encoded }: Body<'failure'>
): Promise<AttemptOutcome> {
  if (code === 'epoch') {
    await peers.mergeMetadata(peer, Math.min(routed.deadlineMs - clock.monotonic(), gossipMs))
    return 'declined'
  }
  const details = decodeDetails(encoded)
  if ('applied' in details) return new AnnealError(code, message, details)
  if ('isLate' in details) return 'late'
  if (code === 'internal')
    return outcomeUnknown('quorum_unavailable', `the proposer ${peer} has failed (see its log)`)
  return code === 'not_ready' ? 'passed' : notApplied(new AnnealError(code, message))
}

/** The error of a command that no replica could propose in time. */
function noVotesError(
  { cluster, isRunning }: PaxosContext,
  partition: number,
  timeoutMs: number
): AnnealError {
  const replicas = cluster.ring.replicas(partition)
  const down = replicas.filter((id) => !isRunning(id))
  const need = `a consistent key needs a majority of its replicas ${replicas.join(', ')}`
  const advice =
    'nothing was changed; retry, and run `anneal status` if this persists. If a majority has lost its disks, see `anneal recover`'
  if (down.length === 0) {
    const message = `${need}, and did not get it within ${timeoutMs} ms: ${advice}`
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
