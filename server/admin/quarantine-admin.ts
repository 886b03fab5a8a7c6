import { equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { keyText } from '../../core/key-text.ts'
import type { Clock } from '../../core/ports.ts'
import { isoTime } from '../../core/wording.ts'
import type { QuorumSpec } from '../../ring/replication.ts'
import { joinForRestore } from '../../storage/documents/document-versions.ts'
import type { Quarantined, QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import { bucketNameOf, modeOf, typeOf } from '../../storage/rows/stored-bucket.ts'
import { lastModifiedMs } from '../../storage/versions/timestamp.ts'
import { hashContent, liveVersions, type Version } from '../../storage/versions/version.ts'
import { expiryAfter, type Write } from '../../storage/versions/write.ts'
import type { QuarantineApi, QuarantineEntry } from '../api/repair-api.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { ConsistentKeys } from '../data/consistent-keys.ts'
import { etagOf } from '../data/data-request.ts'
import type { DataService } from '../data/data-service.ts'
import { putWriteOf, writeContextOf } from '../data/quorum-keys.ts'
import type { DiskWatch } from '../process/disk-watch.ts'
import { ownRequest, type RequestRecord } from '../process/request-record.ts'
import type { ReadCoordinator } from '../quorum/read/read-coordinator.ts'
import type { WriteCoordinator } from '../quorum/write/write-coordinator.ts'

interface QuarantineParts {
  readonly selfId: string
  readonly clock: Clock & { agreedMs(): number }
  /** The write quorum of a restore. */
  readonly w: QuorumSpec
  /** The time limit of a restore. */
  readonly timeoutMs: number
  readonly disk: Pick<DiskWatch, 'checkRoom' | 'unlessFull'>
  readonly cluster: Pick<ClusterState, 'generations'>
  readonly quarantine: Pick<QuarantineStore, 'list' | 'get' | 'drop'>
  readonly reads: Pick<ReadCoordinator, 'read'>
  readonly writes: Pick<WriteCoordinator, 'write'>
  readonly consistentKeys: Pick<ConsistentKeys, 'get' | 'set'>
  readonly data: Pick<DataService, 'set'>
}

/** Lets an operator list, restore and drop quarantined versions. */
export class QuarantineAdmin implements QuarantineApi {
  readonly #parts: QuarantineParts
  /** The restores in progress, by the id of their entry. */
  readonly #restoring = new Map<string, Promise<void>>()

  constructor(parts: QuarantineParts) {
    this.#parts = parts
  }

  /** Lists the entries of the visible buckets in the order of their ids. */
  async list(
    limit: number,
    after = '',
    isVisible = (_bucket: string) => true
  ): Promise<readonly QuarantineEntry[]> {
    const { selfId, clock, cluster, quarantine } = this.#parts
    const isWanted = ({ key }: Quarantined) =>
      !cluster.generations.isDropped(key.bucket) && isVisible(bucketNameOf(key.bucket))
    const entries = await quarantine.list(limit, after, isWanted)
    return entries.map((entry) => describe(entry, selfId, clock.now()))
  }

  /**
   * Writes the value again as a blind write, unless the key already has it, and drops the entry. Concurrent calls for
   * one id share a single write.
   *
   * Errors:
   * - `not_found`, `disk_full` and the quorum errors.
   * - `bad_request` if the value has expired.
   * - `precondition_failed` if it would supersede a newer value in an `lww`, `crdt` or consistent bucket.
   */
  restore(id: string): Promise<void> {
    return this.#restoring.getOrInsertComputed(id, () =>
      this.#restore(id).finally(() => this.#restoring.delete(id))
    )
  }

  async #restore(id: string): Promise<void> {
    const { quarantine, writes, clock, w, timeoutMs, disk, cluster } = this.#parts
    const entry = await quarantine.get(id)
    if (entry === null || cluster.generations.isDropped(entry.key.bucket)) throw this.#notFound(id)
    const request = ownRequest(clock, timeoutMs)
    const change = writeOf(entry, clock.now())
    // A full disk would keep the entry after the write, and the operator could then restore the value twice.
    disk.checkRoom()
    if (typeOf(entry.key) === 'consistent') await this.#restoreConsistent(entry, request)
    else if (entry.version.lifetime) await this.#restoreDocument(entry)
    else if ((await this.#checkRestorable(entry, request)) === 'missing') {
      const terms = { w, sloppy: false, returnObject: false }
      await writes.write(entry.key, change, terms, request)
    }
    await this.#drop(id)
  }

  /**
   * Reads the key, and returns whether the value is already present. Several nodes may have quarantined the same version,
   * and restoring it from each would create identical siblings.
   *
   * Errors: `precondition_failed` if the key has another value in an `lww` bucket, and the quorum errors.
   */
  async #checkRestorable(
    { id, key, version }: Quarantined,
    request: RequestRecord
  ): Promise<'present' | 'missing'> {
    const { reads, clock } = this.#parts
    const terms = { r: 'quorum', sloppy: false, atLeast: null } as const
    const { versions } = await reads.read(key, terms, request)
    const live = liveVersions(versions, clock.agreedMs())
    if (live.some((one) => isEquivalent(one, version))) return 'present'
    if (modeOf(key) !== 'lww' || live.length === 0) return 'missing'
    throw hasValueAgain(id, key)
  }

  /**
   * Writes the fields of the version as a new document. It refuses if the key has a document, because that document may
   * already include the same patches, and its counters would then count them twice.
   */
  async #restoreDocument({ id, key, version }: Quarantined): Promise<void> {
    const { data } = this.#parts
    const [exported] = joinForRestore([version], 0)
    if (!exported?.value) return
    const siblings = [{ ...exported, value: exported.value }]
    const { outcome } = await data.set(bucketNameOf(key.bucket), keyText(key.key), {
      siblings,
      ifPresent: 'keep',
      ignoresQuota: true
    })
    if (outcome === 'kept') throw hasValueAgain(id, key)
  }

  /** Writes the value through its proposer, and only if the key has none. */
  async #restoreConsistent(
    { id, key, version }: Quarantined,
    { deadline }: RequestRecord
  ): Promise<void> {
    const { consistentKeys } = this.#parts
    const bucket = bucketNameOf(key.bucket)
    const { value, contentType, meta, expiresAtMs } = version
    if (value !== null) {
      const siblings = [{ value, contentType, meta, expiresAtMs }]
      const { outcome } = await consistentKeys.set(bucket, key, {
        siblings,
        ifPresent: 'keep',
        deadline
      })
      if (outcome === 'written') return
    }
    const [live] = (await consistentKeys.get(bucket, key, { deadline })).siblings
    const isRestored = live === undefined ? value === null : isEquivalent(live, version)
    if (!isRestored) throw hasValueAgain(id, key)
  }

  /** Deletes a version from the quarantine. Rejects with `not_found` or `disk_full`. */
  async drop(id: string): Promise<void> {
    if (!(await this.#drop(id))) throw this.#notFound(id)
  }

  #drop(id: string): Promise<boolean> {
    const { quarantine, disk } = this.#parts
    return disk.unlessFull(quarantine.drop(id))
  }

  #notFound(id: string): AnnealError {
    return new AnnealError(
      'not_found',
      `node ${this.#parts.selfId} has nothing in quarantine under the id ${JSON.stringify(id)}: GET /admin/quarantine lists the entries`
    )
  }
}

function hasValueAgain(id: string, key: Quarantined['key']): AnnealError {
  const message = `${Buffer.from(key.key)} has a value again, which restoring would supersede in this ${typeOf(key)} bucket; delete that value first, or drop ${id}`
  return new AnnealError('precondition_failed', message)
}

/** Whether the live version has the same content and expires no sooner. */
function isEquivalent(live: Version, other: Version): boolean {
  const { dot, timeMs, expiresAtMs, acceptance, contentHash } = live
  const lastsAsLong =
    expiresAtMs === 0 || (other.expiresAtMs !== 0 && expiresAtMs >= other.expiresAtMs)
  return (
    lastsAsLong &&
    equalBytes(hashContent(dot, { ...other, timeMs, expiresAtMs, acceptance }), contentHash)
  )
}

/** Returns the blind write that stores the value again, with the same expiry. Errors: `bad_request` if it has expired. */
function writeOf({ version }: Quarantined, nowMs: number): Write {
  const { contentType, meta, expiresAtMs } = version
  const value = version.tombstone ? null : version.value
  if (expiresAtMs !== 0 && expiresAtMs <= nowMs) {
    throw new AnnealError('bad_request', 'the value has expired and cannot be restored; drop it')
  }
  if (value === null) return { kind: 'delete', coversAllHeld: false, ...writeContextOf(null) }
  const expiry = expiryAfter(expiresAtMs === 0 ? 0 : expiresAtMs - nowMs)
  return putWriteOf({ value, contentType, meta }, expiry, null)
}

function describe(
  { id, key, version, reason, from, sinceMs }: Quarantined,
  node: string,
  nowMs: number
): QuarantineEntry {
  return {
    id,
    bucket: bucketNameOf(key.bucket),
    key: keyText(key.key),
    node,
    from,
    since: isoTime(sinceMs),
    reason,
    etag: etagOf(version),
    tombstone: version.tombstone,
    bytes: version.size,
    lastModified: isoTime(lastModifiedMs(version.timeMs, nowMs))
  }
}
