import { latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { keyBytes, keyText } from '../../../core/key-text.ts'
import { sumOf } from '../../../core/lists.ts'
import { maxBy } from '../../../core/order.ts'
import type { Clock, RandomSource } from '../../../core/ports.ts'
import { type Grant, hasBucket } from '../../cluster/access/permissions.ts'
import type { NodeFigures } from '../cluster-view.ts'
import type { Overview } from '../schemas.ts'
import { KeySketch, perSecond } from './key-sketch.ts'
import { reportedBytesMax } from './sanitize-message.ts'

export type HotKey = Overview['hotKeys'][number]
type KeyReports = Pick<NodeFigures, 'hotKeys' | 'measuredKeys'>

/** The most keys that a node reports in one ranking. */
export const reportedKeysMax = 20
/** The most keys that a client is shown in one ranking. */
export const shownKeysMax = 10

/** Finds the keys that the clients of this node request most. */
export class HotKeys {
  readonly #sketch: KeySketch

  constructor(clock: Pick<Clock, 'monotonic'>, random: Pick<RandomSource, 'fraction'>) {
    this.#sketch = new KeySketch(clock, random)
  }

  /** Records an authorised request. It ignores names of more than 1 KiB. */
  observe(bucket: string, key: string, isRead: boolean, toBytes = keyBytes): void {
    const uses = this.#sketch.sample(1)
    if (uses === 0 || Math.max(bucket.length, key.length) > reportedBytesMax) return
    const names = { bucket: Buffer.from(bucket), key: toBytes(key) }
    if (Math.max(names.bucket.length, names.key.length) <= reportedBytesMax)
      this.#sketch.count(idOfNames(names), isRead, uses, 1)
  }

  /** The hottest keys, the hottest first. */
  top(): NodeFigures['hotKeys'] {
    return this.#sketch
      .frequent()
      .slice(0, reportedKeysMax)
      .map(({ id, reads, writes }) => ({
        ...namesOfId(id),
        readsPerSecond: perSecond(reads),
        writesPerSecond: perSecond(writes)
      }))
  }
}

interface KeyNames {
  readonly bucket: Uint8Array
  readonly key: Uint8Array
}

/** Returns a text that is equal for the reports of one key. */
function idOfNames({ bucket, key }: KeyNames): string {
  return `${bucket.length} ${latin1Of(bucket)}${latin1Of(key)}`
}

function namesOfId(id: string): KeyNames {
  const bytes = latin1Bytes(id.slice(id.indexOf(' ') + 1))
  const length = Number.parseInt(id, 10)
  return { bucket: bytes.subarray(0, length), key: bytes.subarray(length) }
}

/** Adds up the reports of all nodes, the most requested key first. */
export function mergeHotKeys(reports: readonly KeyReports[]): HotKey[] {
  const requested = Map.groupBy(
    reports.flatMap(({ hotKeys }) => hotKeys.slice(0, reportedKeysMax)),
    idOfNames
  )
  const measured = Map.groupBy(
    reports.flatMap(({ measuredKeys }) => measuredKeys.slice(0, 2 * reportedKeysMax)),
    idOfNames
  )
  return [...new Set([...requested.keys(), ...measured.keys()])]
    .map((id) => hotKeyOf(namesOfId(id), requested.get(id) ?? [], measured.get(id) ?? []))
    .sort((a, b) => b.readsPerSecond + b.writesPerSecond - a.readsPerSecond - a.writesPerSecond)
}

/** One node counts a request or a read, so those add up. Every replica counts a stored write, so the highest rate stands for all. */
function hotKeyOf(
  { bucket, key }: KeyNames,
  requested: KeyReports['hotKeys'],
  measured: KeyReports['measuredKeys']
): HotKey {
  const highest = (field: 'writesPerSecond' | 'writtenBytesPerSecond') =>
    Math.max(0, ...measured.map((one) => one[field]))
  const reads = sumOf(requested.length > 0 ? requested : measured, (one) => one.readsPerSecond)
  const writes = sumOf(requested, (one) => one.writesPerSecond) || highest('writesPerSecond')
  const traffic =
    sumOf(measured, (one) => one.readBytesPerSecond) + highest('writtenBytesPerSecond')
  const latest = measured.length > 0 ? maxBy(measured, ({ ageMs }) => -ageMs) : null
  return {
    bucket: keyText(bucket),
    key: keyText(key),
    readsPerSecond: Number(reads.toFixed(2)),
    writesPerSecond: Number(writes.toFixed(2)),
    bytesPerSecond: latest && Math.round(traffic),
    bytes: latest?.bytes ?? null,
    siblings: latest?.siblings ?? null
  }
}

/** Returns the ten most requested keys, and the ten with the most bytes per second, of the buckets that an access token may read. */
export function visibleHotKeys(all: readonly HotKey[], grant: Grant): HotKey[] {
  const visible = all.filter(({ bucket }) => hasBucket(grant, bucket))
  const heaviest = rankByBytes(visible).slice(0, shownKeysMax)
  return visible.filter((one, i) => i < shownKeysMax || heaviest.includes(one))
}

/** Lists the keys that move bytes, the one with the most bytes per second first. */
export function rankByBytes(keys: readonly HotKey[]): HotKey[] {
  return keys
    .filter(({ bytesPerSecond }) => bytesPerSecond)
    .sort((a, b) => (b.bytesPerSecond ?? 0) - (a.bytesPerSecond ?? 0))
}
