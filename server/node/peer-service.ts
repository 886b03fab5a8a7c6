import { ByteWriter, equalBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import type { Clock, Log } from '../../core/ports.ts'
import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import type { IncomingSessions } from '../../repair/schedule/incoming-sessions.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { DamagedRowError } from '../../storage/rows/store.ts'
import { decodeForeignObject, encodeObject } from '../../storage/versions/object-codec.ts'
import { hashObject } from '../../storage/versions/version.ts'
import { encodeVector } from '../../storage/versions/version-vector.ts'
import { kindOfObject, type WriteKind } from '../../storage/versions/write-kind.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { digestsFor, metadataFor } from '../peers/metadata-for-peer.ts'
import type { RequestOrigin } from '../peers/peer-acceptor.ts'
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
import type { IngestService } from '../replica/ingest-service.ts'
import type { LocalHints } from '../replica/local-hints.ts'
import type { LocalReplica } from '../replica/local-replica.ts'
import { keyOf } from '../requests/coordinator-context.ts'
import type { KeyScan } from '../requests/list/key-scan.ts'
import type { WriteCoordinator } from '../requests/write/write-coordinator.ts'
import type { NodeMetrics } from './metrics/node-metrics.ts'

export interface PeerServiceOptions {
  readonly cluster: ClusterState
  readonly local: LocalReplica
  readonly arrivals: IngestService
  readonly exchanges: Pick<IncomingSessions, 'handle'>
  /** Null where hinted handoff is turned off. */
  readonly hints: LocalHints | null
  readonly hintStore: Pick<HintStore, 'heldFor' | 'targets'>
  readonly writes: WriteCoordinator
  readonly walk: KeyScan
  readonly metrics: NodeMetrics
  readonly foreground: Pick<ForegroundLatency, 'served'>
  readonly log: Log
  readonly clock: Clock
  readonly isReady: () => boolean
  /** Why this node takes no writes of this kind at the moment; null where it does. */
  readonly writesRefused: (kind: WriteKind) => AnnealError | null
  readonly condition: () => NodeCondition
  /** A peer has told how it is. */
  readonly onCondition: (id: string, condition: NodeCondition) => void
  /** What this node says of itself to those who look at the cluster. */
  readonly survey: () => Surveyed
}

type Respond = (response: Response) => void

/** Carries out what peers ask of this node as a replica. */
export class PeerService {
  readonly #options: PeerServiceOptions

  constructor(options: PeerServiceOptions) {
    this.#options = options
  }

  readonly handle = (request: Request, origin: RequestOrigin, respond: Respond): void => {
    try {
      this.#dispatch(request, origin, respond)
    } catch (thrown) {
      respond(this.#failure(request, origin, thrown))
    }
  }

  #dispatch(request: Request, origin: RequestOrigin, respond: Respond): void {
    const { cluster, foreground } = this.#options
    if (request.kind === 'ping') {
      this.#options.onCondition(origin.nodeId, request)
      return respond({
        kind: 'pong',
        ...digestsFor(origin.version, cluster),
        clockMs: this.#options.clock.monotonic(),
        ...this.#options.condition()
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
    if (request.kind === 'survey') return respond(this.#options.survey())
    // Whoever goes by another ring may take other nodes for the replicas of a key: a write that {A, B} acknowledged
    // would be read from {C, D}.
    if (origin.epoch !== cluster.ring.epoch) {
      this.#options.metrics.epochMismatches.inc()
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
        return respond(this.#options.arrivals.report(request, origin.nodeId))
      case 'reconcile':
        return this.#options.exchanges.handle(request, origin, respond)
      case 'inspect':
        return respond(this.#inspect(request))
      case 'listKeys':
        return this.#listKeys(request, origin, respond)
    }
  }

  #consult(request: PeerCheckRequest, origin: RequestOrigin, respond: Respond): void {
    const { arrivals } = this.#options
    arrivals
      .consult(request)
      .then(respond, (error: unknown) => respond(this.#failure(request, origin, error)))
  }

  /** Answers once what was learned is on disk. */
  #gossip(request: GossipRequest, origin: RequestOrigin, respond: Respond): void {
    const { cluster } = this.#options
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
    const heard = this.#options.local.hearing(objectKey, origin.nodeId)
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
    const { local } = this.#options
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
    const { hints, hintStore } = this.#options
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
    const { hints } = this.#options
    if (hints === null) throw this.#standsInForNobody()
    const { bucket, key, object, target } = request
    if (this.#options.cluster.member(target) === undefined) {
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
    const { arrivals, local } = this.#options
    const { bucket, key, object } = request
    this.#checkWritable(() => local.kindOfIngest(keyOf(bucket, key), object))
    arrivals
      .replicate(request, origin.nodeId)
      .then(respond, (error: unknown) => respond(this.#failure(request, origin, error)))
  }

  #coordinate(request: CoordinateRequest, origin: RequestOrigin, respond: Respond): void {
    // Others can do it, who know the other nodes already, or are not about to leave.
    if (!this.#options.isReady()) {
      throw new AnnealError('not_ready', 'this node is starting or stopping')
    }
    const key = keyOf(request.bucket, request.key)
    this.#options.writes.coordinateFor(key, request, origin.version).then(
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
      const row = this.#options.local.row(keyOf(bucket, key))
      if (row === null) return { kind: 'inspected', state: 'missing', object: noBytes }
      return { kind: 'inspected', state: 'ok', object: row.objectBytes }
    } catch (thrown) {
      if (!(thrown instanceof DamagedRowError)) throw thrown
      return { kind: 'inspected', state: 'damaged', object: noBytes }
    }
  }

  #listKeys(request: ListKeysRequest, origin: RequestOrigin, respond: Respond): void {
    const list = async (): Promise<Response> => {
      const slice = await this.#options.walk.local(request, origin.nodeId)
      if (slice === null) throw isBehind()
      return { kind: 'keysListed', keys: slice.keys, next: slice.next ?? noBytes }
    }
    list().then(respond, (error: unknown) => respond(this.#failure(request, origin, error)))
  }

  /** `kind` is asked for only while values are refused. Errors: why this node does not take such a write. */
  #checkWritable(kind: () => WriteKind): void {
    const { writesRefused } = this.#options
    if (writesRefused('value') === null) return
    const refused = writesRefused(writesRefused('delete') === null ? kind() : 'delete')
    if (refused !== null) throw refused
  }

  #failure(request: Request, origin: RequestOrigin, thrown: unknown): Response {
    if (thrown instanceof DecodeError) {
      this.#options.log.error(
        { peer: origin.nodeId, request: request.kind, reason: thrown.message },
        'a peer sent what cannot be read'
      )
      return { kind: 'failure', code: 'bad_request', message: thrown.message, details: '' }
    }
    const error = AnnealError.from(thrown)
    if (error.code === 'internal') {
      this.#options.log.error(
        { peer: origin.nodeId, request: request.kind, reason: error.message },
        'a request of a peer failed'
      )
    }
    const { code, message } = error
    return { kind: 'failure', code, message, details: encodeDetails(error.details) }
  }
}

function isBehind(): AnnealError {
  return new AnnealError(
    'not_ready',
    'the data of this node is older than what its peers have proven: it answers reads of the partition again after an exchange'
  )
}
