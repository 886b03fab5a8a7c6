import { parseArgs } from 'node:util'
import { runCommand } from '../runner/command.ts'
import { huntMutant } from './mutant-hunt.ts'
import { mutants } from './mutant-list.ts'

const usage = `Applies each mutant to a copy of the program and checks that a life or a test kills it.

  npm run sim:mutants [-- --only NAME[,NAME]] [--lives 1000] [--workers N] [--json]

Exit codes: 0 all mutants killed, 1 a mutant survived, 2 invalid arguments.`

const livesDefault = 1000
const nameCells = 32
const ruleCells = 60

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      only: { type: 'string' },
      lives: { type: 'string', default: String(livesDefault) },
      workers: { type: 'string' },
      json: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false }
    }
  })
  const livesMax = Number(values.lives)
  const names = values.only?.split(',')
  const unknown = names?.filter((name) => !mutants.some((mutant) => mutant.name === name)) ?? []
  if (values.help || unknown.length > 0 || !Number.isSafeInteger(livesMax) || livesMax < 1) {
    const known = mutants.map(({ name }) => `  ${name}`).join('\n')
    const problem =
      unknown.length > 0 ? `there is no mutant ${unknown.join(', ')}; there are\n${known}\n\n` : ''
    console.error(`${problem}${usage}`)
    return values.help ? 0 : 2
  }
  const workers = values.workers === undefined ? {} : { workers: Number(values.workers) }
  const results: object[] = []
  let survivors = 0
  if (!values.json) console.log(row(['mutant', 'broken rule', 'lives', 'seconds', 'killed by']))
  for (const mutant of mutants) {
    if (names !== undefined && !names.includes(mutant.name)) continue
    const { lives, report, test, seconds } = await huntMutant(mutant, { livesMax, ...workers })
    const [violation] = report?.violations ?? []
    if (lives === null && test === null) survivors++
    const { name, rule } = mutant
    const killedBy = violation?.invariant ?? test
    results.push({ name, rule, lives, killedBy, detail: violation?.detail, seconds })
    const lived = mutant.test === undefined ? String(lives ?? `> ${livesMax}`) : '-'
    const cells = [name, rule, lived, seconds.toFixed(1)]
    if (!values.json) console.log(row([...cells, killedBy ?? 'SURVIVED']))
  }
  if (values.json) console.log(JSON.stringify(results, null, 2))
  else console.log(`${results.length} mutants, ${survivors} survived ${livesMax} lives`)
  return survivors === 0 ? 0 : 1
}

/** Formats a table row and wraps a long rule. */
function row([name = '', rule = '', lives = '', seconds = '', killedBy = '']: string[]): string {
  const lines = wrap(rule)
  const [first = ''] = lines
  const end = [lives.padStart(6), seconds.padStart(8), ` ${killedBy}`].join(' ')
  return [
    `${name.padEnd(nameCells)} ${first.padEnd(ruleCells)} ${end}`,
    ...lines.slice(1).map((line) => `${' '.repeat(nameCells)} ${line}`)
  ].join('\n')
}

function wrap(text: string): string[] {
  const lines: string[] = []
  let line = ''
  for (const word of text.split(' ')) {
    if (line !== '' && line.length + 1 + word.length > ruleCells) {
      lines.push(line)
      line = word
    } else line = line === '' ? word : `${line} ${word}`
  }
  return [...lines, line]
}

await runCommand(main, usage)
