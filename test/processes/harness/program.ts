import { execFileSync } from 'node:child_process'
import { join } from 'node:path'

/** The program that users run. */
export const program = join(import.meta.dirname, '../../../bin/anneal.js')

/** Lets the program rebuild its bundle now, so that the nodes of many tests do not all do that at once. */
export function buildProgram(): void {
  execFileSync(process.execPath, [program, '--version'])
}
