import { create, toBinary } from '@bufbuild/protobuf'
import { compareBytes } from '../../../core/bytes.ts'
import { checkInput } from '../../../core/errors.ts'
import { findById } from '../../../core/lists.ts'
import { compareById } from '../../../core/order.ts'
import type { Clock, RandomSource } from '../../../core/ports.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import { HistoryEntrySchema } from '../../../proto/gen/anneal/peer/v1/admin_pb.ts'
import type { GossipedTable } from '../../cluster/table/gossiped-table.ts'
import type { EncodedRecord, RecordKind, Records } from '../../cluster/table/records.ts'
import type { HistoryEntry } from '../cluster-view.ts'
import { sanitizeMessage } from '../collect/sanitize-message.ts'
import { digestOf } from '../collect/status-exchange.ts'

/**
 * The number of entries that are kept of each kind. The limits are separate, so that many alarms cannot displace the
 * last backup.
 */
const keptByKind = { repair: 20, background: 20, backup: 20, alarm: 40, backupTarget: 64 }

export interface HistoryEvent {
  readonly kind: keyof typeof keptByKind
  /** Recording the same id again ends a `running` entry. Default: a new id. */
  readonly id?: string
  /** What was done, such as "backup to s3://bucket/prefix". Every token may read it, so it holds no secret. */
  readonly subject: string
  readonly outcome: 'running' | 'done' | 'incomplete' | 'failed' | 'cancelled' | 'raised'
  /** The result in a few words, or the reason of a failure. */
  readonly detail?: string
  /** Wall clock. Default: the start of the entry with that id, or now. */
  readonly startedMs?: number
}

export interface HistoryOptions {
  readonly selfId: string
  readonly clock: Clock
  readonly random: RandomSource
  readonly table: GossipedTable
  /** Sends a new entry to the other nodes. */
  readonly spread: (record: EncodedRecord) => void
}

const historyKind: RecordKind<HistoryEntry> = {
  name: 'history',
  // The table must have room for a page of a peer's entries in addition to its own, because it drops the oldest only afterwards.
  recordsMax: 4096,
  encode: entryBytes,
  decode(bytes, id) {
    const entry = sanitizeMessage(decodeMessage(HistoryEntrySchema, bytes))
    checkInput(entry.id === id, 'an entry of the history is filed under another id')
    return entry
  },
  merge(a, b) {
    const byEnd = a.finishedMs - b.finishedMs
    const byOutcome = Number(b.outcome === 'running') - Number(a.outcome === 'running')
    return (byEnd || byOutcome || compareBytes(entryBytes(a), entryBytes(b))) >= 0 ? a : b
  },
  displaced(entries) {
    const room = new Map(Object.entries(keptByKind))
    const newestFirst = [...entries.values()].sort(
      (a, b) => b.startedMs - a.startedMs || compareById(a, b)
    )
    return newestFirst.flatMap(({ id, kind }) => {
      const left = room.get(kind) ?? 0
      room.set(kind, left - 1)
      return left > 0 ? [] : [id]
    })
  }
}

function entryBytes(entry: HistoryEntry): Uint8Array {
  return toBinary(HistoryEntrySchema, create(HistoryEntrySchema, entry))
}

/** The last repairs, backups and alarms of the cluster, as records of the gossiped table. */
export class History {
  /** Sorted by id. */
  entries: readonly HistoryEntry[] = []
  digest = digestOf([])
  readonly #options: HistoryOptions
  readonly #records: Records<HistoryEntry>
  /** The work that this process has begun and not ended. Any other running entry of this node was interrupted. */
  readonly #running = new Set<string>()

  constructor(options: HistoryOptions) {
    this.#options = options
    this.#records = options.table.register(historyKind)
    this.#records.onChange(() => this.#refresh())
    this.#refresh()
  }

  /** Adds an event of this node. Never throws. */
  record(event: HistoryEvent): void {
    const { selfId: node, clock, random } = this.#options
    const { kind, id = random.bytes(8).toHex(), subject, outcome, detail = '' } = event
    const nowMs = clock.now()
    const startedMs = event.startedMs ?? findById(this.entries, id)?.startedMs ?? nowMs
    const finishedMs = outcome === 'running' || outcome === 'raised' ? 0 : Math.max(1, nowMs)
    if (outcome === 'running') this.#running.add(id)
    else this.#running.delete(id)
    this.#publish(
      sanitizeMessage({ id, kind, node, subject, outcome, detail, startedMs, finishedMs })
    )
  }

  resolve(alarm: HistoryEntry): void {
    const finishedMs = Math.max(1, alarm.startedMs, this.#options.clock.now())
    this.#publish({ ...alarm, outcome: 'resolved', finishedMs })
  }

  #publish(entry: HistoryEntry): void {
    this.#options.spread(this.#records.put(entry.id, entry))
  }

  #refresh(): void {
    this.entries = this.#records.all
    this.digest = digestOf(this.entries)
    // Only this node can tell that its work was interrupted.
    const interrupted = this.entries.find(
      ({ id, node, outcome }) =>
        outcome === 'running' && node === this.#options.selfId && !this.#running.has(id)
    )
    if (interrupted !== undefined) this.#publish({ ...interrupted, outcome: 'interrupted' })
  }
}
