import { rmSync } from 'node:fs'
import { mkdir, mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Command, Option } from 'commander'
import { secondsFrom, wholeNumber } from '../../../cli/common/options.ts'
import { DelayingProxy } from '../../processes/harness/delaying-proxy.ts'
import {
  type Cure,
  delaySyncs,
  freeze,
  hangSyncs,
  mayDelaySyncs,
  pauseRepeatedly
} from '../../processes/harness/illnesses.ts'
import { markdownTable } from '../../support/markdown-table.ts'
import { runCommand } from '../../support/run-command.ts'
import type { Watcher } from '../cluster.ts'
import { showNumber } from '../figures.ts'
import { benchOptions, runBenchmark } from '../run-benchmark.ts'
import {
  type Figures,
  figuresOf,
  keyCount,
  onsetMs,
  requestLimitMs,
  runOpenLoop
} from './open-loop.ts'
import { type Patient, planAnneal, planEtcd, type StoreUnderTest } from './stores.ts'

const warmupMs = 5000
/** The load begins this long before an illness, so that the illness can interrupt requests. */
const leadMs = 500

interface Illness {
  readonly name: string
  readonly begin: (patient: Patient, proxy: DelayingProxy) => Cure | Promise<Cure>
}

const noCure: Cure = async () => {}

const illnesses: readonly Illness[] = [
  { name: 'none', begin: () => noCure },
  { name: 'slow-link', begin: ({ pid }, proxy) => proxy.delay(pid, 300) },
  { name: 'slow-disk', begin: ({ pid }) => delaySyncs(pid, 400) },
  { name: 'hung-disk', begin: ({ pid }) => hangSyncs(pid) },
  { name: 'pauses', begin: ({ pid }) => pauseRepeatedly(pid, 500, 1000) },
  { name: 'frozen', begin: ({ pid }) => freeze(pid) },
  { name: 'killed', begin: (patient) => patient.kill() }
]

interface IllnessOptions {
  readonly only?: string
  readonly seconds: number
  readonly rate: number
  readonly etcd: string
  readonly directory: string
}

interface Row extends Figures {
  readonly illness: string
  readonly store: string
}

export interface IllnessReport {
  /** The first line of `--version`, by the name of the store. */
  readonly versions: Record<string, string>
  /** The reason why a store or an illness is not measured, by its name. */
  readonly skipped: Record<string, string>
  readonly reports: readonly Row[]
}

export function registerIllnessBench(bench: Command): void {
  const only = new Option('--only <illness>', 'measure only this illness')
  const command = bench
    .command('illness')
    .description('measure Anneal and etcd while one node of three is sick; needs Linux')
    .addOption(only.choices(illnesses.map(({ name }) => name)))
    .option('--seconds <n>', 'the length of an illness', secondsFrom(onsetMs / 1000 + 1), 10)
    .option('--rate <n>', 'requests per second for each row', wholeNumber(1, 10_000), 100)
    .option('--etcd <program>', 'the etcd server', 'etcd')
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option('--json', 'print one JSON document')
  command.action(() => {
    const options = benchOptions<IllnessOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const report = await runIllnessBenchmark(options, watcher)
      // Failed requests are a result of this benchmark, so they do not fail the run.
      return { report, text: formatReport(report), errors: {} }
    })
  })
}

async function runIllnessBenchmark(
  options: IllnessOptions,
  watcher: Watcher
): Promise<IllnessReport> {
  const versions: Record<string, string> = {}
  const skipped: Record<string, string> = {}
  if (!(await mayDelaySyncs())) {
    const reason = 'strace cannot attach to a process; install it and run the benchmark as root'
    skipped['slow-disk'] = reason
    skipped['hung-disk'] = reason
  }
  const etcdVersion = await runCommand(options.etcd, '--version').catch(() => null)
  if (etcdVersion === null) {
    skipped['etcd'] = `the program ${options.etcd} cannot be run; install it or name it with --etcd`
  } else {
    versions['etcd'] = etcdVersion.split('\n')[0] ?? ''
  }
  for (const [name, reason] of Object.entries(skipped))
    watcher.progress(`skipping ${name}: ${reason}`)
  const chosen = illnesses
    .filter(({ name }) => options.only === undefined || name === options.only)
    .filter(({ name }) => !(name in skipped))

  await mkdir(options.directory, { recursive: true })
  const data = await mkdtemp(join(options.directory, 'anneal-bench-'))
  process.once('exit', () => rmSync(data, { recursive: true, force: true, maxRetries: 3 }))
  using proxy = new DelayingProxy()
  const stores = [await planAnneal(data, proxy, watcher.signal)]
  if (etcdVersion !== null) stores.push(await planEtcd(options.etcd, data, proxy, watcher.signal))

  const rows: Row[] = []
  for (const store of stores)
    rows.push(...(await measureStore(store, chosen, proxy, options, watcher)))
  const reports = chosen.flatMap(({ name }) => rows.filter(({ illness }) => illness === name))
  return { versions, skipped, reports }
}

/** Starts a store, gives it each illness in each role, and stops it. */
async function measureStore(
  store: StoreUnderTest,
  chosen: readonly Illness[],
  proxy: DelayingProxy,
  options: IllnessOptions,
  { progress, signal }: Watcher
): Promise<Row[]> {
  // The processes must end before the other listener removes their data.
  process.prependListener('exit', store.stop)
  try {
    progress(`starting 3 nodes of ${store.name}`)
    await store.start()
    const rows: Row[] = []
    for (const choosePatient of store.roles) {
      await warmUp(await choosePatient(), options.rate, signal)
      for (const illness of chosen) {
        const patient = await choosePatient()
        progress(`${illness.name}: ${patient.loads.map(({ name }) => name).join(' and ')}`)
        rows.push(...(await measureIllness(illness, patient, proxy, options, signal)))
        signal.throwIfAborted()
      }
    }
    return rows
  } finally {
    await store.stop()
    process.off('exit', store.stop)
  }
}

/** Writes every key, and then runs the loads without measuring them. */
async function warmUp({ loads }: Patient, rate: number, signal: AbortSignal): Promise<void> {
  for (const { send } of loads) {
    for (let key = 0; key < keyCount; key++) {
      await send({ operation: 'put', key, node: key % 2 }, AbortSignal.timeout(requestLimitMs))
    }
  }
  const schedule = { fromMs: -warmupMs, untilMs: 0, rate }
  await Promise.all(loads.map(({ send }) => runOpenLoop(send, schedule, signal)))
}

/** The illness lasts until the last request has ended, so that the cure rescues no request. */
async function measureIllness(
  illness: Illness,
  patient: Patient,
  proxy: DelayingProxy,
  { seconds, rate }: IllnessOptions,
  signal: AbortSignal
): Promise<Row[]> {
  const schedule = { fromMs: -leadMs, untilMs: seconds * 1000, rate }
  const measurements = patient.loads.map(async ({ name, send }): Promise<Row> => {
    const samples = await runOpenLoop(send, schedule, signal)
    return { illness: illness.name, store: name, ...figuresOf(samples) }
  })
  await sleep(leadMs)
  const cure = await illness.begin(patient, proxy)
  const rows = await Promise.all(measurements)
  await cure()
  return rows
}

function formatReport({ versions, skipped, reports }: IllnessReport): string {
  const head = ['illness', 'store', 'longest at the onset, ms', 'median, ms', 'p99, ms', 'failed']
  const rows = reports.map((row) => [
    row.illness,
    row.store,
    showNumber(row.onsetMaxMs),
    showNumber(row.p50Ms, 1),
    showNumber(row.p99Ms, 1),
    `${showNumber(row.failed)} of ${showNumber(row.requests)}`
  ])
  const notes = [
    `A failed request counts as ${showNumber(requestLimitMs)} ms.`,
    ...Object.values(versions),
    ...Object.entries(skipped).map(([name, reason]) => `${name} was skipped: ${reason}.`)
  ]
  return `${markdownTable(head, rows)}\n\n${notes.join('\n')}\n`
}
