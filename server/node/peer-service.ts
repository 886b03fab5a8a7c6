import { ByteWriter, equalBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { DamagedRowError } from '../../storage/rows/store.ts'
import { decodeForeignObject, encodeObject } from '../../storage/versions/object-codec.ts'
import { hashObject } from '../../storage/versions/version.ts'
import { encodeVector } from '../../storage/versions/version-vector.ts'
import { kindOfObject, type WriteKind } from '../../storage/versions/write-kind.ts'
import { digestsFor, metadataFor } from '../peers/metadata-for-peer.ts'
import type { RequestOrigin } from '../peers/peer-acceptor.ts'
import type { PeerHandler } from '../peers/peers.ts'
import { encodeDetails } from '../peers/wire/failure-details.ts'
import type {
  CoordinateRequest,
  GossipRequest,
  InspectRequest,
  ListKeysRequest,
  NodeCondition,
  PeerCheckRequest,
  ReadRequest,
  ReplicateRequest,
  Request,
  Response,
  StoreHintRequest,
  Surveyed
} from '../peers/wire/frames.ts'
import { IngestService } from '../replica/replica-service.ts'
import { keyOf } from '../requests/coordinator-context.ts'
import type { Node } from './node.ts'

type Respond = (response: Response) => void

const uint32Max = 2 ** 32 - 1

/** Answers the requests of peers by passing each to the responsible part of the node. */
export class PeerService implements PeerHandler {
  readonly #node: Node
  readonly #ingest: IngestService

  constructor(node: Node) {
    this.#node = node
    this.#ingest = new IngestService({ ...node.arriving, reports: node.repair.reports })
  }

  readonly onUp = (id: string): void => {
    const { reports, service } = this.#node.repair
    void reports.exchangeWith(id)
    service.cameUp(id)
  }

  readonly condition = (): NodeCondition => {
    const node = this.#node
    const hints = node.handoff.store
    return {
      acceptsWrites: node.accepts('value'),
      fullDisk: node.fullDisk(),
      behind: node.arriving.watermarks.isBehindAnywhere,
      hints: hints.targets.map((target) => ({
        target,
        count: hints.countFor(target),
        places: hints.places.encode(target)
      })),
      stopping: node.isStopping
    }
  }

  readonly handle = (request: Request, origin: RequestOrigin, respond: Respond): void => {
    try {
      this.#dispatch(request, origin, respond)
    } catch (thrown) {
      respond(this.#failure(request, origin, thrown))
    }
  }

  #dispatch(request: Request, origin: RequestOrigin, respond: Respond): void {
    const { cluster, foreground } = this.#node
    if (request.kind === 'ping') {
      this.#node.peers.hear(origin.nodeId, request)
      return respond({
        kind: 'pong',
        ...digestsFor(origin.version, cluster),
        clockMs: this.#node.clock.monotonic(),
        ...this.condition()
      })
    }
    if (request.kind === 'gossip') {
      return this.#gossip(request, origin, respond)
    }
    if (request.kind === 'fetchBuckets') {
      const { groupDigests, from } = request
      const { buckets } = cluster.metadata
      const found = buckets.differing(groupDigests, from, smallMessageBytesMax)
      return respond({ kind: 'bucketsFetched', ...found })
    }
    // Those who look at the cluster want to know of other rings too.
    if (request.kind === 'survey') return respond(surveyOf(this.#node))
    // Whoever goes by another ring may take other nodes for the replicas of a key: a write that {A, B} acknowledged
    // would be read from {C, D}.
    if (origin.epoch !== cluster.ring.epoch) {
      this.#node.metrics.epochMismatches.inc()
      const message = `node ${origin.nodeId} goes by ring ${origin.epoch}, this node by ${cluster.ring.epoch}`
      return respond({ kind: 'failure', code: 'epoch', message, details: '' })
    }
    switch (request.kind) {
      case 'read':
        foreground.served()
        if (request.fallback) return respond(this.#fallback(request, origin))
        return this.#readWhenHeard(request, origin, respond)
      case 'replicate':
        foreground.served()
        return this.#replicate(request, origin, respond)
      case 'storeHint':
        return this.#storeHint(request, origin, respond)
      case 'coordinate':
        return this.#coordinate(request, origin, respond)
      case 'consult':
        return this.#consult(request, origin, respond)
      case 'report':
        return respond(this.#ingest.report(request, origin.nodeId))
      case 'reconcile':
        return this.#node.repair.service.incoming.handle(request, origin, respond)
      case 'inspect':
        return respond(this.#inspect(request))
      case 'listKeys':
        return this.#listKeys(request, origin, respond)
    }
  }

  #consult(request: PeerCheckRequest, origin: RequestOrigin, respond: Respond): void {
    this.#ingest
      .consult(request)
      .then(respond, (error: unknown) => respond(this.#failure(request, origin, error)))
  }

  /** Answers once what was learned is on disk. */
  #gossip(request: GossipRequest, origin: RequestOrigin, respond: Respond): void {
    const { cluster } = this.#node
    const names = [...(request.metadata?.buckets ?? [])].map(([name]) => name)
    const answer = () =>
      respond({ kind: 'gossiped', metadata: metadataFor(origin.version, cluster, names) })
    if (request.metadata === null) return answer()
    // Also where it is no news: it may have come another way, and still be on its way to the disk.
    cluster.merge(request.metadata)
    cluster.persisted.then(answer, (error: unknown) =>
      respond(this.#failure(request, origin, error))
    )
  }

  #readWhenHeard(request: ReadRequest, origin: RequestOrigin, respond: Respond): void {
    const objectKey = keyOf(request.bucket, request.key)
    const heard = this.#node.arriving.local.hearing(objectKey, origin.nodeId)
    if (heard === null) return respond(this.#read(request, objectKey, origin))
    heard
      .then(() => respond(this.#read(request, objectKey, origin)))
      .catch((error: unknown) => respond(this.#failure(request, origin, error)))
  }

  #read(
    { objectHash }: ReadRequest,
    objectKey: ObjectKey,
    { channel, nodeId }: RequestOrigin
  ): Response {
    const { local } = this.#node.arriving
    const reply = {
      kind: 'readReply',
      same: false,
      object: noBytes,
      useBulk: false,
      damaged: false,
      watermark: noBytes
    } as const
    if (local.isBehind(objectKey, nodeId)) throw isBehind()
    try {
      const row = local.row(objectKey)
      if (row === null) return { ...reply, watermark: local.watermarkName(objectKey) }
      if (equalBytes(row.objectHash, objectHash)) return { ...reply, same: true }
      const object = local.wholeObject(objectKey, row)
      const useBulk = channel === 'small' && object.length > smallMessageBytesMax
      const watermark = local.watermarkName(objectKey)
      return useBulk ? { ...reply, useBulk } : { ...reply, object, watermark }
    } catch (thrown) {
      if (thrown instanceof DamagedRowError) return { ...reply, damaged: true }
      throw thrown
    }
  }

  /** What is kept here of the key for its replicas; nothing is an answer too. */
  #fallback({ bucket, key, objectHash }: ReadRequest, { channel }: RequestOrigin): Response {
    const { local: hints, store: hintStore } = this.#node.handoff
    if (hints === null && hintStore.targets.length === 0) throw this.#standsInForNobody()
    const versions = hintStore.heldFor(keyOf(bucket, key))
    const isSame = versions.length > 0 && equalBytes(hashObject(versions), objectHash)
    const isSent = versions.length > 0 && !isSame
    const object = isSent ? encodeObject(versions, 'whole') : noBytes
    const useBulk = channel === 'small' && object.length > smallMessageBytesMax
    return {
      kind: 'readReply',
      same: isSame,
      object: useBulk ? noBytes : object,
      useBulk,
      damaged: false,
      watermark: noBytes
    }
  }

  #storeHint(request: StoreHintRequest, origin: RequestOrigin, respond: Respond): void {
    const hints = this.#node.handoff.local
    if (hints === null) throw this.#standsInForNobody()
    const { bucket, key, object, target } = request
    if (this.#node.cluster.member(target) === undefined) {
      throw new DecodeError(`a hint for ${target}, which is no member of this cluster`)
    }
    const versions = decodeForeignObject(object)
    if (versions.length === 0) throw new DecodeError('a hint without versions')
    this.#checkWritable(() => kindOfObject(versions))
    hints.store(target, keyOf(bucket, key), versions).then(
      () => respond({ kind: 'acknowledged', quarantined: noBytes }),
      (error: unknown) => respond(this.#failure(request, origin, error))
    )
  }

  #standsInForNobody(): AnnealError {
    return new AnnealError('not_ready', 'this node stands in for nobody: hints.enabled is false')
  }

  #replicate(request: ReplicateRequest, origin: RequestOrigin, respond: Respond): void {
    const { local } = this.#node.arriving
    const { bucket, key, object } = request
    this.#checkWritable(() => local.kindOfIngest(keyOf(bucket, key), object))
    this.#ingest
      .replicate(request, origin.nodeId)
      .then(respond, (error: unknown) => respond(this.#failure(request, origin, error)))
  }

  #coordinate(request: CoordinateRequest, origin: RequestOrigin, respond: Respond): void {
    // Others can do it, who know the other nodes already, or are not about to leave.
    if (!this.#node.isReady) {
      throw new AnnealError('not_ready', 'this node is starting or stopping')
    }
    const key = keyOf(request.bucket, request.key)
    this.#node.requests.writes.coordinateFor(key, request, origin.version).then(
      ({ context, versions, coordinator: _, ...told }) => {
        const writer = new ByteWriter()
        encodeVector(writer, context)
        const object = versions === null ? noBytes : encodeObject(versions, 'whole')
        respond({ kind: 'coordinated', ...told, context: writer.finish(), object })
      },
      (error: unknown) => respond(this.#failure(request, origin, error))
    )
  }

  #inspect({ bucket, key }: InspectRequest): Response {
    try {
      const row = this.#node.arriving.local.row(keyOf(bucket, key))
      if (row === null) return { kind: 'inspected', state: 'missing', object: noBytes }
      return { kind: 'inspected', state: 'ok', object: row.objectBytes }
    } catch (thrown) {
      if (!(thrown instanceof DamagedRowError)) throw thrown
      return { kind: 'inspected', state: 'damaged', object: noBytes }
    }
  }

  #listKeys(request: ListKeysRequest, origin: RequestOrigin, respond: Respond): void {
    const list = async (): Promise<Response> => {
      const slice = await this.#node.requests.keyScan.local(request, origin.nodeId)
      if (slice === null) throw isBehind()
      return { kind: 'keysListed', keys: slice.keys, next: slice.next ?? noBytes }
    }
    list().then(respond, (error: unknown) => respond(this.#failure(request, origin, error)))
  }

  /** `kind` is asked for only while values are refused. Errors: why this node does not take such a write. */
  #checkWritable(kind: () => WriteKind): void {
    const { writesRefused } = this.#node
    if (writesRefused('value') === null) return
    const refused = writesRefused(writesRefused('delete') === null ? kind() : 'delete')
    if (refused !== null) throw refused
  }

  #failure(request: Request, origin: RequestOrigin, thrown: unknown): Response {
    if (thrown instanceof DecodeError) {
      this.#node.log.error(
        { peer: origin.nodeId, request: request.kind, reason: thrown.message },
        'a peer sent what cannot be read'
      )
      return { kind: 'failure', code: 'bad_request', message: thrown.message, details: '' }
    }
    const error = AnnealError.from(thrown)
    if (error.code === 'internal') {
      this.#node.log.error(
        { peer: origin.nodeId, request: request.kind, reason: error.message },
        'a request of a peer failed'
      )
    }
    const { code, message } = error
    return { kind: 'failure', code, message, details: encodeDetails(error.details) }
  }
}

/** The node's view of itself and its peers, for `anneal status` and the dashboard. */
export function surveyOf(node: Node): Surveyed {
  const { cluster, peers } = node
  const others = cluster.others.map(({ id }) => id).sort()
  const hints = node.handoff.store.backlog().reduce((sum, { count }) => sum + count, 0)
  return {
    kind: 'surveyed',
    release: node.release,
    state: node.state,
    uptimeSeconds: Math.min(uint32Max, Math.floor(node.uptimeMs / 1000)),
    epoch: cluster.ring.epoch,
    up: others.filter((id) => peers.isUp(id)),
    down: others.filter((id) => !peers.isUp(id)),
    hints: Math.min(uint32Max, hints),
    quarantined: Math.min(uint32Max, node.arriving.quarantine.count),
    repairHeld: node.repair.service.pauseReason
  }
}

function isBehind(): AnnealError {
  return new AnnealError(
    'not_ready',
    'the data of this node is older than what its peers have proven: it answers reads of the partition again after an exchange'
  )
}
