import { messageOf } from '../../core/errors.ts'
import { sumOf } from '../../core/lists.ts'
import type { Plain } from '../../core/protobuf.ts'
import type { RestoreSliceRequest } from '../../proto/gen/anneal/peer/v1/backup_pb.ts'
import type { ClusterSource } from '../create/cluster-source.ts'
import type { BackupManifest } from '../format/manifest.ts'
import type { BackupJobContext } from '../job-context.ts'
import { rangeEnd } from './backup-reader.ts'
import type { LeaseTable } from './restore-lease.ts'
import type { RestoreOrder } from './restore-order.ts'
import {
  type RangeSlice,
  RestoreSession,
  type SliceFindings,
  type SliceReport,
  type SliceWorker
} from './slice-worker.ts'
import type { UnfinishedRestore } from './unfinished-restores.ts'

export interface RestoreProgress {
  /** Identifies the backup and the request. */
  readonly name: string
  /** These two are the cluster's time. The record of the later run wins, and then the later record of that run. */
  readonly startedMs: number
  readonly savedMs: number
  /** For each range, the cursor before which all keys are written. It is empty once the restore has succeeded or was cancelled. */
  readonly cursors: readonly number[]
  /** The number of those keys. */
  readonly keys: number
  /** Each run passes these on to the next, whatever it restores. */
  readonly unfinished: readonly UnfinishedRestore[]
}

/** The members, as the node that runs a restore sees them. */
export interface RestoreMembers {
  readonly own: SliceWorker
  readonly leases: LeaseTable
  /** Whether a peer may be given a slice now. */
  isFit(id: string): boolean
  /** Returns the members that are down or slow. */
  outOfReach(): readonly string[]
  /** The peer starts no write after `untilMs`, which is a monotonic time of this node. Errors: `backup_failed`. */
  ask(
    id: string,
    slice: Omit<Plain<RestoreSliceRequest>, 'untilMs'>,
    untilMs: number
  ): Promise<SliceReport>
  progress(): RestoreProgress | null
  /** Gives the record to a majority. It replaces the earlier records of its run. Errors: `quorum_unavailable`. */
  saveProgress(progress: RestoreProgress): Promise<void>
}

interface TokenRange {
  readonly number: number
  /** Where the present pass goes on. */
  cursor: number
  /** Where a repeated restore would go on. It stops at the first damage or refused key, so that the repeat meets them again. */
  saved: number
  /** The keys that this run has written before `saved`. */
  savedKeys: number
  hasProblem: boolean
  isRedo: boolean
  /** The packs in which the first pass has found requested keys. */
  readonly packs: Set<number>
  /** The member that had its latest slice, and has its block in memory. */
  member: string | null
}

/** Slices and the time between two records of the progress grow with the restore, so that an interruption costs a small share of it. */
const sliceMs = { min: 200, max: 2000, share: 0.03 }
const saveMs = { min: 200, max: 30_000, share: 0.02 }
/** A member that has failed gets no slice for this long. If its first slice fails, it gets no further one. */
const restMs = 30_000
const namedMembersMax = 5
const pollMs = 200

/**
 * Runs the two passes of a restore. It hands each token range, slice by slice, to a member that holds the range and can read
 * the target. The slice of a member that fails goes to another one, and only a failure of this node ends the restore.
 */
export class SharedPasses {
  /** Names each damaged or missing file. */
  readonly damage = new Set<string>()
  readonly #context: BackupJobContext
  readonly #source: ClusterSource
  readonly #members: RestoreMembers
  readonly #session: RestoreSession
  /** See `RestoreLease.writableUntilMs`. */
  readonly #writableUntilMs: () => number
  readonly #ranges: readonly TokenRange[]
  /** The peers that have finished a slice, and so can read the target. */
  readonly #able = new Set<string>()
  readonly #restsUntilMs = new Map<string, number>()
  readonly #found = { buckets: new Set<string>(), hasBucket: false, ballot: 0 }

  constructor(
    context: BackupJobContext,
    source: ClusterSource,
    members: RestoreMembers,
    manifest: BackupManifest,
    cursors: readonly number[],
    writableUntilMs: () => number
  ) {
    this.#writableUntilMs = writableUntilMs
    this.#context = context
    this.#source = source
    this.#members = members
    this.#session = new RestoreSession(manifest)
    this.#ranges = cursors.map((cursor, number) => {
      const untouched = { savedKeys: 0, hasProblem: false, isRedo: false, member: null }
      return { number, cursor, saved: cursor, packs: new Set(), ...untouched }
    })
  }

  /** Makes the first pass. Returns the buckets that have requested keys, and the highest ballot of those keys. */
  async survey(order: RestoreOrder) {
    const { job } = this.#context
    const open = this.#ranges.filter(({ cursor }) => cursor !== rangeEnd).length
    const rows = (this.#session.manifest.rows * open) / this.#ranges.length
    await this.#run(order, () => job.advance(Math.min(1, job.counts.rows / Math.max(1, rows))))
    return this.#found
  }

  /** Makes the second pass, over the packs that have requested keys. It calls `save` from time to time, and at its end, and ignores its errors. */
  async write(
    order: RestoreOrder,
    save: (cursors: number[], keys: number) => Promise<void>
  ): Promise<void> {
    const { job } = this.#context
    const { clock } = job.ports
    for (const range of this.#ranges) {
      range.cursor = range.packs.size === 0 ? rangeEnd : range.saved
      if (!range.hasProblem) range.saved = range.cursor
    }
    const saveNow = () => {
      const cursors = this.#ranges.map(({ saved }) => saved)
      return save(
        cursors,
        sumOf(this.#ranges, ({ savedKeys }) => savedKeys)
      ).catch(() => {})
    }
    const startedMs = clock.monotonic()
    let [saving, dueMs] = [Promise.resolve(), startedMs]
    try {
      await this.#run(order, () => {
        const { keys, restored, skipped, failed } = job.counts
        job.advance(Math.min(1, (restored + skipped + failed) / Math.max(1, keys)))
        if (clock.monotonic() < dueMs) return
        dueMs = Infinity
        saving = saveNow().then(() => {
          dueMs = clock.monotonic() + grown(saveMs, clock.monotonic() - startedMs)
        })
      })
    } finally {
      await saving.then(saveNow)
    }
  }

  /** Hands out slices until all ranges are finished. After a failure or a cancel, it waits for the slices that are under way. */
  async #run(order: RestoreOrder, onProgress: () => void): Promise<void> {
    const { job } = this.#context
    const { clock } = job.ports
    const sealed = this.#members.own.seal(order)
    const startedMs = clock.monotonic()
    const taken = new Set<TokenRange>()
    const free = () => this.#ranges.filter((one) => one.cursor !== rangeEnd && !taken.has(one))
    const running = new Map<string, Promise<void>>()
    const failures: unknown[] = []
    try {
      for (let open = free(); open.length + running.size > 0; open = free()) {
        const untilMs = this.#writableUntilMs()
        const fit = this.#fitMembers()
        const workMs = grown(sliceMs, clock.monotonic() - startedMs)
        const bytesPerSecondMax = job.bytesPerSecondMax / fit.size
        for (const range of open) {
          if (running.size >= fit.size) break
          const member = this.#choose(range, fit, running)
          if (member === undefined) continue
          const slice = { range: range.number, from: range.cursor, isRedo: range.isRedo, workMs }
          const packs = order.writes === null ? [] : [...range.packs]
          const work =
            member === this.#source.selfId
              ? this.#runHere(order, range, { ...slice, packs })
              : this.#runOn(
                  member,
                  order,
                  range,
                  { ...slice, packs, order: sealed, bytesPerSecondMax },
                  untilMs
                )
          const release = () => {
            taken.delete(range)
            running.delete(member)
          }
          taken.add(range)
          range.member = member
          running.set(member, work.catch((thrown) => void failures.push(thrown)).finally(release))
        }
        await Promise.race([...running.values(), job.sleep(pollMs)])
        if (failures.length > 0) throw failures[0]
        onProgress()
      }
    } finally {
      await Promise.all(running.values())
    }
  }

  #fitMembers(): ReadonlySet<string> {
    const { selfId, ring } = this.#source
    const nowMs = this.#context.job.ports.clock.monotonic()
    const isFit = (id: string) =>
      id !== selfId && (this.#restsUntilMs.get(id) ?? 0) <= nowMs && this.#members.isFit(id)
    return new Set([selfId, ...(this.#ranges.length > 1 ? ring().memberIds.filter(isFit) : [])])
  }

  /** Returns an idle member for the range. A replica saves the forwarding of each write, so others serve only if no replica can. */
  #choose(range: TokenRange, fit: ReadonlySet<string>, busy: ReadonlyMap<string, unknown>) {
    const ring = this.#source.ring()
    const partition = Math.floor((range.number * ring.partitions) / this.#ranges.length)
    const replicas = ring.replicas(partition).filter((id) => fit.has(id))
    const idle = (replicas.length > 0 ? replicas : [...fit]).filter((id) => !busy.has(id))
    return idle.find((id) => id === range.member) ?? idle[0]
  }

  async #runHere(order: RestoreOrder, range: TokenRange, slice: RangeSlice): Promise<void> {
    const { archive, job } = this.#context
    const { counts } = job
    const { failed } = counts
    const { damage, done, ...found } = await this.#members.own.run(
      { archive, job, writableUntilMs: this.#writableUntilMs },
      this.#session,
      order,
      slice
    )
    for (const problem of damage) this.damage.add(problem)
    this.#advance(order, range, found, done, damage.size > 0 || counts.failed > failed)
  }

  async #runOn(
    member: string,
    order: RestoreOrder,
    range: TokenRange,
    slice: Omit<Plain<RestoreSliceRequest>, 'untilMs'>,
    untilMs: number
  ): Promise<void> {
    const { job } = this.#context
    const { clock } = job.ports
    const isWriting = order.writes !== null && !order.request.dryRun
    let report: SliceReport
    try {
      report = await this.#members.ask(member, slice, untilMs)
    } catch (thrown) {
      this.#restsUntilMs.set(member, this.#able.has(member) ? clock.monotonic() + restMs : Infinity)
      if (this.#restsUntilMs.size <= namedMembersMax)
        job.note(`${member} has left its share to the other members: ${messageOf(thrown)}`)
      range.isRedo ||= isWriting
      // A member that is cut off may still write. The range must neither go to another member nor count as done before that ends.
      if (isWriting) await job.outlast(untilMs)
      return
    }
    this.#able.add(member)
    for (const name of [
      'rows',
      'bytes',
      'keys',
      'expired',
      'restored',
      'skipped',
      'failed'
    ] as const)
      job.counts[name] += report[name]
    for (const problem of report.problems) job.problem(problem)
    this.#advance(order, range, report, report.restored + report.skipped, report.failed > 0)
    job.charge(report.pacedBytes)
  }

  #advance(
    order: RestoreOrder,
    range: TokenRange,
    found: SliceFindings,
    keys: number,
    hasProblem: boolean
  ): void {
    range.cursor = found.next
    range.hasProblem ||= hasProblem
    if (order.writes !== null && !range.hasProblem) {
      range.saved = found.next
      range.savedKeys += keys
    }
    for (const pack of found.packs) range.packs.add(pack)
    for (const bucket of found.buckets) this.#found.buckets.add(bucket)
    this.#found.hasBucket ||= found.hasBucket
    this.#found.ballot = Math.max(this.#found.ballot, found.ballot)
  }
}

function grown({ min, max, share }: typeof sliceMs, elapsedMs: number): number {
  return Math.round(Math.min(max, Math.max(min, share * elapsedMs)))
}
