/** A member's part in a restore. A slice is a moment's work on one token range, so a member that fails loses little. */
import { asBuffer, ByteWriter, equalBytes } from '../../core/bytes.ts'
import { AnnealError, checkInput, type ErrorCode, messageOf, notReady } from '../../core/errors.ts'
import { hash128 } from '../../core/hash.ts'
import { keyBytes } from '../../core/key-text.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import type { TimerHandle } from '../../core/ports.ts'
import type { Plain } from '../../core/protobuf.ts'
import type {
  RestoreSliceRequest,
  SliceRestored
} from '../../proto/gen/anneal/peer/v1/backup_pb.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import { joinForRestore } from '../../storage/documents/document-versions.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { type BucketType, nameBytesOf, storedBucket } from '../../storage/rows/stored-bucket.ts'
import { expiryOf, isState, sharedExpiries } from '../../storage/versions/lifetime.ts'
import { isLive, type Versions } from '../../storage/versions/version.ts'
import type { ClusterSource } from '../create/cluster-source.ts'
import type { Archive } from '../format/archive.ts'
import type { PackedRow } from '../format/block.ts'
import type { Envelope } from '../format/encryption.ts'
import type { BackupManifest, Summary } from '../format/manifest.ts'
import { Job } from '../job.ts'
import type { BackupJobContext, Courtesy } from '../job-context.ts'
import { type ArchiveDefaults, openJobArchive } from '../open-job-archive.ts'
import { backupFailed } from '../target/target.ts'
import { type BackedUpKey, BackupReader, openBackup, PackCache, rangeEnd } from './backup-reader.ts'
import { type Destination, mayTakeEffect, retryTransient, type SetOptions } from './destination.ts'
import { type EmptyLeafTest, findEmptyLeaves } from './empty-leaves.ts'
import { parseRestoreOrder, type RestoreOrder } from './restore-order.ts'
import { defaultSavedProperties } from './restore-properties.ts'
import { WriteWindow } from './write-window.ts'

/** backup.proto documents the fields of these three types. */
export type RangeSlice = Pick<
  Plain<RestoreSliceRequest>,
  'range' | 'from' | 'packs' | 'isRedo' | 'workMs'
>
export type SliceReport = Plain<SliceRestored>
export type SliceFindings = Pick<SliceReport, 'next' | 'buckets' | 'packs' | 'hasBucket' | 'ballot'>

/** What a member keeps from one slice of a restore to the next. */
export class RestoreSession {
  readonly manifest: BackupManifest
  readonly cache = new PackCache()
  /** See `findEmptyLeaves`. */
  readonly emptyLeaves = new Map<number, Promise<Uint8Array>>()

  constructor(manifest: BackupManifest) {
    this.manifest = manifest
  }
}

export interface SliceWorkerOptions extends ArchiveDefaults {
  readonly courtesy: Courtesy
  readonly source: ClusterSource
  readonly destination: Destination
  /** Seals the orders. All members have the same. */
  readonly envelope: Envelope
}

interface SliceContext extends BackupJobContext {
  /** Returns the monotonic deadline of all writes, after which another node may have this slice. Throws once it has passed. */
  readonly writableUntilMs: () => number
}

/** A member forgets a restore when it has had no slice of it for this long. */
const sessionMs = 60_000
const orderPlace = 'restore order'
/** The errors for a key or a value that exceeds a limit of this cluster. Other keys can still be restored. */
const keyCodes: readonly ErrorCode[] = [
  'bad_key',
  'bad_parameter',
  'value_too_large',
  'too_many_siblings'
]

/** Runs the slices of this node's restores and of those of other nodes, one at a time. */
export class SliceWorker {
  readonly #options: SliceWorkerOptions
  readonly #closing = new AbortController()
  #latest: Promise<unknown> = Promise.resolve()
  #foreign: {
    readonly job: string
    readonly archive: Archive
    readonly session: RestoreSession
  } | null = null
  #expiry: TimerHandle | null = null

  constructor(options: SliceWorkerOptions) {
    this.#options = options
  }

  seal(order: RestoreOrder): Uint8Array {
    const json = Buffer.from(JSON.stringify(order))
    return this.#options.envelope.seal(orderPlace, json, new ByteWriter()).finish()
  }

  /** Runs a slice, and adds to the counts of the job. `done` counts its keys, and `damage` names the files that could not be read. Errors: `backup_failed`. */
  run(
    { archive, job, writableUntilMs }: Omit<SliceContext, 'courtesy'>,
    session: RestoreSession,
    order: RestoreOrder,
    slice: RangeSlice
  ) {
    const context = { archive, job, writableUntilMs, courtesy: this.#options.courtesy }
    const result = this.#latest.then(() =>
      new SliceRun(context, this.#options, order, slice).run(session)
    )
    this.#latest = result.catch(() => {})
    return result
  }

  /** Runs a slice for another node. Errors: `not_ready`; `backup_failed`, also for damage, which only that node's copy can confirm. */
  async answer(request: Plain<RestoreSliceRequest>): Promise<SliceReport> {
    const { envelope, destination, source } = this.#options
    const { clock, timers } = this.#options.ports
    const stopping = new AbortController()
    const stop = () => stopping.abort(notReady('it is stopping, or has run out of time'))
    const timer = timers.set(stop, Math.max(0, request.untilMs - clock.monotonic()))
    this.#closing.signal.addEventListener('abort', stop)
    try {
      const writableUntilMs = () => {
        if (this.#closing.signal.aborted || clock.monotonic() >= request.untilMs) stop()
        stopping.signal.throwIfAborted()
        return request.untilMs
      }
      writableUntilMs()
      const order = parseRestoreOrder(envelope.open(orderPlace, asBuffer(request.order)))
      checkInput(request.range < order.ranges, 'the restore has no such range')
      const { archive, session } = await this.#open(order)
      const job = new Job('restore', archive, stopping, request.bytesPerSecondMax)
      const { buckets = [] } = order.writes ?? {}
      if (buckets.some((one) => destination.generationOf(one.name) < one.generation))
        await source.catchUp()
      const { damage, done, ...findings } = await this.run(
        { archive, job, writableUntilMs },
        session,
        order,
        request
      )
      const [problem] = damage
      if (problem !== undefined) throw backupFailed(problem)
      const { rowsSent: _, ...counts } = job.counts
      return { ...findings, ...counts, problems: job.status().problems, pacedBytes: job.pacedBytes }
    } catch (thrown) {
      throw backupFailed(messageOf(stopping.signal.reason ?? thrown))
    } finally {
      timers.clear(timer)
      this.#closing.signal.removeEventListener('abort', stop)
      stop()
    }
  }

  async close(): Promise<void> {
    this.#closing.abort()
    await this.#latest
    this.#options.ports.timers.clear(this.#expiry)
  }

  /** Opens the backup of another node's restore, or finds it open. */
  async #open(order: RestoreOrder) {
    const { timers } = this.#options.ports
    if (this.#foreign?.job !== order.job) {
      const access = { ...order.access, unencrypted: order.access.key === undefined }
      const archive = openJobArchive(this.#options, 'restore', access, this.#closing.signal)
      const manifest = await openBackup(archive, order.backup).catch(() => null)
      if (manifest === null || fingerprintOf(manifest) !== order.fingerprint)
        throw backupFailed(`it cannot read backup ${order.backup} in ${archive.target.name}`)
      this.#foreign = { job: order.job, archive, session: new RestoreSession(manifest) }
    }
    this.#closing.signal.throwIfAborted()
    timers.clear(this.#expiry)
    this.#expiry = timers.set(() => {
      this.#foreign = null
    }, sessionMs)
    return this.#foreign
  }
}

class SliceRun {
  readonly #context: SliceContext
  readonly #options: SliceWorkerOptions
  readonly #destination: Destination
  readonly #order: RestoreOrder
  readonly #slice: RangeSlice
  readonly #buckets: ReadonlyMap<string, Summary['buckets'][number]>
  #hasBucket = false

  constructor(
    context: SliceContext,
    options: SliceWorkerOptions,
    order: RestoreOrder,
    slice: RangeSlice
  ) {
    this.#context = context
    this.#options = options
    this.#destination = options.destination
    this.#order = order
    this.#slice = slice
    this.#buckets = new Map(order.writes?.buckets.map((one) => [one.name, one]))
  }

  async run({ manifest, cache, emptyLeaves }: RestoreSession) {
    const { job } = this.#context
    const { source } = this.#options
    const { clock } = job.ports
    const { writes } = this.#order
    const { from, packs: only, isRedo, workMs } = this.#slice
    const endMs = clock.monotonic() + workMs
    // What was empty when this member first came to the range may hold keys of the slice that has failed.
    const wasEmpty =
      writes?.comparesTrees && !isRedo ? findEmptyLeaves(source, job, emptyLeaves) : null
    const window = new WriteWindow(this.#context, (key) => this.#restoreKey(key, wasEmpty))
    const reader = new BackupReader(this.#context, manifest)
    const read = { leaves: this.#leavesIn(manifest), from, packs: only, wants: this.#filter() }
    const [buckets, packs] = [new Set<string>(), new Set<number>()]
    const savedTypes = new Map(manifest.buckets.map((one) => [one.name, one.properties.type]))
    let [next, ballot, done] = [rangeEnd, 0, 0]
    try {
      for await (const batch of reader.readRange(read, cache)) {
        const { keys, expired } = this.#selectKeys(batch.keys)
        if (writes === null) {
          job.counts.keys += keys.length
          job.counts.expired += expired
          for (const { bucket } of keys) buckets.add(this.#order.request.bucket ?? bucket)
          for (const { versions } of batch.keys)
            ballot = Math.max(ballot, versions[0]?.acceptance?.ballot ?? 0)
          if (keys.length > 0) packs.add(batch.pack)
          // With `skipDamaged`, the second pass skips these keys and counts them.
          if (!this.#order.request.skipDamaged) this.#checkLimits(keys, savedTypes)
        } else await window.add(keys)
        done += keys.length
        if (clock.monotonic() < endMs) continue
        next = batch.next
        break
      }
    } finally {
      await window.drain()
    }
    if (writes === null) job.counts.rows += reader.rows
    const found = { buckets: [...buckets], packs: [...packs], hasBucket: this.#hasBucket, ballot }
    return { next, done, ...found, damage: reader.problems }
  }

  /** Returns the first leaf of the slice's range and the one after its last. The range of one key is its leaf. */
  #leavesIn({ partitions, buckets }: BackupManifest): [number, number] {
    const { ranges, request } = this.#order
    const { bucket = '', onlyKey } = request
    const count = partitions * leavesPerPartition
    const leafAt = (range: number) => Math.floor((range * count) / ranges)
    if (onlyKey === undefined) return [leafAt(this.#slice.range), leafAt(this.#slice.range + 1)]
    const { type } =
      buckets.find(({ name }) => name === bucket)?.properties ?? defaultSavedProperties
    const { ringPosition } = keyOf(storedBucket(bucket, { number: 0, type }), keyBytes(onlyKey))
    const leaf = partitionOf(ringPosition, count)
    return [leaf, leaf + 1]
  }

  /** Returns the test of whether the request names a row. */
  #filter(): (row: PackedRow) => boolean {
    const { bucket, onlyKey, prefix = '' } = this.#order.request
    const name = bucket === undefined ? null : Buffer.from(bucket)
    const key = onlyKey === undefined ? null : keyBytes(onlyKey)
    const start = keyBytes(prefix)
    return (row) => {
      if (name !== null && !equalBytes(nameBytesOf(row.bucket), name)) return false
      this.#hasBucket = true
      if (key !== null && !equalBytes(row.key, key)) return false
      return start.length === 0 || equalBytes(row.key.subarray(0, start.length), start)
    }
  }

  /** Gives the keys their new bucket and only the wanted values, and counts the expired values. */
  #selectKeys(rows: readonly BackedUpKey[]): { keys: BackedUpKey[]; expired: number } {
    const { request, startedMs } = this.#order
    const { into, reviveSeconds } = request
    const keys: BackedUpKey[] = []
    let expired = 0
    for (const { bucket, key, versions } of rows) {
      const values = valuesOf(versions, startedMs)
      const live = values.filter((version) => isLive(version, startedMs))
      expired += values.length - live.length
      const wanted = reviveSeconds === undefined ? live : values
      if (wanted.length > 0) keys.push({ bucket: into ?? bucket, key, versions: wanted })
    }
    return { keys, expired }
  }

  async #restoreKey(key: BackedUpKey, wasEmpty: EmptyLeafTest | null): Promise<void> {
    const { job } = this.#context
    try {
      // A failed attempt may have left a version on some replicas, which the next one must find and supersede.
      const wasWritten = await retryTransient(job, (retries) =>
        this.#attemptWrite(key, retries === 0 ? wasEmpty : null)
      )
      if (wasWritten) job.counts.restored++
      else job.counts.skipped++
    } catch (thrown) {
      this.#countRefusal(key, thrown)
    }
  }

  #checkLimits(keys: readonly BackedUpKey[], savedTypes: ReadonlyMap<string, BucketType>): void {
    for (const key of keys) {
      const type = savedTypes.get(this.#order.request.bucket ?? key.bucket)
      try {
        // Without `properties`, a bucket that was given a type keeps it.
        if (!this.#order.request.properties)
          checkKeepsSiblings(key, this.#destination.propertiesOf(key.bucket).type)
        this.#destination.checkLimits(this.#revive(key), type ?? defaultSavedProperties.type)
      } catch (thrown) {
        this.#countRefusal(key, thrown)
      }
    }
  }

  /** Counts a key that exceeds a limit. Rethrows any other error. */
  #countRefusal({ bucket, key }: BackedUpKey, thrown: unknown): void {
    const { job } = this.#context
    if (!(thrown instanceof AnnealError && keyCodes.includes(thrown.code))) throw thrown
    job.counts.failed++
    job.problem(`${JSON.stringify(bucket)} ${JSON.stringify(key)}: ${thrown.message}`)
  }

  /**
   * Writes one key, and returns whether it was written. When a restore is repeated, it reads from all replicas: a node
   * that was killed may be the only one with a version from the earlier run, which would otherwise become a sibling.
   */
  async #attemptWrite(key: BackedUpKey, wasEmpty: EmptyLeafTest | null): Promise<boolean> {
    const { dryRun, ifAbsent = false } = this.#order.request
    const { generation = 0, properties = defaultSavedProperties } =
      this.#buckets.get(key.bucket) ?? {}
    const isKnownAbsent = await wasEmpty?.(key, properties.type)
    this.#context.job.signal.throwIfAborted()
    if (this.#destination.generationOf(key.bucket) !== generation)
      throw bucketDroppedMeanwhile(key.bucket)
    checkKeepsSiblings(key, properties.type)
    const revived = this.#revive(key)
    if (dryRun) {
      this.#destination.checkLimits(revived, properties.type)
      const hasValue = await this.#destination.rehearse(revived, properties)
      return !hasValue || !ifAbsent
    }
    const set = (read: SetOptions['read']) =>
      this.#set(revived, { ifAbsent, read, type: properties.type })
    if (this.#order.writes?.needsAllReplicas && properties.type === 'crdt') return set('all')
    if (isKnownAbsent) return set('none')
    return this.#order.writes?.isRepeat || this.#slice.isRedo
      ? set('all').catch(() => set('quorum'))
      : set('quorum')
  }

  /**
   * Makes one attempt within the lease. If its outcome is unknown, it ends only at its deadline. Until then, a node that is
   * out of reach could start it, although the next attempt has succeeded, the restore is done and a client has written the key.
   */
  async #set(key: BackedUpKey, options: Omit<SetOptions, 'untilMs'>): Promise<boolean> {
    const { job, writableUntilMs } = this.#context
    const usualMs = job.ports.clock.monotonic() + this.#destination.timeoutMsOf(key)
    const untilMs = Math.min(usualMs, writableUntilMs())
    try {
      return await this.#destination.set(key, { ...options, untilMs })
    } catch (thrown) {
      if (mayTakeEffect(thrown)) await job.outlast(untilMs)
      throw thrown
    }
  }

  /** Gives the expired values of a key the time to live that the request names, if it names one. */
  #revive(key: BackedUpKey): BackedUpKey {
    const { reviveSeconds } = this.#order.request
    if (reviveSeconds === undefined) return key
    const nowMs = this.#destination.nowMs()
    // A stored version that never expires has the time 0.
    const expiresAtMs = reviveSeconds === 0 ? 0 : nowMs + 1000 * reviveSeconds
    const versions = key.versions.map((one) => (isLive(one, nowMs) ? one : { ...one, expiresAtMs }))
    return { ...key, versions }
  }
}

/** Errors: `too_many_siblings` if a bucket of this type would keep only one of the key's values. */
function checkKeepsSiblings({ versions }: BackedUpKey, type: BucketType): void {
  if (versions.length === 1 || type === 'siblings') return
  const message = `it has ${versions.length} siblings, and a bucket of the type ${type} keeps one value: restore it into a siblings bucket with --into`
  throw new AnnealError('too_many_siblings', message)
}

/** Returns a digest that differs for any two backups. */
export function fingerprintOf({ id, cluster, startedMs, rows, packs }: BackupManifest): string {
  return hash128(Buffer.from(JSON.stringify([id, cluster.id, startedMs, rows, packs]))).toHex()
}

/** The error of a restore whose bucket was dropped. The drop has deleted the keys that were restored so far. */
export function bucketDroppedMeanwhile(name: string): AnnealError {
  return backupFailed(
    `bucket ${JSON.stringify(name)} was dropped or given another type during the restore`
  )
}

/** Returns the values of a row, including expired ones. A document counts as one value. An expired one has its last state before the expiry. */
function valuesOf(row: Versions, nowMs: number): Versions {
  if (!row.some(isState)) return row.filter(({ tombstone }) => !tombstone)
  const endMs = Math.max(...sharedExpiries(row).values().map(expiryOf))
  return joinForRestore(row, Math.min(nowMs, endMs - 1))
}
