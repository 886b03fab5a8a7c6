import { AnnealError } from '../../core/errors.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { LedgerStorage } from './ledger.ts'

/** Keeps an operator's pause of background repair across restarts. */
export interface PauseStorage {
  read(): boolean
  write(paused: boolean): Promise<void>
}

interface WatchedDisk {
  /** Waits for a write, but rejects with `disk_full` if the disk fills up first. */
  unlessFull(written: Promise<void>): Promise<void>
}

const pausedRow = 'repair-paused'
const ledgerRowPrefix = 'repair-ledger '

/** Stores the ledger and the pause of background repair in system rows. */
export function scheduleRows(
  store: Pick<Store, 'readMeta' | 'writeMeta'>,
  disk: WatchedDisk | null
): { ledger: LedgerStorage; pause: PauseStorage } {
  return {
    ledger: {
      // A damaged record counts as missing, which only costs one more session.
      read: (peer) => store.readMeta(ledgerRowPrefix + peer),
      write: (peer, record) => store.writeMeta(ledgerRowPrefix + peer, record)
    },
    pause: {
      read: () => store.readMeta(pausedRow)?.[0] === 1,
      async write(paused) {
        const written = store.writeMeta(pausedRow, Uint8Array.of(paused ? 1 : 0))
        try {
          await (disk?.unlessFull(written) ?? written)
        } catch (thrown) {
          // The pause applies at once, so on a full disk the operator need not wait until it is durable.
          if (AnnealError.from(thrown).code !== 'disk_full') throw thrown
        }
      }
    }
  }
}
