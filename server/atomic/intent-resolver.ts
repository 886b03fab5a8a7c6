import { logIfBug } from '../../core/errors.ts'
import { type Deadline, pause } from '../../core/waiting.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import type { StoredIntent } from '../../storage/versions/acceptance.ts'
import type { ChangeFunction, Command, CommandReply } from '../paxos/command.ts'
import type { CommandRouter, IntentWaiter, IntentWaits } from '../paxos/command-router.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import { ownRequest } from '../process/request-record.ts'
import { decodeIntent } from './intent-codec.ts'
import { isYounger, type OpenAttempts } from './open-attempts.ts'
import {
  askCommand,
  checkCommand,
  mayUnlock,
  noToken,
  releaseCommand,
  type Standing,
  standingOf,
  waitingAttemptOf
} from './steps.ts'

/** A transaction by its name: its anchor, and the token of the lock on it. */
interface TransactionName {
  readonly anchor: ObjectKey
  readonly token: bigint
}

/** The commands that wait for one key, in their order, each with the end of its wait. */
type Line = Map<IntentWaiter, Deadline>

/** Most intents are released by their coordinator within this time, so a waiter asks about them only afterwards, and then this often. */
const askEveryMs = 100
/** A transaction of this age is aborted unless its coordinator vouches for it. The time decides only who waits, and never what is safe. */
const abandonedAfterMs = 1000
const stepTimeoutMs = 3000

/** Ends transactions: those of this node after their decision, and those whose intents hold up a command that this node proposes. */
export class IntentResolver implements IntentWaits {
  /** The transactions that this node has ended in the place of their coordinator, since it started. */
  abandoned = 0
  readonly #context: PaxosContext
  readonly #commands: CommandRouter
  readonly #attempts: OpenAttempts
  /** By the id of the key. All commands that wait for one key share one resolution. */
  readonly #waits = new Map<string, Line>()

  constructor(context: PaxosContext, commands: CommandRouter, attempts: OpenAttempts) {
    this.#attempts = attempts
    this.#context = context
    this.#commands = commands
  }

  wait(key: ObjectKey, intent: StoredIntent, waiter: IntentWaiter): void {
    const isFirst = !this.#waits.has(key.id)
    const line = this.#waits.getOrInsertComputed(key.id, () => new Map())
    const endWait = () => resume(line, [waiter], 'goOn')
    line.set(waiter, this.#context.deadlines.deadline(endWait, Math.max(0, waiter.timeoutMs)))
    if (!isFirst) return
    void this.#resolve(key, intent, line).then(() => {
      if (this.#waits.get(key.id) === line) this.#wake(key)
    })
  }

  noteCommand(key: ObjectKey, change: ChangeFunction): void {
    if (mayUnlock(change)) this.#wake(key)
  }

  /**
   * Ends an attempt of this node. `committed` has the tokens of the other keys if the attempt is known to have committed.
   * Otherwise the anchor decides (rule 4). It never rejects, because whatever it leaves is resolved by a command or by the sweep.
   */
  async finish(
    transaction: TransactionName,
    others: readonly Uint8Array[],
    committed: readonly bigint[] | null
  ): Promise<void> {
    try {
      const standing = committed === null ? await this.#ask(transaction, true) : { committed }
      await this.#release(transaction, others, standing?.committed ?? null)
    } catch (thrown) {
      logIfBug(this.#context.log, thrown)
    }
  }

  /** Discards the intents on the other keys of a transaction that will not commit. Like `finish`, it never rejects. */
  async discard(transaction: TransactionName, others: readonly Uint8Array[]): Promise<void> {
    await this.#release(transaction, others, null).catch((thrown) =>
      logIfBug(this.#context.log, thrown)
    )
  }

  /** Frees an anchor whose lock may have arrived, although its attempt is closed. Any command resolves the intent that it meets. */
  async free(anchor: ObjectKey): Promise<void> {
    await this.#run(anchor, checkCommand(undefined)).catch((thrown) =>
      logIfBug(this.#context.log, thrown)
    )
  }

  /** Resolves when the intent has been released, when no command waits for it any more, or a moment after a failure. */
  async #resolve(key: ObjectKey, stored: StoredIntent, line: Line): Promise<void> {
    const { clock, timers, log } = this.#context
    const isAwaited = () => this.#waits.get(key.id) === line
    const metMs = clock.monotonic()
    const ageMs = () => Math.max(clock.now() - stored.sinceMs, clock.monotonic() - metMs)
    try {
      const intent = decodeIntent(stored.bytes)
      const transaction = { anchor: keyOf(key.bucket, intent.anchor), token: intent.transaction }
      if (ageMs() < askEveryMs) await pause(timers, askEveryMs)
      for (; isAwaited(); await pause(timers, askEveryMs)) {
        const state = await this.#attempts.stateOf(intent.attempt)
        if (state === 'locking') endDeadlocks(line, intent.attempt)
        if (state === 'open' || state === 'locking' || !isAwaited()) continue
        const isOld = ageMs() >= abandonedAfterMs
        let standing = await this.#ask(transaction, false)
        if (standing?.isPending && (state === 'closed' || isOld))
          standing = await this.#ask(transaction, true)
        if (standing?.isPending) continue
        const { others, committed } = standing ?? { others: [key.key], committed: null }
        const hasEnded = await this.#release(transaction, others, committed)
        if (isOld && standing !== null && hasEnded) this.abandoned++
        return
      }
    } catch (thrown) {
      logIfBug(log, thrown)
      await pause(timers, askEveryMs)
    }
  }

  /** Resolves with null if the anchor does not know the transaction. It has then been aborted, or all its keys are released. */
  async #ask({ anchor, token }: TransactionName, aborts: boolean): Promise<Standing | null> {
    return standingOf(await this.#run(anchor, askCommand(token, aborts)))
  }

  /**
   * Applies or discards the intents of the other keys. The anchor of a committed transaction follows last (rule 6). Resolves with
   * false if another node has released it first.
   */
  async #release(
    { anchor, token }: TransactionName,
    others: readonly Uint8Array[],
    committed: readonly bigint[] | null
  ): Promise<boolean> {
    const release = (key: ObjectKey, ofKey: bigint) =>
      this.#run(key, releaseCommand(anchor.key, token, ofKey))
    await Promise.all(
      others.map((name, i) => release(keyOf(anchor.bucket, name), committed?.[i] ?? noToken))
    )
    return committed === null || (await release(anchor, token)).result.length > 0
  }

  #run(key: ObjectKey, command: Command): Promise<CommandReply> {
    return this.#commands.run(key, command, ownRequest(this.#context.clock, stepTimeoutMs))
  }

  /** Locks go last, so that any other command waits for only one transaction. */
  #wake(key: ObjectKey): void {
    const line = this.#waits.get(key.id)
    if (line === undefined) return
    this.#waits.delete(key.id)
    const others = [...line.keys()].filter(({ command }) => !command.change.isLock)
    resume(line, others, 'goOn')
    resume(line, [...line.keys()], 'goOn')
  }
}

/**
 * The holder of a key still waits for another, which may be held by a transaction in this line. Each circle of such waits has a
 * younger transaction that waits for an older one, so the younger ones give way. The oldest never does.
 */
function endDeadlocks(line: Line, holder: Uint8Array): void {
  const younger = [...line.keys()].filter(({ command }) => {
    const attempt = waitingAttemptOf(command)
    return attempt !== null && isYounger(attempt, holder)
  })
  resume(line, younger, 'giveWay')
}

function resume(line: Line, waiters: readonly IntentWaiter[], verdict: 'goOn' | 'giveWay'): void {
  for (const waiter of waiters) {
    line.get(waiter)?.cancel()
    if (line.delete(waiter)) waiter.resume(verdict)
  }
}
