import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import type { Store } from '../../storage/rows/store.ts'
import { nothingShipped, type PartitionOutcome } from '../anti-entropy/session-outcome.ts'

export type MetaStore = Pick<Store, 'readMeta' | 'writeMeta'>

/** The ledger has one row for each peer. */
const rowPrefix = 'repair-ledger '

/** The repair history of one partition with one peer. Only the `LedgerRecord` part is stored. */
export interface LedgerEntry extends LedgerRecord, Omit<PartitionOutcome, 'verdict'> {
  /** The result of the last session that compared the partition. */
  readonly last: 'equal' | 'differs' | 'unknown'
  /** Wall clock; 0 if no session has left a difference since the node started. */
  readonly lastDiffersMs: number
  readonly sessions: number
}

interface PeerLedger {
  readonly entries: Map<number, LedgerEntry>
  /** By partition: the sequence number of its priority mark. */
  readonly marks: Map<number, number>
}

const blank: Omit<LedgerEntry, 'partition'> = {
  lastEqualMs: null,
  priority: null,
  last: 'unknown',
  lastDiffersMs: 0,
  reason: '',
  sessions: 0,
  ...nothingShipped
}

/**
 * Records, per partition and peer, when the two replicas were last found equal and whether the
 * partition has priority. It informs operators and the scheduler. Tombstone collection does not
 * depend on it, so a lost record only costs a session.
 */
export class Ledger {
  readonly #store: MetaStore
  readonly #log: Log
  readonly #peers = new Map<string, PeerLedger>()
  #lastMark = 0

  /** Called for each partition that a session has found equal. */
  onEqual = (_peer: string, _partition: number) => {}

  constructor(store: MetaStore, log: Log) {
    this.#store = store
    this.#log = log
  }

  /** The sequence number of the latest priority mark. */
  get lastMark(): number {
    return this.#lastMark
  }

  entry(partition: number, peer: string): LedgerEntry {
    return this.#of(peer).entries.get(partition) ?? { partition, ...blank }
  }

  priorityAmong(partitions: readonly number[], peer: string): readonly number[] {
    const { marks } = this.#of(peer)
    return marks.size === 0 ? [] : partitions.filter((partition) => marks.has(partition))
  }

  /** Sets or renews the priority mark of the partition. */
  mark(partition: number, peers: readonly string[], priority: PriorityReason): void {
    for (const peer of peers) {
      const { entries, marks } = this.#of(peer)
      const before = this.entry(partition, peer)
      marks.set(partition, ++this.#lastMark)
      if (before.priority !== null) continue
      entries.set(partition, { ...before, priority })
      void this.#write(peer)
    }
  }

  /**
   * Records the results of a session at wall-clock time `nowMs`. `since` is `lastMark` at the start
   * of the session: later marks stay, because the session may not have seen their cause.
   */
  record(
    peer: string,
    outcomes: ReadonlyMap<number, PartitionOutcome>,
    { since, nowMs }: { readonly since: number; readonly nowMs: number }
  ): void {
    const { entries, marks } = this.#of(peer)
    for (const [partition, outcome] of outcomes) {
      const { verdict, reason } = outcome
      const before = this.entry(partition, peer)
      const wasCompared = verdict === 'equal' || verdict === 'differs'
      if (verdict === 'equal' && (marks.get(partition) ?? 0) <= since) marks.delete(partition)
      if (verdict === 'equal') this.onEqual(peer, partition)
      entries.set(partition, {
        partition,
        lastEqualMs: verdict === 'equal' ? nowMs : before.lastEqualMs,
        priority: marks.has(partition) ? before.priority : null,
        last: wasCompared ? verdict : before.last,
        lastDiffersMs: verdict === 'differs' ? nowMs : before.lastDiffersMs,
        reason,
        sessions: before.sessions + (wasCompared ? 1 : 0),
        differences: before.differences + outcome.differences,
        rowsSent: before.rowsSent + outcome.rowsSent,
        rowsReceived: before.rowsReceived + outcome.rowsReceived,
        bytesSent: before.bytesSent + outcome.bytesSent,
        bytesReceived: before.bytesReceived + outcome.bytesReceived,
        roundTrips: before.roundTrips + outcome.roundTrips
      })
    }
    if (outcomes.values().some(({ verdict }) => verdict === 'equal')) void this.#write(peer)
  }

  /** Forgets the partitions that this node no longer shares with the peer. If they return, they are unverified. */
  keepOnly(peer: string, shared: readonly number[]): void {
    const { entries, marks } = this.#of(peer)
    const gone = new Set(entries.keys()).difference(new Set(shared))
    for (const partition of gone) {
      entries.delete(partition)
      marks.delete(partition)
    }
    if (gone.size > 0) void this.#write(peer)
  }

  #of(peer: string): PeerLedger {
    return this.#peers.get(peer) ?? this.#load(peer)
  }

  #load(peer: string): PeerLedger {
    const ledger: PeerLedger = { entries: new Map(), marks: new Map() }
    // A damaged record counts as missing, which only costs one more session.
    const bytes = this.#store.readMeta(rowPrefix + peer)
    try {
      for (const record of bytes === null ? [] : decodeLedger(bytes)) {
        ledger.entries.set(record.partition, { ...blank, ...record })
        if (record.priority !== null) ledger.marks.set(record.partition, ++this.#lastMark)
      }
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      this.#log.error({ peer, reason: thrown.message }, 'the repair ledger cannot be read')
    }
    this.#peers.set(peer, ledger)
    return ledger
  }

  async #write(peer: string): Promise<void> {
    try {
      await this.#store.writeMeta(
        rowPrefix + peer,
        encodeLedger([...this.#of(peer).entries.values()])
      )
    } catch (thrown) {
      this.#log.warn({ peer, error: String(thrown) }, 'could not write the repair ledger')
    }
  }
}

/** The stored state of one partition with one peer. */
export interface LedgerRecord {
  readonly partition: number
  /** Wall clock; null if the two were never found equal. */
  readonly lastEqualMs: number | null
  readonly priority: PriorityReason | null
}

/** Why a partition is compared ahead of schedule. Stored by index, so only append. */
export const priorityReasons = ['hints were lost', 'damage was found', 'marked'] as const
export type PriorityReason = (typeof priorityReasons)[number]

const format = 1

/** format | count | (partition, last equal + 1 or 0, priority reason + 1 or 0)... */
export function encodeLedger(records: readonly LedgerRecord[]): Uint8Array {
  const writer = new ByteWriter().uint8(format).varint(records.length)
  for (const { partition, lastEqualMs, priority } of records) {
    writer.varint(partition)
    writer.varint(lastEqualMs === null ? 0 : Math.max(0, Math.floor(lastEqualMs)) + 1)
    writer.uint8(priority === null ? 0 : priorityReasons.indexOf(priority) + 1)
  }
  return writer.finish()
}

/** Throws `DecodeError` for malformed bytes. */
export function decodeLedger(bytes: Uint8Array): readonly LedgerRecord[] {
  const reader = new ByteReader(bytes)
  reader.expectFormat('ledger', format)
  const records = reader.list(() => {
    const partition = reader.varint()
    const equal = reader.varint()
    const reason = reader.uint8()
    const priority = reason === 0 ? null : priorityReasons[reason - 1]
    if (priority === undefined) throw new DecodeError(`unknown reason ${reason} in the ledger`)
    return { partition, lastEqualMs: equal === 0 ? null : equal - 1, priority }
  })
  reader.finish()
  return records
}
