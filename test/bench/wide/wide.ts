import { execFile } from 'node:child_process'
import { join, resolve } from 'node:path'
import { createHistogram } from 'node:perf_hooks'
import { promisify } from 'node:util'
import { loadResultOf } from '../../../cli/bench/run-load.ts'
import { messageOf } from '../../../core/errors.ts'
import { succeeds } from '../../support/run-command.ts'
import type { ClusterOptions, Watcher } from '../cluster.ts'
import { type GoPlan, measureProgram, withGenerator } from '../compare/go-generator.ts'
import { runInTurns, type TurnOptions } from '../compare/turns.ts'
import { measureRun, type RunReport } from '../measure-run.ts'
import { waitUntilIdle } from '../process-cpu.ts'
import { countAllocations } from './allocations.ts'
import { measureClient } from './client-driver.ts'
import { measureCommand } from './command-driver.ts'
import { type Setting, type Side, withAnnealSide, withEtcdSide } from './nodes.ts'
import { measureRedis } from './redis-driver.ts'
import type { Row } from './rows.ts'
import { loadOf, type ScheduleOptions, stagesOf } from './schedule.ts'

export interface WideOptions extends ClusterOptions, ScheduleOptions, TurnOptions {
  /** The `bin/anneal.js` of another checkout. */
  readonly baseline?: string
  /** Whether a second copy of the baseline runs too. */
  readonly control?: boolean
  /** The program of etcd, or false to leave it out. */
  readonly etcd: string | false
  readonly python: string
}

export type WideReport = Awaited<ReturnType<typeof runWideBenchmark>>
export type RowReport = Awaited<ReturnType<typeof measureRows>>[number]

/** The first row of a stage gets this many times the warm-up, because Node.js compiles the new nodes meanwhile. */
const firstWarmups = 5
const settlingMs = 10_000

/** Runs each stage on new stores. Rejects if a store cannot be started or loaded; errors under load go into the report. */
export async function runWideBenchmark(given: WideOptions, watcher: Watcher) {
  watcher.progress(`seed ${given.seed}`)
  const skipped: string[] = []
  let options = given
  if (given.etcd !== false && !(await succeeds(given.etcd, '--version'))) {
    skipped.push(`etcd was skipped: the program ${given.etcd} cannot be run; name it with --etcd.`)
    options = { ...options, etcd: false }
  }
  const rows = given.rows.filter(({ via }) => via !== 'python')
  if (
    rows.length < given.rows.length &&
    !(await succeeds(given.python, '-c', 'import blake3, httpx'))
  ) {
    skipped.push('The Python rows were skipped: run test/client/python/check.sh, or use --python.')
    options = { ...options, rows }
  }
  for (const note of skipped) watcher.progress(note)
  const stages = stagesOf(options)
  if (stages.length === 0)
    throw new Error('none of these rows can run; choose other --rows or smaller --sizes')
  const reports: RowReport[] = []
  await withGenerator(options.directory, watcher, async (generator, folder) => {
    for (const stage of stages) {
      reports.push(...(await measureStage({ stage, options, generator, folder, watcher }, options)))
    }
  })
  return { seed: options.seed, skipped, reports }
}

function measureStage(setting: Setting, options: WideOptions): Promise<RowReport[]> {
  const { program, baseline, etcd } = options
  const addEtcd = (...sides: Side[]) =>
    etcd !== false && setting.stage.rows.some((row) => row.etcd !== undefined)
      ? withEtcdSide(etcd, setting, (side) => measureRows([...sides, side], setting, options))
      : measureRows(sides, setting, options)
  const programs = Object.entries({
    Anneal: program,
    ...(baseline !== undefined && { baseline }),
    ...(baseline !== undefined && options.control && { control: baseline })
  })
  const addNext = (...sides: Side[]): Promise<RowReport[]> => {
    const [name, path] = programs[sides.length] ?? []
    if (name === undefined || path === undefined) return addEtcd(...sides)
    return withAnnealSide(name, resolve(path), setting, (side) => addNext(...sides, side))
  }
  return addNext()
}

async function measureRows(sides: readonly Side[], setting: Setting, options: WideOptions) {
  const { stage, watcher } = setting
  const { valueBytes } = stage
  for (const { pids } of sides) await waitUntilIdle(pids, settlingMs, watcher.signal)
  const reports = []
  for (const [index, row] of stage.rows.entries()) {
    const able = sides.filter(({ kind }) => kind === 'anneal' || row.etcd !== undefined)
    const load = loadOf(row, valueBytes, options)
    const warmupSeconds = options.warmupSeconds * (index === 0 ? firstWarmups : 1)
    const label = row.sizes === 'none' ? row.name : `${row.name} of ${valueBytes} bytes`
    const run = (side: Side, seed: number, durationMs: number) => {
      const { operation, data: bucket } = row
      const { kind: store, addresses } = side
      const plan = { store, addresses, bucket, operation, valueBytes, seed, durationMs, ...load }
      return measureTurn(row, side, plan, setting, options).catch((error: unknown) => {
        watcher.signal.throwIfAborted()
        return measureRun([], async () =>
          loadResultOf(createHistogram(), 0, { [messageOf(error)]: 1 })
        )
      })
    }
    const stores = await runInTurns(label, able, { ...options, warmupSeconds }, watcher, run)
    const allocations = []
    for (const side of options.allocations ? able.filter(({ kind }) => kind === 'anneal') : []) {
      const sampled = () => run(side, options.turns + 1, 1000 * options.seconds * options.turns)
      allocations.push({
        store: side.name,
        ...(await countAllocations(setting.folder, side.pids, sampled))
      })
    }
    reports.push({
      row: row.name,
      valueBytes: row.sizes === 'none' ? null : valueBytes,
      ...load,
      stores,
      allocations
    })
  }
  return reports
}

/** Runs one turn with the driver of the row's interface. */
async function measureTurn(
  row: Row,
  side: Side,
  plan: GoPlan,
  { generator, watcher: { signal } }: Setting,
  { python }: WideOptions
): Promise<RunReport> {
  const { pids } = side
  if (side.kind === 'etcd') return generator.measure({ ...plan, operation: row.etcd ?? '' }, pids)
  switch (row.via) {
    case 'http':
      return generator.measure(plan, pids)
    case 'ts':
      return measureClient(plan, pids, signal)
    case 'cli':
      return measureCommand(plan, side, signal)
    case 'redis': {
      const redis: GoPlan = { ...plan, store: 'anneal-redis', addresses: [side.redisAddress] }
      return row.data === 'strings'
        ? generator.measure(redis, pids)
        : measureRedis(redis, pids, signal)
    }
    case 'python':
      return measureProgram(plan, pids, async () => {
        const args = ['-B', join(import.meta.dirname, 'python-driver.py'), JSON.stringify(plan)]
        const env = {
          ...process.env,
          PYTHONPATH: join(import.meta.dirname, '../../../client/python/src')
        }
        const limits = { env, signal, maxBuffer: Number.POSITIVE_INFINITY }
        return JSON.parse((await promisify(execFile)(python, args, limits)).stdout)
      })
  }
}
