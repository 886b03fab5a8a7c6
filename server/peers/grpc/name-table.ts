import { messageOf } from '../../../core/errors.ts'
import type { Clock, Timers } from '../../../core/ports.ts'
import { deadlinesOf, tooLate, withTimeLimit } from '../../../core/waiting.ts'

/** Asks the name server for the IP addresses of a name. */
export type LookUp = (name: string) => Promise<readonly string[]>

/** A dial waits until the lookup is this old, and then uses an address that it knows. */
const patienceMs = 1000
/** A lookup is not taken for lost before it is this old. */
const lostMsMin = 10_000

type LookupResult =
  | { readonly kind: 'answered'; readonly ips: readonly string[] }
  | { readonly kind: 'failed'; readonly reason: string }

interface Lookup {
  readonly startedMs: number
  readonly result: Promise<LookupResult>
  /** Resolves when the peer connects to this node. */
  readonly originNoted: PromiseWithResolvers<null>
}

/**
 * Finds the IP addresses of peers, also while the name server is slow or dead. Every dial asks the name
 * server first, so a remembered address is used for one dial at a time.
 */
export class NameTable {
  readonly #lookUp: LookUp
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #known = new Map<string, KnownAddresses>()
  /** All dials of a name share one lookup, because a lookup cannot be cancelled and occupies a thread that the disk needs. */
  readonly #running = new Map<string, Lookup>()
  #longestLookupMs = 0

  constructor(lookUp: LookUp, clock: Clock, timers: Timers) {
    this.#lookUp = lookUp
    this.#clock = clock
    this.#timers = timers
  }

  /**
   * Returns the IP addresses for one dial, and calls `onProblem` if the name server is late or fails. If the name server is
   * late and no address is known, it waits for the first one. The caller limits that wait.
   *
   * Errors: the lookup has failed, and no address is known.
   */
  async resolve(name: string, onProblem: (problem: string) => void): Promise<readonly string[]> {
    const lookup = this.#lookupOf(name)
    const leftMs = lookup.startedMs + patienceMs - this.#clock.monotonic()
    const result = await withTimeLimit(deadlinesOf(this.#timers), leftMs, lookup.result)
    if (result !== tooLate && result.kind === 'answered') return result.ips
    const problem =
      result === tooLate
        ? `the name server has not answered for ${name} within ${patienceMs} ms`
        : result.reason
    const known = this.#knownOf(name)
    if (known.isEmpty) {
      onProblem(`${problem}, and no address is known yet`)
      const late = await Promise.race([lookup.result, lookup.originNoted.promise])
      if (late?.kind === 'failed') throw new Error(late.reason)
      return known.next()
    }
    const ips = known.next()
    onProblem(`${problem}; dialing the last known address ${ips.join(' or ')}`)
    return ips
  }

  /** Records the IP address from which the authenticated peer with this name has connected. */
  noteOrigin(name: string, ip: string): void {
    this.#knownOf(name).noteOrigin(ip)
    this.#running.get(name)?.originNoted.resolve(null)
  }

  #knownOf(name: string): KnownAddresses {
    return this.#known.getOrInsertComputed(name, () => new KnownAddresses())
  }

  /**
   * Returns the running lookup of a name, or starts one. A lookup that takes far longer than any before it is taken for lost.
   * With a fixed limit, the repetitions of slow lookups would queue up faster than they end.
   */
  #lookupOf(name: string): Lookup {
    const nowMs = this.#clock.monotonic()
    const lostMs = Math.max(lostMsMin, 2 * this.#longestLookupMs)
    const running = this.#running.get(name)
    if (running !== undefined && nowMs - running.startedMs < lostMs) return running
    const result = this.#ask(name).finally(() => {
      this.#longestLookupMs = Math.max(this.#longestLookupMs, this.#clock.monotonic() - nowMs)
      if (this.#running.get(name) === lookup) this.#running.delete(name)
    })
    const lookup: Lookup = { startedMs: nowMs, result, originNoted: Promise.withResolvers() }
    this.#running.set(name, lookup)
    return lookup
  }

  async #ask(name: string): Promise<LookupResult> {
    try {
      const ips = await this.#lookUp(name)
      this.#knownOf(name).noteAnswer(ips)
      return { kind: 'answered', ips }
    } catch (thrown) {
      const reason = `the name server gave no address for ${name} (${messageOf(thrown)})`
      return { kind: 'failed', reason }
    }
  }
}

/** The addresses at which a name was last seen. */
class KnownAddresses {
  #answer: readonly string[] | null = null
  /** The IP address from which the peer has connected since the last answer. */
  #origin: string | null = null
  #turns = 0

  get isEmpty(): boolean {
    return this.#answer === null && this.#origin === null
  }

  noteAnswer(ips: readonly string[]): void {
    this.#answer = ips
    this.#origin = null
  }

  noteOrigin(ip: string): void {
    this.#origin = ip
  }

  /**
   * Returns the addresses for the next dial. If the origin is not in the last answer, the two take turns: the peer may have
   * moved, but the origin may also be a gateway that translates addresses.
   */
  next(): readonly string[] {
    if (this.#origin === null) return this.#answer ?? []
    if (this.#answer === null) return [this.#origin]
    if (this.#answer.includes(this.#origin)) return this.#answer
    this.#turns++
    return this.#turns % 2 === 1 ? this.#answer : [this.#origin]
  }
}
