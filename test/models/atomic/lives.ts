import { life } from './life.ts'
import { type Rule, ruleNames } from './rules.ts'

/** Runs lives. Returns their commits and snapshots, and one line for each life that went wrong. */
export function lives(firstSeed: number, count: number, without?: Rule) {
  const all = Array.from({ length: count }, (_, i) => life(firstSeed + i, without))
  return {
    commits: all.reduce((sum, { commits }) => sum + commits, 0),
    snapshots: all.reduce((sum, { snapshots }) => sum + snapshots, 0),
    failures: all.flatMap(({ troubles: [first] }, i) =>
      first === undefined ? [] : `seed ${firstSeed + i}: ${first}`
    )
  }
}

function main([count = '1000', firstSeed = '1', name]: readonly string[]): number {
  const dropped = ruleNames.find((rule) => rule === name)
  if (!(Number(count) > 0 && Number(firstSeed) > 0) || dropped !== name) {
    console.error(
      'Usage: node lives.ts [LIVES] [FIRST SEED] [RULE TO DROP]. The rules are in rules.ts.'
    )
    return 2
  }
  const { commits, snapshots, failures } = lives(Number(firstSeed), Number(count), dropped)
  console.log(
    `${failures.length} of ${count} went wrong; commits ${commits}; snapshots ${snapshots}`
  )
  for (const failure of failures.slice(0, 5)) console.log(`  ${failure}`)
  return failures.length === 0 ? 0 : 1
}

if (process.argv[1] === import.meta.filename) process.exitCode = main(process.argv.slice(2))
