import type { DatabaseOperation } from '../../storage/rows/database.ts'
import { ForwardingDatabase } from './forwarding-database.ts'

/** A batch that waits for the test to release or fail it. */
export interface HeldBatch {
  readonly operations: readonly DatabaseOperation[]
  release(): Promise<void>
  fail(error: Error): void
}

/** A database whose batches are written when the test says so. */
export class HeldDatabase extends ForwardingDatabase {
  readonly held: HeldBatch[] = []
  holding = false
  closed = false

  override batch(operations: DatabaseOperation[]): Promise<void> {
    if (!this.holding) return this.inner.batch(operations)
    return new Promise((resolve, reject) => {
      this.held.push({
        operations: [...operations],
        release: async () => {
          await this.inner.batch(operations)
          resolve()
        },
        fail: reject
      })
    })
  }

  override close(): Promise<void> {
    this.closed = true
    return this.inner.close()
  }

  /** The oldest batch that is still held. */
  next(): HeldBatch {
    const batch = this.held.shift()
    if (batch === undefined) throw new Error('no batch is held')
    return batch
  }
}
