import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { kindRange } from './keys.ts'
import type { Store } from './store.ts'

/** What a replica stores about one partition for its consistent keys. */
export interface BallotRow {
  /** The replica refuses all lower ballots. */
  readonly promise: number
  /** The replica has every version of a lower ballot, or a later version of the same key. */
  readonly lowBound: number
  /** `unsound`: the disk is new or salvaged. `copy`: it may lack its latest writes. `damaged`: it may have lost single rows. */
  readonly disk: (typeof diskStates)[number]
}

const diskStates = ['unsound', 'damaged', 'sound', 'copy'] as const
const prefix = 0x61
const partitionKind = 0x70
const startKind = 0x73

export const ballotRows = kindRange(prefix)

/**
 * Stores ballot rows and start counters. A damaged row counts as missing.
 *
 *   a p | partition 2   ->   promise | low bound | state of the disk
 *   a s | node id       ->   start counter
 */
export class BallotStore {
  /** Resolves when all changes so far are synced. Null if they are. It stays rejected once the store has failed. */
  unsynced: Promise<void> | null = null
  readonly #store: Store

  constructor(store: Store) {
    this.#store = store
  }

  /** Reads the ballot rows by partition, and the start counters by node. */
  async load() {
    const rows = new Map<number, BallotRow>()
    const starts = new Map<string, number>()
    const stored = this.#store.systemRowsIn(ballotRows, { skipsUnreadable: true })
    for await (const { key, content } of stored) {
      if (content === null) continue
      const reader = new ByteReader(content)
      if (key[1] === startKind) starts.set(key.toString('utf8', 2), reader.varint())
      else
        rows.set(key.readUInt16BE(2), {
          promise: reader.varint(),
          lowBound: reader.varint(),
          disk: diskStates[reader.uint8()] ?? 'unsound'
        })
    }
    return { rows, starts }
  }

  writeRow(partition: number, { promise, lowBound, disk }: BallotRow): void {
    const writer = new ByteWriter(32)
      .varint(promise)
      .varint(lowBound)
      .uint8(diskStates.indexOf(disk))
    this.#write(Buffer.of(prefix, partitionKind, partition >> 8, partition & 0xff), writer.finish())
  }

  writeStart(node: string, start: number): void {
    const key = Buffer.concat([Buffer.of(prefix, startKind), Buffer.from(node)])
    this.#write(key, new ByteWriter(8).varint(start).finish())
  }

  #write(key: Buffer, content: Buffer): void {
    const write = async () => this.#store.changeSystemRows([{ type: 'put', key, content }])
    const written = write()
    this.unsynced = written
    const onSynced = () => {
      if (this.unsynced === written) this.unsynced = null
    }
    written.then(onSynced, () => {})
  }
}
