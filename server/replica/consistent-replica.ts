import type { ComparedLeaf } from '../../repair/anti-entropy/session-replica.ts'
import { typeOf } from '../../storage/rows/stored-bucket.ts'
import { AntiEntropyReplica } from './anti-entropy-replica.ts'

/**
 * This node as the catch-ups for votes see it: only its consistent keys. A replica therefore votes again long before it has
 * the rows of its other buckets (docs/decisions/0097-votes-first.md).
 */
export class ConsistentReplica extends AntiEntropyReplica {
  override readonly isForVotes = true

  protected override snapshot(partition: number) {
    return this.options.trees.consistentSnapshot(partition)
  }

  /** With eight partitions, the leaves of consistent keys have other rows too. */
  override async list(partition: number, leaves: readonly number[]): Promise<ComparedLeaf[]> {
    return (await super.list(partition, leaves)).map((listing) => ({
      ...listing,
      entries: listing.entries.filter(({ key }) => typeOf(key) === 'consistent')
    }))
  }
}
