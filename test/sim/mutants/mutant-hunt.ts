import type { Violation } from '../life.ts'
import { drawParameters } from '../life-parameters.ts'
import { LifePool } from '../runner/pool.ts'
import { createMutatedTree, type Mutant } from './mutant.ts'

export interface Hunt {
  /** The violation that killed the mutant, or null if it survived. */
  readonly kill: Violation | null
  readonly lives: number
  /** Why the lives that failed did not count as a kill. */
  readonly ignored: readonly string[]
}

/**
 * Runs lives from seed 1 until one kills the mutant. A life kills it if it violates an invariant in `caughtBy`, and
 * passes on the unmutated program. Throws if the mutant cannot be applied or loaded.
 */
export async function huntMutant(
  mutant: Mutant,
  options: { readonly livesMax: number; readonly unmutated: LifePool }
): Promise<Hunt> {
  const { livesMax, unmutated } = options
  const tree = createMutatedTree(mutant)
  const pool = new LifePool({ workers: 1, root: tree.root })
  const ignored = new Set<string>()
  try {
    for (let seed = 1; seed <= livesMax; seed++) {
      const task = { seed, override: mutant.situation?.(drawParameters(seed)) ?? {} }
      const { violations } = await pool.run(task)
      const kill = violations.find(({ invariant }) => mutant.caughtBy.includes(invariant))
      if (kill === undefined) {
        for (const { invariant } of violations) ignored.add(invariant)
        continue
      }
      const control = await unmutated.run(task)
      if (control.violations.length === 0) return { kill, lives: seed, ignored: [...ignored] }
      ignored.add(`seed ${seed} also fails without the mutant`)
    }
    return { kill: null, lives: livesMax, ignored: [...ignored] }
  } finally {
    await pool.close()
    tree.remove()
  }
}
