/** One attempt of an atomic call, from its first lock to its release. The rules are numbered as in docs/internals/atomic.md. */

import { assert } from '../../core/assert.ts'
import { AnnealError, withDetails } from '../../core/errors.ts'
import { lockWaitsLevel } from '../../core/feature-level.ts'
import { keyText } from '../../core/key-text.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { type Command, type CommandReply, notApplied } from '../paxos/command.ts'
import type { CommandRouter } from '../paxos/command-router.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import {
  type AtomicCall,
  type AttemptTurn,
  type CallOutcome,
  conflict,
  type KeyPart,
  patienceOf,
  proven,
  requestOfStep
} from './atomic-call.ts'
import type { Intent } from './intent-codec.ts'
import type { IntentResolver } from './intent-resolver.ts'
import type { OpenAttempts } from './open-attempts.ts'
import {
  askCommand,
  type CommitFailure,
  commitCommand,
  decisionOf,
  holds,
  type LockKind,
  lockCommand,
  lockOutcomeOf,
  noToken,
  restageCommand,
  stageCommand,
  standingOf,
  timeOfLock
} from './steps.ts'

/** The parts of a node that its transactions share. */
export interface TransactionHost {
  readonly context: PaxosContext
  readonly commands: CommandRouter
  readonly attempts: OpenAttempts
  readonly resolver: IntentResolver
  readonly counters: { commits: number }
}

/** A call with patience waits longer for its anchor. It holds no lock meanwhile, and would otherwise lose its place in the line. */
const anchorTimeouts = 3

/** Its disposal releases the keys in the background, and applies their intents after a commit. */
export class AtomicTransaction implements Disposable {
  /** The revision of each key that is locked, in the order of the call's parts. */
  readonly revisions: bigint[] = []
  /** For a timed call, the cluster's time at the lock of the anchor. All TTLs of the call count from it, so they end together. */
  sinceMs = 0
  readonly #host: TransactionHost
  readonly #call: AtomicCall
  readonly #attempt: Uint8Array
  /** The keys after the anchor. */
  readonly #names: readonly Uint8Array[]
  /** In the order of the call's parts. */
  readonly #tokens: bigint[] = []
  /** After `committing`, only the anchor knows the outcome. */
  #phase: 'pending' | 'committing' | 'committed' | 'aborted' = 'pending'

  constructor(host: TransactionHost, call: AtomicCall) {
    const { clock } = host.context
    this.#host = host
    this.#call = call
    this.#names = call.parts.slice(1).map(({ key }) => key.key)
    const ageMs = clock.monotonic() - patienceOf(call).startedMs
    this.#attempt = host.attempts.open(clock.now() - ageMs)
  }

  /** Locks all keys, and resolves with null if that has succeeded. `meanwhile` is called once the last locks are on their way. */
  async lock(turn: AttemptTurn, meanwhile?: () => void): Promise<CommitFailure | null> {
    const { anchor, parts, isTimed } = this.#call
    const others = parts.slice(1)
    // A repeated lock derives its time from the anchor's expiry, so an anchor that keeps its expiry cannot tell the time.
    const needsTime =
      isTimed || (!anchor.write?.expiresAtMs && others.some(({ write }) => write?.ttlMs))
    // Rule 1.
    const failure = await this.#lockKey(anchor, 0, needsTime ? 'timedAnchor' : 'anchor')
    if (failure !== null) return failure
    // Rule 2: a key that is only checked is locked too.
    const locking = this.#lockOthers(others, turn)
    meanwhile?.()
    const failures = (await locking).filter((one) => one !== null)
    return failures.find(({ kind }) => kind === 'unmet') ?? failures[0] ?? null
  }

  /** Gives the lock at this place its new value (rule 14). Resolves with false if the lock is gone. */
  async stage(place: number, next: Intent['next']): Promise<boolean> {
    const [part, token] = [this.#call.parts[place], this.#tokens[place]]
    assert(part !== undefined && token !== undefined, 'each key is locked')
    const run = (command: Command) => runStep(this.#host, this.#call, part.key, command)
    // The anchor's value is stored with its commit, so no restore can part the two.
    if (place === 0 || part.write === undefined) return holds(await run(stageCommand(token, next)))
    const renewed = lockOutcomeOf(await run(restageCommand(token, next)), place)
    if (typeof renewed !== 'bigint') return false
    this.#tokens[place] = renewed
    return true
  }

  /** Decides a transaction that holds all its locks. */
  async commit(): Promise<CallOutcome> {
    const command = commitCommand(this.#token, this.#tokens.slice(1))
    this.#phase = 'committing'
    const outcome = await decide(this.#host, this.#call, command, this.#token)
    if (outcome.kind !== 'committed' || !outcome.isOwn) return outcome
    this.#phase = 'committed'
    this.#host.counters.commits++
    return outcome
  }

  /**
   * Ends a transaction that has only read under its locks. Rule 13: a waiter may have aborted it, and a write may then have
   * changed a key that it had locked. So the reads count only if this abort is the first.
   */
  async confirmReads(): Promise<CallOutcome> {
    const { key } = this.#call.anchor
    const aborting = runStep(this.#host, this.#call, key, askCommand(this.#token, true))
    void this.#host.resolver.discard({ anchor: key, token: this.#token }, this.#names)
    const standing = standingOf(await aborting)
    this.#phase = 'aborted'
    return standing === null ? conflict : proven
  }

  [Symbol.dispose](): void {
    const { attempts, resolver } = this.#host
    const transaction = { anchor: this.#call.anchor.key, token: this.#token }
    attempts.close(this.#attempt)
    if (this.#token === noToken || this.#phase === 'aborted') return
    // Rule 4: no other node commits this attempt, so its keys need not wait for the anchor unless it has sent a commit.
    const isDoomed = this.#phase === 'pending'
    const committed = this.#phase === 'committed' ? this.#tokens.slice(1) : null
    void resolver.finish(transaction, isDoomed ? [] : this.#names, committed)
    if (isDoomed) void resolver.discard(transaction, this.#names)
  }

  /** The token of the anchor's lock, which names the transaction. */
  get #token(): bigint {
    return this.#tokens[0] ?? noToken
  }

  /** Waits in the lines of all keys side by side. In a deadlock, the younger transaction gives way (see `IntentResolver`). */
  async #lockOthers(
    others: readonly KeyPart[],
    turn: AttemptTurn
  ): Promise<(CommitFailure | null)[]> {
    const { context, attempts } = this.#host
    const lockAll = (kind: LockKind) =>
      Promise.all(others.map((part, i) => this.#lockKey(part, i + 1, kind)))
    if (context.cluster.featureLevel >= lockWaitsLevel)
      return attempts.whileLocking(this.#attempt, () => lockAll('inLine'))
    // For 0.9.0 peers: their proposers end no deadlock, so an attempt waits only for a key that is greater than all that it holds.
    if (turn === 'first') return lockAll('atOnce')
    for (const [i, part] of others.entries()) {
      const failure = await this.#lockKey(part, i + 1, 'inLine')
      if (failure !== null) return [failure]
    }
    return []
  }

  async #lockKey(part: KeyPart, place: number, kind: LockKind): Promise<CommitFailure | null> {
    const { key, conditions, write } = part
    const intent = {
      attempt: this.#attempt,
      anchor: this.#call.anchor.key.key,
      transaction: this.#token,
      others: place === 0 ? this.#names : [],
      next: nextOf(part, this.sinceMs)
    }
    const command = lockCommand(kind, intent, conditions, write?.ttlMs ?? 0)
    try {
      const reply = await runStep(
        this.#host,
        this.#call,
        key,
        command,
        place === 0 ? anchorTimeouts : 1
      )
      const outcome = lockOutcomeOf(reply, place)
      if (typeof outcome !== 'bigint') return outcome
      if (kind === 'timedAnchor') this.sinceMs = timeOfLock(reply)
      this.#tokens[place] = outcome
      this.revisions[place] = reply.revision
      return null
    } catch (thrown) {
      if (AnnealError.from(thrown).code === 'conflict') return { kind: 'conflict', place }
      if (place === 0) void this.#host.resolver.free(key)
      throw thrown
    }
  }
}

/** Runs a step before the decision. However it fails, this attempt has no effect. */
export function runStep(
  { commands }: TransactionHost,
  call: AtomicCall,
  key: ObjectKey,
  command: Command,
  timeouts = 1
): Promise<CommandReply> {
  return commands.run(key, command, requestOfStep(call, timeouts)).catch((thrown) => {
    const error = AnnealError.from(thrown)
    if (error.details['applied'] !== 'unknown') throw withDetails(error, { key: keyText(key.key) })
    const message = `the key ${JSON.stringify(keyText(key.key))} could not be locked in time, so nothing was written: retry, and run \`anneal status\` if this persists`
    throw notApplied(new AnnealError(error.code, message))
  })
}

/** Runs the one command that has the call's identity, and so finds or leaves its receipt. */
export async function decide(
  { commands }: TransactionHost,
  call: AtomicCall,
  command: Command,
  token?: bigint
): Promise<CallOutcome> {
  const { anchor, identity } = call
  const reply = await commands.run(anchor.key, { ...command, identity }, requestOfStep(call))
  return { ...decisionOf(reply, token), hasReceipt: reply.hasReceipt }
}

/** Returns what a key gets at the commit. With a `sinceMs` of 0, the key's proposer sets the expiry. */
function nextOf({ write }: KeyPart, sinceMs: number): Intent['next'] {
  if (!write) return write
  const { value: bytes, contentType, ttlMs, meta = null } = write
  const expiresAtMs = write.expiresAtMs ?? (sinceMs > 0 && ttlMs > 0 ? sinceMs + ttlMs : 0)
  return { bytes, contentType, meta, expiresAtMs }
}
