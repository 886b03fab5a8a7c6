import type { BackupPorts } from '../ports.ts'
import type { Target } from '../target/target.ts'
import type { Envelope } from './encryption.ts'

/** A target with the key to its files. The names of its manifests and packs begin with the number of a backup. */
export interface Archive {
  readonly target: Target
  readonly envelope: Envelope
  readonly ports: BackupPorts
  /** Ends the work on the target. */
  readonly signal: AbortSignal
}

/** Returns the number of the backup in the name of a pack or manifest. */
export function numberOf(name: string): number {
  return Number.parseInt(name, 10)
}

/** Formats the number of a backup for the start of a name. */
export function showNumber(number: number): string {
  return String(number).padStart(6, '0')
}
