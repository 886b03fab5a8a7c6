import { AnnealError } from '../../core/errors.ts'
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
  type PutWrite,
  superseding,
  withoutContext
} from '../../storage/versions/write.ts'
import { noReplicas } from '../quorum/quorum.ts'
import { mayHaveHints } from '../quorum/read/hint-holders.ts'
import type { KeyReadResult } from '../quorum/read/quorum-read.ts'
import { type ClientContext, encodeContext } from '../quorum/signed-context.ts'
import type { WriteResult } from '../quorum/write/key-write.ts'
import { type SetReply, siblingsToWrite } from '../quorum/write/set-siblings.ts'
import { listsEtag } from './conditions.ts'
import {
  etagOf,
  type KeyService,
  type KeyView,
  keyStateOf,
  type PutRequest,
  type SetRequest,
  type Started,
  type WriteReply,
  type WriteRequest
} from './data-request.ts'
import { keptExpiryOf, keptMetaOf } from './kept-properties.ts'
import {
  asShownAt,
  checkConditions,
  deleteWriteOf,
  etagOfAll,
  putWriteOf,
  QuorumKeys
} from './quorum-keys.ts'

/** Serves the keys of `siblings` and `lww` buckets. */
export class PlainKeys extends QuorumKeys implements KeyService {
  put(bucket: string, key: ObjectKey, request: Started<PutRequest>): Promise<WriteReply> {
    const seen = this.decodeContext(key, request)
    const ttlSeconds =
      request.ttlSeconds ?? this.context.cluster.propertiesOf(bucket).ttlSeconds ?? 0
    const write = putWriteOf(request, expiryAfter(ttlSeconds * 1000), seen)
    if (request.keepsExpiry || request.keepsMeta) return this.#edit(bucket, key, write, request)
    return this.#write(bucket, key, write, request)
  }

  /** Reads the key, and gives the new value the properties that it keeps. */
  async #edit(
    bucket: string,
    key: ObjectKey,
    write: PutWrite,
    request: Started<PutRequest>
  ): Promise<WriteReply> {
    const r = this.readQuorumBeforeWrite(bucket, request)
    const { versions } = await this.readWithinReach(bucket, key, request, r, null)
    const { keptSibling } = request
    const live = liveVersions(versions, this.context.clock.now()).filter(
      (version) => keptSibling === undefined || listsEtag(keptSibling, etagOf(version))
    )
    if (live.length === 0) return this.#write(bucket, key, write, request)
    const expiry = request.keepsExpiry ? keptExpiryOf(live) : write.expiry
    const meta = request.keepsMeta ? keptMetaOf(live) : write.meta
    return this.#write(bucket, key, { ...write, expiry, meta }, request)
  }

  async delete(
    bucket: string,
    key: ObjectKey,
    request: Started<WriteRequest>
  ): Promise<WriteReply> {
    const seen = this.decodeContext(key, request)
    // In an `lww` bucket, the tombstone wins over all earlier writes, whatever its context has seen.
    if (seen !== null && modeOf(key) === 'lww') {
      const r = this.deleteReadQuorum(bucket, request)
      const { versions } = await this.readWithinReach(bucket, key, request, r, null)
      // An older version has already lost to the one that the client has seen.
      const later = versions.filter(({ timeMs }) => timeMs >= seen.timeMs)
      this.checkAllSeen(later, seen)
    }
    return this.#write(bucket, key, deleteWriteOf(seen), request)
  }

  describe(key: ObjectKey, headers: Versions): KeyView {
    return this.viewOf(key, { versions: headers, ...noReplicas })
  }

  /** Imports siblings in one write. It skips those that the key already has, unless it replaces the key. */
  async set(bucket: string, key: ObjectKey, request: Started<SetRequest>): Promise<SetReply> {
    const { cluster, clock } = this.context
    const versions = await this.readBeforeSet(bucket, key, request)
    const nowMs = clock.now()
    const held = liveVersions(versions, nowMs)
    const { ttlSeconds } = cluster.propertiesOf(bucket)
    const defaultExpiresAtMs = ttlSeconds ? nowMs + ttlSeconds * 1000 : 0
    const wanted = siblingsToWrite(request.siblings, held, request)
    const [first, ...siblings] = wanted.map((sibling) => ({
      ...sibling,
      expiresAtMs: sibling.expiresAtMs ?? defaultExpiresAtMs
    }))
    if (first === undefined) return { outcome: 'kept', written: 0 }
    const isReplacing = request.ifPresent === 'replace'
    // Siblings that are added to a live key supersede nothing. Otherwise they supersede its values or its tombstones.
    const seen = isReplacing || held.length === 0 ? this.#seenByClient(versions) : []
    const write = {
      ...putWriteOf(first, expiryAt(first.expiresAtMs), null),
      siblings,
      // A replacement also covers an earlier attempt that has reached only the coordinator, and that the read has missed.
      coversAllHeld: isReplacing
    }
    await this.write(bucket, key, superseding(write, seen), request)
    return { outcome: 'written', written: 1 + siblings.length }
  }

  /** Runs a put or a delete. It reads the key first if the request has conditions, or is a delete without a context. */
  #write(
    bucket: string,
    key: ObjectKey,
    write: PlainWrite,
    request: Started<WriteRequest>
  ): Promise<WriteReply> {
    const needsRead = request.conditions !== undefined || write.coversAllHeld
    if (needsRead) return this.#readAndWrite(bucket, key, write, request)
    return this.#store(bucket, key, write, request)
  }

  async #readAndWrite(
    bucket: string,
    key: ObjectKey,
    given: PlainWrite,
    request: Started<WriteRequest>
  ): Promise<WriteReply> {
    let write = given
    if (request.conditions !== undefined) {
      const found = await this.readBeforeWrite(bucket, key, request)
      checkConditions(request, this.viewOf(key, found))
      // A write that names a version must not remove versions that the check did not see.
      if (request.context === undefined)
        write = { ...superseding(given, this.#seenByClient(found.versions)), coversAllHeld: false }
    } else write = superseding(given, await this.#readForDelete(bucket, key, request))
    return this.#store(bucket, key, write, request)
  }

  #store(
    bucket: string,
    key: ObjectKey,
    write: PlainWrite,
    request: Started<WriteRequest>
  ): Promise<WriteReply> {
    const reply = (result: WriteResult) => this.#writeReplyOf(key, result)
    return this.write(bucket, key, write, request).then(reply, (thrown: unknown) => {
      // A blind delete would remove nothing, and a blind put would not replace the value that its condition has checked.
      const mayBeBlind = write.kind === 'put' && request.conditions === undefined
      if (!mayBeBlind || !this.#areHeadsOutOfReach(key, thrown)) throw thrown
      // The put must not supersede the heads alone, because the versions that they have superseded would return.
      request.onBlindWrite?.()
      return this.write(bucket, key, withoutContext(write), request).then(reply)
    })
  }

  /**
   * Whether a write was refused for heads that a node out of reach may hold. If all nodes are within reach, the client can
   * retry or read the key again, which makes no sibling.
   */
  #areHeadsOutOfReach(key: ObjectKey, thrown: unknown): boolean {
    if (AnnealError.from(thrown).code !== 'stale') return false
    const { health, replicasOf, partitionOf } = this.context
    const isAvailable = (id: string) => health.isWithinReach(id) && health.accepts(id, 'value')
    return (
      !replicasOf(key).every(isAvailable) ||
      mayHaveHints(this.context, partitionOf(key), 'siblings')
    )
  }

  #writeReplyOf(key: ObjectKey, result: WriteResult): WriteReply {
    const { answered, asked, hinted, coordinator, versions, expiresAtMs } = result
    const { context, headsOnly, contextTimeMs: timeMs } = result
    const token = this.#encodeContext(key, { context, headsOnly, timeMs })
    const view = versions === null ? null : this.viewOf(key, { versions, answered, asked, hinted })
    const etag = etagOf(result)
    return { context: token, etag, expiresAtMs, coordinator, answered, asked, hinted, view }
  }

  /**
   * Finds the versions for a delete without a context, since a coordinator that was down may not hold them. A tombstone
   * removes only the versions that it names, so the delete fails if this read does.
   */
  async #readForDelete(
    bucket: string,
    key: ObjectKey,
    request: Started<WriteRequest>
  ): Promise<Versions> {
    const r = this.deleteReadQuorum(bucket, request)
    const found = await this.readBeforeWrite(bucket, key, { ...request, r })
    const { versions, isSloppy, answered, hinted, asked } = found
    if (versions.length > 0 || !isSloppy || modeOf(key) === 'lww') return versions
    const message =
      'the reachable nodes do not know this key, but the replicas that are down may: nothing was deleted; retry when they are back'
    const details = { answered: answered - hinted, asked, stored: false }
    throw new AnnealError('quorum_unavailable', message, details)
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
    { versions, answered, asked, hinted }: Omit<KeyReadResult, 'isSloppy' | 'isMinority'>
  ): KeyView {
    const { clock, contextEntriesMax } = this.context
    const nowMs = clock.now()
    const siblings = liveVersions(versions, nowMs).map(asShownAt(nowMs))
    const state = keyStateOf(siblings, versions)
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
