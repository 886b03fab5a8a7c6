import { AnnealError } from '../../core/errors.ts'
import { type QuorumSpec, replicaCount } from '../../ring/replication.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { modeOf } from '../../storage/rows/stored-bucket.ts'
import { contextOfShown } from '../../storage/versions/shortened-context.ts'
import {
  isLive,
  latestTimeOf,
  liveVersions,
  type Versions
} from '../../storage/versions/version.ts'
import {
  expiryAfter,
  expiryAt,
  type PlainWrite,
  superseding
} from '../../storage/versions/write.ts'
import { chooseReader } from '../quorum/read/forward-read.ts'
import type { KeyReadResult } from '../quorum/read/key-read.ts'
import { type ClientContext, encodeContext } from '../quorum/signed-context.ts'
import type { KeyWrite } from '../quorum/write/key-write.ts'
import { type SetReceipt, siblingsToWrite } from '../quorum/write/set-siblings.ts'
import { replacesChecked } from './conditions.ts'
import {
  etagOf,
  type KeyService,
  type KeyView,
  type PutRequest,
  type RequestOptions,
  type SetRequest,
  type WriteReceipt,
  type WriteRequest
} from './data-request.ts'
import {
  asShownAt,
  checkConditions,
  deleteWriteOf,
  etagOfAll,
  putWriteOf
} from './quorum-access.ts'
import { QuorumKeys } from './quorum-keys.ts'

/** Serves the keys of `siblings` and `lww` buckets. */
export class PlainKeys extends QuorumKeys implements KeyService {
  put(bucket: string, key: ObjectKey, request: PutRequest): Promise<WriteReceipt> {
    const seen = this.quorum.decodeContext(key, request)
    const ttlSeconds =
      request.ttlSeconds ?? this.context.cluster.propertiesOf(bucket).ttlSeconds ?? 0
    return this.#write(
      bucket,
      key,
      putWriteOf(request, expiryAfter(ttlSeconds * 1000), seen),
      request
    )
  }

  delete(bucket: string, key: ObjectKey, request: WriteRequest): Promise<WriteReceipt> {
    const write = deleteWriteOf(this.quorum.decodeContext(key, request))
    return this.#write(bucket, key, write, request)
  }

  async set(bucket: string, key: ObjectKey, request: SetRequest): Promise<SetReceipt> {
    const { cluster, clock } = this.context
    const startedMs = clock.monotonic()
    const versions = await this.quorum.readBeforeSet(bucket, key, request)
    const nowMs = clock.now()
    const held = liveVersions(versions, nowMs)
    const { ttlSeconds } = cluster.propertiesOf(bucket)
    const wanted = siblingsToWrite(request.siblings, held, request)
    const [first, ...siblings] = wanted.map((sibling) => ({
      ...sibling,
      expiresAtMs: sibling.expiresAtMs ?? (ttlSeconds ? nowMs + ttlSeconds * 1000 : 0)
    }))
    if (first === undefined) return { outcome: 'kept', written: 0 }
    const isReplacing = request.ifPresent === 'replace'
    const seen = isReplacing || held.length === 0 ? this.#seenByClient(versions) : []
    // An earlier attempt may have reached only the coordinator, where the read did not find it.
    const write = {
      ...putWriteOf(first, expiryAt(first.expiresAtMs), null),
      siblings,
      coversAllHeld: isReplacing
    }
    await this.quorum.coordinate(bucket, key, superseding(write, seen), request, startedMs)
    return { outcome: 'written', written: 1 + siblings.length }
  }

  async #write(
    bucket: string,
    key: ObjectKey,
    given: PlainWrite,
    request: WriteRequest
  ): Promise<WriteReceipt> {
    const startedMs = this.context.clock.monotonic()
    let write = given
    let deferred: Pick<KeyWrite, 'readQuorum' | 'readHere'> | undefined
    if (request.conditions !== undefined) {
      const found = await this.quorum.readBeforeWrite(bucket, key, request)
      checkConditions(request, this.viewOf(key, found))
      const replaces = replacesChecked(request.conditions)
      if (request.context === undefined && (given.kind === 'delete' || replaces)) {
        // A delete that names a version must not remove versions that the check did not see.
        const coversAllHeld = given.coversAllHeld && !replaces
        write = { ...superseding(given, this.#seenByClient(found.versions)), coversAllHeld }
      }
    } else if (given.coversAllHeld) {
      const readHere = async () =>
        superseding(given, await this.#readForDelete(bucket, key, request))
      // If a replica would coordinate both the read and the write, one message asks it for both.
      if (chooseReader(this.context, key) === undefined) write = await readHere()
      else deferred = { readQuorum: this.#deleteReadQuorum(bucket, request), readHere }
    }
    const result = await this.quorum.coordinate(bucket, key, write, request, startedMs, deferred)
    const { answered, asked, hinted, coordinator, versions, expiresAtMs } = result
    const { context, headsOnly, contextTimeMs: timeMs } = result
    const token = this.#encodeContext(key, { context, headsOnly, timeMs })
    const view = versions && this.viewOf(key, { versions, answered, asked, hinted })
    const etag = etagOf(result)
    return { context: token, etag, expiresAtMs, coordinator, answered, asked, hinted, view }
  }

  /**
   * Finds the versions for a delete without a context, since a coordinator that was down may not hold them. A tombstone
   * removes only the versions that it names, so the delete fails if this read does.
   */
  async #readForDelete(bucket: string, key: ObjectKey, request: WriteRequest): Promise<Versions> {
    const r = this.#deleteReadQuorum(bucket, request)
    const found = await this.quorum.readBeforeWrite(bucket, key, { ...request, r })
    const { versions, isSloppy, answered, hinted, asked } = found
    if (versions.length > 0 || !isSloppy || modeOf(key) === 'lww') return versions
    const message =
      'the reachable nodes do not know this key, but the replicas that are down may: nothing was deleted; retry when they are back'
    const details = { answered: answered - hinted, asked, stored: false }
    throw new AnnealError('quorum_unavailable', message, details)
  }

  /** A read of one replica may be answered by the coordinator alone. The write needs `w` replicas anyway. */
  #deleteReadQuorum(bucket: string, request: RequestOptions): QuorumSpec {
    const r = this.quorum.readQuorum(bucket, request)
    if (r !== 1 && r !== 'one') return r
    const w = this.quorum.writeQuorum(bucket, request)
    const replicas = replicaCount(this.context.cluster.ring.replication)
    // The write reports a `w` that is out of range.
    return typeof w === 'number' && (w < 1 || w > replicas) ? r : w
  }

  /**
   * Returns the versions that the client's next write may supersede. A value that has expired only
   * by an unconfirmed time is excluded: the client never saw it, and the time may be wrong.
   */
  #seenByClient(versions: Versions): Versions {
    const { clock } = this.context
    if (clock.isAgreed) return versions
    return versions.filter((version) => version.tombstone || isLive(version, clock.now()))
  }

  protected viewOf(
    key: ObjectKey,
    { versions, answered, asked, hinted }: Omit<KeyReadResult, 'isSloppy'>
  ): KeyView {
    const { clock, contextEntriesMax } = this.context
    const nowMs = clock.now()
    const siblings = liveVersions(versions, nowMs).map(asShownAt(nowMs))
    const state = siblings.length > 0 ? 'found' : versions.length > 0 ? 'deleted' : 'none'
    const seen = siblings.length === versions.length ? versions : this.#seenByClient(versions)
    const { context: vector, headsOnly } = contextOfShown(seen, contextEntriesMax)
    const shown = { context: vector, headsOnly, timeMs: latestTimeOf(versions) }
    const context = state === 'none' ? null : this.#encodeContext(key, shown)
    return { state, siblings, context, etag: etagOfAll(siblings), answered, asked, hinted }
  }

  /**
   * Encodes the context for a client. In an `lww` bucket, a shortened context stands for its heads alone: a head may
   * lose to a concurrent write and leave no trace, so a coordinator that insisted on knowing it would refuse correct
   * clients.
   */
  #encodeContext(key: ObjectKey, seen: ClientContext): string {
    const dropsHistory = seen.headsOnly && modeOf(key) === 'lww'
    return encodeContext(
      this.context.keys,
      key,
      dropsHistory ? { ...seen, headsOnly: false } : seen
    )
  }
}
