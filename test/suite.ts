import { spawnSync } from 'node:child_process'
import { join } from 'node:path'

// `npm run suite -- NAME [ARGUMENT...]` runs a suite that has a program of its own, and is no file of `npm test`.

interface Suite {
  /** The program, relative to this folder. */
  readonly file: string
  readonly about: string
}

const suites: ReadonlyMap<string, Suite> = new Map(
  Object.entries({
    models: { file: 'models/run.ts', about: 'Runs lives of the models of the protocols.' },
    mutants: {
      file: 'simulator/mutants/run.ts',
      about: 'Breaks one rule at a time, and checks that the simulator notices.'
    },
    fuzz: { file: 'simulator/fuzz/fuzz.ts', about: 'Feeds corrupted input to the decoders.' },
    faults: {
      file: 'processes/faults/run.ts',
      about: 'Injects real faults into real nodes. Needs Linux and root.'
    },
    sweep: { file: 'processes/sweep/run.ts', about: 'Damages each kind of file on a real node.' },
    growth: {
      file: 'processes/growth/grow-and-shrink.ts',
      about: 'Grows a real cluster from 3 to 24 members, and shrinks it to 6.'
    },
    soak: {
      file: 'processes/soak/run.ts',
      about: 'Runs the release archive for hours, and looks for leaks. Needs Linux.'
    },
    chart: { file: 'deploy/chart.ts', about: 'Renders and checks the chart. Needs Helm.' },
    release: {
      file: 'deploy/release.ts',
      about: 'Installs the files of `npm run release`, and uses them. Needs Linux.'
    },
    compose: { file: 'deploy/run.ts', about: 'Runs docker-compose.yml. Needs a Docker engine.' },
    kubernetes: {
      file: 'deploy/kubelet/run.sh',
      about: 'Runs the chart on a real kubelet. The script lists what it needs.'
    }
  })
)

const usageCode = 2
const listing = [...suites].map(([name, { about }]) => `  ${name.padEnd(11)} ${about}`).join('\n')
const usage = `npm run suite -- NAME [ARGUMENT...]\n\n${listing}`

function main([name, ...args]: readonly string[]): number {
  if (name === undefined || name === '--help') {
    console.log(usage)
    return 0
  }
  const suite = suites.get(name)
  if (suite === undefined) {
    console.error(`There is no suite "${name}".\n\n${usage}`)
    return usageCode
  }
  // Ctrl-C reaches the suite too, which cleans up before it exits.
  process.on('SIGINT', () => {})
  const interpreter = suite.file.endsWith('.sh') ? 'bash' : process.execPath
  const program = join(import.meta.dirname, suite.file)
  return spawnSync(interpreter, [program, ...args], { stdio: 'inherit' }).status ?? 1
}

process.exitCode = main(process.argv.slice(2))
