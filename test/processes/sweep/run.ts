import { parseArgs } from 'node:util'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import { faults } from './file-faults.ts'
import { Sweep } from './sweep.ts'

// npm run suite -- sweep [--trials N] [--seed S] [--only PATTERN]. See docs/internals/testing.md.

const { values } = parseArgs({
  options: {
    trials: { type: 'string' },
    seed: { type: 'string', default: '1' },
    only: { type: 'string', default: '' }
  }
})
const chosen = faults
  .map((one) => ({ ...one, name: `${one.kind}: ${one.harm}${one.isRunning ? ' in use' : ''}` }))
  .filter(({ name }) => new RegExp(values.only).test(name))
const trials = Number(values.trials ?? chosen.length)
if (chosen.length === 0 || !(trials > 0)) throw new Error('--only and --trials select no trial')

const cluster = await ClusterProcess.start({
  partitions: 8,
  // Rows soon lie in tables, every read reaches LevelDB, and tombstones are collected.
  set: [
    'storage.writeBufferBytes=64KiB',
    'storage.rowCacheBytes=0',
    'repair.intervalMs=2000',
    'tombstones.graceMs=0',
    'http.drainMs=200'
  ]
})
const random = new SeededRandom(values.seed)
const sweep = new Sweep(cluster, random)
try {
  await sweep.prepare()
  const round: typeof chosen = []
  for (let trial = 1; trial <= trials; trial++) {
    if (round.length === 0) round.push(...chosen)
    const fault = random.pick(round)
    round.splice(round.indexOf(fault), 1)
    const beganMs = performance.now()
    process.stdout.write(`${trial}/${trials} ${fault.name}: `)
    const outcome = await sweep.trial(fault)
    process.stdout.write(`${outcome} (${Math.round(performance.now() - beganMs)} ms)\n`)
  }
  process.stdout.write(`${trials} trials with seed ${values.seed}, no violation\n`)
} catch (thrown) {
  process.stdout.write(`FAILED with seed ${values.seed}\n${sweep.victim.lastLines()}\n`)
  throw thrown
} finally {
  await cluster.stop()
}
