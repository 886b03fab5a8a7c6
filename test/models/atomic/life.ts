/**
 * A model of docs/internals/atomic.md. Each key is a linearizable register with receipts. Commands are delayed and repeated,
 * nodes die at any step, clients repeat their calls through a second node, and a pending transaction may be aborted at any
 * moment, so no clock matters. Receipts are evicted, values expire, rows are collected, the bucket is dropped, and rows are
 * restored. A single map judges every read, every snapshot, every check at the instant of its commit, every answer, and the
 * final state. In the calm at the end, only abandoned transactions are aborted, so a deadlock would never end.
 */
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import type { Rule } from './rules.ts'

const keys = ['a', 'b', 'c', 'd'] as const
type Key = (typeof keys)[number]
/** A value is unique. 0 means that the key has none. */
type Values = Partial<Record<Key, number>>
type Outcome = 'committed' | 'aborted'

/** One call of a client, which may reach two coordinators. */
interface Call {
  readonly id: number
  readonly anchor: Key
  readonly others: readonly Key[]
  readonly checks: Values
  readonly writes: Values
  isCommitted: boolean
  isRepeated: boolean
  told?: Outcome
}

/** One attempt of a coordinator, in one generation of the bucket. */
interface Attempt {
  readonly call: Call
  readonly generation: number
  /** The coordinator has finished, or has died. */
  isOver?: boolean
}

interface Intent {
  readonly attempt: Attempt
  /** The token of the anchor's lock, and that of this one. */
  readonly transaction: number
  readonly token: number
  /** On the anchor, once committed: the tokens of all keys. */
  readonly committed?: Values
}

interface Row {
  value: number
  intent: Intent | null
  receipts: Map<number, Answer>
  horizon: number
}

interface Answer {
  /** The command has changed nothing, because of this intent. */
  readonly met?: Intent
  readonly token?: number
  readonly outcome?: Outcome | 'pending'
  readonly tokens?: Values | undefined
  readonly value?: number
  /** The command was refused, so the outcome of earlier attempts is unknown. */
  readonly isRefused?: boolean
}

type Command = readonly [Key, generation: number, change: (row: Row) => Answer]
/** What a node does. Each `yield` sends some commands side by side, and waits for all their answers. */
type Process<Result = void> = Generator<readonly Command[], Result, readonly Answer[]>

const emptyRow = (horizon = -1): Row => ({ value: 0, intent: null, receipts: new Map(), horizon })
const forKeys = <T>(create: (key: Key) => T) =>
  Object.fromEntries(keys.map((key) => [key, create(key)])) as Record<Key, T>

/** Runs one life, and returns what went wrong in it. */
export function life(seed: number, without?: Rule) {
  const run = new Life(seed, without)
  run.live()
  const commits = run.calls.filter((one) => one.isCommitted).length
  return { troubles: run.troubles, commits, snapshots: run.snapshots }
}

class Life {
  readonly troubles: string[] = []
  readonly calls: Call[] = []
  snapshots = 0
  readonly #random: SeededRandom
  readonly #without: Rule | undefined
  /** The chance that a node dies at a step, that a command is late or repeated, and that a key of a call is checked. */
  readonly #chances: Readonly<Record<'death' | 'delay' | 'check', number>>
  #rows = forKeys(() => emptyRow())
  #truth = forKeys(() => 0)
  /** Every state that the truth has had. */
  readonly #history = [this.#truth]
  #events: { readonly at: number; readonly run: () => void }[] = []
  #now = 0
  #generation = 0
  #lastNumber = 0
  #isCalm = false
  /** The values that a key may hold after a restore: those of single writes and of committed calls. */
  readonly #written = new Set([0])
  /** After a restore, transactions may be torn. No aborted write may show, and no intent may stay. */
  #isRestored = false

  constructor(seed: number, without: Rule | undefined) {
    this.#random = new SeededRandom(seed)
    this.#without = without
    const pick = (...chances: number[]) => this.#random.pick(chances)
    this.#chances = { death: pick(0.04, 0.2), delay: pick(0.12, 0.4), check: pick(0.7, 0.7, 0.1) }
  }

  live(): void {
    const random = this.#random
    const pace = 3 + random.int(40)
    const faults = [this.#evict, this.#expire, this.#collect, this.#drop].filter(() =>
      random.chance(0.5)
    )
    const backup = forKeys(() => emptyRow())
    for (; this.#now < 500; this.#runUntil(this.#now + 1 + random.int(pace))) {
      const key = random.pick(keys)
      const named = keys.filter((other) => other === key || random.chance(0.5))
      if (random.chance(0.1)) backup[key] = { ...this.#rows[key], receipts: new Map() }
      if (faults.length > 0 && random.chance(0.15)) random.pick(faults)(key)
      else if (named.length > 1 && random.chance(0.2)) this.#step(this.#snapshot(named))
      else if (named.length > 1 && random.chance(0.7)) this.#call(named)
      else this.#step(random.chance(0.5) ? this.#read(key) : this.#write(key))
    }
    if (!faults.includes(this.#drop) && random.chance(0.2)) this.#restore(backup)
    this.#isCalm = true
    this.#runUntil(Infinity)
    for (const key of keys) this.#step(this.#read(key, 'sweep'))
    this.#runUntil(Infinity)
    this.#expect(
      keys.every((key) => this.#rows[key].intent === null),
      'the sweep leaves no intent'
    )
    for (const { told, isCommitted } of this.calls)
      this.#expect(!told || (told === 'committed') === isCommitted, 'an answer is true')
  }

  #has(rule: Rule): boolean {
    return rule !== this.#without
  }

  #expect(holds: boolean, what: string): void {
    if (!holds) this.troubles.push(`expected that ${what}`)
  }

  #change(values: Values): void {
    this.#truth = { ...this.#truth, ...values }
    this.#history.push(this.#truth)
  }

  #call([anchor = 'a', ...others]: readonly Key[]): void {
    const random = this.#random
    const some = (chance: number, valueFor: (key: Key) => number): Values =>
      Object.fromEntries(
        [anchor, ...others].filter(() => random.chance(chance)).map((key) => [key, valueFor(key)])
      )
    const checks = some(this.#chances.check, (key) => this.#truth[key])
    const writes = some(0.7, () => (random.chance(0.2) ? 0 : ++this.#lastNumber))
    const id = this.calls.length
    const call: Call = { id, anchor, others, checks, writes, isCommitted: false, isRepeated: false }
    this.calls.push(call)
    this.#step(this.#coordinate({ call, generation: this.#generation }, false))
    if (random.chance(0.6)) return
    this.#later(() => {
      if (call.told !== undefined) return
      call.isRepeated = true
      this.#step(this.#coordinate({ call, generation: this.#generation }, true))
    })
  }

  // The faults.

  /** Rule 5. */
  readonly #evict = (key: Key): void => {
    const row = this.#rows[key]
    if (this.#has('evictionMovesHorizon'))
      row.horizon = Math.max(row.horizon, ...row.receipts.keys())
    row.receipts.clear()
  }

  /** Rule 10. An expiry takes effect like a delete. */
  readonly #expire = (key: Key): void => {
    if (this.#rows[key].intent !== null && this.#has('intentStopsExpiry')) return
    this.#rows[key].value = 0
    this.#change({ [key]: 0 })
  }

  /** Rule 10. A tombstone is collected after the window of its receipts, so every call so far is too old by then. */
  readonly #collect = (key: Key): void => {
    const { value, intent } = this.#rows[key]
    if (value === 0 && (intent === null || !this.#has('intentStopsCollection')))
      this.#rows[key] = emptyRow(this.calls.length - 1)
  }

  /** The new generation refuses the ids of the old one. */
  readonly #drop = (): void => {
    const horizon = this.#has('stepsShareGeneration') ? this.calls.length - 1 : -1
    this.#generation++
    this.#rows = forKeys(() => emptyRow(horizon))
    this.#change(forKeys(() => 0))
  }

  /** All nodes stop, and each key returns to the time of its own copy. Tokens are revisions, so they do not repeat. */
  #restore(backup: Record<Key, Row>): void {
    this.#events = []
    this.#rows = backup
    this.#isRestored = true
  }

  // The change functions.

  #lock(attempt: Attempt, key: Key, transaction?: number): Command {
    const { checks, writes, anchor } = attempt.call
    const change = (row: Row): Answer => {
      const { intent } = row
      if (intent !== null) {
        const isOwn = intent.attempt === attempt
        return isOwn ? { token: intent.token } : { met: intent }
      }
      if (key in checks && row.value !== checks[key]) return {}
      const token = ++this.#lastNumber
      if (key in writes || key === anchor || this.#has('checkedKeysAreLocked'))
        row.intent = { attempt, transaction: transaction ?? token, token }
      return { token }
    }
    return [key, attempt.generation, change]
  }

  /** Commits if `tokens` are given. Otherwise it only records that the call has failed. */
  #decide(
    attempt: Attempt,
    transaction: number,
    tokens: Values | null,
    isRepeat: boolean
  ): Command {
    const { call } = attempt
    const change = (row: Row): Answer => {
      const receipt = row.receipts.get(call.id)
      if (receipt !== undefined && this.#has('decisionHasReceipt')) return receipt
      if (call.id <= row.horizon) return { isRefused: true }
      const { intent } = row
      const isOwn = intent?.transaction === transaction
      if (isOwn && intent.committed) return { outcome: 'committed', token: transaction }
      if (tokens === null || (!isOwn && this.#has('onlyPendingCommits'))) {
        if (isRepeat && this.#has('failedRepeatLeavesReceipt'))
          row.receipts.set(call.id, { outcome: 'aborted' })
        return { outcome: 'aborted' }
      }
      this.#commit(call)
      if (isOwn) row.intent = { ...intent, committed: tokens }
      const answer = { outcome: 'committed', token: transaction } as const
      row.receipts.set(call.id, answer)
      return answer
    }
    return [call.anchor, attempt.generation, change]
  }

  #commit(call: Call): void {
    const holds = keys.every(
      (key) => !(key in call.checks) || this.#truth[key] === call.checks[key]
    )
    this.#expect(holds && !call.isCommitted, 'a call commits once, and only while its checks hold')
    call.isCommitted = true
    this.#change(call.writes)
    for (const value of Object.values(call.writes)) this.#written.add(value)
  }

  #ask({ call, generation }: Attempt, transaction: number, aborts: boolean): Command {
    const change = (row: Row): Answer => {
      const { intent } = row
      if (intent?.transaction !== transaction) return { outcome: 'aborted' }
      if (intent.committed) return { outcome: 'committed', tokens: intent.committed }
      if (aborts) row.intent = null
      return { outcome: aborts ? 'aborted' : 'pending' }
    }
    return [call.anchor, generation, change]
  }

  /** Applies the intent if `tokens` has its token, and discards it otherwise. */
  #release(attempt: Attempt, transaction: number, key: Key, tokens: Values | undefined): Command {
    const change = (row: Row): Answer => {
      const { intent } = row
      if (intent === null) return {}
      if (intent.transaction !== transaction && this.#has('releaseNamesTransaction')) return {}
      const isThatLock = tokens?.[key] === intent.token || !this.#has('lockTakesEffectOnce')
      if (tokens && isThatLock) row.value = intent.attempt.call.writes[key] ?? row.value
      row.intent = null
      return {}
    }
    return [key, attempt.generation, change]
  }

  // The processes.

  *#coordinate(attempt: Attempt, isRepeat: boolean): Process {
    try {
      yield* this.#transact(attempt, isRepeat)
    } finally {
      attempt.isOver = true
    }
  }

  *#transact(attempt: Attempt, isRepeat: boolean): Process {
    const { call } = attempt
    const tell = ({ outcome }: Answer) => {
      // A client that has repeated its call discards the first answer.
      if (outcome !== undefined && outcome !== 'pending' && isRepeat === call.isRepeated)
        call.told = outcome
    }
    const early = this.#has('anchorIsLockedFirst') ? null : ++this.#lastNumber
    const lockOthers = (transaction: number) =>
      call.others.map((key) => this.#lock(attempt, key, transaction))
    const earlyAnswers = early === null ? null : yield lockOthers(early)
    const { token } = yield* this.#untilFree(this.#lock(attempt, call.anchor, early ?? undefined))
    const transaction = early ?? token ?? 0
    let answers = earlyAnswers ?? []
    // A first attempt locks side by side, and waits for no other. One that follows a conflict waits in line.
    if (token !== undefined && earlyAnswers === null)
      answers = this.#random.chance(0.6)
        ? yield lockOthers(transaction)
        : yield* this.#lockInOrder(lockOthers(transaction))
    const tokens: Values = { [call.anchor]: token }
    for (const [i, key] of call.others.entries()) tokens[key] = answers[i]?.token ?? 0
    const wish = token !== undefined && answers.every((one) => one.token) ? tokens : null
    const [answer = {}] =
      wish === null && !isRepeat
        ? [{ outcome: 'aborted' } as const]
        : yield [this.#decide(attempt, transaction, wish, isRepeat)]
    tell(answer)
    if (answer.token === transaction) yield* this.#releaseAll(attempt, transaction, tokens)
    else yield* this.#resolve(attempt, transaction, true)
  }

  /** Each lock waits only for a key that is greater than all that its transaction holds. It stops at the first that fails. */
  *#lockInOrder(locks: readonly Command[]): Process<Answer[]> {
    const answers: Answer[] = []
    for (const lock of locks) {
      const answer = yield* this.#untilFree(lock)
      answers.push(answer)
      if (answer.token === undefined) break
    }
    return answers
  }

  /** Locks the keys without a write, reads past the locks, and asks the anchor whether they have held. */
  *#snapshot([anchor = 'a', ...others]: readonly Key[]): Process {
    const call = {
      id: -1,
      anchor,
      others,
      checks: {},
      writes: {},
      isCommitted: false,
      isRepeated: false
    }
    const attempt: Attempt = { call, generation: this.#generation }
    const start = this.#history.length - 1
    try {
      const { token } = yield* this.#untilFree(this.#lock(attempt, anchor))
      if (token === undefined) return
      const locks = yield* this.#lockInOrder(others.map((key) => this.#lock(attempt, key, token)))
      const named = [anchor, ...others]
      const reads = yield named.map(
        (key): Command => [key, attempt.generation, ({ value }) => ({ value })]
      )
      const [{ outcome } = {}] = yield [this.#ask(attempt, token, false)]
      const isConfirmed = outcome === 'pending' || !this.#has('anchorConfirmsSnapshot')
      if (isConfirmed && ![...locks, ...reads].some(({ isRefused }) => isRefused)) {
        const matches = (state: Values) => named.every((key, i) => state[key] === reads[i]?.value)
        this.#expect(this.#history.slice(start).some(matches), 'a snapshot shows one instant')
        this.snapshots++
      }
      yield* this.#resolve(attempt, token, true)
    } finally {
      attempt.isOver = true
    }
  }

  *#releaseAll(attempt: Attempt, transaction: number, tokens: Values | undefined): Process {
    const release = (key: Key) => this.#release(attempt, transaction, key, tokens)
    const { anchor, others } = attempt.call
    if (!this.#has('anchorIsReleasedLast')) return void (yield [anchor, ...others].map(release))
    const answers = yield others.map(release)
    if (tokens && !answers.some(({ isRefused }) => isRefused)) yield [release(anchor)]
  }

  *#resolve(attempt: Attempt, transaction: number, aborts: boolean): Process {
    const mayAbortHere = aborts && !this.#has('onlyAnchorDecides')
    const [{ outcome, tokens } = {}] = yield [
      this.#ask(attempt, transaction, aborts && !mayAbortHere)
    ]
    if (outcome === undefined || (outcome === 'pending' && !mayAbortHere)) return
    yield* this.#releaseAll(attempt, transaction, tokens)
    if (outcome === 'pending' && this.#isCalm) yield [this.#ask(attempt, transaction, true)]
  }

  *#untilFree(command: Command): Process<Answer> {
    for (;;) {
      const [answer = {}] = yield [command]
      if (answer.met === undefined) return answer
      const { attempt, transaction } = answer.met
      const isAbandoned = attempt.isOver === true || this.#isRestored
      yield* this.#resolve(
        attempt,
        transaction,
        this.#isCalm ? isAbandoned : this.#random.chance(0.15)
      )
    }
  }

  *#read(key: Key, why: 'client' | 'sweep' = 'client'): Process {
    const change = ({ value, intent }: Row): Answer => {
      if (intent !== null && (why === 'sweep' || this.#has('readsResolveIntents')))
        return { met: intent }
      if (this.#isRestored) this.#expect(this.#written.has(value), 'no aborted write shows')
      else this.#expect(value === this.#truth[key], 'a read returns the latest value')
      return {}
    }
    yield* this.#untilFree([key, this.#generation, change])
  }

  *#write(key: Key): Process {
    const value = ++this.#lastNumber
    const change = (row: Row): Answer => {
      if (this.#written.has(value)) return {}
      if (row.intent !== null) return { met: row.intent }
      this.#written.add(value)
      row.value = value
      this.#change({ [key]: value })
      return {}
    }
    yield* this.#untilFree([key, this.#generation, change])
  }

  // The network.

  #step(process: Process, answers: readonly Answer[] = []): void {
    const { value: commands, done } = process.next(answers)
    if (done) return
    const random = this.#random
    const dies = !this.#isCalm && random.chance(this.#chances.death)
    if (dies) process.return()
    const got: Answer[] = []
    let open = commands.length
    for (const [i, command] of commands.entries()) {
      if (dies && random.chance(0.5)) continue
      this.#later(() => {
        got[i] = this.#run(command)
        if (--open === 0 && !dies) this.#later(() => this.#step(process, got))
      })
      if (!this.#isCalm && random.chance(this.#chances.delay)) this.#later(() => this.#run(command))
    }
  }

  /** Rule 11. */
  #run([key, generation, change]: Command): Answer {
    const isDropped = generation !== this.#generation && this.#has('stepsShareGeneration')
    return isDropped ? { isRefused: true } : change(this.#rows[key])
  }

  #later(run: () => void): void {
    const isLate = !this.#isCalm && this.#random.chance(this.#chances.delay)
    this.#events.push({ at: this.#now + 1 + this.#random.int(isLate ? 150 : 4), run })
  }

  #runUntil(end: number): void {
    for (; end === Infinity ? this.#events.length > 0 : this.#now < end; this.#now++) {
      if (this.#now > 20_000) return this.#expect(false, 'all work ends')
      const due = this.#events.filter(({ at }) => at <= this.#now)
      this.#events = this.#events.filter(({ at }) => at > this.#now)
      for (const { run } of due) run()
    }
  }
}
