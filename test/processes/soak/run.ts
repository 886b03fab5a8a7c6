import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { fileNames, root } from '../../../deploy/release/manifest.ts'
import { runFinalChecks } from './final-checks.ts'
import { persist, SoakJournal } from './journal.ts'
import { reportSoak } from './report.ts'
import { takeSamples } from './sampling.ts'
import { installCluster, type SoakCluster } from './soak-cluster.ts'
import { injectSoakFaults } from './soak-faults.ts'
import { SoakLoad } from './soak-load.ts'

const help = `npm run suite -- soak [OPTIONS]

Runs three nodes from the release archive under load and faults, and judges whether their use of resources levels off.
Ctrl-C ends the load early; the checks and the report still follow. It needs Linux.

  --minutes N        the duration of the load (120)
  --out DIR          an empty folder for the samples, logs, plot and data (a new temporary one)
  --archive FILE     the release archive (built from the checkout)
  --rate N           operations a second, most of which are a read and a write (10)
  --fault-seconds N  the time between two faults (225, which gives each quarter of two hours the same faults)
  --report DIR       only judge and plot the samples of an earlier run`

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '120' },
    out: { type: 'string' },
    archive: { type: 'string' },
    rate: { type: 'string', default: '10' },
    'fault-seconds': { type: 'string', default: '225' },
    report: { type: 'string' },
    help: { type: 'boolean' }
  }
})
const minutes = Number(values.minutes)
const rate = Number(values.rate)
const faultSeconds = Number(values['fault-seconds'])

function buildArchive(folder: string): string {
  const command = [join(root, 'deploy/release/release.ts'), '--out', folder, 'archive']
  execFileSync(process.execPath, command, { stdio: 'inherit' })
  return join(folder, fileNames.archive)
}

async function exercise(cluster: SoakCluster, journal: SoakJournal): Promise<void> {
  for (const node of cluster.nodes) await persist(600, () => node.assertReady())
  const load = new SoakLoad(cluster, journal)
  await load.prepare()

  const [end, watchesEnd] = [new AbortController(), new AbortController()]
  // Further signals are ignored, because npm passes on a Ctrl-C that this process has already received.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => end.abort())
  // From here on, neither a closed terminal nor an error in a client may cost the run.
  process.on('SIGHUP', () => {})
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {})
  process.on('uncaughtException', (error) => journal.event('note', `uncaught: ${error.stack}`))
  const fail = (error: unknown) => journal.event('problem', `a part of the run has ended: ${error}`)

  setTimeout(() => end.abort(), minutes * 60_000)
  journal.startClock()
  journal.event('note', `the load begins at ${new Date().toISOString()} in process ${process.pid}`)
  const urls = cluster.nodes.map(({ url }) => url)
  for (const mirror of load.mirrors.values()) {
    mirror.follow(urls, load.traffic, watchesEnd.signal).catch(fail)
  }
  const sampleSeconds = Math.min(10, Math.max(2, minutes))
  const parts = [
    load.run(rate, end.signal),
    injectSoakFaults(cluster, faultSeconds, journal, end.signal),
    takeSamples(cluster, load.traffic, sampleSeconds, journal, end.signal)
  ]
  await Promise.all(parts.map((part) => part.catch(fail)))
  journal.event('note', 'the load has ended; the final checks take some minutes')
  await runFinalChecks(cluster, load, journal)
  watchesEnd.abort()
}

async function soak(folder: string): Promise<boolean> {
  const work = join(folder, 'work')
  mkdirSync(work, { recursive: true })
  console.log(`The run writes to ${folder}`)
  const journal = new SoakJournal(folder)
  const archive = resolve(values.archive ?? buildArchive(work))
  process.chdir(folder)
  const cluster = await installCluster(archive, folder, Math.min(120, faultSeconds), journal)
  try {
    for (const node of cluster.nodes) node.start()
    await exercise(cluster, journal)
  } catch (error) {
    journal.event('problem', `the run has ended early: ${error}`)
  }
  await Promise.all(cluster.nodes.map((node) => node.end('SIGTERM')))
  const hasPassed = reportSoak(folder)
  // The data of a failed run is evidence.
  if (hasPassed) rmSync(work, { recursive: true })
  return hasPassed
}

if (values.help || ![minutes, rate, faultSeconds].every((number) => number > 0)) {
  console.log(help)
  process.exitCode = values.help ? 0 : 2
} else if (values.report !== undefined) {
  process.exitCode = reportSoak(resolve(values.report)) ? 0 : 1
} else if (
  values.out !== undefined &&
  existsSync(values.out) &&
  readdirSync(values.out).length > 0
) {
  console.error(`${values.out} is not empty; give --out a new folder`)
  process.exitCode = 2
} else {
  const folder = resolve(values.out ?? mkdtempSync(join(tmpdir(), 'anneal-soak-')))
  // Idle connections and timers of the clients would keep the process alive.
  process.exit((await soak(folder)) ? 0 : 1)
}
