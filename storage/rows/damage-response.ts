import { keyText } from '../../core/key-text.ts'
import type { DamageList } from './damage.ts'
import type { ObjectKey, RowRange } from './keys.ts'
import type { StoreOptions } from './store-options.ts'
import { bucketNameOf } from './stored-bucket.ts'
import { deletionsOf, type SystemRowChange } from './system-rows.ts'

const unreadablePlacesMax = 4096
const keysLoggedMax = 16

interface DamagedStore {
  changeSystemRows(changes: readonly SystemRowChange[]): Promise<void>
  noteLoss(reason: string): void
}

/** Reacts to damage that a read has found: reports it, ends the incarnation, and has the leaf recounted. */
export function respondToDamage(
  store: DamagedStore,
  damage: DamageList,
  { log, events, trees, keyOf }: StoreOptions
) {
  const unreadable = new Set<string>()
  const distrust = (key: ObjectKey) => {
    const changes = trees.distrust(key)
    if (changes.length > 0) void store.changeSystemRows(changes)
  }
  return {
    onDamage(found: ObjectKey, reason: string): void {
      const key = keyOf(found)
      // The ring position does not match the names, so bits of the key have flipped. No replica can heal such a row.
      if (key.id !== found.id) {
        damage.healed(found.id)
        void store.changeSystemRows(deletionsOf([found.row]))
      }
      events.onDamage(key, reason)
      store.noteLoss(`damaged row: ${reason}`)
      distrust(key)
    },
    onReadable(key: ObjectKey): void {
      log.warn(
        { bucket: bucketNameOf(key.bucket), key: keyText(key.key) },
        'a row is readable again'
      )
      distrust(key)
    },
    onSystemRowDamage(rowKey: Buffer, reason: string): void {
      const fields = { kind: rowKey.toString('latin1', 0, 1), rowKeys: [rowKey.toHex()], reason }
      log.error(fields, 'a system row is damaged and counts as missing')
      events.onSystemRowDamage(rowKey, reason)
      store.noteLoss(`damaged row: ${reason}`)
    },
    onMalformed(keys: readonly Buffer[], range: RowRange): void {
      const fields = {
        rowKeys: keys.slice(0, keysLoggedMax).map((key) => key.toHex()),
        count: keys.length
      }
      log.error(fields, 'keys in the database are damaged; fetching their rows from other replicas')
      void store.changeSystemRows(deletionsOf(keys))
      events.onUnreadable(range)
      store.noteLoss('damaged keys')
    },
    onUnreadable(range: RowRange, reason: string): void {
      trees.noteUnreadable(range)
      const from = range.from.toHex()
      if (unreadable.has(from) || unreadable.size >= unreadablePlacesMax) return
      unreadable.add(from)
      const fields = { rowKeys: [from, range.to.toHex()], reason }
      log.error(fields, 'part of the database cannot be read; fetching it from other replicas')
      events.onUnreadable(range)
      store.noteLoss(`unreadable rows: ${reason}`)
    }
  }
}
