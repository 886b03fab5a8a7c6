import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'

const models = ['versions', 'membership', 'consistent', 'atomic']
const usageCode = 2
const usage = `Simulates the models, which specify the protocols.

  npm run suite -- models [NAME...] [--lives 1000] [--from SEED]

The models are ${models.join(', ')}. --lives is the number of runs of each kind of each model.
Without --from, the first seed comes from the clock.

Exit codes: 0 no run went wrong, 1 a run went wrong, 2 invalid arguments.`

function main(): number {
  const { values, positionals } = parseArgs({
    options: {
      lives: { type: 'string', default: '1000' },
      from: { type: 'string', default: String(Math.floor(Date.now() / 1000)) },
      help: { type: 'boolean', default: false }
    },
    allowPositionals: true
  })
  if (values.help) {
    console.log(usage)
    return 0
  }
  const areNumbersValid = [values.lives, values.from].every((text) => /^[1-9]\d*$/.test(text))
  if (!areNumbersValid || positionals.some((name) => !models.includes(name))) {
    console.error(usage)
    return usageCode
  }
  let exitCode = 0
  for (const name of positionals.length === 0 ? models : positionals) {
    console.log(`The model of ${name}, with seeds from ${values.from}:`)
    const args = [join(import.meta.dirname, name, 'lives.ts'), values.lives, values.from]
    if (spawnSync(process.execPath, args, { stdio: 'inherit' }).status !== 0) exitCode = 1
  }
  return exitCode
}

process.exitCode = main()
