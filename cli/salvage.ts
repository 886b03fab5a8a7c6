import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { amount } from '../core/wording.ts'
import { keepFilesPrivate } from '../server/process/private-files.ts'
import type { SalvageReport, SalvageResult } from '../storage/leveldb/salvage/salvage-database.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import { failedExit } from './common/exit.ts'
import { joinLines, printable } from './common/format.ts'
import { directoryName } from './common/options.ts'

export function registerSalvage(program: CliCommand): void {
  addCommand(program, 'salvage', {
    summary: 'rescue the readable keys of a stopped node with a damaged database',
    details:
      'Use it if the node may hold the last copy of some keys. It copies the readable rows into a new database and keeps the damaged one, so the disk needs room for both. Run it as the user that runs the node.',
    examples: ['salvage --data /var/lib/anneal']
  })
    .requiredOption('--data <directory>', 'the data directory of the node', directoryName)
    .action(async (flags: { readonly data: string }) => {
      const result = await salvage(resolve(flags.data))
      await program.terminal.out(joinLines(describeResult(result).map(printable)))
    })
}

async function salvage(data: string): Promise<SalvageResult> {
  const { claimDirectory } = await import('../server/process/directory-format.ts')
  const { lockDirectory } = await import('../server/process/directory-lock.ts')
  const { databasePathsIn } = await import('../storage/leveldb/database-directory.ts')
  const { salvageDatabase } = await import('../storage/leveldb/salvage/salvage-database.ts')
  const { database, setAside, salvaged } = databasePathsIn(data)
  if (![database, setAside, salvaged].some((path) => existsSync(path)))
    throw failedExit(`${data} has no database: give the data directory of one node`)
  keepFilesPrivate()
  await claimDirectory(data)
  await using _lock = await lockDirectory(data)
  return await salvageDatabase(data)
}

const nextSteps =
  'Start the node. It fetches what it lacks from other replicas, if there are any. Otherwise check your data, or restore a backup.'

function describeResult(result: SalvageResult): string[] {
  const { count, files } = result.lostValues
  const lost = `Lost: ${amount(count, 'large value')} in the damaged or missing files ${files.join(', ')}.`
  const values = count === 0 ? [] : [lost]
  switch (result.kind) {
    case 'intact':
      if (count > 0) return [lost, 'All other files pass their checks.', nextSteps]
      return ['The files of the database pass all checks. Nothing was changed.']
    case 'resumed':
      return ['Finished an interrupted salvage.', ...values, nextSteps]
    case 'salvaged':
      return [
        `Rescued ${amount(result.counts.keys, 'key')}, including deleted ones.`,
        ...describeLoss(result),
        ...values,
        `The damaged database is in ${result.original}. Delete it when you no longer need it.`,
        nextSteps
      ]
  }
}

function describeLoss({ damage, counts, damagedTables, skippedTables }: SalvageReport): string[] {
  const lines = damage === null ? [] : [`The damage: ${damage}`]
  if (skippedTables.length > 0)
    lines.push(`Lost: all rows of the tables ${skippedTables.join(', ')}.`)
  else if (damagedTables.length > 0)
    lines.push(`Lost: the rows in the damaged blocks of the tables ${damagedTables.join(', ')}.`)
  if (counts.outdatedKeys > 0)
    lines.push(
      `Left out ${amount(counts.outdatedKeys, 'key')}, of which only an outdated copy was readable.`
    )
  lines.push(
    'A key whose last write was in a damaged or missing file is absent now, or has an older value, even if it was deleted. Those keys cannot be listed.'
  )
  return lines
}
