/**
 * One command on a consistent key, as its client saw it. A value is a sequence of tokens, and a missing key is the empty one.
 *
 * - `append` adds its token, and keeps the expiry.
 * - `put` replaces the value by its token, and `swap` does so if the value is the expected one.
 * - `lease` puts its token with an expiry, if the key is missing.
 */
export interface Operation {
  readonly kind: 'get' | 'put' | 'append' | 'swap' | 'lease' | 'delete'
  /** A number and a comma. No other operation on the key has it. */
  readonly token: string
  readonly expected: string
  readonly startMs: number
  /** The operation's value must not expire before this time. */
  readonly lastsUntilMs: number
  outcome: Answer | 'unknown' | 'not applied'
}

export interface Answer {
  readonly endMs: number
  /** The value that the command found, and its revision. */
  readonly seen: string
  readonly seenRevision: bigint
  /** The revision after the command. */
  readonly revision: bigint
}

type Answered = Operation & Answer

/** One way to explain the history so far: how many reads of a missing key it has placed, and how many unknown deletes. */
interface Explanation {
  readonly misses: number
  readonly deletes: number
}

/** Returns the value that a command writes over `value`, or null if it writes nothing. */
export function effectOf(
  { kind, token, expected }: Pick<Operation, 'kind' | 'token' | 'expected'>,
  value: string
): string | null {
  if (kind === 'put') return token
  if (kind === 'append') return value + token
  if (kind === 'swap') return value === expected ? token : null
  if (kind === 'lease') return value === '' ? token : null
  return kind === 'delete' ? '' : null
}

/**
 * Says why the history of one key is not linearizable in the order of its revisions, or returns null. The operations are in
 * the order of their starts. An operation with an unknown outcome may take effect once, at any time after its start.
 *
 * Revisions order all answers except the reads of a missing key, and a value names the writes that made it. So the search only
 * decides where the key was missing in between.
 */
export function whyNotLinearizable(operations: readonly Operation[]): string | null {
  const answered = operations.flatMap((one) =>
    typeof one.outcome === 'string' ? [] : { ...one, ...one.outcome }
  )
  return wrongRevision(answered) ?? new Replay(operations, answered).run()
}

const writes = (one: Answered) => effectOf(one, one.seen) !== null
const isMiss = (one: Answered) => one.seen === '' && !writes(one)
const tokensOf = (value: string): string[] => value.match(/[^,]*,|[^,]+/g) ?? []
const describe = ({ kind, token, seen }: Answered) => `${kind} ${token} which found "${seen}",`

function wrongRevision(answered: readonly Answered[]): string | null {
  const revisions = new Map<string, bigint>()
  const values = new Map<bigint, string>()
  const isPair = (value: string, revision: bigint) => {
    const isKept = (revisions.get(value) ?? revision) === revision
    const isOwn = (values.get(revision) ?? value) === value
    revisions.set(value, revision)
    values.set(revision, value)
    return isKept && isOwn
  }
  for (const one of answered) {
    const written = effectOf(one, one.seen)
    if (written !== null && one.revision <= one.seenRevision)
      return `${describe(one)} has not raised the revision`
    if (
      (one.seen !== '' && !isPair(one.seen, one.seenRevision)) ||
      (written !== null && !isPair(written || `deleted by ${one.token}`, one.revision))
    )
      return `${describe(one)} shows a value with two revisions, or a revision with two values`
  }
  return null
}

/** Returns, for each index, the earliest end of the answers from there on. */
function deadlinesOf(answers: readonly Answer[]): (index: number) => number {
  const earliest = answers.map(({ endMs }) => endMs)
  const from = (index: number) => earliest[index] ?? Number.POSITIVE_INFINITY
  for (let i = earliest.length - 1; i >= 0; i--) earliest[i] = Math.min(from(i), from(i + 1))
  return from
}

class Replay {
  readonly #byToken: ReadonlyMap<string, Operation>
  readonly #ordered: readonly Answered[]
  readonly #misses: readonly Answered[]
  readonly #missDeadline: (index: number) => number
  readonly #unknownDeletes: readonly Operation[]
  readonly #applied = new Set<Operation>()
  #value = ''
  #explanations: readonly Explanation[] = [{ misses: 0, deletes: 0 }]

  constructor(operations: readonly Operation[], answered: readonly Answered[]) {
    this.#byToken = new Map(operations.map((one) => [one.token, one]))
    this.#ordered = answered
      .filter((one) => !isMiss(one))
      .sort((a, b) => Number(a.revision - b.revision) || Number(writes(b)) - Number(writes(a)))
    this.#misses = answered.filter(isMiss)
    this.#missDeadline = deadlinesOf(this.#misses)
    this.#unknownDeletes = operations.filter(
      ({ kind, outcome }) => kind === 'delete' && outcome === 'unknown'
    )
  }

  run(): string | null {
    const deadlineOf = deadlinesOf(this.#ordered)
    for (const [i, one] of this.#ordered.entries()) {
      const deadlineMs = deadlineOf(i)
      const wrong = this.#reach(one.seen, deadlineMs) ?? this.#place(one, deadlineMs)
      if (wrong !== null) return `${describe(one)} is impossible: ${wrong}`
    }
    const miss = this.#nextMiss
    if (miss === undefined || this.#reach('', Number.POSITIVE_INFINITY) === null) return null
    return `${describe(miss)} is impossible: no command has removed the value`
  }

  get #nextMiss(): Answered | undefined {
    return this.#misses[Math.max(...this.#explanations.map(({ misses }) => misses))]
  }

  /** Gets to a value by expiry and by operations with an unknown outcome. Returns the obstacle, or null. */
  #reach(goal: string, deadlineMs: number): string | null {
    const isExtension = this.#value !== '' && goal.startsWith(this.#value)
    const tokens = tokensOf(isExtension ? goal.slice(this.#value.length) : goal)
    const first = this.#byToken.get(tokens[0] ?? '')
    const before = this.#value
    if (!isExtension && !(first?.kind === 'swap' && first.expected !== '')) {
      const removed = this.#explanations.flatMap((one) => this.#removals(one, deadlineMs))
      const all = first?.kind === 'put' ? [...this.#explanations, ...removed] : removed
      if (all.length === 0) return `no command has removed "${before}"`
      this.#explanations = [...new Map(all.map((one) => [JSON.stringify(one), one])).values()]
      this.#value = ''
    }
    for (const token of tokens) {
      const step = this.#byToken.get(token)
      if (step?.outcome === 'not applied') return `${token} was reported as not applied`
      if (step?.outcome !== 'unknown' || this.#applied.has(step))
        return `the value was "${before}", and ${token} took effect at another time`
      this.#applied.add(step)
      const wrong = this.#place(step, deadlineMs)
      if (wrong !== null) return wrong
    }
    return this.#value === goal ? null : `the value was "${before}"`
  }

  /** Returns the ways in which the key can be missing now. Each places all reads of a missing key that have started. */
  #removals({ misses, deletes }: Explanation, deadlineMs: number): Explanation[] {
    const latestMs = Math.min(deadlineMs, this.#missDeadline(misses))
    const origin = this.#byToken.get(tokensOf(this.#value)[0] ?? '')
    const isFree = origin === undefined || origin.lastsUntilMs < latestMs
    const hasStarted = (one: Operation | undefined, byMs: number) => one && one.startMs < byMs
    if (!isFree && !hasStarted(this.#unknownDeletes[deletes], latestMs)) return []
    let placed = misses
    while (hasStarted(this.#misses[placed], deadlineMs)) placed++
    return [{ misses: placed, deletes: isFree ? deletes : deletes + 1 }]
  }

  #place(one: Operation, deadlineMs: number): string | null {
    if (one.startMs > deadlineMs) return `${one.token} started after a later revision was returned`
    const miss = this.#nextMiss
    this.#explanations = this.#explanations.filter(
      ({ misses }) => one.startMs < this.#missDeadline(misses)
    )
    if (this.#explanations.length === 0) return `${miss?.token} has found no value before it`
    this.#value = effectOf(one, this.#value) ?? this.#value
    return null
  }
}
