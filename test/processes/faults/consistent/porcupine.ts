import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runCommand, succeeds } from '../../../support/run-command.ts'
import type { Operation } from './recorded-client.ts'

/** `Unknown` means that the search took too long. */
type Verdict = 'Ok' | 'Illegal' | 'Unknown'

const sources = join(import.meta.dirname, 'porcupine')
const checker = join(import.meta.dirname, '../../../../node_modules/.cache/porcupine')

/** Builds the checker, and resolves with false if that fails. The first build downloads Porcupine. */
export function buildChecker(): Promise<boolean> {
  return succeeds('env', '-C', sources, 'go', 'build', '-buildvcs=false', '-o', checker)
}

/** Resolves with the verdict on each key. The directory receives the histories, and a diagram of each key that fails. */
export async function checkHistories(
  histories: ReadonlyMap<string, readonly Operation[]>,
  directory: string
): Promise<Record<string, Verdict>> {
  const file = join(directory, 'histories.json')
  writeFileSync(file, JSON.stringify(Object.fromEntries(histories)))
  return JSON.parse(await runCommand(checker, file))
}
