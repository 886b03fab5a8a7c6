import { DecodeError } from '../../core/errors.ts'
import type { Versions } from '../versions/version.ts'
import { unlessDamaged } from './damage.ts'
import { type ObjectKey, parseValueRowKey, type RowRange } from './keys.ts'
import type { Row } from './row-codec.ts'
import { type RowLoader, rowOnly, wholeRowUncached } from './row-loader.ts'
import type { FoundRow, Slice } from './staged-rows.ts'
import { deletionsOf, type SystemRowChange } from './system-rows.ts'

interface StrayValuesOptions {
  readonly store: Pick<RowLoader, 'withRows'> & {
    read(key: ObjectKey): Row | null
    withValues(key: ObjectKey, versions: Versions): Versions
    changeSystemRows(changes: readonly SystemRowChange[]): Promise<void>
  }
  /** Reads the first slice of a range. */
  readonly scan: (range: RowRange) => Promise<Slice<FoundRow>>
  /** See `LargeValues.isLost`. */
  readonly isLost: (rowKey: Buffer, row: Buffer) => boolean
  /** Whether the loaded row of the object does not refer to this large value. */
  readonly isStray: (key: ObjectKey, rowKey: Buffer) => boolean
}

/**
 * Returns a function that deletes the large values of a range that no row refers to. A damaged or lost row cannot name its
 * values, so they stay behind. It also reads each value that its file has lost, so that the repair need not wait for the scrub.
 * The sweeps run in the background, one after another. A failed sweep only wastes space.
 */
export function strayValueSweeper({
  store,
  scan,
  isLost,
  isStray
}: StrayValuesOptions): (range: RowRange) => void {
  let lastSweep = Promise.resolve()

  async function sweep(range: RowRange): Promise<void> {
    for (let from: Buffer | null = range.from; from !== null;) {
      const { rows, next } = await scan({ from, to: range.to })
      await Promise.all(rows.map(([rowKey]) => deleteIfStray(rowKey)))
      for (const [rowKey, row] of rows)
        if (Buffer.isBuffer(row) && isLost(rowKey, row)) await readValues(parseValueRowKey(rowKey))
      from = next
    }
  }

  async function readValues(key: ObjectKey): Promise<void> {
    const read = () => store.withValues(key, store.read(key)?.versions ?? [])
    await store.withRows(key, wholeRowUncached, () => unlessDamaged(read))
  }

  async function deleteIfStray(rowKey: Buffer): Promise<void> {
    try {
      const key = parseValueRowKey(rowKey)
      await store.withRows(key, rowOnly, () => {
        if (isStray(key, rowKey)) void store.changeSystemRows(deletionsOf([rowKey]))
      })
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
    }
  }

  return (range) => {
    lastSweep = lastSweep.then(() => sweep(range)).catch(() => {})
  }
}
