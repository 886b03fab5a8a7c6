/**
 * Shares a proposer's time between scripts and everything else. A change function cannot wait, so a list of commands whose
 * turn has not come has no effect, and tells its connection when to send it again (decision 0077).
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { assert } from '../../../core/assert.ts'
import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { ChangeFunction, Command, Effect } from '../../paxos/command.ts'
import { systemClock, systemRandom } from '../../process/system-ports.ts'
import { limitedRedisChanges } from '../commands/reply-limit.ts'
import { NeedsLongTurn, scriptSteps } from './script-steps.ts'

/** No further list with scripts starts in a tick of the event loop once they have taken this long. */
const tickMs = 20
/** Long scripts get one part in this many of the time. */
const shareParts = 4
/** A node that has been free of long scripts lets them get ahead of their share by this much. */
const creditMs = 100
const restMsMax = 5000

export interface Turn<T> {
  /** How long the connection must wait before it sends another script. */
  readonly restMs: number
  /** Null if the work was postponed. */
  readonly outcome: T | null
}

export class ScriptTurns {
  readonly #monotonic: () => number
  readonly #fraction: () => number
  #usedInTickMs = 0
  /** When the long scripts that have run are paid for. */
  #longPaidMs = 0
  /** The same, including the attempts that were postponed or stopped early. Each connection rests until then, so they queue up. */
  #allPaidMs = 0

  /** `fraction` returns a random number in [0, 1). */
  constructor(monotonic: () => number, fraction: () => number) {
    this.#monotonic = monotonic
    this.#fraction = fraction
  }

  /** Runs work with scripts if its turn has come. The work must have no side effect, because it may be ended early. */
  take<T>(work: () => T): Turn<T> {
    if (this.#usedInTickMs >= tickMs) return { outcome: null, restMs: 1 }
    const startMs = this.#monotonic()
    const mayRunLong = this.#longPaidMs - creditMs <= startMs
    let outcome: T | null = null
    scriptSteps.beginList(mayRunLong)
    try {
      outcome = work()
    } catch (thrown) {
      if (!(thrown instanceof NeedsLongTurn)) throw thrown
    } finally {
      this.#charge(startMs, mayRunLong)
    }
    const restMs = this.#allPaidMs - creditMs - this.#monotonic()
    if (outcome !== null && !(scriptSteps.wasLong && restMs > 0)) return { outcome, restMs: 0 }
    // The connection that has just run begins its rest first. If it also woke first, it would get every turn.
    const stretch = (outcome === null ? 1 : 1.5) + this.#fraction() / 2
    return { outcome, restMs: Math.max(1, Math.ceil(stretch * restMs)) }
  }

  #charge(startMs: number, mayRunLong: boolean): void {
    const usedMs = this.#monotonic() - startMs
    const paid = (fromMs: number) =>
      Math.min(Math.max(fromMs, startMs) + shareParts * usedMs, startMs + usedMs + restMsMax)
    scriptSteps.endList()
    if (this.#usedInTickMs === 0) setImmediate(this.#endTick)
    this.#usedInTickMs += usedMs
    if (!scriptSteps.wasLong) return
    this.#allPaidMs = paid(this.#allPaidMs)
    if (mayRunLong) this.#longPaidMs = paid(this.#longPaidMs)
  }

  readonly #endTick = (): void => {
    this.#usedInTickMs = 0
  }
}

function withRest({ outcome: effect, restMs }: Turn<Effect>): Effect {
  const writer = new ByteWriter().varint(restMs).uint8(Number(effect !== null))
  return { ...effect, result: writer.lengthPrefixed(effect?.result ?? Buffer.of()).finish() }
}

/** Unpacks the result of a command of `inTurn`. */
export function turnOf(result: Uint8Array): Turn<Uint8Array> {
  const reader = new ByteReader(result)
  return { restMs: reader.varint(), outcome: reader.uint8() === 1 ? reader.lengthPrefixed() : null }
}

/** The event loop belongs to the process, so its time does too. */
const turns = new ScriptTurns(systemClock.monotonic, systemRandom.fraction)

/** Runs work with scripts on this node, in its turn, and then rests. Errors: `not_ready` if it is no longer wanted. */
export async function inLocalTurn<T>(work: () => T, isWanted: () => boolean): Promise<T> {
  while (isWanted()) {
    const { outcome, restMs } = turns.take(() => ({ value: work() }))
    if (restMs > 0) await sleep(restMs, undefined, { ref: false })
    if (outcome !== null) return outcome.value
  }
  throw new AnnealError('not_ready', 'the client has disconnected', { applied: false })
}

/**
 * A round that finds nothing to write asks the replicas, and then applies its commands again. The second attempt must not
 * wait for another turn, because a long script that only reads would then never finish.
 */
const lastReads = new WeakMap<Uint8Array, { readonly revision: bigint; readonly effect: Effect }>()

function takingTurns(change: ChangeFunction): ChangeFunction {
  const apply: ChangeFunction['apply'] = (current, argument, circumstances) => {
    const { revision } = circumstances
    const last = lastReads.get(argument)
    if (last?.revision === revision) return last.effect
    const effect = withRest(
      turns.take(() => change.apply(current, argument, circumstances) as Effect)
    )
    if (effect.next === undefined) lastReads.set(argument, { revision, effect })
    return effect
  }
  return { ...change, name: `${change.name}-scripts`, apply }
}

const takingTurnsOf = new Map(limitedRedisChanges.map((change) => [change, takingTurns(change)]))

export const scriptChanges: readonly ChangeFunction[] = [...takingTurnsOf.values()]

/** Wraps a command of `withReplyLimit` whose list has scripts. */
export function inTurn({ change, argument }: Command): Command {
  const wrapped = takingTurnsOf.get(change)
  assert(wrapped !== undefined, 'the command is a list with a reply limit')
  return { change: wrapped, argument }
}
