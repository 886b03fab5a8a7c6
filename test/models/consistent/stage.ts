import assert from 'node:assert/strict'
import type { Operation } from '../../simulator/consistent/linearizability.ts'
import { type Disk, isSource, type Key, type Row } from './disk.ts'
import { revertRow } from './faults.ts'
import { advanceChange } from './membership.ts'
import type { Node } from './node.ts'
import { settleBallots, submit } from './proposer.ts'
import type { Rules } from './rules.ts'
import { beginProofs, catchUp, collect, pairsOf, prove, repair, report } from './sessions.ts'
import { tryToVote } from './voting.ts'
import { type MessageKind, World } from './world.ts'

const stepTicks = 10

/** A cluster without background work, for scripts. Nodes are given by their letters, and each verb runs to its end. */
export class Stage {
  readonly world: World

  constructor(rules: Rules, replicas: number) {
    this.world = new World(1, rules, replicas)
    this.world.network.latency = 0.1
  }

  readonly node = (name: string): Node => {
    const node = this.world.nodes.find((one) => one.name === name)
    assert.ok(node)
    return node
  }

  readonly rowOn = (name: string) => this.node(name).disk.rows.k
  readonly join = (names: string) => this.each(names, tryToVote)
  readonly move = (names: string) => this.each(names, advanceChange)
  readonly report = (names: string) => this.each(names, report)

  each(names: string, act: (world: World, node: Node) => void): void {
    for (const name of names) {
      act(this.world, this.node(name))
      this.world.run(stepTicks)
    }
  }

  /** Sends a command without waiting for it. */
  send(name: string, kind: Operation['kind'], key: Key = 'k'): Operation {
    return submit(this.world, this.node(name), kind, key)
  }

  /** Runs a command on the first of these nodes, which reach only each other. Returns the revision, or null after a failure. */
  run(names: string, kind: Operation['kind'], key: Key = 'k', lost?: MessageKind): bigint | null {
    this.only(names, lost)
    for (let tries = 0; tries < 3; tries++) {
      const command = this.send(names.charAt(0), kind, key)
      this.world.run(stepTicks)
      if (typeof command.outcome === 'object') return command.outcome.revision
      if (command.outcome === 'unknown') break
    }
    return null
  }

  /** Like `run`, but only the proposer gets the version. */
  strand(names: string, kind: Operation['kind']): void {
    this.run(names, kind, 'k', 'accept')
  }

  only(names: string, lost?: MessageKind): void {
    const isInside = ({ name }: Node) => names.includes(name)
    this.world.isCut = (from, to, kind) =>
      !isInside(from) || !isInside(to) || (lost !== undefined && kind === lost)
  }

  /** Delays one kind of message from one node to another while `meanwhile` runs. */
  holding(route: string, held: MessageKind, meanwhile: () => void): void {
    this.world.isHeld = (from, to, kind) => from.name + to.name === route && kind === held
    meanwhile()
    this.world.release()
    this.world.run(stepTicks)
  }

  restart(names: string, disk?: Disk): void {
    for (const name of names) this.world.start(this.node(name), disk)
  }

  revert(name: string, row: Row): void {
    revertRow(this.world, this.node(name), 'k', row)
  }

  /** The proposer's memory is bounded, so it may forget at any time what it has chosen. */
  forget(name: string): void {
    this.node(name).process.term?.chosen.clear()
  }

  repair(from: string, to: string): void {
    this.each(from, (world, node) => repair(world, node, this.node(to)))
  }

  catchUp(names: string, source: string): void {
    this.each(names, (world, node) =>
      catchUp(world, node, this.node(source), ({ disk }) => isSource(disk))
    )
  }

  /** The first node sets its low bound, and the others adopt it. */
  settle(names: string): void {
    const proposer = names.charAt(0)
    this.each(proposer.repeat(2), settleBallots)
    this.catchUp(names.slice(1), proposer)
  }

  prove(pairs: readonly string[]): void {
    for (const [a = '', b = ''] of pairs)
      this.each(a, (world, node) => prove(world, node, this.node(b)))
  }

  /** All pairs try to prove the reports, and then these nodes collect. */
  collect(names: string): void {
    this.only('ABCDE')
    beginProofs(this.world)
    this.prove(pairsOf(this.world.replicas()).map(([a, b]) => a.name + b.name))
    this.each(names, collect)
  }

  expect(isTrue: boolean, what: string): void {
    if (!isTrue) this.world.troubles.push(`expected that ${what}`)
  }
}
