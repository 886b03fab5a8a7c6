import type { Operation } from '../../simulator/consistent/linearizability.ts'
import type { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { type Disk, emptyDisk, isLater, type Key, keys } from './disk.ts'
import { damageRow, mayFail, revertRow } from './faults.ts'
import { announceLayout } from './membership.ts'
import type { Node } from './node.ts'
import { submit } from './proposer.ts'
import { leaseTicks } from './round.ts'
import type { Rules } from './rules.ts'
import { choresOf, troublesOf, whyNotHealed } from './upkeep.ts'
import { phaseOf, World } from './world.ts'

/** The faults of each kind of life, beside cuts and messages that are lost, late or repeated. */
export const kinds = {
  network: [],
  crashes: ['crashes'],
  disks: ['crashes', 'disks'],
  rows: ['crashes', 'rows'],
  changes: ['crashes', 'disks', 'changes'],
  all: ['crashes', 'disks', 'rows', 'changes']
} as const
export type Kind = keyof typeof kinds

type Action = () => void

const steps = 60
const commands = [
  'get',
  'get',
  'get',
  'append',
  'put',
  'swap',
  'lease',
  'delete',
  'delete'
] as const
const heldKinds = [
  'accept',
  'accept answer',
  'read answer',
  'confirm answer',
  'session',
  'session answer',
  'watermark'
] as const

/** Runs random faults, commands and background work, and then heals. One life in three has five replicas. */
export function life(seed: number, kind: Kind, rules: Rules) {
  const world = new World(seed, rules, seed % 3 === 0 ? 5 : 3)
  new RandomSchedule(world, kind).run()
  const activity = { ...world.activity }
  const obstacle = whyNotHealed(world)
  return { activity, troubles: troublesOf(world).concat(obstacle ?? []) }
}

/** Each life draws its own mix of actions and its own pace. */
class RandomSchedule {
  readonly #world: World
  readonly #random: SeededRandom
  readonly #chores: ReturnType<typeof choresOf>
  readonly #commands: readonly Operation['kind'][]
  readonly #menu: readonly Action[]
  readonly #haste: number
  readonly #minority: number
  readonly #snapshots = new Map<Node, Disk>()
  #proposer: Node
  #shareOfK = 0.8

  constructor(world: World, kind: Kind) {
    const { random } = world
    const upTo = (most: number) => random.fraction() ** 2 * most
    this.#world = world
    this.#random = random
    this.#chores = choresOf(world, upTo(0.3))
    this.#commands = [...commands.filter(() => random.chance(0.7)), 'get', 'append']
    this.#haste = upTo(0.7)
    this.#minority = world.replicas().length >> 1
    this.#proposer = random.pick(world.replicas())
    world.network = { ...world.network, lost: upTo(0.08), late: upTo(0.08), repeated: upTo(0.08) }
    const faults = {
      crashes: [this.#crash],
      disks: [
        this.#takeSnapshots,
        this.#atWorstTime(this.#replaceDisk),
        this.#atWorstTime(this.#damage)
      ],
      rows: [this.#takeSnapshots, this.#atWorstTime(this.#revert), this.#chores.scrub],
      changes: [this.#changeMembers]
    }
    const { repair, settle, report } = this.#chores
    const optional: Action[] = [
      this.#command,
      this.#partialWrite,
      this.#hold,
      this.#leap,
      () => world.release(),
      repair,
      settle,
      report,
      this.#wholeCycle,
      ...kinds[kind].flatMap((name) => faults[name])
    ]
    const chosen = optional.flatMap((one) => Array<Action>(random.pick([0, 1, 1, 3])).fill(one))
    this.#menu = [...chosen, this.#command, this.#command, this.#command, this.#cut, this.#cut]
  }

  run(): void {
    const random = this.#random
    const [eagerness, rivalry] = [random.between(0.3, 1), random.pick([0, 0.05, 0.2])]
    for (let step = 0; step < steps; step++) {
      if (random.chance(rivalry)) this.#rivalWrites()
      else random.pick(this.#menu)()
      for (const node of this.#living())
        if (!node.isUp && random.chance(0.3)) this.#world.start(node)
      if (random.chance(eagerness)) this.#chores.join()
      this.#pause()
    }
  }

  readonly #command = (kind = this.#random.pick(this.#commands), ticks = 0): void => {
    const [world, random] = [this.#world, this.#random]
    if (!this.#proposer.process.votes || random.chance(0.15))
      this.#proposer = random.pick(world.replicas())
    submit(world, this.#proposer, kind, this.#someKey())
    world.run(ticks)
  }

  /** Cuts some nodes off, and usually sends the next commands to the other side. */
  readonly #cut = (
    size = this.#random.pick([0, 0, this.#minority, this.#minority, 4]),
    ...apart: Node[]
  ): void => {
    const [world, random] = [this.#world, this.#random]
    while (apart.length < size) apart.push(random.pick(world.holders()))
    world.isCut = (from, to) => apart.includes(from) !== apart.includes(to)
    const others = world.replicas().filter((node) => !apart.includes(node))
    if (others.length > 0 && random.chance(0.7)) this.#proposer = random.pick(others)
  }

  readonly #leap = (): void => {
    for (const node of this.#world.nodes) node.leap = 0
    this.#proposer.leap = this.#random.pick([-1, 1]) * leaseTicks
  }

  readonly #hold = (): void => {
    const [node, held] = [this.#random.pick(this.#world.holders()), this.#random.pick(heldKinds)]
    this.#world.isHeld = (_from, to, kind) => to === node && kind === held
  }

  /** At most one other replica gets the `accept`. */
  readonly #partialWrite = (): void => {
    const world = this.#world
    const [{ isCut }, lucky] = [world, this.#random.pick(world.nodes)]
    world.isCut = (from, to, kind) => isCut(from, to) || (kind === 'accept' && to !== lucky)
    this.#command(this.#random.pick(['append', 'delete'] as const), 12)
    world.isCut = isCut
  }

  /** Two proposers write `k` without seeing each other. Then only background work and faults touch it, until it is read. */
  #rivalWrites(): void {
    const [world, random, chores] = [this.#world, this.#random, this.#chores]
    this.#shareOfK = 1
    this.#cut(0)
    this.#command('put', 8)
    this.#partialWrite()
    const first = this.#proposer
    if (random.chance(0.5)) chores.report()
    this.#cut(1, first)
    if (random.chance(0.6)) this.#partialWrite()
    else this.#command('delete', 8)
    const second = this.#proposer
    this.#shareOfK = 0
    for (let left = 2 + random.int(6); left > 0; left--) {
      this.#cut(0, ...(random.chance(0.5) ? [second] : []))
      random.pick([
        random.pick(this.#menu),
        this.#command,
        chores.repair,
        chores.settle,
        this.#collect
      ])()
      chores.join()
      this.#pause()
    }
    this.#shareOfK = 1
    for (const apart of [second, random.pick(world.holders()), first]) {
      this.#cut(this.#minority, apart)
      this.#command('get', 12)
      world.release()
    }
    this.#shareOfK = 0.8
  }

  readonly #wholeCycle = (): void => {
    this.#cut(0)
    this.#inTurn(this.#chores.join, this.#chores.settle, this.#chores.report, this.#collect)
  }

  readonly #collect = (): void => {
    const { beginProofs, prove, collect } = this.#chores
    this.#inTurn(beginProofs, prove, prove, collect)
  }

  /** Usually lets the fault strike after a write that some replicas have missed, and then cuts the network elsewhere. */
  #atWorstTime(fault: Action): Action {
    return () => {
      if (this.#random.chance(0.4)) return fault()
      this.#cut(this.#minority)
      this.#command('append', this.#random.between(0, 8))
      fault()
      this.#cut()
      for (let i = 0; i < 2; i++) {
        this.#chores.join()
        this.#world.run(this.#random.between(0, 20))
      }
      this.#command('get')
    }
  }

  readonly #crash = (): void => {
    for (const node of this.#random.chance(0.15) ? this.#living() : [this.#someHolder()]) {
      if (this.#random.chance(0.3)) node.crash()
      else this.#world.start(node)
    }
  }

  readonly #takeSnapshots = (): void => {
    for (const node of this.#world.holders()) {
      const isIntact = node.fault === 'none' && node.disk.state === 'sound'
      if (isIntact && this.#random.chance(0.5)) this.#snapshots.set(node, node.snapshot())
    }
  }

  readonly #replaceDisk = (): void => {
    const node = this.#someHolder()
    const snapshot = this.#snapshots.get(node) ?? emptyDisk
    const salvaged = { ...emptyDisk, rows: snapshot.rows }
    const copied: Disk = { ...snapshot, state: 'copy', lowBound: 0 }
    const disk = this.#random.pick([snapshot, snapshot, copied, salvaged, emptyDisk])
    if (mayFail(this.#world, node, disk.state !== 'unsound')) this.#world.start(node, disk)
  }

  readonly #damage = (): void => {
    const node = this.#someHolder()
    if (node.fault === 'none' && mayFail(this.#world, node, false))
      damageRow(this.#world, node, this.#random.pick(keys))
  }

  readonly #revert = (): void => {
    const [node, key] = [this.#someHolder(), this.#someKey()]
    const held = node.disk.rows[key]
    const earlier = this.#random.pick([null, this.#snapshots.get(node)?.rows[key] ?? null])
    const goesBack = held === null ? earlier !== null : isLater(held, earlier)
    if (goesBack && node.process.votes && mayFail(this.#world, node, true))
      revertRow(this.#world, node, key, earlier)
  }

  /** Announces a random layout, sometimes after a replica has died for good. */
  readonly #changeMembers = (): void => {
    const [world, random] = [this.#world, this.#random]
    const [node, replica] = [random.pick(this.#living()), this.#someHolder()]
    const { length } = world.replicas()
    if (phaseOf(world.epoch) !== 'settled' || !node.isUp || node.disk.epoch !== world.epoch)
      return this.#atWorstTime(this.#chores.join)()
    const mayDie = replica !== node && this.#living().length > length + 1
    if (mayDie && random.chance(0.15) && mayFail(world, replica, true)) {
      replica.crash()
      replica.isGone = true
      replica.fault = 'disk'
    }
    announceLayout(world, node, random.shuffled(this.#living()).slice(0, length))
  }

  #inTurn(...actions: readonly Action[]): void {
    for (const action of actions) {
      action()
      this.#world.run(2)
    }
  }

  #pause(): void {
    this.#world.run(this.#random.chance(this.#haste) ? this.#random.between(0, 2) : 8)
  }

  #someKey(): Key {
    return this.#random.chance(this.#shareOfK) ? 'k' : 'l'
  }

  #someHolder(): Node {
    return this.#random.pick(this.#living(this.#world.holders()))
  }

  #living(nodes = this.#world.nodes): Node[] {
    return nodes.filter(({ isGone }) => !isGone)
  }
}
