import type { FactOffer } from '../../../repair/anti-entropy/session-ports.ts'
import { WatermarkFacts } from '../../../repair/tombstones/watermark-facts.ts'
import { counterOf, type WatermarkVector } from '../../../repair/tombstones/watermark-vector.ts'
import { Watermarks } from '../../../repair/tombstones/watermarks.ts'
import { standingsOf } from '../../repair/open-replica.ts'
import { type SeededRandom, seededRandom } from '../../support/seeded-random.ts'

/** The rules of a chain of proofs. Each can be dropped, to show what it prevents. */
export const chainRules = {
  /** A node makes its statement before the snapshot that the session compares. */
  statementBeforeSnapshot: true,
  /** A node that may have lost rows in a crash makes no statement. */
  silentUntilConfirmed: true,
  /** A node that finds damage forgets what it had gathered. */
  damageVoidsChain: true
}

type Rules = typeof chainRules

const incarnation = 'incarn.1'
const partitions = [0]
const layouts = [
  ['a1', 'a2', 'b1', 'b2'],
  ['a1', 'a2', 'a3', 'b1'],
  ['a1', 'a2', 'a3', 'b1', 'c1', 'c2']
]
const regionOf = (id: string) => id.slice(0, 1)
const isLinked = (a: string, b: string) =>
  regionOf(a) === regionOf(b) || (a.endsWith('1') && b.endsWith('1'))
const counterIn = (vector: WatermarkVector) => counterOf(vector, incarnation)

/** A replica of one partition. Its rows are the counters of the writes that it holds; the watermarks are the real ones. */
class Replica {
  readonly id: string
  readonly watermarks: Watermarks
  readonly facts: WatermarkFacts
  readonly rows = new Set<number>()
  readonly everHeld = new Set<number>()
  isConfirmed = true

  constructor(id: string, ids: readonly string[], rules: Rules) {
    this.id = id
    this.watermarks = new Watermarks({
      isChanging: () => false,
      isRingUnknown: () => false,
      selfId: id,
      partitions: 1,
      replicasOf: () => ids,
      countedRegionOf: regionOf,
      onChange: () => {},
      onInSync() {},
      flush() {}
    })
    const isConfirmed = () => this.isConfirmed || !rules.silentUntilConfirmed
    this.facts = new WatermarkFacts(this.watermarks, standingsOf(this.watermarks, isConfirmed))
  }

  take(writes: Iterable<number>): void {
    for (const write of writes) for (const set of [this.rows, this.everHeld]) set.add(write)
  }
}

/** One partition in several regions, with overlapping sessions and one node that loses its rows. */
class RegionLife {
  readonly #random: SeededRandom
  readonly #rules: Rules
  readonly #replicas: readonly Replica[]
  /** The ends of the running sessions, by pair. */
  readonly #running = new Map<string, () => void>()
  #writes = 0

  constructor(seed: number, rules: Rules) {
    this.#random = seededRandom(seed)
    this.#rules = rules
    const ids = this.#pick(layouts)
    this.#replicas = ids.map((id) => new Replica(id, ids, rules))
  }

  /** Returns what went wrong, or null. */
  run(): string | null {
    const steps = 25 * this.#replicas.length
    const lossAt = this.#random.below(steps)
    for (let step = 0; step < steps; step++) {
      if (step === lossAt) this.#lose(this.#pick(this.#replicas))
      const event = this.#random.below(20)
      const [a, b] = [this.#pick(this.#replicas), this.#pick(this.#replicas)]
      if (event === 0) this.#write()
      else if (event === 1 || (event < 14 && isLinked(a.id, b.id))) this.#begin(a, b)
      else if (this.#running.size > 0) this.#pick([...this.#running.values()])()
      const problem = this.#check()
      if (problem !== null) return problem
    }
    return this.#heal()
  }

  get #table() {
    return new Map([[incarnation, { member: 'a1', upTo: this.#writes, lower: new Map() }]])
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random.fraction() * items.length)] as T
  }

  /** A write reaches two replicas of the first region, and one of them reports it. */
  #write(): void {
    const upTo = ++this.#writes
    const near = this.#replicas.filter(({ id }) => regionOf(id) === 'a')
    const skipped = near.length > 2 ? this.#pick(near) : null
    const holders = near.filter((replica) => replica !== skipped)
    for (const holder of holders) holder.take([upTo])
    this.#pick(holders).watermarks.reports.learn(this.#table)
  }

  /** A crash loses rows unnoticed. Damage is noticed. */
  #lose(replica: Replica): void {
    for (const pair of this.#running.keys())
      if (pair.includes(replica.id)) this.#running.delete(pair)
    replica.rows.clear()
    if (this.#random.below(2) === 0) replica.isConfirmed = false
    else if (this.#rules.damageVoidsChain) replica.watermarks.markDamaged(0)
  }

  #begin(a: Replica, b: Replica): void {
    const pair = [a.id, b.id].sort().join()
    if (a === b || this.#running.has(pair)) return
    const offer = () =>
      [a.facts.offers(partitions, b.id), b.facts.offers(partitions, a.id)] as const
    const early = offer()
    const table = early[0][0]?.name ?? ''
    const snapshot = [...a.rows, ...b.rows]
    this.#running.set(pair, () => {
      this.#running.delete(pair)
      const [ofA, ofB] = this.#rules.statementBeforeSnapshot ? early : offer()
      const close = (self: Replica, peer: Replica, offers: readonly FactOffer[]) => {
        self.take(snapshot)
        for (const one of [...offers, ...(self === b ? early[0].slice(0, 1) : [])]) {
          const content = peer.facts.fact(one.kind, one.name)
          if (content !== null) self.facts.learn(one, content)
        }
        const proof = { peer: peer.id, isOneWay: false, partitions, table }
        self.facts.prepareProof(proof)
        self.facts.noteProof({ ...proof, watermarks: offers })
      }
      close(b, a, ofA)
      close(a, b, ofB)
    })
  }

  #check(): string | null {
    const watermark = Math.max(
      ...this.#replicas.map(({ watermarks }) => counterIn(watermarks.vector(0)))
    )
    for (const { id, everHeld, watermarks } of this.#replicas) {
      const floor = watermarks.doubt(0) ?? watermarks.floor(0)
      for (let write = 1; write <= counterIn(floor); write++) {
        if (!everHeld.has(write)) return `${id} vouches for write ${write}, which never reached it`
      }
      if (counterIn(floor) < watermark) return `${id} would take its disk for an old copy`
    }
    return null
  }

  /** The node that lost rows compares with all others. From then on, only one pair of nodes links two regions. */
  #heal(): string | null {
    const session = (a: Replica, b: Replica) => {
      this.#begin(a, b)
      for (const end of [...this.#running.values()]) end()
    }
    this.#running.clear()
    this.#write()
    for (const { watermarks } of this.#replicas) watermarks.reports.learn(this.#table)
    for (const replica of this.#replicas) {
      if (replica.isConfirmed && replica.watermarks.doubt(0) === null) continue
      for (const other of this.#replicas) session(other, replica)
      replica.isConfirmed = true
    }
    for (let round = 0; round < 6; round++) {
      for (const a of this.#replicas) {
        for (const b of this.#replicas) {
          if (a.id < b.id && isLinked(a.id, b.id)) session(a, b)
        }
      }
    }
    const lagging = this.#replicas.find(
      ({ watermarks }) => counterIn(watermarks.vector(0)) < this.#writes
    )
    return (
      this.#check() ??
      (lagging ? `the watermark of ${lagging.id} does not reach the reports` : null)
    )
  }
}

/** Runs one life of the chain of proofs, and returns what went wrong, or null. */
export function regionLife(seed: number, rules: Rules = chainRules): string | null {
  return new RegionLife(seed, rules).run()
}
