import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import type { Store } from '../../storage/rows/store.ts'
import { nothingShipped, type PartitionOutcome } from '../anti-entropy/session-outcome.ts'

export type MetaStore = Pick<Store, 'readMeta' | 'writeMeta'>

/** The ledger has one row for each peer. */
const rowPrefix = 'repair-ledger '

/** The stored state of one partition with one peer. */
export interface LedgerRecord {
  readonly partition: number
  /** The wall-clock time at which the two were last found equal. Null if they never were. */
  readonly lastEqualMs: number | null
  readonly priority: PriorityReason | null
}

/** Why a partition is compared ahead of schedule. The disk holds the index of a reason, so new ones go at the end. */
export const priorityReasons = ['hints were lost', 'damage was found', 'marked'] as const
export type PriorityReason = (typeof priorityReasons)[number]

/** The repair history of one partition with one peer. Only the `LedgerRecord` part is stored. */
export interface LedgerEntry extends LedgerRecord, Omit<PartitionOutcome, 'verdict'> {
  /** The result of the last session that compared the partition. */
  readonly last: 'equal' | 'differs' | 'unknown'
  /** The wall-clock time at which a session last left a difference. Null if none has since the node started. */
  readonly lastDiffersMs: number | null
  /** The number of sessions that have compared the partition since the node started. */
  readonly sessions: number
}

/** The writes of one partition that a peer has missed without a hint, since the two were last equal. */
export interface MissedWrites {
  /** The wall-clock time of the latest one. */
  readonly atMs: number
  /** How many of them have created a row. The others may all concern the same row. */
  readonly newRows: number
}

interface PeerLedger {
  readonly entries: Map<number, LedgerEntry>
  /** By partition: the sequence number of its priority mark. */
  readonly marks: Map<number, number>
  /** By partition, with the sequence number of the latest write. */
  readonly missed: Map<number, MissedWrites & { readonly mark: number }>
}

/** The entry of a partition that no session has compared. */
const blank: Omit<LedgerEntry, 'partition'> = {
  lastEqualMs: null,
  priority: null,
  last: 'unknown',
  lastDiffersMs: null,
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

  /** The sequence number of the latest priority mark or missed write. */
  get lastMark(): number {
    return this.#lastMark
  }

  /** Returns the history of the partition with the peer. It is blank if there is none. */
  entry(partition: number, peer: string): LedgerEntry {
    return this.#of(peer).entries.get(partition) ?? { partition, ...blank }
  }

  /** Returns those of the partitions that have a priority mark for the peer. */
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

  /** Notes that the peer has missed writes of the partition, and that no hint will bring them. */
  noteMissed(partition: number, peer: string, { atMs, newRows }: MissedWrites): void {
    const { missed } = this.#of(peer)
    const before = missed.get(partition)?.newRows ?? 0
    missed.set(partition, { atMs, newRows: before + newRows, mark: ++this.#lastMark })
  }

  /** Returns what the peer has missed, by partition. */
  missedBy(peer: string): ReadonlyMap<number, MissedWrites> {
    return this.#of(peer).missed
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
    const { entries, marks, missed } = this.#of(peer)
    for (const [partition, outcome] of outcomes) {
      const { verdict, reason } = outcome
      const before = this.entry(partition, peer)
      const wasCompared = verdict === 'equal' || verdict === 'differs'
      if (verdict === 'equal') {
        const mark = marks.get(partition)
        if (mark !== undefined && mark <= since) marks.delete(partition)
        if ((missed.get(partition)?.mark ?? 0) <= since) missed.delete(partition)
        this.onEqual(peer, partition)
      }
      entries.set(partition, {
        ...addTraffic(before, outcome),
        partition,
        lastEqualMs: verdict === 'equal' ? nowMs : before.lastEqualMs,
        priority: marks.has(partition) ? before.priority : null,
        last: wasCompared ? verdict : before.last,
        lastDiffersMs: verdict === 'differs' ? nowMs : before.lastDiffersMs,
        reason,
        sessions: before.sessions + (wasCompared ? 1 : 0)
      })
    }
    if (outcomes.values().some(({ verdict }) => verdict === 'equal')) void this.#write(peer)
  }

  /** Forgets the partitions that this node no longer shares with the peer. If they return, they are unverified. */
  keepOnly(peer: string, shared: readonly number[]): void {
    const { entries, marks, missed } = this.#of(peer)
    const gone = new Set([...entries.keys(), ...missed.keys()]).difference(new Set(shared))
    for (const partition of gone) {
      entries.delete(partition)
      marks.delete(partition)
      missed.delete(partition)
    }
    if (gone.size > 0) void this.#write(peer)
  }

  #of(peer: string): PeerLedger {
    return this.#peers.get(peer) ?? this.#load(peer)
  }

  #load(peer: string): PeerLedger {
    const ledger: PeerLedger = { entries: new Map(), marks: new Map(), missed: new Map() }
    // A damaged record counts as missing, which only costs one more session.
    const bytes = this.#store.readMeta(rowPrefix + peer)
    try {
      for (const record of bytes === null ? [] : decodeLedger(bytes)) {
        ledger.entries.set(record.partition, { ...blank, ...record })
        if (record.priority !== null) ledger.marks.set(record.partition, ++this.#lastMark)
        if (record.priority !== 'hints were lost') continue
        const atMs = record.lastEqualMs ?? 0
        ledger.missed.set(record.partition, { atMs, newRows: 0, mark: this.#lastMark })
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

/** What sessions have found and shipped in one partition. */
type Traffic = Omit<PartitionOutcome, 'verdict' | 'reason'>

function addTraffic(a: Traffic, b: Traffic): Traffic {
  return {
    differences: a.differences + b.differences,
    rowsSent: a.rowsSent + b.rowsSent,
    rowsReceived: a.rowsReceived + b.rowsReceived,
    bytesSent: a.bytesSent + b.bytesSent,
    bytesReceived: a.bytesReceived + b.bytesReceived,
    roundTrips: a.roundTrips + b.roundTrips
  }
}

const format = 1

/**
 * Encodes the records of one peer: the format, their number, and then each record as its partition, its `lastEqualMs`
 * and the index of its priority reason. The last two are stored plus one, so that zero can stand for null.
 */
export function encodeLedger(records: readonly LedgerRecord[]): Uint8Array {
  const writer = new ByteWriter().uint8(format).varint(records.length)
  for (const { partition, lastEqualMs, priority } of records) {
    writer.varint(partition)
    writer.varint(lastEqualMs === null ? 0 : Math.max(0, Math.floor(lastEqualMs)) + 1)
    writer.uint8(priority === null ? 0 : priorityReasons.indexOf(priority) + 1)
  }
  return writer.finish()
}

/** Decodes the result of `encodeLedger`. Errors: DecodeError. */
export function decodeLedger(bytes: Uint8Array): readonly LedgerRecord[] {
  const reader = new ByteReader(bytes)
  reader.expectFormat('ledger', format)
  const records = reader.list(() => {
    const partition = reader.varint()
    const storedMs = reader.varint()
    const reason = reader.uint8()
    const priority = reason === 0 ? null : priorityReasons[reason - 1]
    if (priority === undefined) throw new DecodeError(`unknown reason ${reason} in the ledger`)
    return { partition, lastEqualMs: storedMs === 0 ? null : storedMs - 1, priority }
  })
  reader.finish()
  return records
}
