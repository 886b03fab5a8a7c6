import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import type { TimerHandle } from '../../../core/ports.ts'
import type { Conclusion, Conclusions } from '../../../repair/ingest/ingest-rule.ts'
import { partitionOf } from '../../../ring/token.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import {
  contextOf,
  hashObject,
  isLive,
  latestTimeOf,
  type Version,
  type Versions
} from '../../../storage/versions/version.ts'
import {
  type Dot,
  descends,
  formatDot,
  missingFrom
} from '../../../storage/versions/version-vector.ts'
import type { Outcome } from '../../peers/peer-link.ts'
import { nothingHash } from '../../replica/local-replica.ts'
import type { ClientContext } from '../context-token.ts'
import {
  type CoordinatorContext,
  fallbacksFor,
  hintHoldersOf,
  isNear,
  notInTime,
  quorumContext,
  quorumUnavailable,
  replicasOf
} from '../coordinator-context.ts'
import type { Fallbacks } from '../fallbacks.ts'
import {
  anyReplica,
  canBeMet,
  type Quorum,
  type QuorumNumbers,
  resolveQuorum,
  shortfall
} from '../quorum.ts'
import type { ReadCoordinator, ReadOptions, ReadResult } from './read-coordinator.ts'
import { type ReadAnswer, type ReadDecision, ReadTally } from './read-tally.ts'
import type { Ghosts } from './resurrection-check.ts'

const epochRetriesMax = 3
const staleMessage =
  'no replica that can be reached holds all that the given Causal-Context has seen: try again, or read without it'

/** One read, from the first question to the last answer: the effects around a ReadTally. */
export class ReadOperation {
  readonly #coordinator: ReadCoordinator
  readonly #context: CoordinatorContext
  readonly #key: ObjectKey
  readonly #options: ReadOptions
  readonly #resolve: (result: ReadResult) => void
  readonly #reject: (error: Error) => void
  readonly #startedMs: number
  #tally: ReadTally
  #quorum: Quorum = []
  #replicas: readonly string[] = []
  /** Who is left to stand in; null before anybody had to. */
  #fallbacks: Fallbacks | null = null
  /** Who is asked in place of which replica; nearly always nobody. */
  #inPlace: { readonly replica: string; readonly node: string }[] = []
  /** By replica: the nodes that keep hints for it, which are asked before the replica; null where no node does, as nearly always. */
  #hintHolders: ReadonlyMap<string, readonly string[]> | null = null
  /** By node: whether it has said what it keeps of the key. */
  #hintReads = new Map<string, Promise<boolean>>()
  /** What this node holds itself; remote replicas answer "same" to its hash. */
  #own: ReadAnswer | null = null
  #speculation: TimerHandle | null = null
  /** Replicas are asked with a deadline of their own; what else a read may wait for has none. */
  #deadline: TimerHandle | null = null
  #epochRetries = 0
  #round = 0
  #settled = false
  /** The answer is there and goes out, at the latest when the repair that it waits for is over. */
  #decided = false
  /** Every replica was asked, to find the stale. */
  #consultsAll = false
  /** Answers a read that waits until all who were asked have answered, and the stale are repaired; null: it need not. */
  #afterLast: (() => void) | null = null
  /** Who was given which object already. */
  #given: { readonly objectHash: Uint8Array; readonly replicas: readonly string[] } | null = null
  /** What the other replicas have concluded about what was in doubt; by dot. */
  #conclusions: Map<string, Conclusion> | null = null
  /** What the answer must know of; null where anything will do, or all replicas have let it go. */
  #atLeast: ClientContext | null

  constructor(
    coordinator: ReadCoordinator,
    key: ObjectKey,
    options: ReadOptions,
    resolve: (result: ReadResult) => void,
    reject: (error: Error) => void
  ) {
    this.#coordinator = coordinator
    this.#context = coordinator.options.context
    this.#key = key
    this.#options = options
    this.#atLeast = options.atLeast
    this.#resolve = resolve
    this.#reject = reject
    this.#startedMs = this.#context.clock.monotonic()
    this.#tally = new ReadTally([], [], 'siblings')
  }

  start(): void {
    const { local, peers, random, selfId } = this.#context
    const ringReplicas = replicasOf(this.#context, this.#key)
    const isUp = (id: string) => id === selfId || peers.isUp(id)
    const allUp = ringReplicas.every(isUp)
    const partition = partitionOf(this.#key.token, this.#context.cluster.ring.partitions)
    this.#hintHolders = hintHoldersOf(this.#context, partition)
    this.#hintReads.clear()
    const lacksHints = (id: string) => this.#hintHolders?.has(id) === true
    const order = { isUp: allUp ? anyReplica : isUp, lacksHints }
    this.#replicas = inAskingOrder(this.#context, ringReplicas, order)
    try {
      const quorum = quorumContext(this.#context, this.#replicas)
      this.#quorum = resolveQuorum(this.#options.r, 'r', quorum)
    } catch (thrown) {
      return this.#fail(AnnealError.from(thrown))
    }
    this.#inPlace = []
    this.#fallbacks = null
    this.#conclusions = null
    if (!allUp) for (const replica of ringReplicas) if (!isUp(replica)) this.#fallback(replica)
    const answers = (id: string) => isUp(id) || this.#nodeFor(id) !== id
    if (!canBeMet(this.#quorum, allUp ? anyReplica : answers)) {
      return this.#unavailable(shortfall(this.#quorum, answers, anyReplica))
    }
    this.#round++
    const { countsDamaged } = this.#options
    const mode = local.mode(this.#key)
    this.#tally = new ReadTally(this.#replicas, this.#quorum, mode, countsDamaged)
    const { policy } = this.#coordinator.options
    this.#consultsAll = policy.mode !== 'off' && random.fraction() < policy.probability
    this.#ask(this.#tally.start(this.#consultsAll))
  }

  /** Finds somebody who answers for the replica. Answers whether there is one. */
  #fallback(replica: string): boolean {
    const { hints, peers, selfId } = this.#context
    if (hints === null || !this.#options.sloppy || this.#nodeFor(replica) !== replica) return false
    const isHealthy = (id: string) => id === selfId || peers.isUp(id)
    this.#fallbacks ??= fallbacksFor(this.#context, this.#key, isHealthy)
    const node = this.#fallbacks.take(replica)
    if (node !== null) this.#inPlace.push({ replica, node })
    return node !== null
  }

  /** The node that is asked for what the replica holds: nearly always the replica. */
  #nodeFor(replica: string): string {
    if (this.#inPlace.length === 0) return replica
    return this.#inPlace.find((other) => other.replica === replica)?.node ?? replica
  }

  #ask(replicas: readonly string[]): void {
    const holders = this.#hintHolders
    if (holders === null) return this.#askNow(replicas)
    const round = this.#round
    this.#askNow(replicas.filter((id) => !holders.has(id)))
    for (const replica of replicas) {
      const own = holders.get(replica)
      if (own !== undefined && round === this.#round) this.#askLast(replica, own)
    }
  }

  /**
   * A replica that has missed writes counts only together with the hints that other nodes keep for it. They are asked first: a
   * hint that is delivered meanwhile is found at the replica.
   */
  #askLast(replica: string, holders: readonly string[]): void {
    const round = this.#round
    this.#speculateLater()
    Promise.all(holders.map((id) => this.#readHints(id, replica)))
      .then((answered) => {
        if (round !== this.#round) return
        if (answered.includes(false))
          this.#add(replica, { kind: 'failed', unknown: this.#leftMs() <= 0 })
        else this.#askNow([replica])
      })
      .catch((thrown: unknown) => this.#fail(AnnealError.from(thrown)))
  }

  /** Whatever the node keeps of the key, though it is asked for the sake of this replica. */
  #readHints(holder: string, replica: string): Promise<boolean> {
    const before = this.#hintReads.get(holder)
    if (before !== undefined) return before
    const { promise, resolve } = Promise.withResolvers<boolean>()
    this.#hintReads.set(holder, promise)
    if (holder === this.#context.selfId) resolve(this.#addHints(replica, this.#readOwnHints()))
    else {
      this.#request(holder, true, (outcome) => {
        if (!this.#startsOver(holder, outcome)) resolve(this.#heardHints(replica, outcome))
      })
    }
    return promise
  }

  #heardHints(replica: string, outcome: Outcome): boolean {
    // What a node keeps that has just gone down is out of reach, for this read as for the next one.
    if (isGone(outcome)) return true
    // It keeps no hints at all.
    if (outcome.kind === 'failure' && outcome.code === 'not_ready') return true
    return this.#addHints(replica, this.#toAnswer(outcome))
  }

  #addHints(replica: string, answer: ReadAnswer): boolean {
    if (answer.kind !== 'versions') return false
    if (answer.versions.length > 0) this.#tally.addHints(replica, answer)
    return true
  }

  /** The local replica comes first, so that the others can be asked with its hash at hand. */
  #askNow(replicas: readonly string[]): void {
    const { selfId, local } = this.#context
    const round = this.#round
    if (replicas.includes(selfId)) {
      const heard = local.hearing(this.#key)
      if (heard === null) this.#readOwn()
      else {
        this.#speculateLater()
        this.#limitTime()
        void heard.then(() => {
          if (round === this.#round) this.#readOwn()
        })
      }
    }
    for (const replica of replicas) {
      if (replica === selfId || round !== this.#round) continue
      if (this.#nodeFor(replica) === selfId) this.#add(replica, this.#readOwnHints())
      else this.#askRemote(replica)
    }
  }

  #leftMs(): number {
    return this.#options.timeoutMs - (this.#context.clock.monotonic() - this.#startedMs)
  }

  #limitTime(): void {
    const { timeoutMs } = this.#options
    const end = () => {
      const detail = `the read has not ended within ${timeoutMs} ms: replicas that have just started, or hold different things, ask others first`
      this.#fail(new AnnealError('timeout', detail, { ...this.#tally.shortfall }))
    }
    this.#deadline ??= this.#context.timers.set(end, Math.max(0, this.#leftMs()))
  }

  /** What this node itself keeps of the key for its replicas. */
  #readOwnHints(): ReadAnswer {
    try {
      const versions = this.#context.hintStore.heldFor(this.#key)
      return { kind: 'versions', versions, objectHash: hashObject(versions) }
    } catch (thrown) {
      if (!(thrown instanceof AnnealError)) throw thrown
      return { kind: 'failed', unknown: false }
    }
  }

  #readOwn(): void {
    const { selfId } = this.#context
    this.#own = this.#readLocal()
    this.#add(selfId, this.#own)
  }

  #readLocal(): ReadAnswer {
    try {
      return this.#context.local.read(this.#key)
    } catch (thrown) {
      // The store has failed: this node is about to stop, and the other replicas answer.
      if (thrown instanceof AnnealError) return { kind: 'failed', unknown: false }
      throw thrown
    }
  }

  #askRemote(replica: string): void {
    const node = this.#nodeFor(replica)
    this.#speculateLater()
    this.#request(node, node !== replica, (outcome) => this.#heard(replica, outcome))
  }

  /** `fallback`: the node is asked for what it keeps for replicas. */
  #request(
    node: string,
    fallback: boolean,
    heard: (outcome: Outcome) => void,
    channel: 'small' | 'bulk' = 'small'
  ): void {
    const { peers, clock } = this.#context
    const round = this.#round
    const sentMs = clock.monotonic()
    const objectHash = this.#own?.kind === 'versions' ? this.#own.objectHash : noBytes
    const { bucket, key } = this.#key
    const body = { kind: 'read', bucket, key, objectHash, fallback } as const
    peers.request(node, channel, body, this.#leftMs(), (outcome) => {
      if (outcome.kind === 'readReply') {
        this.#coordinator.observeRemote(clock.monotonic() - sentMs)
        if (outcome.useBulk && channel === 'small') {
          return this.#request(node, fallback, heard, 'bulk')
        }
      }
      if (round === this.#round) heard(outcome)
    })
  }

  #heard(replica: string, outcome: Outcome): void {
    if (this.#startsOver(this.#nodeFor(replica), outcome)) return
    // One that has too much to do knows what it holds, and nobody has kept any of it in its place.
    if (isGone(outcome) && !this.#decided && !this.#isAnyLeft() && this.#fallback(replica)) {
      return this.#ask([replica])
    }
    const isOwnAnswer = this.#nodeFor(replica) === replica
    const behind = isOwnAnswer && outcome.kind === 'failure' && outcome.code === 'not_ready'
    this.#add(
      replica,
      behind ? { kind: 'failed', unknown: false, behind } : this.#toAnswer(outcome)
    )
  }

  /** Another replica that is up and was not asked yet knows more than anybody who stands in. */
  #isAnyLeft(): boolean {
    const { peers, selfId } = this.#context
    return this.#tally.isAnyLeft((id) => id === selfId || peers.isUp(id))
  }

  /** Where the two sides go by different member sets: once the views are exchanged, the replicas may be others. */
  #startsOver(node: string, outcome: Outcome): boolean {
    if (outcome.kind !== 'failure' || outcome.code !== 'epoch' || this.#decided) return false
    if (this.#epochRetries++ >= epochRetriesMax) return false
    this.#round++
    this.#context.peers.gossipMetadata(node, this.#leftMs(), () => this.start())
    return true
  }

  #toAnswer(outcome: Outcome): ReadAnswer {
    if (outcome.kind === 'noResponse')
      return { kind: 'failed', unknown: outcome.reason === 'timeout' }
    if (outcome.kind !== 'readReply') return { kind: 'failed', unknown: false }
    if (outcome.damaged) return { kind: 'damaged' }
    if (outcome.same) return this.#own ?? { kind: 'failed', unknown: false }
    if (outcome.object.length === 0)
      return {
        kind: 'versions',
        versions: [],
        objectHash: nothingHash,
        watermark: outcome.watermark
      }
    try {
      const versions = decodeForeignObject(outcome.object)
      const objectHash = hashObject(versions)
      return { kind: 'versions', versions, objectHash, watermark: outcome.watermark }
    } catch (thrown) {
      if (thrown instanceof DecodeError) return { kind: 'failed', unknown: false }
      throw thrown
    }
  }

  #add(replica: string, answer: ReadAnswer): void {
    try {
      this.#carryOut(this.#tally.add(replica, answer, this.#nodeFor(replica) !== replica))
      this.#repairAfterLast()
    } catch (thrown) {
      // Answers that are sound each by itself may contradict each other, and then cannot be merged.
      this.#fail(AnnealError.from(thrown))
    }
  }

  #carryOut(decision: ReadDecision): void {
    if (decision.kind === 'ask') {
      if (this.#leftMs() > 0) this.#ask(decision.replicas)
      else this.#timeout()
    } else if (decision.kind === 'answer') this.#answer(decision.versions)
    else if (decision.kind === 'fail') {
      if (decision.timedOut) this.#timeout()
      else this.#unavailable(this.#tally.shortfallAtBest)
    }
  }

  #answer(versions: Versions): void {
    const atLeast = this.#atLeast
    if (atLeast !== null && !this.#isNewEnough(versions, atLeast)) {
      const more = this.#tally.widen()
      if (more !== null) {
        // What was hidden of the answers so far is among the next ones, and is judged with them.
        this.#conclusions = null
        return this.#ask(more)
      }
      return this.#askWhetherGone(versions, atLeast)
    }
    if (this.#conclusions === null && this.#resolveResurrected()) return
    const { policy } = this.#coordinator.options
    const { answered, asked, hinted } = this.#tally
    const result = { versions, answered, asked, hinted }
    if (policy.mode === 'sync') {
      const knowsStale = this.#tally.complete || this.#tally.differing().length > 0
      // One that was asked only because another was slow is not waited for, as long as all others agree.
      if (knowsStale || this.#consultsAll) {
        return this.#answerAfterRepair(result, { waitMs: policy.waitMs, knowsStale })
      }
    }
    this.#settle(() => this.#resolve(result))
  }

  /**
   * Where the latest write wins, earlier ones are dropped without a trace in any past; there a time that is no earlier
   * says that what was seen is there or has given way.
   */
  #isNewEnough(versions: Versions, { context, timeMs }: ClientContext): boolean {
    if (descends(contextOf(versions), context)) return true
    return this.#context.local.mode(this.#key) === 'lww' && latestTimeOf(versions) >= timeMs
  }

  /** A delete that has come to rest leaves nothing behind, and whoever had seen it has seen nothing that there still is. */
  #askWhetherGone(versions: Versions, { context }: ClientContext): void {
    const { resurrections } = this.#coordinator.options
    const isGone = (dot: Dot) => this.#conclusions?.get(formatDot(dot)) === 'quarantine'
    const unknown = missingFrom(contextOf(versions), context).filter((dot) => !isGone(dot))
    this.#goOnAfter(resurrections.areGone(this.#key, unknown), (areGone) => {
      if (!areGone) return this.#fail(new AnnealError('stale', staleMessage))
      this.#atLeast = null
      this.#answer(versions)
    })
  }

  /** Others are asked before the read is answered. If it begins anew meanwhile, what they say is about other answers. */
  #goOnAfter<T>(asking: Promise<T>, goOn: (found: T) => void): void {
    const round = this.#round
    this.#limitTime()
    asking
      .then((found) => {
        if (round !== this.#round || this.#settled) return
        goOn(found)
        this.#repairAfterLast()
      })
      .catch((thrown: unknown) => this.#fail(AnnealError.from(thrown)))
  }

  /** Whether replicas that had some version have it no more, so that the others are asked before it is shown. */
  #resolveResurrected(): boolean {
    const found = this.#findResurrected()
    if (found === null || !this.#matters(found)) return false
    this.#goOnAfter(this.#judge(found), (conclusions) => this.#judged(conclusions))
    return true
  }

  /**
   * Whether it makes a difference to the reader what becomes of what is in doubt. A tombstone shows nothing, and hides
   * only what its writer had seen, or, where the latest write wins, any value that is there.
   */
  #matters({ versions }: Ghosts): boolean {
    const { clock, local } = this.#context
    const nowMs = clock.now()
    const isOfValue = (version: Version) => isLive(version, nowMs)
    if (local.mode(this.#key) === 'siblings') return versions.some(isOfValue)
    return this.#tally.differing().some((answer) => answer.versions.some(isOfValue))
  }

  #findResurrected(): Ghosts | null {
    const { selfId, local } = this.#context
    const answers = this.#tally.differing()
    if (answers.length === 0) return null
    return this.#coordinator.options.resurrections.find(
      answers.map((answer) => {
        const own = answer.replica === selfId ? local.watermarkName(this.#key) : noBytes
        return { ...answer, watermark: answer.watermark ?? own }
      }),
      local.mode(this.#key)
    )
  }

  async #judge(found: Ghosts): Promise<Conclusions> {
    const known = this.#conclusions ?? new Map<string, Conclusion>()
    this.#conclusions = known
    const conclusions = await this.#coordinator.options.resurrections.judge(this.#key, found)
    for (const [dot, conclusion] of conclusions) known.set(dot, conclusion)
    return conclusions
  }

  #judged(conclusions: Conclusions): void {
    if ([...conclusions.values()].includes('refuse')) {
      return this.#fail(
        new AnnealError(
          'not_ready',
          'one replica holds a version that another has let go, and not all of the others can be asked now which of them is right: try again later'
        )
      )
    }
    const isHidden = ({ dot }: Version) => conclusions.get(formatDot(dot)) === 'quarantine'
    this.#answer(this.#tally.mergedWithout(isHidden))
  }

  #answerAfterRepair(
    result: ReadResult,
    { waitMs, knowsStale }: { readonly waitMs: number; readonly knowsStale: boolean }
  ): void {
    const { timers } = this.#context
    const answer = () => {
      timers.clear(timer)
      if (!this.#settled) this.#settle(() => this.#resolve(result))
    }
    if (this.#deadline !== null) timers.clear(this.#deadline)
    const timer = timers.set(answer, waitMs)
    this.#decided = true
    // Who is slow does not keep those waiting that are known to be stale.
    if (knowsStale) this.#repairStale(answer)
    else this.#afterLast = answer
  }

  /** Whoever is stale is known once all have answered, be that before the read is decided or after. */
  #repairAfterLast(): void {
    if (this.#decided && this.#tally.complete) this.#repairStale(this.#afterLast)
  }

  #repairStale(done: (() => void) | null): void {
    const { repair, policy, onStale } = this.#coordinator.options
    // Damage is no matter of policy: a replica that cannot read its row gives no answer until it has a copy.
    const isOff = policy.mode === 'off'
    if (isOff && !this.#tally.hasDamage) return done?.()
    const versions = this.#tally.merged()
    const stale = this.#notGiven(
      versions,
      isOff ? this.#tally.damaged(versions) : this.#tally.stale(versions)
    )
    if (stale.length === 0) return done?.()
    const push = (mayPass: boolean) => {
      if (!mayPass) return done?.()
      onStale(stale.length)
      repair.repair(this.#key, versions, stale, done)
    }
    const found = this.#findResurrected()
    if (found === null) return push(true)
    this.#mayPassOn(found).then(push, () => push(false))
  }

  /** Of the replicas those that were not given the same already, before all had answered. */
  #notGiven(versions: Versions, stale: readonly string[]): readonly string[] {
    if (stale.length === 0) return stale
    const objectHash = hashObject(versions)
    const before = this.#given
    const isSame = before !== null && equalBytes(before.objectHash, objectHash)
    const given = isSame ? before.replicas : []
    const left = stale.filter((replica) => !given.includes(replica))
    this.#given = { objectHash, replicas: [...given, ...left] }
    return left
  }

  /**
   * What nobody has judged yet may have come with an answer after the read was over, or with one that was not new enough
   * for the reader. A ghost is not passed on: the next exchange with its holder sets it aside. A tombstone brings nothing
   * back, and may be all that a replica with a damaged row can be given.
   */
  async #mayPassOn(found: Ghosts): Promise<boolean> {
    const dots = found.versions.flatMap(({ dot, tombstone }) => (tombstone ? [] : formatDot(dot)))
    if (!dots.every((dot) => this.#conclusions?.has(dot))) await this.#judge(found)
    return dots.every((dot) => this.#conclusions?.get(dot) === 'take')
  }

  #speculateLater(): void {
    if (this.#speculation !== null || this.#settled) return
    const { timers } = this.#context
    const ask = () => {
      if (this.#settled) return
      // Who stands in knows nothing from before the replica went away, and must not outrun one that does.
      const more = this.#tally.speculate((replica) => this.#nodeFor(replica) === replica)
      if (more.length > 0) this.#coordinator.options.onSpeculation()
      this.#ask(more)
    }
    this.#speculation = timers.set(ask, this.#coordinator.speculationDelayMs)
  }

  #timeout(): void {
    this.#fail(notInTime('read', this.#tally.shortfall, this.#options.timeoutMs))
  }

  #unavailable(numbers: QuorumNumbers): void {
    const { behind } = this.#tally
    this.#fail(quorumUnavailable(this.#context, 'read', this.#replicas, numbers, behind))
  }

  #fail(error: AnnealError): void {
    if (!this.#settled) this.#settle(() => this.#reject(error))
  }

  #settle(tell: () => void): void {
    this.#decided = true
    this.#settled = true
    const { timers } = this.#context
    if (this.#speculation !== null) timers.clear(this.#speculation)
    if (this.#deadline !== null) timers.clear(this.#deadline)
    tell()
  }
}

function isGone(outcome: Outcome): boolean {
  return outcome.kind === 'noResponse' && ['unreachable', 'lost'].includes(outcome.reason)
}

/**
 * This node itself, then those that are up, of its own region first, since others answer later by the way there and back;
 * then the rest. In each region those that hints are kept for come last. Each in the order of the ring.
 */
function inAskingOrder(
  context: CoordinatorContext,
  replicas: readonly string[],
  { isUp, lacksHints }: Record<'isUp' | 'lacksHints', (id: string) => boolean>
): readonly string[] {
  const { selfId } = context
  const rank = (id: string) => {
    if (!isUp(id)) return 5
    const isNearby = id === selfId || isNear(context, id)
    if (lacksHints(id)) return isNearby ? 2 : 4
    return id === selfId ? 0 : isNearby ? 1 : 3
  }
  const isInOrder = replicas.every((id, i) => i === 0 || rank(replicas[i - 1] ?? id) <= rank(id))
  return isInOrder ? replicas : [...replicas].sort((a, b) => rank(a) - rank(b))
}
