/**
 * A pin is an empty file that keeps a backup from retention while a restore of it is unfinished. Without it:
 *
 * 1. A restore has written half of the keys, and is slow or interrupted.
 * 2. The schedule backs up that half, and retention deletes the only backup with the other half.
 */
import type { Target } from './target.ts'

/** The days after which the pin of an unfinished restore expires. A running restore renews it. */
export const pinDays = 7
export const pinMs = pinDays * 86_400_000
/** The name of a pin consists of the backup, the cluster and the time. */
const namePattern = /^restore\.(\d{6,12}-\w+)\.(\w*)\.(\d+)$/

export interface Pin {
  readonly name: string
  readonly backup: string
  /** The cluster that the restore writes to. */
  readonly clusterId: string
  readonly isExpired: boolean
}

/** Writes a pin, and returns its name. Errors, also of the other functions: `backup_failed`. */
export async function writePin(
  target: Target,
  nowMs: number,
  backup: string,
  clusterId: string
): Promise<string> {
  const name = `restore.${backup}.${clusterId}.${nowMs}`
  await target.write(`locks/${name}`)
  return name
}

/** Returns all pins, also the expired ones. */
export async function readPins(target: Target, nowMs: number): Promise<Pin[]> {
  return [...(await target.list('locks')).keys()].flatMap((name) => {
    const [, backup, clusterId = '', timeMs] = namePattern.exec(name) ?? []
    const isExpired = Math.abs(nowMs - Number(timeMs)) > pinMs
    return backup === undefined ? [] : [{ name, backup, clusterId, isExpired }]
  })
}

/** Returns the pins of the unfinished restores into a cluster. */
export function unfinishedIn(pins: readonly Pin[], cluster: string): Pin[] {
  return pins.filter(({ clusterId, isExpired }) => clusterId === cluster && !isExpired)
}
