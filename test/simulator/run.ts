import { parseArgs } from 'node:util'
import { failedSeeds } from './failed-seeds.ts'
import type { LifeReport } from './life.ts'
import { drawParameters, type LifeParameters } from './life-parameters.ts'
import { runCommand, UsageError, wholeNumber } from './runner/command.ts'
import type { LifeTask } from './runner/pool.ts'
import { LifePool } from './runner/pool.ts'
import { type RunLimit, RunnerProgress } from './runner/progress.ts'
import { describeFailure, describeLife, replayCommand } from './runner/report.ts'
import { type Shrunk, shrink as shrinkLife } from './runner/shrink.ts'
import type { Situation } from './situations.ts'
import * as situations from './situations.ts'

const usage = `Simulates a cluster many times, and reports invariant violations.

  npm run sim -- [--seeds 1000 | --minutes N] [--from 1] [--workers N] [--override JSON] [--situation NAME] [--no-shrink] [--json]
  npm run sim -- --seed N [--override JSON]      replays one run and prints its report
  npm run sim -- --failed                        replays the seeds that have ever failed

--minutes simulates for that long. Without --from, it derives fresh seeds from the clock.

A situation biases the runs towards a rare condition: ${Object.keys(situations).join(', ')}.

Exit codes: 0 no violation, 1 a violation, 2 invalid arguments.`

const seedsDefault = 1000
/** Further failures are only listed, because they usually have the same cause. */
const failuresShownMax = 3
const shrinkLivesMax = 400

interface Failure {
  readonly task: LifeTask
  readonly report: LifeReport
  readonly shrunk: Shrunk | null
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      seeds: { type: 'string' },
      from: { type: 'string' },
      seed: { type: 'string' },
      failed: { type: 'boolean', default: false },
      override: { type: 'string', default: '{}' },
      situation: { type: 'string' },
      workers: { type: 'string' },
      minutes: { type: 'string' },
      shrink: { type: 'boolean', default: true },
      json: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false }
    },
    allowNegative: true
  })
  if (values.help) {
    console.log(usage)
    return 0
  }
  const override = parseOverride(values.override)
  const situation = parseSituation(values.situation)
  const workers =
    values.workers === undefined ? {} : { workers: wholeNumber('workers', values.workers) }
  const pool = new LifePool(workers)
  try {
    if (values.seed !== undefined) {
      const seed = wholeNumber('seed', values.seed)
      // A printed override is complete. The default situation would add parameters that the failed life did not have.
      const isComplete = values.situation === undefined && Object.keys(override).length > 0
      const biased = isComplete ? {} : situation(drawParameters(seed))
      const task = { seed, override: { ...biased, ...override } }
      return await replay(pool, task, values.json)
    }
    const { seeds = String(seedsDefault), minutes, shrink, json } = values
    const known = [...failedSeeds].flatMap(([own, some]) => some.map((seed) => taskOf(seed, own)))
    const limit =
      minutes === undefined
        ? { lives: values.failed ? known.length : wholeNumber('seeds', seeds) }
        : { ms: wholeNumber('minutes', minutes) * 60_000 }
    const from = wholeNumber('from', values.from ?? String(minutes === undefined ? 1 : Date.now()))
    const taskAt = (index: number) =>
      values.failed ? known[index] : taskOf(from + index, situation, override)
    process.stderr.write(
      `${values.failed ? 'the failed seeds' : `seeds from ${from}`} on ${pool.workers} threads\n`
    )
    const failures = await lives(pool, { from, limit, taskAt, shrink, json })
    return failures.length === 0 ? 0 : 1
  } finally {
    await pool.close()
  }
}

function taskOf(
  seed: number,
  situation: Situation,
  override: Partial<LifeParameters> = {}
): LifeTask {
  return { seed, override: { ...situation(drawParameters(seed)), ...override } }
}

async function replay(pool: LifePool, task: LifeTask, json: boolean): Promise<number> {
  const report = await pool.run(task)
  console.log(json ? JSON.stringify(report, null, 2) : describeLife(task, report))
  return report.violations.length === 0 ? 0 : 1
}

interface LivesOptions {
  readonly from: number
  readonly limit: RunLimit
  /** Returns undefined after the last task. */
  readonly taskAt: (index: number) => LifeTask | undefined
  readonly shrink: boolean
  readonly json: boolean
}

async function lives(pool: LifePool, options: LivesOptions): Promise<Failure[]> {
  const { from, limit, taskAt, json } = options
  const progress = new RunnerProgress(limit, process.stderr)
  const failed: { readonly task: LifeTask; readonly report: LifeReport }[] = []
  const tasks = function* (): Generator<LifeTask> {
    for (let index = 0; !progress.isOver(index); index++) {
      const task = taskAt(index)
      if (task === undefined) return
      yield task
    }
  }
  const left = tasks()
  const liveOn = async () => {
    for (const task of left) {
      const report = await pool.run(task)
      progress.add(report)
      if (report.violations.length === 0) continue
      failed.push({ task, report })
      progress.clear()
      const [first] = report.violations
      process.stderr.write(`seed ${task.seed} violates "${first?.invariant}": ${first?.detail}\n`)
    }
  }
  await Promise.all(Array.from({ length: pool.workers }, liveOn))
  progress.clear()
  process.stderr.write(`${progress.summary()}\n`)
  failed.sort((a, b) => a.task.seed - b.task.seed)
  const failures: Failure[] = []
  for (const [index, { task, report }] of failed.entries()) {
    const isShown = index < failuresShownMax
    const shrunk = isShown && options.shrink ? await shrinkOn(pool, task, report) : null
    failures.push({ task, report, shrunk })
    if (!json)
      console.log(isShown ? `\n${describeFailure(task, report, shrunk)}` : replayCommand(task))
  }
  if (json) console.log(JSON.stringify({ from, lives: progress.lives, failures }, null, 2))
  return failures
}

function shrinkOn(pool: LifePool, task: LifeTask, report: LifeReport): Promise<Shrunk> {
  process.stderr.write(`shrinking seed ${task.seed} in at most ${shrinkLivesMax} runs\n`)
  const live = (simpler: LifeTask) => pool.run(simpler)
  return shrinkLife(task, report, { live, livesMax: shrinkLivesMax })
}

function parseOverride(text: string): Partial<LifeParameters> {
  try {
    const value: unknown = JSON.parse(text)
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value
  } catch {
    // Reported below.
  }
  throw new UsageError(`--override is ${text}, and must be a JSON object of simulation parameters`)
}

function parseSituation(name: string | undefined): Situation {
  if (name === undefined) return situations.usualMix
  const situation = new Map(Object.entries(situations)).get(name)
  if (situation !== undefined) return situation
  throw new UsageError(
    `unknown --situation ${name}; use one of: ${Object.keys(situations).join(', ')}`
  )
}

await runCommand(main, usage)
