import { ballotRows } from '../../../storage/rows/ballot-store.ts'
import type { FaultInjector } from '../faults/fault-injector.ts'
import type { LossyFault } from '../life-parameters.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { CommandHistory } from './command-history.ts'

/** The lives in which single rows of the victim go wrong. */
export const faultsOfRows: readonly LossyFault[] = ['forget', 'rot', 'flip', 'salvage']

const strikesPerCommand = 0.15
const ballotStrikesPerCommand = 0.003

/** Lets the victim's row of a consistent key vanish or revert just before a command needs it, and its ballot rows too. */
export class RowFaults {
  readonly #faults: FaultInjector
  readonly #random: SeededRandom
  /** The earlier contents of each row. Some of them are values whose tombstones have been collected. */
  readonly #earlier = new Map<string, Set<Buffer>>()

  constructor(faults: FaultInjector, random: SeededRandom) {
    this.#faults = faults
    this.#random = random
  }

  beforeCommand(history: CommandHistory): void {
    const { disk, node } = this.#faults.victim
    const { id } = history.key
    const [bytes, earlier] = [disk.peek(id), this.#earlier.get(id) ?? new Set<Buffer>()]
    if (bytes !== undefined) this.#earlier.set(id, earlier.add(bytes))
    if (earlier.size > 0 && this.#random.chance(strikesPerCommand)) {
      // It takes two other replicas to outvote a value that returns after a collection.
      const mayRevert = node?.cluster.ring.inForce.every(
        ({ replicas }) => Number(replicas[history.partition]?.length) >= 3
      )
      const reverts = mayRevert && (bytes === undefined || this.#random.chance(0.5))
      this.#faults.noteTampering(`the row of ${history.name} ${reverts ? 'reverts' : 'vanishes'}`)
      disk.corrupt(id, reverts ? 'old' : 'forget', this.#random.pick([...earlier]))
      // A key filter that was built after the collection would hide the row.
      if (reverts && bytes === undefined) node?.trees.filters.discard(history.partition)
    }
    if (this.#random.chance(ballotStrikesPerCommand) && this.#faults.hasStarted)
      this.#strikeBallots()
  }

  /** A node reads these rows only when it starts. */
  #strikeBallots(): void {
    const { victim } = this.#faults
    this.#faults.crashVictim()
    this.#faults.noteTampering('ballot rows and start counters vanish or revert')
    for (const id of victim.disk.rowsOf(ballotRows.from.toString('latin1')))
      if (this.#random.chance(0.5)) victim.disk.corrupt(id, this.#random.pick(['forget', 'old']))
  }
}
