import { totalLength } from '../../core/bytes.ts'
import { AnnealError, badBody } from '../../core/errors.ts'
import { contextEntriesMax } from '../../core/limits.ts'
import { emptyDocument } from '../../storage/documents/document.ts'
import { stateContentType } from '../../storage/documents/document-codec.ts'
import {
  asExported,
  importOf,
  showDocument,
  shownHeaderOf
} from '../../storage/documents/document-versions.ts'
import { deleteKey, isRemoval, type Patch } from '../../storage/documents/patch.ts'
import { observationOf } from '../../storage/documents/sight.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import { isState, liveStates } from '../../storage/versions/lifetime.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import {
  latestTimeOf,
  liveVersions,
  sameVersions,
  type Versions
} from '../../storage/versions/version.ts'
import { covers, incarnationOf, makeActor } from '../../storage/versions/version-vector.ts'
import { type PatchWrite, superseding } from '../../storage/versions/write.ts'
import { ownRequest } from '../process/request-record.ts'
import { noReplicas, type ReplicaCounts } from '../quorum/quorum.ts'
import type { KeyReadResult } from '../quorum/read/quorum-read.ts'
import { type ClientContext, encodeContext } from '../quorum/signed-context.ts'
import { canReadAllCopies } from '../quorum/write/confirm-document.ts'
import type { SetReply } from '../quorum/write/set-siblings.ts'
import {
  etagOf,
  type KeyService,
  type KeyView,
  keyStateOf,
  type PatchRequest,
  type RequestOptions,
  type SetRequest,
  type Started,
  type WriteReply,
  type WriteRequest
} from './data-request.ts'
import { asShownAt, deleteWriteOf, etagOfAll, QuorumKeys, writeContextOf } from './quorum-keys.ts'

type ShownKey = Omit<KeyView, keyof ReplicaCounts>

/** How a document is shown: as plain JSON, or as the state that `set` accepts. */
type DocumentForm = 'json' | 'state'

const noDocument: ShownKey = { state: 'none', siblings: [], context: null, etag: '' }

/** Serves the documents of `crdt` buckets. */
export class DocumentKeys extends QuorumKeys implements KeyService {
  /**
   * A cache of the document that was shown last. Up to 256 patches share one version, and the reply of each has the
   * document. Without the cache, each of them would merge the whole document again.
   */
  #lastShown: { readonly id: string; readonly shown: Promise<ShownKey> } | null = null

  put(bucket: string): Promise<WriteReply> {
    return Promise.reject(notADocument(bucket))
  }

  delete(bucket: string, key: ObjectKey, request: Started<WriteRequest>): Promise<WriteReply> {
    return this.patch(bucket, key, { ...request, operations: [deleteKey] })
  }

  /** The context has no observation, so a removal with it takes effect only while the document is unchanged. */
  describe(key: ObjectKey, headers: Versions): KeyView {
    const nowMs = this.context.clock.now()
    const header = shownHeaderOf(headers, nowMs)
    const siblings = header === null ? [] : [asShownAt(nowMs)(header)]
    const context = encodeContext(this.context.keys, key, headsOf(headers))
    const state = keyStateOf(siblings, headers)
    return { state, siblings, context, etag: etagOfAll(siblings), ...noReplicas }
  }

  /** Imports a document as a patch. Two documents cannot be siblings, so the mode `add` keeps a document that is present. */
  async set(bucket: string, key: ObjectKey, request: Started<SetRequest>): Promise<SetReply> {
    const { clock, cluster } = this.context
    const { siblings, ifPresent } = request
    if (siblings.some(({ contentType }) => contentType !== stateContentType))
      throw notADocument(bucket)
    if (siblings.some(({ meta }) => meta.length > 0))
      throw badBody('a document cannot have meta entries: leave them out')
    const found = await this.readBeforeSet(bucket, key, request)
    const nowMs = clock.now()
    const isPresent = liveVersions(found, nowMs).length > 0
    if (isPresent && ifPresent !== 'replace') return { outcome: 'kept', written: 0 }
    const { ttlSeconds } = cluster.propertiesOf(bucket)
    const defaultExpiresAtMs = ttlSeconds ? nowMs + ttlSeconds * 1000 : 0
    const expiresAtMs = siblings[0]?.expiresAtMs ?? defaultExpiresAtMs
    const given = siblings.map(({ value }) => value)
    const patch = await this.#inTurn(totalLength(given) + valueBytesOf(found), request, () => ({
      operations: isPresent ? [deleteKey] : [],
      ttlMs: null,
      defaultTtlMs: 0,
      observed: isPresent ? wholeObservationOf(found, nowMs) : null,
      imported: importOf(given, found, expiresAtMs)
    }))
    await this.write(bucket, key, writeOfPatch(patch, found), request)
    return { outcome: 'written', written: 1 }
  }

  /** Applies the operations of a request to a document, in one write. */
  async patch(bucket: string, key: ObjectKey, request: Started<PatchRequest>): Promise<WriteReply> {
    const { clock, cluster } = this.context
    const { operations, ttlSeconds, keepsExpiry } = request
    const seen = this.decodeContext(key, request)
    const removes = operations.some(isRemoval)
    const found = removes ? await this.#readBeforeRemoval(bucket, key, request, seen) : []
    let observed: Patch['observed'] = null
    if (seen !== null && found.length > 0 && found.every(({ dot }) => covers(seen.context, dot))) {
      // A context may have had no room for the whole observation, so it is taken from the state that was read.
      const observe = () => wholeObservationOf(found, clock.now())
      observed = await this.#inTurn(valueBytesOf(found), request, observe)
    } else if (removes && seen !== null) observed = seen.observed ?? nothingObserved
    const patch = {
      operations,
      ttlMs: ttlSeconds === undefined || keepsExpiry ? null : ttlSeconds * 1000,
      defaultTtlMs: (ttlSeconds ?? cluster.propertiesOf(bucket).ttlSeconds ?? 0) * 1000,
      observed
    }
    const write = writeOfPatch(patch, found)
    const result = await this.write(bucket, key, write, request)
    const { answered, asked, hinted, coordinator, expiresAtMs } = result
    const versions = result.versions ?? []
    // If the document had expired by the coordinator's clock, the patch has begun a new one. A clock that lags a little must
    // not show the old fields in it.
    const written = versions.find((version) => etagOf(version) === etagOf(result))
    const atMs = Math.max(clock.now(), written?.lifetime?.patchedMs ?? 0)
    const view = await this.viewOf(key, { ...result, versions }, request, atMs)
    return {
      context: view.context ?? '',
      etag: view.state === 'found' ? view.etag : etagOf(result),
      expiresAtMs,
      coordinator,
      answered,
      asked,
      hinted,
      view: write.deletesDocument ? null : view
    }
  }

  /**
   * Supersedes the states of a deleted or expired document with a plain tombstone, which is collected like any other. Only
   * the first replica does so, and only if no concurrent state can need them any more: the first read gives them to all
   * replicas, and the second finds any patch that was made before that.
   *
   * Errors: those of a read and a write.
   */
  async end(key: ObjectKey): Promise<void> {
    const { selfId, replicasOf, clock, config } = this.context
    if (replicasOf(key)[0] !== selfId || !canReadAllCopies(this.context, key)) return
    const nowMs = clock.agreedMs()
    const { deadline } = ownRequest(clock, config.http.defaultTimeoutMs, 'default')
    const request = { r: 'all', sloppy: false, deadline } as const
    const { versions } = await this.readStable(key, request)
    if (!versions.some(isState) || liveStates(versions, nowMs).length > 0) return
    const again = await this.readStable(key, request)
    if (!sameVersions(versions, again.versions) || !canReadAllCopies(this.context, key)) return
    const write = superseding({ ...deleteWriteOf(null), coversAllHeld: false }, versions)
    await this.write(bucketNameOf(key.bucket), key, write, request)
  }

  /** Reads a document before a removal, which must cover all acknowledged writes although its coordinator may have missed some. */
  async #readBeforeRemoval(
    bucket: string,
    key: ObjectKey,
    request: Started<PatchRequest>,
    seen: ClientContext | null
  ): Promise<Versions> {
    const r = this.readQuorumBeforeWrite(bucket, request)
    const { versions } = await this.readWithinReach(bucket, key, request, r, seen)
    if (request.onlySeen) this.checkAllSeen(versions, seen)
    return versions
  }

  protected async viewOf(
    key: ObjectKey,
    { versions, answered, asked, hinted }: Omit<KeyReadResult, 'isSloppy' | 'isMinority'>,
    request: RequestOptions,
    atMs = this.context.clock.now()
  ): Promise<KeyView> {
    const form = request.asState ? 'state' : 'json'
    // The number of live versions is part of the id, because a version can expire between two requests.
    const id = `${form} ${versions.map(etagOf)} ${liveVersions(versions, atMs).length} ${key.id}`
    if (this.#lastShown?.id !== id) {
      const show = () => this.#show(key, versions, atMs, form)
      this.#lastShown = { id, shown: this.#inTurn(valueBytesOf(versions), request, show) }
    }
    return { ...(await this.#lastShown.shown), answered, asked, hinted }
  }

  /**
   * Runs work on document states in its turn, because such work blocks the event loop. While it waits, the `bytes` of the
   * states count as memory of the request, which holds further reads back.
   */
  async #inTurn<T>(bytes: number, request: RequestOptions, work: () => T): Promise<T> {
    const { memory, documentTurns } = this.context
    const waiting = memory.partOf(request.memory)
    waiting.resize(bytes)
    return documentTurns.run(bytes, () => {
      waiting.release()
      return work()
    })
  }

  /** Shows the versions of a document as one value. */
  #show(key: ObjectKey, versions: Versions, atMs: number, form: DocumentForm): ShownKey {
    if (versions.length === 0) return noDocument
    const { version, state } = showDocument(versions, atMs)
    const context = encodeContext(this.context.keys, key, {
      ...headsOf(versions),
      observed: observationOf(state)
    })
    if (version === null) return { state: 'deleted', siblings: [], context, etag: etagOfAll([]) }
    const shown = asShownAt(atMs)(version)
    const siblings = [form === 'state' ? asExported(shown, state) : shown]
    return { state: 'found', siblings, context, etag: etagOfAll(siblings) }
  }
}

/** The observation of a context from another generation of the bucket, which has seen nothing of this document. */
const nothingObserved = observationOf(emptyDocument())

/** Returns an observation of everything in a document, without the limit that a client's context has. */
function wholeObservationOf(versions: Versions, nowMs: number): Buffer {
  return observationOf(showDocument(versions, nowMs).state, Infinity)
}

/** Returns the write for a patch. A removal or an import names the versions that were `found` before it, because its coordinator must know them. */
function writeOfPatch(patch: Patch, found: Versions): PatchWrite {
  const { operations, imported } = patch
  const heads = operations.some(isRemoval) || imported ? headsOf(found) : null
  return {
    kind: 'patch',
    group: { patches: [patch], refusals: new Map() },
    deletesDocument: operations.includes(deleteKey) && !imported,
    ...writeContextOf(heads)
  }
}

/** Returns a context that names only these versions. */
function headsOf(versions: Versions): ClientContext {
  const dots = versions.slice(0, contextEntriesMax).map(({ dot }) => dot)
  const context = new Map(
    dots.map(({ actor, counter }) => [makeActor(incarnationOf(actor), counter), counter])
  )
  return { context, headsOnly: true, timeMs: latestTimeOf(versions) }
}

function notADocument(bucket: string): AnnealError {
  const message = `bucket ${JSON.stringify(bucket)} has the type crdt, so its keys are documents and take no plain value: change them with PATCH`
  return new AnnealError('wrong_type', message)
}
