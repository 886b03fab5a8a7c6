import assert from 'node:assert/strict'
import { AnnealError } from '../../../core/errors.ts'
import { targetOf } from '../../../ring/ring.ts'
import { SeededRandom } from '../world/seeded-random.ts'
import type { Script, Stage } from './stage.ts'

const steps = 40
const writes = ['put', 'append', 'append', 'delete', 'delete'] as const

/**
 * Draws a script from the verbs of the stage. Unlike a life, it strands versions all the time, and any minority of the disks
 * may be faulty at once. In one script of three, the disks are sound and the members change instead.
 */
export function randomScript(seed: number): Script {
  const replicas = seed % 3 === 0 ? 5 : 3
  const spares = seed % 3 === 1 ? 2 : 0
  const names = 'ABCDE'.slice(0, replicas + spares)
  return {
    replicas,
    spares,
    play: (s) => new RandomSchedule(s, names, spares > 0, new SeededRandom(seed)).play()
  }
}

class RandomSchedule {
  readonly #stage: Stage
  readonly #all: string
  readonly #hasSpares: boolean
  readonly #random: SeededRandom
  /** The replicas that have lost data, and have not voted since. */
  #faulty: string[] = []

  constructor(stage: Stage, all: string, hasSpares: boolean, random: SeededRandom) {
    this.#stage = stage
    this.#all = all
    this.#hasSpares = hasSpares
    this.#random = random
  }

  async play(): Promise<void> {
    const s = this.#stage
    for (let i = 0; i < steps; i++) await this.#step(this.#someMajority())
    s.connect(this.#all)
    await s.cluster.settled()
    await s.untilSettled()
    await s.run(this.#members('A')[0] ?? 'A', 'delete')
    const isGone = () => ![...this.#all].some(s.versionOn)
    for (let i = 0; i < 3 && !isGone(); i++) await s.repair(this.#all)
    assert.ok(isGone(), 'a deleted key leaves all disks')
  }

  async #step(names: string): Promise<unknown> {
    const [s, random] = [this.#stage, this.#random]
    const first = names.charAt(0)
    const dice = random.int(100)
    s.only(names)
    s.k.note(`-- among ${[...names].map(s.id).join(' ')}`)
    if (this.#hasSpares && random.chance(0.4)) return this.#changeMembers(names)
    if (dice < 20) return s.attempt(first, 'get')
    if (dice < 30) return s.attempt(first, 'get', s.l)
    if (dice < 40) return s.attempt(first, random.pick(writes))
    if (dice < 58) {
      s.only(names, 'accept')
      return s.attempt(first, random.pick(writes))
    }
    if (dice < 70) return this.#fault(first)
    const group = random.chance(0.6) ? this.#all : names
    s.k.note(`-- ${[...group].map(s.id).join(' ')} ${dice < 77 ? 'repair' : 'catch up'}`)
    if (dice < 77) return s.repair(group)
    s.connect(group)
    // The next step may interrupt the catch-ups at any point.
    return s.wait(10 ** random.between(2, 3.7))
  }

  /** Commits or cancels a change in some group of nodes, or lets the running one go on for a while. */
  async #changeMembers(names: string): Promise<void> {
    const [s, random] = [this.#stage, this.#random]
    const operator = names.charAt(0)
    const [members, wanted] = [
      new Set(this.#members(operator)),
      new Set([...this.#someMajority()].map(s.id))
    ]
    const steps = { join: [...wanted.difference(members)], leave: [...members.difference(wanted)] }
    const act = random.pick(['commit', 'cancel', 'wait'])
    s.k.note(`-- ${act} on ${s.id(operator)}`)
    const { membership } = s.node(operator)
    try {
      if (act === 'cancel') await s.cluster.sim.settle(membership.cancel())
      if (act === 'commit') {
        await s.cluster.sim.settle(membership.discard())
        await s.cluster.change(s.id(operator), steps)
      }
    } catch (thrown) {
      if (!(thrown instanceof AnnealError)) throw thrown
    }
    s.connect(random.chance(0.5) ? this.#all : this.#all.replace(operator, ''))
    await s.wait(random.between(100, 4000))
  }

  #members(name: string): string[] {
    return targetOf(this.#stage.node(name).cluster.ring).members.map(({ id }) => id)
  }

  async #fault(name: string): Promise<void> {
    const s = this.#stage
    this.#faulty = this.#faulty.filter((one) => !s.votes(one))
    const isMinority = 2 * new Set([...this.#faulty, name]).size < this.#all.length
    const fault =
      isMinority && !this.#hasSpares ? this.#random.pick(['crash', 'wipe', 'damage']) : 'crash'
    s.k.note(`-- ${fault} of ${s.id(name)}`)
    if (fault !== 'crash') this.#faulty.push(name)
    s.only(this.#all)
    if (fault === 'damage') await s.damage(name)
    else await s.restart(name, fault === 'wipe' ? new Map() : undefined)
  }

  #someMajority(): string {
    const names = new Set<string>()
    while (2 * names.size < this.#all.length) names.add(this.#random.pick([...this.#all]))
    return [...names].join('')
  }
}
