import { setTimeout as sleep } from 'node:timers/promises'
import { type CallOutcome, type Knowledge, lwwPrefix, type Oracle } from '../faults/oracle.ts'
import type { SeededRandom } from '../sim/world/seeded-random.ts'
import type { ServerProcess } from '../support/server-process.ts'

const clients = 6
const pauseMs = 30
const keys = 60
const lwwShare = 0.2

/**
 * Clients that read, write and delete through all nodes, with a current, an old or no causal context. They retry a
 * failed operation on a second node.
 */
export class UpgradeLoad {
  readonly #nodes: readonly ServerProcess[]
  readonly #oracle: Oracle
  readonly #random: SeededRandom
  readonly #memories = new Map<string, Knowledge>()
  readonly #running: Promise<unknown>
  #isOver = false
  retried = 0
  /** Operations that also failed on the second node. */
  readonly failed: string[] = []

  constructor(nodes: readonly ServerProcess[], oracle: Oracle, random: SeededRandom) {
    this.#nodes = nodes
    this.#oracle = oracle
    this.#random = random
    this.#running = Promise.all(Array.from({ length: clients }, () => this.#client()))
  }

  /** Resolves when all calls have finished. */
  async stop(): Promise<void> {
    this.#isOver = true
    await this.#running
  }

  async #client(): Promise<void> {
    while (!this.#isOver) {
      const first = this.#random.pick(this.#nodes)
      const second = this.#random.pick(this.#nodes.filter((node) => node !== first))
      const operation = this.#anyOperation()
      let outcome = await operation(first)
      if (outcome.kind === 'failed') {
        this.retried++
        const { status } = outcome
        outcome = await operation(second)
        if (outcome.kind === 'failed') {
          this.failed.push(`${first.id}: ${status}, then ${second.id}: ${outcome.status}`)
        }
      }
      await sleep(this.#random.between(0, 2 * pauseMs))
    }
  }

  #anyOperation(): (node: ServerProcess) => Promise<CallOutcome> {
    const oracle = this.#oracle
    const prefix = this.#random.chance(lwwShare) ? lwwPrefix : ''
    const history = oracle.historyOf(`${prefix}${this.#random.int(keys)}`)
    const known = this.#random.chance(0.8) ? (this.#memories.get(history.name) ?? null) : null
    const dice = this.#random.int(100)
    const isLarge = this.#random.chance(0.1)
    return async (node) => {
      const outcome = await (dice < 35
        ? oracle.read(node, history, 'quorum')
        : dice < 90 || known === null
          ? oracle.put(node, history, known, isLarge)
          : oracle.delete(node, history, known))
      // Sometimes the old context is kept, so that the next write creates a sibling.
      if (outcome.kind === 'answered' && dice % 4 !== 0) {
        this.#memories.set(history.name, outcome.knowledge)
      }
      return outcome
    }
  }
}
