import { type Kind, kinds, life } from './life.ts'
import { ruleNames, soundRules, without } from './rules.ts'

export const kindNames = Object.keys(kinds) as readonly Kind[]

/** Runs lives of one kind. Returns their summed activity, and one line for each life that went wrong. */
export function lives(kind: Kind, firstSeed: number, count: number, rules = soundRules) {
  const activity = new Map<string, number>()
  const failures: string[] = []
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    const outcome = life(seed, kind, rules)
    for (const [what, sum] of Object.entries(outcome.activity))
      activity.set(what, (activity.get(what) ?? 0) + sum)
    if (outcome.troubles.length > 0) failures.push(`seed ${seed}: ${outcome.troubles[0]}`)
  }
  return { activity, failures }
}

function main([count = '1000', firstSeed = '1', name]: readonly string[]): number {
  const dropped = ruleNames.find((rule) => rule === name)
  if (!(Number(count) > 0 && Number(firstSeed) > 0) || dropped !== name) {
    console.error(
      'Usage: node lives.ts [LIVES] [FIRST SEED] [RULE TO DROP]. The rules are in rules.ts.'
    )
    return 2
  }
  let exitCode = 0
  for (const kind of kindNames) {
    const { activity, failures } = lives(
      kind,
      Number(firstSeed),
      Number(count),
      dropped && without(dropped)
    )
    const sums = [...activity].map(([what, sum]) => `${what} ${sum}`)
    console.log(`${kind}: ${failures.length} of ${count} went wrong; ${sums.join(', ')}`)
    for (const failure of failures.slice(0, 5)) console.log(`  ${failure}`)
    if (failures.length > 0) exitCode = 1
  }
  return exitCode
}

if (process.argv[1] === import.meta.filename) process.exitCode = main(process.argv.slice(2))
