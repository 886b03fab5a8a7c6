import type { Clock, Log, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import { hintRowKey } from '../../storage/hints/hint-row.ts'
import type { Hint } from '../../storage/hints/hint-store.ts'
import { type ObjectKey, rowAfter } from '../../storage/rows/keys.ts'
import type { Needs } from '../../storage/rows/row-loader.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Generations } from '../../storage/rows/stored-bucket.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { kindOfObject, type WriteKind } from '../../storage/versions/write-kind.ts'
import type { Budget } from '../pacing/budget.ts'
import { rateFractionMin } from '../pacing/rate-control.ts'
import { RegionHints, type RegionHintsOptions } from './region-hints.ts'
import { type DeliveryVerdict, SendWindow } from './send-window.ts'

export interface DeliveryOutcome {
  readonly verdict: DeliveryVerdict
  /** A metric label. */
  readonly reason: string
}

export interface HintDeliveryOptions extends RegionHintsOptions {
  readonly selfId: string
  readonly store: Pick<Store, 'withRows'>
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  /** How often to check whether a target is back. */
  readonly pollMs: number
  readonly log: Log
  readonly maxAgeMs: number
  readonly partitionOf: (key: ObjectKey) => number
  /** See `HintFacts`. */
  readonly isMajority: (key: ObjectKey, ids: readonly string[]) => boolean
  readonly ringEpoch: () => string
  readonly generations: Generations
  /** Whether this node is outside the ring. Its hints then cannot wait until a full target has room. */
  readonly isLeaving: () => boolean
  /** Sends an object to nodes, possibly this one, and reports on each. An acknowledgement means it is synced there. */
  readonly send: (
    to: readonly string[],
    key: ObjectKey,
    versions: Versions,
    bytesInFlight: number,
    done: (node: string, outcome: DeliveryOutcome) => void
  ) => void
  /** Whether this node's own row is in memory and already covers the versions. */
  readonly isHeldHere: (key: ObjectKey, versions: Versions) => boolean
  readonly budget: Budget
  /** Called when a hint went to other replicas. Its target then needs anti-entropy in the partition soon. */
  readonly onRangeMissed: (partition: number, target: string) => void
}

/** The delivery state of one target. A pass is one scan over its hints. */
class TargetQueue {
  readonly window: SendWindow
  pass: Promise<void> | null = null
  /** Where the next pass resumes, so that an undeliverable hint does not block the rest. */
  from: Buffer | null = null
  /** The ring epoch of the last full pass that left no hint stranded. */
  epoch = ''
  /** `Generations.drops` at the start of the last full pass. */
  drops = 0
  nextExpiryCheckMs = 0
  /** Expired hints that the last full pass could not hand over. */
  overdue = 0
  /** Deletions that wait for their hint to be read again. */
  deleting = 0
  /** Wakes the pass when it waits for a response. */
  wake = () => {}

  constructor(isFar: boolean) {
    this.window = new SendWindow(isFar)
  }
}

/**
 * Counts the hints that a pass did not deliver. A hint is `stranded` if its target is no longer a replica and too few
 * replicas have taken it, or if another pass had claimed it.
 */
type Leftovers = Record<'overdue' | 'stranded' | 'refused', number>

type OnVerdict = (to: string, verdict: DeliveryVerdict) => void

type Departure = 'deliver' | 'handOver' | 'drop'

interface Deletion {
  readonly how: Departure
  /** See `HintStore.deleteIfUnchanged`. */
  readonly reliesOnOwnRow: boolean
  /** The ring epoch in which the receivers were replicas. */
  readonly epoch: string
}

const expiryCheckEveryMs = 30_000
const sliceHints = 32
const flushMsMax = 10_000
/** Under client load, hints go in bursts of this size, so that each side syncs once per burst. */
const burstWhenBusy = 32
/**
 * The most sleep per unit of work. It is lower than for anti-entropy, because most of the work here is waiting for the
 * target.
 */
const sleepPerWorkMax = 2

/**
 * Delivers hints to their targets in the order of their ring positions, within the repair budget. Every step can be
 * repeated: merging is idempotent, and a hint is deleted only if it is unchanged since it was sent.
 */
export class HintDelivery {
  readonly #options: HintDeliveryOptions
  readonly #regions: RegionHints
  readonly #queues = new Map<string, TargetQueue>()
  readonly #counters = { delivered: 0, expired: 0, failures: new Map<string, number>() }
  /** The number of hints that have left this node since its start, by target. */
  readonly doneByTarget = new Map<string, number>()
  #timer: TimerHandle | null = null
  #closed = false

  constructor(options: HintDeliveryOptions) {
    this.#options = options
    this.#regions = new RegionHints(options)
  }

  get counters() {
    const overdue = [...this.#queues.values()].reduce((sum, queue) => sum + queue.overdue, 0)
    return { ...this.#counters, overdue }
  }

  start(): void {
    const { hints, timers, random, pollMs } = this.#options
    if (this.#closed) return
    const poll = () => {
      const { targets } = hints
      for (const target of targets) this.#startPass(target, this.#queueOf(target))
      for (const [target, { pass }] of this.#queues) {
        if (pass === null && !targets.includes(target)) this.#queues.delete(target)
      }
      this.start()
    }
    this.#timer = timers.set(poll, pollMs * (0.75 + random.fraction() / 2))
  }

  /** Starts on a target that has just connected, before anti-entropy sends the same rows. */
  cameUp(target: string): void {
    if (this.#timer === null || !this.#options.hints.targets.includes(target)) return
    const queue = this.#queueOf(target)
    queue.window.resumeAtMs = 0
    this.#startPass(target, queue)
  }

  close(): void {
    this.#closed = true
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
    for (const queue of this.#queues.values()) queue.wake()
  }

  /** Starts a pass for every target, ignoring backoff. Resolves when all end, or after 10 s. */
  async flush(): Promise<void> {
    const { hints, timers } = this.#options
    const passes = hints.targets.map((target) => {
      const queue = this.#queueOf(target)
      queue.window.resumeAtMs = 0
      queue.nextExpiryCheckMs = 0
      if (queue.pass === null) queue.from = null
      this.#startPass(target, queue)
      return queue.pass
    })
    const timeout = Promise.withResolvers<void>()
    const timer = timers.set(timeout.resolve, flushMsMax)
    await Promise.race([Promise.all(passes), timeout.promise])
    timers.clear(timer)
  }

  #queueOf(target: string): TargetQueue {
    const queue =
      this.#queues.get(target) ?? new TargetQueue(this.#options.otherRegionOf(target) !== null)
    this.#queues.set(target, queue)
    return queue
  }

  #isHalted({ window }: TargetQueue): boolean {
    return this.#closed || window.isBackingOff(this.#options.clock.monotonic())
  }

  /** Starts a pass if some hint may be deliverable: the target is back, the ring has changed, a bucket was dropped, or a hint has expired. */
  #startPass(target: string, queue: TargetQueue): void {
    const { selfId, hints, canTake, ringEpoch, maxAgeMs, clock, log } = this.#options
    if (queue.pass !== null || this.#isHalted(queue)) return
    const hasExpired = () =>
      clock.monotonic() >= queue.nextExpiryCheckMs && (hints.oldestMs(target) ?? -1) >= maxAgeMs
    // Hints for this node are leftover rows, which go to the replicas even if this disk is full.
    const isBack = target === selfId || canTake(target, 'delete')
    const isCurrent = queue.epoch === ringEpoch() && queue.drops === this.#options.generations.drops
    if (!isBack && isCurrent && !hasExpired()) return
    queue.pass = this.#runPass(target, queue)
      .catch((error: unknown) => log.warn({ target, error }, 'hint delivery failed; will retry'))
      .finally(() => {
        queue.pass = null
      })
  }

  async #runPass(target: string, queue: TargetQueue): Promise<void> {
    const { store, hints, ringEpoch, clock, random } = this.#options
    const epoch = ringEpoch()
    const { drops } = this.#options.generations
    const isFullPass = queue.from === null
    const left: Leftovers = { overdue: 0, stranded: 0, refused: 0 }
    queue.nextExpiryCheckMs = clock.monotonic() + expiryCheckEveryMs
    let workingSinceMs = clock.monotonic()
    do {
      const slice = await hints.scan(target, queue.from, sliceHints)
      for (const hint of slice.hints) {
        workingSinceMs = await this.#yieldToClients(queue, workingSinceMs)
        await store.withRows(hint.key, this.#needsOf(hint), () => this.#deliver(hint, queue, left))
        if (this.#isHalted(queue)) return this.#drain(queue)
      }
      queue.from = slice.next
    } while (queue.from !== null)
    await this.#drain(queue)
    if (left.refused > 0) queue.window.backOff(clock.monotonic(), random)
    if (!isFullPass) return
    queue.overdue = left.overdue
    queue.drops = drops
    if (left.stranded === 0) queue.epoch = epoch
  }

  /** Sleeps between bursts. Hints rarely reach the byte limit, so a lower rate lengthens the sleep. */
  async #yieldToClients(queue: TargetQueue, workingSinceMs: number): Promise<number> {
    const { budget } = this.#options
    if (budget.isBusy) {
      if (queue.window.canExtendBurst(burstWhenBusy)) return workingSinceMs
      await this.#drain(queue)
    }
    return budget.giveWay(
      workingSinceMs,
      sleepPerWorkMax / Math.max(budget.rateFraction, rateFractionMin)
    )
  }

  /** The own row matters only if the hint cannot go to its target. */
  #needsOf(hint: Hint): Needs {
    const { selfId, hints, replicasOf, canTake } = this.#options
    const { target, key, versions } = hint
    const replicas = replicasOf(key)
    const isDirect = replicas.includes(target) && canTake(target, kindOfObject(versions))
    return {
      row: !isDirect && replicas.includes(selfId),
      systemRows: () => hints.rowsOf(this.#regions.targetsRead(hint), key)
    }
  }

  /** Reads the rows of `#needsOf` before its first wait. */
  async #deliver(hint: Hint, queue: TargetQueue, left: Leftovers): Promise<void> {
    const { selfId, canTake, ringEpoch } = this.#options
    if (this.#regions.isTakenAlong(hint)) return void left.stranded++
    const epoch = ringEpoch()
    if (this.#options.generations.isDropped(hint.key.bucket)) {
      return void this.#delete(hint, { how: 'drop', reliesOnOwnRow: false, epoch }, queue)
    }
    const route = this.#route(hint)
    if (route.kind === 'wait') {
      if (route.overdue) left.overdue++
      if (!route.isForTarget) left.stranded++
      else if (canTake(hint.target, 'delete')) left.refused++
      return
    }
    const reliesOnOwnRow = hint.target === selfId || !route.to.includes(hint.target)
    const acknowledged: string[] = []
    const remove = (one: Hint, how: Departure, isBarrier: boolean) =>
      void this.#delete(one, { how, reliesOnOwnRow: isBarrier, epoch }, queue)
    if (route.isEnough(acknowledged)) return remove(hint, route.kind, reliesOnOwnRow)
    const onVerdict = (to: string, verdict: DeliveryVerdict) => {
      const isRouted = route.to.includes(to)
      if (isRouted && verdict === 'refused') left.refused++
      if (isRouted && verdict !== 'acknowledged' && to !== hint.target && route.kind === 'deliver')
        left.stranded++
      // In another ring epoch, the receivers may no longer be replicas.
      if (verdict !== 'acknowledged' || this.#closed || epoch !== ringEpoch()) return
      if (!isRouted) return remove({ ...hint, target: to }, 'deliver', false)
      if (route.isEnough(acknowledged)) return
      acknowledged.push(to)
      if (route.isEnough(acknowledged)) remove(hint, route.kind, reliesOnOwnRow)
    }
    await this.#sendToAll(hint, route.to, queue, onVerdict)
  }

  /**
   * Decides where a hint goes. If a membership change waits for the hint and too few other replicas can take it, it
   * also goes to replicas with full disks.
   */
  #route({ target, key, versions, storedMs }: Hint): HintRoute {
    const { selfId, replicasOf, isMajority, canTake, clock, maxAgeMs, isHeldHere } = this.#options
    const replicas = replicasOf(key)
    const isStranded = this.#options.isLeaving() && this.#options.isUp(target)
    const isExpired = isStranded || hintAgeMs(storedMs, clock.now()) >= maxAgeMs
    const routeAs = (kind: WriteKind) =>
      routeHint({
        target,
        selfId,
        replicas,
        isMajority: (ids) => isMajority(key, ids),
        canTake: (id) => canTake(id, kind),
        isExpired,
        isHeldHere: () => isHeldHere(key, versions)
      })
    const route = routeAs(kindOfObject(versions))
    const isAwaited = isStranded || !replicas.includes(target)
    return route.kind === 'wait' && isAwaited ? routeAs('move') : route
  }

  /**
   * A backoff holds a hint back only before its first receiver has it. Otherwise a replica that refuses every hint would
   * keep them all from the replicas after it, which may be a majority.
   */
  async #sendToAll(hint: Hint, to: readonly string[], queue: TargetQueue, done: OnVerdict) {
    let hasBegun = false
    for (const group of this.#regions.group(to)) {
      const isHalted = (): boolean => (hasBegun ? this.#closed : this.#isHalted(queue))
      if (!(await this.#send(hint, group, queue, done, isHalted))) return
      hasBegun = true
    }
  }

  /** Resolves with whether the hint is on its way to one node, or to several in one other region. */
  async #send(
    hint: Hint,
    group: readonly string[],
    queue: TargetQueue,
    done: OnVerdict,
    isHalted: () => boolean
  ): Promise<boolean> {
    const { budget, clock, random, send } = this.#options
    const { failures } = this.#counters
    const { window } = queue
    const { companions, release } = this.#regions.claim(hint, group)
    await this.#until(queue, () => window.hasRoom)
    await budget.take(hint.bytes, group[0] ?? hint.target)
    if (isHalted()) {
      release()
      return false
    }
    window.onSend(hint.bytes)
    let outstanding = group.length + companions.length
    let worst: DeliveryVerdict = 'acknowledged'
    send(
      [...group, ...companions],
      hint.key,
      hint.versions,
      window.bytesInFlight,
      (to, { verdict, reason }) => {
        // A companion's failure concerns the queue of that target.
        if (verdict !== 'acknowledged' && group.includes(to)) {
          failures.set(reason, (failures.get(reason) ?? 0) + 1)
          if (worst !== 'backpressure') worst = verdict
        }
        done(to, verdict)
        if (--outstanding > 0) return
        release()
        // A hint that fails alone may be the cause, so the next pass resumes after it.
        if (worst === 'backpressure' && window.wasAlone) {
          queue.from = rowAfter(hintRowKey(hint.target, hint.key))
        }
        window.onResponse(worst, hint.bytes, clock.monotonic(), random)
        queue.wake()
      }
    )
    return true
  }

  async #delete({ target, key, objectHash }: Hint, deletion: Deletion, queue: TargetQueue) {
    const { hints, onRangeMissed, partitionOf, ringEpoch, log } = this.#options
    const { how, reliesOnOwnRow, epoch } = deletion
    // Mark first: a crash in between then costs an extra repair instead of a missing one.
    if (how === 'handOver') onRangeMissed(partitionOf(key), target)
    queue.deleting++
    try {
      await hints.withHints([target], key, () => {
        if (epoch !== ringEpoch()) return
        if (hints.deleteIfUnchanged(target, key, objectHash, reliesOnOwnRow) !== 'deleted') return
        if (how !== 'drop') this.#counters[how === 'deliver' ? 'delivered' : 'expired']++
        this.doneByTarget.set(target, (this.doneByTarget.get(target) ?? 0) + 1)
      })
    } catch (error) {
      log.debug({ target, error }, 'could not delete a delivered hint; it will be sent again')
    }
    queue.deleting--
    queue.wake()
  }

  #drain(queue: TargetQueue): Promise<void> {
    return this.#until(queue, () => queue.window.inFlight === 0 && queue.deleting === 0)
  }

  async #until(queue: TargetQueue, condition: () => boolean): Promise<void> {
    while (!this.#closed && !condition()) {
      await new Promise<void>((resolve) => {
        queue.wake = resolve
      })
    }
  }
}

interface HintFacts {
  readonly target: string
  readonly selfId: string
  /** The replicas of the key in all layouts in force. */
  readonly replicas: readonly string[]
  /** Whether these nodes are a majority in each of those layouts. */
  readonly isMajority: (ids: readonly string[]) => boolean
  readonly canTake: (id: string) => boolean
  readonly isExpired: boolean
  /** Whether this node's own row already covers the hint. */
  readonly isHeldHere: () => boolean
}

type HintRoute =
  /** The hint goes to its target or, if the target is no longer a replica, to the current replicas. */
  | ({ readonly kind: 'deliver' } & HintReceivers)
  /** The hint has expired. The other replicas get it, and anti-entropy repairs the target. */
  | ({ readonly kind: 'handOver' } & HintReceivers)
  /**
   * Too few nodes can take the hint. `overdue` means that it has expired, and `isForTarget` that its target is a
   * replica.
   */
  | { readonly kind: 'wait'; readonly overdue: boolean; readonly isForTarget: boolean }

interface HintReceivers {
  readonly to: readonly string[]
  /** Whether the hint may be deleted once these receivers have it on disk. */
  readonly isEnough: (acknowledged: readonly string[]) => boolean
}

/**
 * Decides where a hint goes. A hint is deleted only after its target or a majority of the replicas has it. One other
 * replica is not enough: it may already hold the only other copy of an acknowledged write, and one lost disk would then
 * lose that write.
 */
export function routeHint(facts: HintFacts): HintRoute {
  const { target, selfId, replicas, isMajority, canTake, isExpired, isHeldHere } = facts
  const isForTarget = replicas.includes(target)
  if (isForTarget && canTake(target)) {
    return { kind: 'deliver', to: [target], isEnough: (ids) => ids.includes(target) }
  }
  if (isForTarget && !isExpired) return { kind: 'wait', overdue: false, isForTarget }
  const able = replicas.filter(canTake)
  if (able.length === 0 || !isMajority(able))
    return { kind: 'wait', overdue: isExpired, isForTarget }
  const isHere = able.includes(selfId) && isHeldHere()
  return {
    kind: isForTarget ? 'handOver' : 'deliver',
    to: isHere ? able.filter((id) => id !== selfId) : able,
    isEnough: (ids) => isMajority(isHere ? [selfId, ...ids] : ids)
  }
}

/** Returns the age of a hint. It is never negative, even if the wall clock was set back. */
export function hintAgeMs(storedMs: number, nowMs: number): number {
  return Math.max(0, nowMs - storedMs)
}
