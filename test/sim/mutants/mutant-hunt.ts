import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { LifeReport } from '../life.ts'
import { drawParameters } from '../life-parameters.ts'
import { LifePool } from '../runner/pool.ts'
import { createMutatedTree, type Mutant } from './mutant.ts'

export interface Hunt {
  /** The number of lives needed to kill the mutant, or null if it survived. */
  readonly lives: number | null
  /** The life that killed it, or null. */
  readonly report: LifeReport | null
  /** The test that killed it, or null. */
  readonly test: string | null
  readonly seconds: number
}

/** Runs lives from seed 1 until one kills the mutant. Throws if the mutant cannot be applied or loaded. */
export async function huntMutant(
  mutant: Mutant,
  options: { readonly livesMax: number; readonly workers?: number }
): Promise<Hunt> {
  const { livesMax, ...poolOptions } = options
  const startedMs = performance.now()
  if (mutant.test !== undefined) return huntByTest(mutant, mutant.test, startedMs)
  const tree = createMutatedTree(mutant)
  const pool = new LifePool({ ...poolOptions, root: tree.root })
  let next = 1
  const failures: LifeReport[] = []
  const liveOn = async () => {
    // Lower seeds run to completion, so that the result does not depend on the number of threads.
    while (next <= livesMax && failures.length === 0) {
      const seed = next++
      const override = mutant.situation?.(drawParameters(seed)) ?? {}
      const { report } = await pool.run({ seed, override })
      if (report.violations.length > 0) failures.push(report)
    }
  }
  try {
    await Promise.all(Array.from({ length: pool.workers }, liveOn))
  } finally {
    await pool.close()
    tree.remove()
  }
  const [report = null] = failures.sort((a, b) => a.seed - b.seed)
  return { lives: report?.seed ?? null, report, test: null, seconds: secondsSince(startedMs) }
}

async function huntByTest(mutant: Mutant, test: string, startedMs: number): Promise<Hunt> {
  const tree = createMutatedTree(mutant)
  try {
    const verdict = await runTest(tree.root, test)
    if (verdict === 'unloadable') throw new Error(`${test} does not run with "${mutant.name}"`)
    const killedBy = verdict === 'failed' ? test : null
    return { lives: null, report: null, test: killedBy, seconds: secondsSince(startedMs) }
  } finally {
    tree.remove()
  }
}

/** Stops at the first failure. Temporary files go into the tree, because a stopped test does not remove them. */
async function runTest(root: string, test: string): Promise<'passed' | 'failed' | 'unloadable'> {
  // A nested test runner would run no tests, and real nodes must run the mutated sources.
  const { NODE_TEST_CONTEXT: _, TEST_PROGRAM: __, ...env } = process.env
  const preload = ['--import', './test/house/untracked-promises.ts']
  const child = spawn(process.execPath, [...preload, '--test-reporter=tap', test], {
    cwd: root,
    env: { ...env, TMPDIR: root },
    stdio: ['ignore', 'pipe', 'inherit']
  })
  const exited = once(child, 'exit')
  let hasRun = false
  for await (const line of createInterface(child.stdout)) {
    hasRun ||= /^ *(not )?ok \d/.test(line)
    if (/^ *not ok \d/.test(line)) child.kill('SIGKILL')
  }
  const [code] = await exited
  if (!hasRun) return 'unloadable'
  return code === 0 ? 'passed' : 'failed'
}

function secondsSince(startedMs: number): number {
  return (performance.now() - startedMs) / 1000
}
