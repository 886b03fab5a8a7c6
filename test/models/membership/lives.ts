import type { Faults } from './events.ts'
import { type Activity, noActivity } from './history.ts'
import { kinds, life, type Outcome } from './life.ts'
import { evidence, replay } from './mutants.ts'
import { type Rule, soundRules, without } from './rules.ts'

export interface Summary {
  readonly activity: Activity
  /** One line for each life that went wrong. */
  readonly failures: readonly string[]
}

export function lives(faults: Faults, firstSeed: number, count: number): Summary {
  const activity = { ...noActivity }
  const failures: string[] = []
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    const outcome = life(seed, faults, soundRules)
    for (const what of Object.keys(activity) as (keyof Activity)[]) {
      activity[what] += outcome.activity[what]
    }
    if (outcome.troubles.length > 0) failures.push(`seed ${seed}: ${outcome.troubles.join('; ')}`)
  }
  return { activity, failures }
}

const usage = `Usage: node lives.ts [LIVES] [FIRST SEED] | seed SEED KIND | without RULE
The kinds are ${Object.keys(kinds).join(', ')}. The rules are in rules.ts.`
const seedsToSearch = 5000

function printLives(count: number, firstSeed: number): void {
  for (const [kind, faults] of Object.entries(kinds)) {
    const { activity, failures } = lives(faults, firstSeed, count)
    const sums = Object.entries(activity).map(([what, sum]) => `${what} ${sum}`)
    console.log(`${kind}: ${failures.length} of ${count} went wrong; ${sums.join(', ')}`)
    for (const failure of failures.slice(0, 5)) console.log(`  ${failure}`)
    if (failures.length > 0) process.exitCode = 1
  }
}

function printTroubles({ troubles }: Outcome): void {
  console.log(`-- ${troubles.join('; ') || 'nothing went wrong'}`)
}

/** Prints the life that fails without a rule. Searches for a seed if the known life passes. */
function printMutant(rule: Rule): void {
  const rules = without(rule)
  const seeds = Array.from({ length: seedsToSearch }, (_, index) => index + 1)
  const found = [evidence[rule], ...seeds].find((one) => replay(one, rules).troubles.length > 0)
  if (typeof found === 'number') console.log(`-- seed ${found}`)
  printTroubles(replay(found ?? evidence[rule], rules, console.log))
}

function isKeyOf<T extends object>(table: T, key: PropertyKey): key is keyof T {
  return Object.hasOwn(table, key)
}

if (process.argv[1] === import.meta.filename) {
  const [command = '1000', argument = '1', kind = 'all'] = process.argv.slice(2)
  if (command === 'without' && isKeyOf(soundRules, argument)) printMutant(argument)
  else if (command === 'seed' && isKeyOf(kinds, kind)) {
    printTroubles(life(Number(argument), kinds[kind], soundRules, console.log))
  } else if (Number(command) > 0 && Number(argument) > 0)
    printLives(Number(command), Number(argument))
  else {
    console.error(usage)
    process.exitCode = 2
  }
}
