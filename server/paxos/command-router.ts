import { assert } from '../../core/assert.ts'
import { AnnealError, DecodeError, notReady } from '../../core/errors.ts'
import { getOrCreate } from '../../core/maps.ts'
import type { Trace } from '../../core/trace.ts'
import { pause } from '../../core/waiting.ts'
import { isVotingMajority, majority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { bucketDropped, bucketNameOf, typeOf } from '../../storage/rows/stored-bucket.ts'
import type { Body } from '../peers/codec/frames.ts'
import {
  type ChangeFunction,
  type Command,
  type CommandOutcome,
  type CommandReply,
  notApplied,
  readVersion
} from './command.ts'
import { forwardCommand, pauseMs, type RoutedCommand } from './forward-command.ts'
import type { PaxosContext } from './paxos-context.ts'
import { Proposer } from './proposer.ts'

/** The second hop reaches a proposer that only the first node cannot reach. Without it, two replicas would compete. */
const hopsMax = 2
/** A replica that has declined a command is passed over for this long. */
const declinedMs = 250
const timeoutMsMax = 3_600_000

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
  readonly #forwarded = new Set<Promise<unknown>>()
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
    timeoutMs: number,
    trace?: Trace
  ): Promise<CommandReply> {
    const { clock, peers, partitionOf } = this.#context
    assert(typeOf(key) === 'consistent', 'commands run only in consistent buckets')
    peers.noteClient()
    const partition = partitionOf(key)
    const deadlineMs = clock.monotonic() + timeoutMs
    const outcome = await this.#route({
      key,
      partition,
      command,
      deadlineMs,
      hops: 0,
      sender: null,
      trace
    })
    if (outcome === 'declined') throw noVotesError(this.#context, partition, timeoutMs)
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
    const routing = this.#route({
      key,
      partition: partitionOf(key),
      command,
      deadlineMs,
      hops: request.hops,
      sender,
      trace
    })
    this.#forwarded.add(routing)
    const outcome = await routing.finally(() => this.#forwarded.delete(routing))
    if (outcome === 'declined') throw notReady(`node ${selfId} does not propose now`)
    if (outcome instanceof AnnealError) throw outcome
    const { result: object, ...reply } = outcome
    return { ...reply, kind: 'proposed', object }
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

  /** Resolves when the commands that peers have forwarded so far are finished. */
  async drainForwarded(): Promise<void> {
    await Promise.allSettled(this.#forwarded)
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
