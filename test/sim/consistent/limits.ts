import type { Node } from '../../../server/node/node.ts'
import type { FaultInjector } from '../faults/fault-injector.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { CommandHistory } from './command-history.ts'

/** Excuses a consistent key once a fault strikes it that docs/internals/consistent.md lists as a limit. */
export class Limits {
  readonly #histories: readonly CommandHistory[]
  readonly #victim: SimNode
  /** The keys in whose partitions the victim has not voted since it lost data. */
  readonly #forgotten = new Set<CommandHistory>()
  /** The keys that have had the victim as their only replica. */
  readonly #unreplicated = new Set<CommandHistory>()

  constructor(histories: readonly CommandHistory[], { victim }: FaultInjector) {
    this.#histories = histories
    this.#victim = victim
    victim.disk.onReplaced = () => {
      for (const history of histories) {
        this.#forgotten.add(history)
        this.#noteLoss(history)
      }
    }
    victim.disk.onTampered = (rowId, isDetectable) => {
      const history = histories.find(({ key }) => rowId.startsWith(key.id.slice(1), 1))
      if (history === undefined) return
      history.note(`the row of ${victim.id} is this key's`)
      this.#noteLoss(history)
      // A missing large value is noticed, because its row refers to it.
      if (!isDetectable && rowId === history.key.id)
        history.excuse('a row has vanished or reverted with a valid checksum')
    }
  }

  /** Call it when a node has started. */
  watch(node: Node): void {
    if (node.id !== this.#victim.id) return
    this.#noteLayouts(node)
    node.cluster.onChange(() => this.#noteLayouts(node))
    const { ballots } = node.replica
    const beginVoting = ballots.beginVoting.bind(ballots)
    ballots.beginVoting = (partition) => {
      const mayBeOnTrust =
        ballots.rowOf(partition).disk === 'sound' && node.repair.ballots.catchUps.hasWaited
      for (const history of this.#histories.filter((one) => one.partition === partition)) {
        if (this.#forgotten.delete(history) && mayBeOnTrust)
          history.excuse('an unnoticed old copy votes')
      }
      beginVoting(partition)
    }
  }

  #noteLayouts({ id, cluster }: Node): void {
    if (cluster.id === null) return
    for (const history of this.#histories) {
      if (cluster.ring.inForce.some(({ replicas }) => replicas[history.partition]?.join() === id))
        this.#unreplicated.add(history)
    }
  }

  #noteLoss(history: CommandHistory): void {
    if (this.#unreplicated.has(history)) history.excuse('the only replica has lost data')
  }
}
