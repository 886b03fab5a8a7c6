import type { LifeReport, Violation } from '../life.ts'
import { drawParameters } from '../life-parameters.ts'
import { LifePool, type LifeTask } from '../runner/pool.ts'
import { type Mutant, mutatedFiles } from './mutant.ts'

export interface Hunt {
  /** The violation that killed the mutant, or null if it survived. */
  readonly kill: Violation | null
  readonly lives: number
  /** Why the lives that failed did not count as a kill. */
  readonly ignored: readonly string[]
}

/** Runs lives on mutants, and the same lives on the unmutated program. */
export class MutantHunter {
  readonly #unmutated: LifePool
  /** Many mutants die in the same life, so each unmutated life runs only once. */
  readonly #controls = new Map<string, Promise<LifeReport>>()

  constructor(workers: number) {
    this.#unmutated = new LifePool({ workers })
  }

  /**
   * Runs lives from seed 1 until one kills the mutant. A life kills it if it violates an invariant in `caughtBy`, and
   * passes on the unmutated program. Throws if the mutant cannot be applied or loaded.
   */
  async hunt(mutant: Mutant, livesMax: number): Promise<Hunt> {
    const pool = new LifePool({ workers: 1, replacedFiles: mutatedFiles(mutant) })
    const ignored = new Set<string>()
    const { script } = mutant
    const lives = script === undefined ? livesMax : 1
    try {
      for (let seed = 1; seed <= lives; seed++) {
        // The rules of a clone have scripts, and a clone would take the place of the fill that another mutant needs.
        const override = { ...mutant.situation?.(drawParameters(seed)), cloneProbability: 0 }
        const task = { seed, script, override }
        const { violations } = await pool.run({ ...task, endsAt: mutant.caughtBy })
        const kill = violations.find(({ invariant }) => mutant.caughtBy.includes(invariant))
        if (kill === undefined) for (const { invariant } of violations) ignored.add(invariant)
        else if (await this.#passes(task)) return { kill, lives: seed, ignored: [...ignored] }
        else ignored.add(`seed ${seed} also fails without the mutant`)
      }
      return { kill: null, lives, ignored: [...ignored] }
    } finally {
      await pool.close()
    }
  }

  close(): Promise<void> {
    return this.#unmutated.close()
  }

  async #passes(task: LifeTask): Promise<boolean> {
    const id = JSON.stringify(task)
    const control = this.#controls.get(id) ?? this.#unmutated.run(task)
    this.#controls.set(id, control)
    return (await control).violations.length === 0
  }
}
