import type { Channel } from '../../core/ports.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { Outcome } from './peer-link.ts'
import type { FullDisk, Request } from './wire/frames.ts'

/** What coordinators see of the other nodes. */
export interface PeerRequests {
  /** This node's opinion: worth asking. */
  isUp(id: string): boolean
  /** For how long it has been up without a break; 0 where it is down. */
  upForMs(id: string): number
  /** Up, and taking writes of this kind. */
  accepts(id: string, kind: WriteKind): boolean
  /** What it has told of a disk without room for values; null where it has, or has told nothing. */
  fullDisk(id: string): FullDisk | null
  /** About to stop, as it has told: it coordinates no writes for others any more. */
  isStopping(id: string): boolean
  /**
   * The version of the peer protocol that the two speak, for what an older node would not understand; 0 where it cannot be
   * reached. See server/peers/protocol-versions.ts.
   */
  versionOf(id: string): number
  /** The monotonic clock of the node by now, or a little earlier than that; 0 where it cannot be reached. */
  clockOf(id: string): number
  /**
   * This process reads no messages, or has just gone on after a second or more without: it was paused, or had no processor. What
   * it finds in its sockets may have been given up by its sender.
   */
  readonly hasStalled: boolean
  /** The same of the time from `sinceMs` on, by the monotonic clock of this node. */
  hasStalledSince(sinceMs: number): boolean
  /** Up, and answering no reads of some ranges before it has been compared with its peers. */
  isBehind(id: string): boolean
  /** Hints that other nodes keep for the target, as far as they are up. */
  hintsFor(target: string): number
  /** False where no node keeps hints for any other: then there are no `hintHolders`. */
  readonly hasHintHolders: boolean
  /**
   * The nodes that are up and keep hints for the target that are of this partition, or may keep some: they have not told otherwise
   * lately.
   */
  hintHolders(target: string, partition: number): readonly string[]
  request(
    id: string,
    channel: Channel,
    body: Request,
    timeoutMs: number,
    callback: (outcome: Outcome) => void
  ): void
  /**
   * Exchanges cluster documents with a peer, after the two were found to go by different epochs. `callback` is told when that
   * is done, and at the latest after `timeoutMs`.
   */
  gossipMetadata(id: string, timeoutMs: number, callback: () => void): void
}
