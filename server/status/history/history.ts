import { create, toBinary } from '@bufbuild/protobuf'
import { toHex } from '../../../core/bytes.ts'
import type { Clock, Log, RandomSource } from '../../../core/ports.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import { HistorySharedSchema } from '../../../proto/gen/anneal/peer/v1/overview_pb.ts'
import type { HistoryShared, ShareHistory } from '../../peers/codec/frames.ts'
import type { HistoryEntry } from '../cluster-view.ts'
import { type Ask, tamed } from '../collect/ask.ts'
import { digestOf } from '../collect/status-exchange.ts'

/** Each kind has its own limit, so that many alarms cannot displace the last backup. */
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
  readonly log: Log
  readonly ask: Ask
  /** The peers that are up. */
  readonly peers: () => readonly string[]
  readonly storage: { read(): Uint8Array | null; write(bytes: Uint8Array): Promise<void> }
}

/**
 * The last repairs, backups and alarms of the cluster. Every node stores all entries. It sends a new one to its peers,
 * and compares its history with each peer that comes up, so nothing is sent or written while nothing happens.
 */
export class History {
  /** Sorted by id. */
  entries: readonly HistoryEntry[] = []
  digest = digestOf([])
  readonly #options: HistoryOptions
  /** The work that this process has begun and not ended. Any other running entry of this node was interrupted. */
  readonly #running = new Set<string>()

  constructor(options: HistoryOptions) {
    this.#options = options
    try {
      const bytes = options.storage.read()
      if (bytes !== null) this.#merge(tamed(decodeMessage(HistorySharedSchema, bytes).entries))
    } catch (thrown) {
      options.log.warn({ error: String(thrown) }, 'cannot read the history; the peers supply it')
    }
  }

  /** Adds an event of this node. Never throws. */
  record(event: HistoryEvent): void {
    const { selfId: node, clock, random } = this.#options
    const { kind, id = toHex(random.bytes(8)), subject, outcome, detail = '' } = event
    const nowMs = clock.now()
    const startedMs = event.startedMs ?? this.entries.find((e) => e.id === id)?.startedMs ?? nowMs
    const finishedMs = outcome === 'running' || outcome === 'raised' ? 0 : Math.max(1, nowMs)
    if (outcome === 'running') this.#running.add(id)
    else this.#running.delete(id)
    this.#publish(tamed({ id, kind, node, subject, outcome, detail, startedMs, finishedMs }))
  }

  resolve(alarm: HistoryEntry): void {
    const finishedMs = Math.max(1, alarm.startedMs, this.#options.clock.now())
    this.#publish({ ...alarm, outcome: 'resolved', finishedMs })
  }

  answer({ digest, entries }: ShareHistory): HistoryShared {
    this.#accept(tamed(entries))
    // Several nodes often have news at once. Their digests then differ, although nothing is missing.
    const isEqual = digest === this.digest || entries.length > 0
    return { kind: 'historyShared', digest: this.digest, entries: isEqual ? [] : this.entries }
  }

  /** Sends news to the peer, or else makes the two histories equal. */
  async share(peer: string, news: readonly HistoryEntry[] = []): Promise<void> {
    const send = (entries: readonly HistoryEntry[]) =>
      this.#options.ask(peer, { kind: 'shareHistory', digest: this.digest, entries })
    const response = await send(news)
    if (response?.kind !== 'historyShared' || news.length > 0) return
    this.#accept(tamed(response.entries))
    if (response.digest !== this.digest) await send(this.entries)
  }

  #publish(entry: HistoryEntry): void {
    this.#accept([entry])
    for (const peer of this.#options.peers()) void this.share(peer, [entry])
  }

  #accept(entries: readonly HistoryEntry[]): void {
    const before = this.digest
    if (entries.length > 0) this.#merge(entries)
    if (this.digest === before) return
    void this.#write()
    // Only this node can tell that its work was interrupted.
    for (const entry of entries) {
      const canonical = this.#canonical(entry)
      if (canonical.outcome !== entry.outcome) this.#publish(canonical)
    }
  }

  #merge(entries: readonly HistoryEntry[]): void {
    const byId = new Map(this.entries.map((entry) => [entry.id, entry]))
    for (const entry of entries.map((each) => this.#canonical(each))) {
      const known = byId.get(entry.id)
      if (known === undefined || supersedes(entry, known)) byId.set(entry.id, entry)
    }
    const all = [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1))
    const newest = all.toSorted((a, b) => b.startedMs - a.startedMs)
    const kept = new Set(
      Object.entries(keptByKind).flatMap(([kind, limit]) =>
        newest.filter((entry) => entry.kind === kind).slice(0, limit)
      )
    )
    this.entries = all.filter((entry) => kept.has(entry))
    this.digest = digestOf(this.entries)
  }

  /** The digest depends on the order of the fields. */
  #canonical({ id, kind, node, subject, outcome, detail, startedMs, finishedMs }: HistoryEntry) {
    const isOver = outcome === 'running' && node === this.#options.selfId && !this.#running.has(id)
    const ending = isOver ? 'interrupted' : outcome
    return { id, kind, node, subject, outcome: ending, detail, startedMs, finishedMs }
  }

  async #write(): Promise<void> {
    const message = create(HistorySharedSchema, { entries: [...this.entries] })
    try {
      await this.#options.storage.write(toBinary(HistorySharedSchema, message))
    } catch (thrown) {
      this.#options.log.warn({ error: String(thrown) }, 'could not store the history')
    }
  }
}

/** A total order on the forms of one entry, so that all nodes keep the same. */
function supersedes(a: HistoryEntry, b: HistoryEntry): boolean {
  const order =
    a.finishedMs - b.finishedMs || Number(b.outcome === 'running') - Number(a.outcome === 'running')
  return order === 0 ? JSON.stringify(a) > JSON.stringify(b) : order > 0
}

/** Leaves out the backups for a client that is limited to some buckets: their targets and errors may name any bucket. */
export function visibleHistory<Entry extends { readonly kind: string }>(
  entries: readonly Entry[],
  seesAllBuckets: boolean
): Entry[] {
  return entries.filter(({ kind }) => seesAllBuckets || kind !== 'backup')
}
