import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { sum } from '../../../core/lists.ts'
import { showNumber } from '../../bench/figures.ts'
import { readSoakJournal } from './journal.ts'
import { judgeLevelling } from './levelling.ts'
import { plotSoak } from './plot.ts'

/** In a shorter run, the caches are still filling in the second quarter. */
const judgedMinutesMin = 30

/** Writes `plot.svg` and `report.md` from the saved samples and events, prints the report, and returns whether the run passed. */
export function reportSoak(folder: string): boolean {
  const { samples, events } = readSoakJournal(folder)
  const textsOf = (wanted: string) =>
    events.filter(({ kind }) => kind === wanted).map(({ text }) => text)
  const minutes = (samples.at(-1)?.seconds ?? 0) / 60
  const isJudged = minutes >= judgedMinutesMin
  const levels = judgeLevelling(samples)
  const problems = [
    ...textsOf('problem'),
    ...(textsOf('verified').length === 0 ? ['the final checks have not run'] : []),
    ...levels
      .filter(({ verdict }) => isJudged && verdict !== 'level')
      .map(({ series, verdict }) => `${series}: ${verdict}`)
  ]
  const total = (pattern: RegExp) =>
    sum(
      samples.flatMap(({ figures }) =>
        Object.entries(figures).map(([name, value]) => (pattern.test(name) ? value : 0))
      )
    )
  const mean = (pattern: RegExp) => showNumber(total(pattern) / samples.length)
  const faults = Map.groupBy(textsOf('fault'), (text) => text.split(' ')[0])
  const report = [
    `${showNumber(minutes, 1)} minutes at ${mean(/^requests$/)} requests a second, of which ${total(/^failures$/)} failed in all.`,
    `The nodes and the load generator used ${mean(/\.cpu$/)}% of a core.`,
    `Faults: ${[...faults].map(([name, { length }]) => `${name} ${length}`).join(', ') || 'none'}.`,
    ...textsOf('verified'),
    '',
    '| figure | series | floor of the second quarter | of the last | limit | verdict |',
    '| --- | --- | --- | --- | --- | --- |',
    ...levels.map(({ title, series, second, last, limit, verdict }) => {
      const numbers = [second, last, limit].map((value) => showNumber(value, 1))
      return `| ${[title, series, ...numbers, verdict].join(' | ')} |`
    }),
    '',
    ...(isJudged
      ? []
      : [`The verdicts do not count in a run of less than ${judgedMinutesMin} minutes.`]),
    problems.length === 0
      ? 'The run has passed.'
      : `The run has FAILED with ${problems.length} problems:`,
    ...problems.slice(0, 50).map((problem) => `- ${problem}`)
  ].join('\n')
  console.log(`\n${report}\n\nThe plot, the samples and the logs are in ${folder}`)
  writeFileSync(join(folder, 'report.md'), `${report}\n`)
  writeFileSync(join(folder, 'plot.svg'), plotSoak(samples, events))
  return problems.length === 0
}
