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
  readonly backup: string
  /** The cluster that the restore writes to. */
  readonly clusterId: string
}

/** Writes a pin. Errors, also of the other functions: `backup_failed`. */
export function writePin(target: Target, nowMs: number, { backup, clusterId }: Pin): Promise<void> {
  return target.write(`locks/restore.${backup}.${clusterId}.${nowMs}`)
}

/** Returns the pins that have not expired. */
export async function readPins(target: Target, nowMs: number): Promise<Pin[]> {
  return (await allPins(target, nowMs)).filter(({ isExpired }) => !isExpired)
}

/** Deletes the pins of this restore, and the expired ones. */
export async function removePins(target: Target, nowMs: number, over: Pin): Promise<void> {
  for (const pin of await allPins(target, nowMs)) {
    const isOver = pin.backup === over.backup && pin.clusterId === over.clusterId
    if (pin.isExpired || isOver) await target.remove(`locks/${pin.name}`)
  }
}

async function allPins(target: Target, nowMs: number) {
  return [...(await target.list('locks')).keys()].flatMap((name) => {
    const [, backup, clusterId = '', timeMs] = namePattern.exec(name) ?? []
    const isExpired = Math.abs(nowMs - Number(timeMs)) > pinMs
    return backup === undefined ? [] : [{ name, backup, clusterId, isExpired }]
  })
}
