import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { contextEntriesMax } from '../../core/limits.ts'
import { emptyDocument } from '../../storage/documents/document.ts'
import { encodeDocument, stateContentType } from '../../storage/documents/document-codec.ts'
import {
  copyDocument,
  observationOf,
  showDocument
} from '../../storage/documents/document-versions.ts'
import { deleteKey, isRemoval } from '../../storage/documents/patch.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { nextTimestamp } from '../../storage/versions/timestamp.ts'
import {
  isLive,
  latestTimeOf,
  liveVersions,
  type Versions
} from '../../storage/versions/version.ts'
import { covers, incarnationOf, makeActor } from '../../storage/versions/version-vector.ts'
import type { QuorumSpec } from '../cluster/cluster-metadata.ts'
import { replacesChecked } from './conditions.ts'
import type { CoordinatorContext } from './coordinator-context.ts'
import {
  etagOf,
  type KeyService,
  type KeyView,
  type PatchRequest,
  type RequestOptions,
  type SetRequest,
  type StableView,
  type WriteReceipt,
  type WriteRequest
} from './data-request.ts'
import type { ReplicaCounts } from './quorum.ts'
import {
  asShownAt,
  checkConditions,
  etagOfAll,
  type QuorumAccess,
  tombstone,
  writeOf
} from './quorum-access.ts'
import type { ReadResult } from './read/read-operation.ts'
import { type ClientContext, encodeContext } from './signed-context.ts'
import type { GivenSibling, SetReceipt } from './write/set-siblings.ts'
import { notStored } from './write/write-errors.ts'

type ShownKey = Omit<KeyView, keyof ReplicaCounts>

const noDocument: ShownKey = { state: 'none', siblings: [], context: null, etag: '' }

/** Serves the documents of `crdt` buckets. */
export class DocumentKeys implements KeyService {
  readonly #context: CoordinatorContext
  readonly #quorum: QuorumAccess
  /** The patches of one group get the same object, which is joined once for all of them. */
  #lastShown: { readonly id: string; readonly shown: ShownKey } | null = null

  constructor(context: CoordinatorContext, quorum: QuorumAccess) {
    this.#context = context
    this.#quorum = quorum
  }

  async get(bucket: string, key: ObjectKey, request: RequestOptions): Promise<KeyView> {
    const atLeast = this.#quorum.decodeContext(key, request)
    return this.#viewOf(
      key,
      await this.#quorum.read(bucket, key, request, atLeast),
      request.asState
    )
  }

  async getStable(key: ObjectKey, r: QuorumSpec, sloppy: boolean): Promise<StableView> {
    const result = await this.#quorum.readStable(key, r, sloppy)
    return { view: this.#viewOf(key, result), versions: result.versions, isSloppy: result.isSloppy }
  }

  put(bucket: string): Promise<WriteReceipt> {
    return Promise.reject(notADocument(bucket))
  }

  delete(bucket: string, key: ObjectKey, request: WriteRequest): Promise<WriteReceipt> {
    return this.patch(bucket, key, { ...request, operations: [deleteKey] })
  }

  set(bucket: string, key: ObjectKey, request: SetRequest): Promise<SetReceipt> {
    return this.#quorum.set(bucket, key, request, (versions, nowMs) =>
      documentToWrite(bucket, request.siblings, versions, request, nowMs)
    )
  }

  async patch(bucket: string, key: ObjectKey, request: PatchRequest): Promise<WriteReceipt> {
    const { clock, cluster } = this.#context
    const { operations, ttlSeconds } = request
    const startedMs = clock.monotonic()
    const seen = this.#quorum.decodeContext(key, request)
    const found = await this.#readBeforePatch(bucket, key, request, seen)
    const removes = operations.some(isRemoval)
    // The state that was read is complete, and the context may have had no room for all of it.
    const isUnchanged =
      seen === null
        ? replacesChecked(request.conditions)
        : found.length > 0 && sameHeads(seen, found)
    const observed =
      removes && isUnchanged
        ? encodeDocument(showDocument(found, clock.now()).state)
        : seen && (seen.observed ?? nothingObserved)
    const patch = {
      operations,
      ttlMs: ttlSeconds === undefined ? null : ttlSeconds * 1000,
      defaultTtlMs: (cluster.propertiesOf(bucket).ttlSeconds ?? 0) * 1000,
      observed: (removes && observed) || null
    }
    const content = { ...tombstone, value: operations.includes(deleteKey) ? null : noBytes }
    const heads = removes ? headsOf(found) : null
    const write = {
      ...writeOf(content, 0, heads),
      group: { patches: [patch], refusals: new Map() }
    }
    const terms = { ...request, returnObject: true }
    const result = await this.#quorum.coordinate(bucket, key, write, terms, startedMs)
    const { answered, asked, hinted, coordinator, expiresAtMs } = result
    const view = this.#viewOf(key, { versions: result.versions ?? [], answered, asked, hinted })
    return {
      context: view.context ?? '',
      etag: view.etag || etagOf(result),
      expiresAtMs,
      coordinator,
      answered,
      asked,
      hinted,
      view: content.value === null ? null : view
    }
  }

  /**
   * Reads a document for a precondition, or so that a removal covers all acknowledged writes although its coordinator
   * may have missed some. Unless the request names `r`, a removal needs no more replicas than its write.
   */
  async #readBeforePatch(
    bucket: string,
    key: ObjectKey,
    request: PatchRequest,
    seen: ClientContext | null
  ) {
    const { conditions, operations } = request
    if (conditions === undefined && !operations.some(isRemoval)) return []
    const read = (r: QuorumSpec | undefined) =>
      this.#quorum.read(bucket, key, { ...request, r }, seen)
    try {
      const found = await read(request.r).catch((thrown: unknown) => {
        const isShort = AnnealError.from(thrown).code === 'quorum_unavailable'
        if (!isShort || request.r !== undefined || conditions !== undefined) throw thrown
        return read(this.#quorum.writeQuorum(bucket, request))
      })
      if (conditions !== undefined) checkConditions(request, this.#viewOf(key, found))
      return found.versions
    } catch (thrown) {
      throw AnnealError.from(thrown).code === 'precondition_failed' ? thrown : notStored(thrown)
    }
  }

  #viewOf(
    key: ObjectKey,
    { versions, answered, asked, hinted }: Omit<ReadResult, 'isSloppy'>,
    asState = false
  ): KeyView {
    const { state, siblings, context, etag } =
      versions.length === 0 ? noDocument : this.#documentOf(key, versions, asState)
    return { state, siblings, context, etag, answered, asked, hinted }
  }

  /** Shows the versions of a document as one value. */
  #documentOf(key: ObjectKey, versions: Versions, asState: boolean): ShownKey {
    const { clock, keys } = this.#context
    const atMs = clock.now()
    const id = `${asState} ${versions.map((one) => etagOf(one) + isLive(one, atMs))} ${key.id}`
    if (this.#lastShown?.id === id) return this.#lastShown.shown
    const { version, state } = showDocument(versions, atMs)
    const siblings = (version === null ? [] : [version]).map(asShownAt(atMs)).map((one) => {
      if (!asState) return one
      const value = encodeDocument(state)
      return { ...one, value, size: value.length, contentType: stateContentType }
    })
    const context = encodeContext(keys, key, {
      ...headsOf(versions),
      observed: observationOf(state)
    })
    const shown = {
      state: version ? 'found' : 'deleted',
      siblings,
      context,
      etag: etagOfAll(siblings)
    } as const
    this.#lastShown = { id, shown }
    return shown
  }
}

/** What a context from another generation of the bucket has seen. */
const nothingObserved = observationOf(emptyDocument())

/** A context that names only these versions. */
function headsOf(versions: Versions): ClientContext {
  const dots = versions.slice(0, contextEntriesMax).map(({ dot }) => dot)
  const context = new Map(
    dots.map(({ actor, counter }) => [makeActor(incarnationOf(actor), counter), counter])
  )
  return { context, headsOnly: true, timeMs: latestTimeOf(versions) }
}

function sameHeads({ context }: ClientContext, versions: Versions): boolean {
  return versions.every(({ dot }) => covers(context, dot))
}

function notADocument(bucket: string): AnnealError {
  const message = `bucket ${JSON.stringify(bucket)} has the type crdt, so its keys are documents and take no plain value: change them with PATCH`
  return new AnnealError('wrong_type', message)
}

/** The sibling that a `set` writes to a document. Two documents cannot be siblings, so `add` keeps a present one. */
function documentToWrite(
  bucket: string,
  given: readonly GivenSibling[],
  held: Versions,
  { ifPresent }: SetRequest,
  nowMs: number
): GivenSibling[] {
  if (given.some(({ contentType }) => contentType !== stateContentType)) throw notADocument(bucket)
  if (ifPresent !== 'replace' && liveVersions(held, nowMs).length > 0) return []
  const states = given.map(({ value }) => value)
  const value = copyDocument(states, held, nowMs, nextTimestamp(nowMs, latestTimeOf(held)))
  return [{ value, contentType: stateContentType, meta: [], expiresAtMs: given[0]?.expiresAtMs }]
}
