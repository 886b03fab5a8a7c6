/**
 * A model of docs/internals/atomic.md. Each key is a linearizable register with receipts. Commands are delayed and repeated,
 * nodes die at any step, clients repeat their calls through a second node, and a pending transaction may be aborted at any
 * moment, so no clock decides that. Receipts are evicted, values expire, rows are collected, the bucket is dropped, and rows are
 * restored. A single map judges every read, every snapshot, every check at the instant of its commit, every answer, and the
 * final state. In the calm at the end, only abandoned transactions are aborted, so only giving way ends a deadlock.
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
  writes: Values
  /** Only for a call that computes its writes. */
  basis?: Basis
  isCommitted: boolean
  isRepeated: boolean
  told?: Outcome
}

/** What the writes of a computed call rest on. */
interface Basis {
  readonly reads: Values
  /** The values that the locks have got before the call computed again. */
  readonly draft: Values
  /** How often the watched key had changed at its WATCH. */
  readonly watchedChanges: Values
  /** The true time at which the call began, and the time from which its expiries count. */
  readonly startedAt: number
  readonly countsFrom: number
}

/** One attempt of a coordinator, in one generation of the bucket. */
interface Attempt {
  readonly call: Call
  readonly generation: number
  /** The coordinator has finished, or has died. */
  isOver?: boolean
  /** It holds its anchor, and waits for its other keys side by side. */
  isLocking?: boolean
}

interface Intent {
  readonly attempt: Attempt
  /** The token of the anchor's lock, and that of this one. */
  readonly transaction: number
  readonly token: number
  readonly next: number | undefined
  /** On the anchor, once committed: the tokens of all keys. */
  readonly committed?: Values
}

interface Row {
  value: number
  revision: number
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
  readonly revision?: number
  /** How often the true value had changed. Only the judge looks at it. */
  readonly changes?: number
  /** The time that the voters have confirmed for a lock. */
  readonly time?: number
  /** This abort has ended the transaction. */
  readonly wasPending?: boolean
  /** The command was refused, so the outcome of earlier attempts is unknown. */
  readonly isRefused?: boolean
}

type Command = readonly [Key, generation: number, change: (row: Row) => Answer]
/** What a node does. Each `yield` sends some commands side by side, and waits for all their answers. */
type Process<Result = void> = Generator<readonly Command[], Result, readonly Answer[]>

/** How far a clock may be off without being wrong. */
const skewMax = 5

/** The locks of one attempt. The answers are in the order of its keys. */
interface Locks {
  readonly transaction: number
  readonly answers: readonly Answer[]
  /** Null unless it holds all its keys. */
  readonly tokens: Values | null
  /** The answers to the commands that were sent beside the locks. */
  readonly beside: readonly Answer[]
}

const emptyRow = (horizon = -1): Row => ({
  value: 0,
  revision: 0,
  intent: null,
  receipts: new Map(),
  horizon
})
const keysOf = ({ anchor, others }: Call): Key[] => [anchor, ...others]
const haveSameRevisions = (first: readonly Answer[], second: readonly Answer[]): boolean =>
  first.every(({ revision }, i) => revision === second[i]?.revision)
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
  readonly #changes = forKeys(() => 0)
  /** From feature level 5 on, all locks of a transaction wait side by side. */
  readonly #waitsSideBySide: boolean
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
    this.#waitsSideBySide = this.#random.chance(0.8)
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
      else if (named.length > 1 && random.chance(0.2)) this.#snapshot(named)
      else if (named.length > 1 && random.chance(0.3)) this.#computedCall(named)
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
    for (const key of keys)
      if ((values[key] ?? this.#truth[key]) !== this.#truth[key]) this.#changes[key]++
    this.#truth = { ...this.#truth, ...values }
    this.#history.push(this.#truth)
  }

  #store(row: Row, value: number): void {
    row.value = value
    row.revision = ++this.#lastNumber
  }

  #newAttempt([anchor = 'a', ...others]: readonly Key[]): Attempt {
    const id = this.calls.length
    const call = {
      id,
      anchor,
      others,
      checks: {},
      writes: {},
      isCommitted: false,
      isRepeated: false
    }
    this.calls.push(call)
    return { call, generation: this.#generation }
  }

  #snapshot(named: readonly Key[]): void {
    const attempt = this.#newAttempt(named)
    const takesLocks = this.#random.chance(0.7)
    this.#coordinate(attempt, takesLocks ? this.#readUnderLocks(attempt) : this.#readTwice(attempt))
  }

  #computedCall(named: readonly Key[]): void {
    const attempt = this.#newAttempt(named)
    this.#coordinate(attempt, this.#computeAndWrite(attempt))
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
    const start = (isRepeat: boolean) => {
      const attempt = { call, generation: this.#generation }
      this.#coordinate(attempt, this.#transact(attempt, isRepeat))
    }
    start(false)
    if (random.chance(0.6)) return
    this.#later(() => {
      if (call.told !== undefined) return
      call.isRepeated = true
      start(true)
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
    this.#store(this.#rows[key], 0)
    this.#change({ [key]: 0 })
  }

  /** Rule 10. A tombstone is collected after the window of its receipts, so every call so far is too old by then. No read is that old. */
  readonly #collect = (key: Key): void => {
    const { value, revision, intent } = this.#rows[key]
    if (value === 0 && (intent === null || !this.#has('intentStopsCollection')))
      this.#rows[key] = { ...emptyRow(this.calls.length - 1), revision }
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
      const { intent, value, revision } = row
      const found = { value, revision, time: this.#now }
      if (intent !== null) {
        const isOwn = intent.attempt === attempt
        return isOwn ? { ...found, token: intent.token } : { met: intent }
      }
      if (key in checks && row.value !== checks[key]) return {}
      const token = ++this.#lastNumber
      if (key in writes || key === anchor || this.#has('checkedKeysAreLocked'))
        row.intent = { attempt, transaction: transaction ?? token, token, next: writes[key] }
      return { ...found, token }
    }
    return [key, attempt.generation, change]
  }

  /** Gives a pending lock its new value, and a new token if it had a value and is no anchor. The answer has no token if the lock is gone. */
  #stage({ call, generation }: Attempt, key: Key, token: number | undefined): Command {
    const next = call.writes[key]
    const isReplaced = key !== call.anchor && call.basis?.draft[key] !== undefined
    const change = (row: Row): Answer => {
      const { intent } = row
      if (intent === null || intent.token !== token || intent.committed) return {}
      row.intent = { ...intent, next, token: isReplaced ? ++this.#lastNumber : intent.token }
      return { token: row.intent.token }
    }
    return [key, generation, change]
  }

  #get({ generation }: Attempt, key: Key, intents: 'waits' | 'passes'): Command {
    const change = ({ value, revision, intent }: Row): Answer =>
      intent !== null && intents === 'waits'
        ? { met: intent }
        : { value, revision, changes: this.#changes[key] }
    return [key, generation, change]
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
    if (call.basis) this.#judgeBasis(call.basis)
    call.isCommitted = true
    this.#change(call.writes)
    for (const value of Object.values(call.writes)) this.#written.add(value)
  }

  #judgeBasis({ reads, watchedChanges, startedAt, countsFrom }: Basis): void {
    const agree = (some: Values, all: Values) =>
      keys.every((key) => (some[key] ?? all[key]) === all[key])
    this.#expect(agree(reads, this.#truth), 'a call has computed from the latest values')
    this.#expect(agree(watchedChanges, this.#changes), 'a watched key has not changed')
    const isTimely = Math.abs(countsFrom - startedAt) <= skewMax + this.#now - startedAt
    this.#expect(isTimely, 'an expiry counts from the time of its call')
  }

  #ask({ call, generation }: Attempt, transaction: number, aborts: boolean): Command {
    const change = (row: Row): Answer => {
      const { intent } = row
      if (intent?.transaction !== transaction) return { outcome: 'aborted' }
      if (intent.committed) return { outcome: 'committed', tokens: intent.committed }
      if (aborts) row.intent = null
      return aborts ? { outcome: 'aborted', wasPending: true } : { outcome: 'pending' }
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
      if (tokens && isThatLock && intent.next !== undefined) this.#store(row, intent.next)
      row.intent = null
      return {}
    }
    return [key, attempt.generation, change]
  }

  // The processes.

  #coordinate(attempt: Attempt, process: Process): void {
    function* untilOver(): Process {
      try {
        yield* process
      } finally {
        attempt.isOver = true
      }
    }
    this.#step(untilOver())
  }

  *#transact(attempt: Attempt, isRepeat: boolean): Process {
    const locks = yield* this.#lockAll(attempt)
    if (locks.tokens !== null) return yield* this.#commitAndRelease(attempt, locks, isRepeat)
    const [answer = {}] = isRepeat
      ? yield [this.#decide(attempt, locks.transaction, null, isRepeat)]
      : [{ outcome: 'aborted' } as const]
    this.#tell(attempt.call, answer, isRepeat)
    yield* this.#giveUp(attempt, locks)
  }

  /** A client that has repeated its call discards the first answer. */
  #tell(call: Call, { outcome }: Answer, isRepeat: boolean): void {
    if (outcome !== undefined && outcome !== 'pending' && isRepeat === call.isRepeated)
      call.told = outcome
  }

  *#commitAndRelease(attempt: Attempt, locks: Locks, isRepeat: boolean): Process {
    const { transaction, tokens } = locks
    const commit = this.#decide(attempt, transaction, tokens, isRepeat)
    const timesOut = !this.#isCalm && this.#random.chance(0.1)
    if (timesOut) this.#later(() => this.#run(commit))
    const [answer = {}] = timesOut ? [] : yield [commit]
    this.#tell(attempt.call, answer, isRepeat)
    if (tokens && answer.token === transaction)
      yield* this.#releaseAll(attempt, transaction, tokens)
    else if (this.#has('sentCommitNeedsAnchor')) yield* this.#resolve(attempt, transaction, true)
    else yield* this.#giveUp(attempt, locks)
  }

  /** Aborts the anchor, and discards the other intents at the same time. Returns whether the transaction was still pending. */
  *#giveUp(attempt: Attempt, { transaction }: Locks): Process<boolean> {
    const [{ wasPending = false } = {}] = yield [
      this.#ask(attempt, transaction, true),
      ...attempt.call.others.map((key) => this.#release(attempt, transaction, key, undefined))
    ]
    return wasPending
  }

  /** The commands of `beside` travel with the locks of the other keys. */
  *#lockAll(attempt: Attempt, beside: readonly Command[] = []): Process<Locks> {
    const { call } = attempt
    const early = this.#has('anchorIsLockedFirst') ? undefined : ++this.#lastNumber
    const lockOthers = (transaction: number) =>
      call.others.map((key) => this.#lock(attempt, key, transaction))
    let others = early === undefined ? [] : yield lockOthers(early)
    const anchor = yield* this.#untilFree(this.#lock(attempt, call.anchor, early))
    const transaction = early ?? anchor.token ?? 0
    if (anchor.token !== undefined && early === undefined) {
      const commands = [...lockOthers(transaction), ...beside]
      if (this.#waitsSideBySide) others = yield* this.#lockSideBySide(attempt, commands)
      else others = this.#random.chance(0.6) ? yield commands : yield* this.#lockInOrder(commands)
    }
    const answers = [anchor, ...others.slice(0, call.others.length)]
    const tokens = Object.fromEntries(keysOf(call).map((key, i) => [key, answers[i]?.token]))
    const holdsAll = Object.values(tokens).every((token) => token !== undefined)
    return {
      transaction,
      answers,
      tokens: holdsAll ? tokens : null,
      beside: others.slice(call.others.length)
    }
  }

  /** Each lock waits for its key, unless an older transaction holds that and still waits itself. */
  *#lockSideBySide(attempt: Attempt, commands: readonly Command[]): Process<Answer[]> {
    const answers: Answer[] = []
    attempt.isLocking = true
    for (let open = [...commands.entries()]; open.length > 0;) {
      const got = yield open.map(([, command]) => command)
      const waiting: typeof open = []
      for (const [i, [place, command]] of open.entries()) {
        const answer = got[i] ?? {}
        answers[place] = answer
        if (answer.met === undefined) continue
        const holder = answer.met.attempt
        if (holder.isLocking && !holder.isOver && holder.call.id < attempt.call.id) continue
        waiting.push([place, command])
        yield* this.#waitFor(answer.met)
      }
      open = waiting
    }
    attempt.isLocking = false
    return answers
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

  /** Reads keys without locks, and waits for their intents. */
  *#readAll(attempt: Attempt, named: readonly Key[]): Process<Answer[]> {
    const answers = [...(yield named.map((key) => this.#get(attempt, key, 'waits')))]
    for (const [i, key] of named.entries())
      if (answers[i]?.met) answers[i] = yield* this.#untilFree(this.#get(attempt, key, 'waits'))
    return answers
  }

  *#readTwice(attempt: Attempt): Process {
    const start = this.#history.length - 1
    const named = keysOf(attempt.call)
    const first = yield* this.#readAll(attempt, named)
    const second = this.#has('secondPassProvesReads') ? yield* this.#readAll(attempt, named) : first
    if (haveSameRevisions(first, second)) this.#judgeSnapshot(start, named, first)
  }

  /** The reads travel beside the locks and pass all intents. They are repeated if a lock has found another revision. */
  *#readUnderLocks(attempt: Attempt): Process {
    const start = this.#history.length - 1
    const named = keysOf(attempt.call)
    const gets = named.map((key) => this.#get(attempt, key, 'passes'))
    const locks = yield* this.#lockAll(attempt, gets)
    if (locks.tokens === null) return void (yield* this.#giveUp(attempt, locks))
    const isCurrent = this.#has('earlyReadsNeedSameRevision')
      ? haveSameRevisions(locks.answers, locks.beside)
      : locks.beside.length === named.length
    const reads = isCurrent ? locks.beside : yield gets
    const wasPending = yield* this.#giveUp(attempt, locks)
    if (wasPending || !this.#has('anchorConfirmsSnapshot')) this.#judgeSnapshot(start, named, reads)
  }

  #judgeSnapshot(start: number, named: readonly Key[], reads: readonly Answer[]): void {
    if (reads.some(({ isRefused }) => isRefused)) return
    const matches = (state: Values) => named.every((key, i) => state[key] === reads[i]?.value)
    this.#expect(this.#history.slice(start).some(matches), 'a snapshot shows one instant')
    this.snapshots++
  }

  /**
   * A first attempt reads, computes and locks, and computes again under its locks if a key has changed. A later one locks before
   * it reads. The call overwrites the keys that it does not read, and may follow a WATCH of its last key.
   */
  *#computeAndWrite(attempt: Attempt): Process {
    const { call } = attempt
    const random = this.#random
    const named = keysOf(call)
    const watchedKeys = random.chance(0.5) ? named.slice(-1) : []
    const [watch] = watchedKeys.length > 0 ? yield* this.#readAll(attempt, watchedKeys) : []
    const watchedChanges = Object.fromEntries(watchedKeys.map((key) => [key, watch?.changes]))
    const read = named.filter((key) => key === named.at(-1) || random.chance(0.7))
    const startedAt = this.#now
    /** Returns false if the watched key has changed. */
    const compute = (found: readonly Answer[], countsFrom: number): boolean => {
      const reads = Object.fromEntries(read.map((key, i) => [key, found[i]?.value]))
      call.basis = { reads, draft: call.writes, watchedChanges, startedAt, countsFrom }
      const written = named.filter((key) => !read.includes(key) || random.chance(0.7))
      call.writes = Object.fromEntries(
        written.map((key) => [key, random.chance(0.3) ? 0 : ++this.#lastNumber])
      )
      return watch === undefined || watch.revision === found.at(-1)?.revision
    }
    const early = random.chance(0.7) ? yield* this.#readAll(attempt, read) : null
    const ownTime = this.#now + random.pick([0, 0, skewMax, -skewMax, 2000, -2000])
    if (early !== null && !compute(early, ownTime)) return
    const locks = yield* this.#lockAll(attempt)
    const { answers, tokens } = locks
    const time = answers[0]?.time ?? 0
    const isOff = time - ownTime < -skewMax || time - ownTime > this.#now - startedAt + skewMax
    if (tokens === null || (early !== null && isOff && this.#has('votersConfirmTime')))
      return void (yield* this.#giveUp(attempt, locks))
    const compared = this.#has('missingKeysHaveRevisions') ? 'revision' : 'value'
    const isCurrent = read.every(
      (key, i) => early?.[i]?.[compared] === answers[named.indexOf(key)]?.[compared]
    )
    if (!isCurrent) {
      const found = yield read.map((key) => this.#get(attempt, key, 'passes'))
      const goesOn = compute(found, early === null ? time : ownTime)
      if (!goesOn || !(yield* this.#stageAll(attempt, tokens)))
        return void (yield* this.#giveUp(attempt, locks))
    }
    yield* this.#commitAndRelease(attempt, locks, false)
  }

  /** Stages the values that differ from those in the locks. Returns whether the transaction may commit. */
  *#stageAll(attempt: Attempt, tokens: Values): Process<boolean> {
    const { call } = attempt
    const changed = keysOf(call).filter((key) => call.writes[key] !== call.basis?.draft[key])
    const stages = changed.map((key) => this.#stage(attempt, key, tokens[key]))
    if (stages.length > 0 && this.#has('commitWaitsForStages')) {
      const answers = yield stages
      Object.assign(tokens, Object.fromEntries(changed.map((key, i) => [key, answers[i]?.token])))
      return answers.every(({ token }) => token !== undefined)
    }
    for (const stage of stages) this.#later(() => this.#run(stage))
    return true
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
      yield* this.#waitFor(answer.met)
    }
  }

  #waitFor({ attempt, transaction }: Intent): Process {
    const isAbandoned = attempt.isOver === true || this.#isRestored
    return this.#resolve(
      attempt,
      transaction,
      this.#isCalm ? isAbandoned : this.#random.chance(0.15)
    )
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
      this.#store(row, value)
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
