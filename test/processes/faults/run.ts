import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runInNamespaces, settleInNamespaces } from '../harness/network/namespaces.ts'
import { type CommandLine, parseCommandLine } from './command-line.ts'
import { missingNeeds } from './prerequisites.ts'
import { isAsItShould, renderTable, type ScenarioResult } from './result-table.ts'
import type { Scenario } from './scenario.ts'
import { abandonCurrent, runScenario, skipped } from './scenario-run.ts'
import { scenarios } from './scenarios.ts'

const interruptedCode = 130
const usageCode = 2
const help = `npm run suite -- faults [--only NAME[,NAME] --rounds N --quick --seed TEXT]

Real processes under real faults. As root on Linux, everything; otherwise what a plain user may do.

${scenarios.map(({ name, what }) => `  ${name.padEnd(12)} ${what}`).join('\n')}`

const args = process.argv.slice(2)

async function main(): Promise<number> {
  const names = scenarios.map(({ name }) => name)
  const commandLine = parseCommandLine(args, names)
  if (commandLine.help) {
    console.log(help)
    return 0
  }
  const { only, inside } = commandLine
  const chosen = scenarios.filter(({ name }) => only.length === 0 || only.includes(name))
  if (inside !== null) {
    await settleInNamespaces()
    return runAll(chosen, commandLine, inside)
  }
  const directory = mkdtempSync(join(tmpdir(), 'anneal-faults-'))
  try {
    const missing = await missingNeeds(
      ['namespaces', ...new Set(chosen.flatMap(({ needs }) => needs))],
      console.log
    )
    if (!missing.has('namespaces'))
      return await runInNamespaces(import.meta.filename, [...args, '--inside', directory])
    endWithSignals(directory)
    return await runAll(chosen, commandLine, directory)
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

async function runAll(
  chosen: readonly Scenario[],
  commandLine: CommandLine,
  directory: string
): Promise<number> {
  console.log(`seed ${commandLine.seed}`)
  const results: ScenarioResult[] = []
  const missing = await missingNeeds([...new Set(chosen.flatMap(({ needs }) => needs))], () => {})
  for (const scenario of chosen) {
    const obstacle = scenario.needs.find((need) => missing.has(need))
    results.push(
      obstacle === undefined
        ? await runScenario(scenario, commandLine, directory)
        : skipped(scenario, missing.get(obstacle) ?? '')
    )
  }
  report(results)
  const maySkip = commandLine.only.length === 0 && !('TEST_FORBID_SKIPS' in process.env)
  const areAllTried = results.every(({ notTried }) => notTried === null)
  return results.every(isAsItShould) && (areAllTried || maySkip) ? 0 : 1
}

function report(results: readonly ScenarioResult[]): void {
  for (const result of results) {
    if (isAsItShould(result)) continue
    console.log(`\n${result.scenario.name} FAILED`)
    for (const text of result.findings.reports) console.log(`  ${text}`)
  }
  console.log(`\n${renderTable(results)}`)
  for (const { scenario, notTried } of results) {
    if (notTried !== null) console.log(`${scenario.name} was not tried: ${notTried}`)
  }
}

/** Outside namespaces the kernel does not end the servers. */
function endWithSignals(directory: string): void {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(signal, () => {
      abandonCurrent()
      rmSync(directory, { recursive: true, force: true })
      process.exit(interruptedCode)
    })
  }
}

try {
  process.exitCode = await main()
} catch (error) {
  console.error(error instanceof Error ? error.message : error)
  process.exitCode = usageCode
}
// A hanging server must not block the exit.
process.exit()
