export const keys = ['k', 'l'] as const
export type Key = (typeof keys)[number]

export interface Content {
  /** Empty in a tombstone. */
  readonly value: string
  readonly revision: bigint
  readonly expiresAt: number
}

/** Versions are never copied, so `===` compares them. */
export interface Version extends Content {
  readonly ballot: number
  readonly incarnation: number
  readonly counter: number
}

export type Row = Version | null
export type Rows = Readonly<Record<Key, Row>>

/** A counter for each incarnation or each node, by its number. */
export type Vector = readonly number[]

/** What survives a crash. The values of the fields are immutable, so a shallow copy is a snapshot. */
export interface Disk {
  rows: Rows
  /** A row has silently vanished or reverted, and a comparison with the Merkle tree would show it. */
  differsFromTree: boolean
  promise: number
  lowBound: number
  state: 'sound' | 'damaged' | 'copy' | 'unsound'
  watermark: Vector
  floor: Vector
  epoch: number
  /** The last start counter that this disk has issued, and the latest known one of each node. */
  start: number
  starts: Vector
}

export const emptyDisk: Readonly<Disk> = {
  rows: { k: null, l: null },
  differsFromTree: false,
  promise: 0,
  lowBound: 0,
  state: 'unsound',
  watermark: [],
  floor: [],
  epoch: 0,
  start: 0,
  starts: []
}

export function setRow(disk: Disk, key: Key, row: Row): void {
  disk.rows = { ...disk.rows, [key]: row }
}

export function raisePromise(disk: Disk, ballot: number): void {
  disk.promise = Math.max(disk.promise, ballot)
}

/** Whether the disk has lost at most single rows. */
export function isSource(disk: Disk | undefined): boolean {
  return disk?.state === 'sound' || disk?.state === 'damaged'
}

export function isLater(a: Row, b: Row): boolean {
  if (a === null || b === null) return a !== null
  return (a.ballot - b.ballot || a.incarnation - b.incarnation || a.counter - b.counter) > 0
}

export function isDead({ value, expiresAt }: Content, time: number): boolean {
  return value === '' || expiresAt <= time
}

export function covers(watermark: Vector, { incarnation, counter }: Version): boolean {
  return counter <= (watermark[incarnation] ?? 0)
}

export function descends(a: Vector, b: Vector): boolean {
  return a === b || b.every((counter, i) => counter <= (a[i] ?? 0))
}

export function joinVectors(a: Vector, b: Vector): Vector {
  if (descends(a, b)) return a
  const length = Math.max(a.length, b.length)
  return Array.from({ length }, (_, i) => Math.max(a[i] ?? 0, b[i] ?? 0))
}
