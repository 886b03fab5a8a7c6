import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import { type CausalContext, contextOfShown } from '../../../storage/versions/shortened-context.ts'
import {
  type ConflictMode,
  contextOf,
  latestTimeOf,
  type Versions
} from '../../../storage/versions/version.ts'
import { withoutContext } from '../../../storage/versions/write.ts'
import { writeOf } from '../../storage/open-store.ts'
import { type SeededRandom, seededRandom } from '../../support/seeded-random.ts'
import { type Rules, soundRules } from './mutants.ts'
import { entriesMax, type Generated, ReplicaNode } from './replica-node.ts'
import { type Knowledge, nothingKnown, TrueHistory, type Verdict } from './true-history.ts'

/** Faults in addition to pauses, clean restarts, and lost, late or repeated messages. */
interface Faults {
  /** One node or all nodes lose their unsynced writes. */
  readonly crash?: boolean
  /** The first replica loses its row without noticing. */
  readonly forget?: boolean
  /** The row of the first replica silently reverts to an older state. */
  readonly turnOld?: boolean
  /** A bit flips on the first replica's disk. */
  readonly damage?: boolean
  /** The last replica comes back with an old copy of its disk, taken while it ran. */
  readonly oldDisk?: boolean
  /** As `oldDisk`, with a copy taken after a clean stop. */
  readonly cleanOldDisk?: boolean
}

export interface LifeOptions {
  readonly mode?: ConflictMode
  readonly faults?: Faults
  readonly rules?: Rules
  readonly steps?: number
}

export interface Outcome extends Verdict {
  /** A life without acknowledged writes would prove nothing. */
  readonly writes: number
  readonly acknowledged: number
}

/**
 * Runs one key through random faults on three replicas and two fallbacks, heals the cluster, and checks the result
 * against the true history. The seed determines every message.
 */
export async function life(seed: number, options: LifeOptions = {}): Promise<Outcome> {
  const history = new TrueHistory(options.mode ?? 'siblings')
  const running = new Life(seededRandom(seed), history, options)
  await running.begin()
  try {
    for (let step = options.steps ?? 160; step > 0; step--) await running.step()
    await running.heal()
    running.judge()
  } catch (thrown) {
    // A node cannot read a row in which it has stored such a dot, so the life ends here.
    if (!isRepeatedDot(thrown)) throw thrown
    history.dotRepeated()
  }
  return { ...history.verdict, writes: history.writes, acknowledged: history.acknowledgedWrites }
}

const replicaCount = 3
const fallbackCount = 2
const contextsKept = 12
const largeValueBytes = 5000

interface Message {
  readonly to: ReplicaNode
  readonly object: Buffer
  readonly onConfirmed: () => void
}

class Life {
  readonly #random: SeededRandom
  readonly #history: TrueHistory
  readonly #mode: ConflictMode
  readonly #faults: Faults
  readonly #rules: Rules
  readonly #replicas: ReplicaNode[] = []
  readonly #fallbacks: ReplicaNode[] = []
  readonly #clockSkewMs = new Map<ReplicaNode, number>()
  readonly #inFlight: Message[] = []
  readonly #contexts: Knowledge[] = [nothingKnown]
  #nowMs = 1_000_000

  constructor(random: SeededRandom, history: TrueHistory, options: LifeOptions) {
    this.#random = random
    this.#history = history
    this.#mode = options.mode ?? 'siblings'
    this.#faults = options.faults ?? {}
    this.#rules = options.rules ?? soundRules
  }

  async begin(): Promise<void> {
    for (let index = 0; index < replicaCount + fallbackCount; index++) {
      const node = await ReplicaNode.open({
        mode: this.#mode,
        rules: this.#rules,
        random: this.#random,
        history: this.#history
      })
      if (index < replicaCount) this.#replicas.push(node)
      else this.#fallbacks.push(node)
      this.#clockSkewMs.set(node, this.#random.below(60))
    }
  }

  async step(): Promise<void> {
    this.#nowMs += this.#random.below(12) - 2
    const dice = this.#random.below(100)
    if (dice < 22) this.#write()
    else if (dice < 34) this.#read()
    else if (dice < 48) this.#deliverLate()
    // An idle step. Its draw keeps the lives of the seeds that tests name.
    else if (dice < 54) this.#any(this.#nodes)
    else if (dice < 64) await this.#suffer(dice)
    else if (dice < 69) this.#any(this.#nodes).up = this.#random.below(3) > 0
    else if (dice < 80) this.#handOff(this.#any(this.#fallbacks), this.#any(this.#replicas))
    else this.#shipDifferences(this.#any(this.#replicas), this.#any(this.#replicas))
    for (const node of this.#nodes) if (this.#random.below(3) === 0) await node.settle()
  }

  /** Ends the faults, delivers all messages and repairs every pair of replicas. */
  async heal(): Promise<void> {
    for (const node of this.#nodes) node.up = true
    for (const fallback of this.#fallbacks) {
      for (const replica of this.#replicas) this.#handOff(fallback, replica)
    }
    for (const message of this.#inFlight) this.#deliver(message)
    for (let round = 0; round < 2; round++) {
      for (const a of this.#replicas) for (const b of this.#replicas) this.#shipDifferences(a, b)
      for (const node of this.#nodes) await node.settle()
    }
    // Only data that survives a restart counts.
    for (const replica of this.#replicas) await replica.restart()
  }

  judge(): void {
    const objects = this.#replicas.map((replica) => encodeObject(replica.held(), 'whole'))
    if (new Set(objects.map((object) => object.toString('latin1'))).size > 1) {
      this.#history.replicasDiffer()
    }
    if (this.#keepsTwoCopies) this.#history.ended(this.#replicas.flatMap((node) => node.held()))
  }

  /** Whether one of any two durable copies survives the faults. */
  get #keepsTwoCopies(): boolean {
    const { forget, turnOld, damage, oldDisk, cleanOldDisk } = this.#faults
    const firstForgets = forget === true || turnOld === true || damage === true
    return !(firstForgets && (oldDisk === true || cleanOldDisk === true))
  }

  get #nodes(): readonly ReplicaNode[] {
    return [...this.#replicas, ...this.#fallbacks]
  }

  #any<T>(choices: readonly T[]): T {
    const chosen = choices[this.#random.below(choices.length)]
    if (chosen === undefined) throw new Error('there is nothing to choose from')
    return chosen
  }

  /** A put or delete, blind or with a context, on a replica or a fallback. */
  #write(): void {
    const coordinator = this.#any(this.#random.below(5) === 0 ? this.#fallbacks : this.#replicas)
    if (!coordinator.up) return
    const known = this.#contextOfWriter()
    const generated = this.#generateDot(coordinator, known)
    if (generated === null) return
    const confirmed = new Set<ReplicaNode>()
    const quorum = 1 + this.#random.below(2)
    const confirm = (node: ReplicaNode) => () => {
      if (!this.#replicas.includes(node) || confirmed.has(node)) return
      confirmed.add(node)
      if (confirmed.size === quorum) this.#answer(generated, known)
      // A write on one node may be lost. The writer's next write must not lose other data then.
      if (confirmed.size === 2) this.#history.acknowledge(generated.id)
    }
    void generated.confirmed.then(confirm(coordinator))
    const object =
      this.#rules.replicate === 'merged'
        ? coordinator.message()
        : encodeObject([generated.version], 'whole')
    if (object === null) return
    for (const to of this.#replicas) {
      if (to !== coordinator) this.#send({ to, object, onConfirmed: confirm(to) })
    }
  }

  #contextOfWriter(): Knowledge {
    if (this.#random.below(3) === 0) return nothingKnown
    const latest = this.#contexts.at(-1)
    return this.#random.below(2) === 0 && latest !== undefined ? latest : this.#any(this.#contexts)
  }

  #generateDot(coordinator: ReplicaNode, known: Knowledge): Generated | null {
    const { context, headsOnly, timeMs, seen } = known
    const text = Buffer.from(`written at ${this.#nowMs}`)
    const large = Buffer.concat([text, Buffer.alloc(largeValueBytes)])
    const isDelete = this.#random.below(3) === 0
    const write = writeOf(isDelete ? null : this.#random.below(6) === 0 ? large : text, {
      contentType: 'text/plain',
      context,
      headsOnly: headsOnly && this.#rules.heads === 'completed',
      contextTimeMs: this.#rules.contextTime === 'kept' ? timeMs : 0,
      coversAllHeld: isDelete && this.#random.below(2) === 0
    })
    const nowMs = this.#nowMs + (this.#clockSkewMs.get(coordinator) ?? 0)
    return this.#unlessRepeated(() => {
      const generated = coordinator.coordinate(write, seen, nowMs)
      if (generated !== null) return generated
      const rule = isDelete ? 'refused' : this.#rules.headsOutOfReach
      // A fallback that fetched the heads would make the blind writes rare.
      if (rule === 'refused' || this.#replicas.includes(coordinator)) this.#fetch(coordinator)
      const completed = coordinator.coordinate(write, seen, nowMs)
      if (completed !== null || rule === 'refused') return completed
      return rule === 'blind'
        ? coordinator.coordinate(withoutContext(write), nothingKnown.seen, nowMs)
        : coordinator.coordinate({ ...write, contextExtent: 'whole' }, seen, nowMs)
    })
  }

  /** Reads the key from the reachable replicas, for a coordinator that lacks the writer's context. */
  #fetch(coordinator: ReplicaNode): void {
    for (const replica of this.#replicas) {
      const object = replica.up && replica !== coordinator ? replica.message() : null
      if (object !== null) this.#deliver({ to: coordinator, object, onConfirmed() {} })
    }
  }

  /** Acknowledges the write. The writer continues with the returned context. */
  #answer(generated: Generated, known: Knowledge): void {
    const timeMs = Math.max(generated.contextTimeMs, known.timeMs)
    this.#learn({ ...this.#contextAfter(generated), timeMs, seen: generated.seen })
  }

  #contextAfter({ context, headsOnly, version, versions }: Generated): CausalContext {
    if (this.#rules.answer === 'seen') return { context, headsOnly }
    const row = this.#rules.answer === 'row'
    const shown = row ? versions : [version]
    return { context: contextOf(shown), headsOnly: false }
  }

  /** A read of up to two replicas. */
  #read(): void {
    let shown: Versions = []
    for (let i = 0; i < 2; i++) {
      const replica = this.#any(this.#replicas)
      const held = replica.up ? replica.held() : []
      const merged = this.#unlessRepeated(() => merge(shown, held, this.#mode))
      if (merged === null) continue
      this.#history.merged(shown, held, merged)
      shown = merged
    }
    const seen = this.#history.seenIn(shown)
    this.#learn({ ...contextOfShown(shown, entriesMax), timeMs: latestTimeOf(shown), seen })
  }

  #learn(knowledge: Knowledge): void {
    this.#history.handedOut(knowledge)
    this.#contexts.push(knowledge)
    if (this.#contexts.length > contextsKept) this.#contexts.shift()
  }

  /** Delivers a message at once, late, both, or never. */
  #send(message: Message): void {
    if (this.#random.below(3) > 0 && message.to.up) this.#deliver(message)
    else if (this.#random.below(2) === 0) this.#inFlight.push(message)
    if (this.#random.below(12) === 0) this.#inFlight.push(message)
  }

  /** Delivers a delayed message, and sometimes keeps it to deliver it again. */
  #deliverLate(): void {
    if (this.#inFlight.length === 0) return
    const at = this.#random.below(this.#inFlight.length)
    const message = this.#inFlight[at]
    if (this.#random.below(4) > 0) this.#inFlight.splice(at, 1)
    if (message?.to.up === true) this.#deliver(message)
  }

  #deliver({ to, object, onConfirmed }: Message): void {
    const confirmed = this.#unlessRepeated(() => to.receive(object))
    if (confirmed !== null) void confirmed.then(() => this.#unlessRepeated(onConfirmed))
  }

  /** The fallback deletes its row once a replica has acknowledged it. */
  #handOff(fallback: ReplicaNode, replica: ReplicaNode): void {
    const object = fallback.up && replica.up ? fallback.message() : null
    if (object === null) return
    this.#deliver({ to: replica, object, onConfirmed: () => fallback.deleteRow(object) })
  }

  #shipDifferences(a: ReplicaNode, b: ReplicaNode): void {
    if (a === b || !a.up || !b.up) return
    const [ofA, ofB] = [a.message(), b.message()]
    if (ofA !== null) this.#deliver({ to: b, object: ofA, onConfirmed() {} })
    if (ofB !== null) this.#deliver({ to: a, object: ofB, onConfirmed() {} })
  }

  async #suffer(dice: number): Promise<void> {
    const { crash, forget, turnOld, damage, oldDisk, cleanOldDisk } = this.#faults
    const [first] = this.#replicas
    const last = this.#replicas.at(-1)
    if (first === undefined || last === undefined) return
    if (dice === 54 && crash === true) await this.#any(this.#nodes).crash()
    else if (dice === 55 && crash === true) for (const node of this.#nodes) await node.crash()
    else if (dice === 56 && forget === true) await first.forget()
    else if (dice === 57 && damage === true) await first.damage()
    else if (dice === 58 && oldDisk === true) last.copyDisk()
    else if (dice === 59 && oldDisk === true) await last.returnOldDisk()
    else if (dice === 60 && cleanOldDisk === true) await last.restart()
    else if (dice === 61 && cleanOldDisk === true) await last.returnCleanDisk()
    else if (dice === 62) await this.#any(this.#nodes).restart()
    else if (dice >= 58 && turnOld === true) await first.turnOld()
  }

  /** Records the error and returns null if `act` meets a repeated dot. */
  #unlessRepeated<T>(act: () => T): T | null {
    try {
      return act()
    } catch (thrown) {
      if (!isRepeatedDot(thrown)) throw thrown
      this.#history.dotRepeated()
      return null
    }
  }
}

/** Whether the error says that a dot has two payloads or is out of order. */
function isRepeatedDot(thrown: unknown): boolean {
  const isNoticed = thrown instanceof AnnealError || thrown instanceof DecodeError
  return isNoticed && /two different payloads|before its epoch/.test(thrown.message)
}
