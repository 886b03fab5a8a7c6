import { AnnealError, DecodeError, notReady } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import type { Tracer } from '../../core/trace.ts'
import { bucketDropped, bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import type { Fence } from '../cluster/buckets/transition.ts'
import type { ClusterClock } from '../cluster/cluster-clock.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { BucketTransitions } from '../data/bucket-transitions.ts'
import { encodeDetails } from '../peers/codec/failure-details.ts'
import type { NodeCondition, Pong, Request, Response } from '../peers/codec/frames.ts'
import { type PeerRequestKind, requestTable } from '../peers/codec/request-table.ts'
import type { RequestOrigin } from '../peers/peer-acceptor.ts'
import type { PeerHandler } from '../peers/peer-mesh.ts'
import type { Peers } from '../peers/peers.ts'
import { notStored } from '../quorum/write/write-errors.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { NodeRepair } from './open-repair.ts'
import type { StorageHealth } from './open-storage.ts'
import { callHandler, checkNotRemoved, type PeerHandlers } from './peer-handlers.ts'

type Respond = (response: Response) => void

interface PeerServiceParts {
  readonly selfId: string
  readonly log: Log
  /** Null if tracing is off. */
  readonly tracer: Tracer | null
  /** Counts the requests that are refused because their sender has another ring. */
  readonly epochMismatches: { inc(): void }
  readonly cluster: ClusterState
  readonly peers: Pick<Peers, 'gossipMetadata'>
  readonly clock: Pick<ClusterClock, 'heard'>
  readonly health: Pick<StorageHealth, 'accepts' | 'fullDisk'>
  readonly needsRepair: () => boolean
  readonly handoff: Pick<HintedHandoff, 'store' | 'delivery'>
  readonly repair: Pick<NodeRepair, 'reports' | 'service' | 'ballots'>
  readonly lifecycle: Pick<Lifecycle, 'isStopping'>
  readonly transitions: Pick<BucketTransitions, 'passFence'>
  /** How long a request waits at the fence of a bucket's transition. */
  readonly fenceTimeoutMs: number
  /** Builds the handlers. They get the service, because a relay passes its requests through the same checks. */
  readonly handlersOf: (service: PeerService) => PeerHandlers
}

/** The requests that a node answers before it belongs to a cluster. */
const servedWhileEmpty = new Set<PeerRequestKind>([
  'ping',
  'gossip',
  'init',
  'askStatus',
  'askLoad'
])
/** The requests that read or write keys for a client. */
const keyRequests = new Set<PeerRequestKind>([
  'read',
  'listKeys',
  'readAccepted',
  'replicate',
  'relay',
  'coordinate',
  'coordinateRead',
  'storeHint',
  'propose',
  'accept'
])
/** The requests whose answers count towards the quorum of a write. */
const confirmations = new Set<PeerRequestKind>(['replicate', 'storeHint', 'accept'])
/** How long a request waits while this node asks the sender about an unknown generation. */
const learnTimeoutMs = 2000

/**
 * Answers the requests of peers. It checks the ring epoch and the bucket's generation, passes the request to its handler,
 * and turns an error into a failure.
 */
export class PeerService implements PeerHandler {
  readonly #parts: PeerServiceParts
  readonly #handlers: PeerHandlers

  constructor(parts: PeerServiceParts) {
    this.#parts = parts
    this.#handlers = parts.handlersOf(this)
  }

  /** Wakes the background work that has waited for a peer. */
  readonly onUp = (id: string): void => {
    const { repair, handoff } = this.#parts
    repair.reports.cameUp(id)
    handoff.delivery.cameUp(id)
    repair.service.cameUp(id)
    repair.ballots.catchUps.reconsider()
  }

  readonly onPong = (id: string, pong: Pong, askedMs: number): void =>
    this.#parts.clock.heard(id, pong, askedMs)

  /** Returns what this node tells its peers about itself in each heartbeat. */
  readonly condition = (): NodeCondition => {
    const { health, handoff, repair, lifecycle, needsRepair } = this.#parts
    const hints = handoff.store
    return {
      acceptsWrites: health.accepts('value'),
      fullDisk: health.fullDisk(),
      behind: needsRepair(),
      repairing: repair.service.isRepairing,
      hints: hints.targets.map((target) => ({
        target,
        count: hints.countFor(target),
        places: hints.places.encode(target)
      })),
      stopping: lifecycle.isStopping
    }
  }

  /**
   * Answers one request. A request for a key first waits until this node has asked the sender about an unknown generation
   * of the bucket, and until the bucket is not fenced.
   */
  readonly handle = (request: Request, origin: RequestOrigin, respond: Respond): void => {
    if (origin.traceparent !== undefined) {
      const { traceparent, ...untraced } = origin
      return this.#handleSampled(request, untraced, traceparent, respond)
    }
    const isForKey = 'bucket' in request && keyRequests.has(request.kind)
    if (!isForKey) return this.#answer(request, origin, respond)
    const { cluster, peers } = this.#parts
    const fail = (thrown: unknown) => respond(this.#failure(request, origin, notStored(thrown)))
    const answer = () => {
      const fence = this.#passFence(request.bucket, 'reads')
      if (fence === null) this.#answer(request, origin, respond)
      else fence.then(() => this.#answer(request, origin, respond), fail)
    }
    if (!cluster.generations.isUnknown(request.bucket)) return answer()
    peers.gossipMetadata(origin.nodeId, learnTimeoutMs, answer)
  }

  /** Handles a request that the sender traces, inside a span of its own. */
  #handleSampled(
    request: Request,
    origin: RequestOrigin,
    traceparent: string,
    respond: Respond
  ): void {
    const span = this.#parts.tracer?.forPeer(request.kind, traceparent, origin.nodeId) ?? null
    this.handle(request, { ...origin, trace: { span, waitedFor: '' } }, (response) => {
      span?.end(response.kind === 'failure' ? response.code : null)
      respond(response)
    })
  }

  /** Resolves once a transition of the bucket has lifted the fence. Returns null if no such fence is up. */
  #passFence(bucket: Uint8Array, fence: Fence): Promise<void> | null {
    const { transitions, fenceTimeoutMs } = this.#parts
    return transitions.passFence(bucketNameOf(bucket), fence, fenceTimeoutMs)
  }

  /**
   * Throws unless this node may serve the bucket's generation. A node serves a key only in the generation that it knows.
   * So after a majority has answered in a new generation, no majority answers in the old one.
   */
  #checkGeneration(kind: PeerRequestKind, bucket: Uint8Array): void {
    const { selfId, cluster } = this.#parts
    const { generations, standing, isAbsentee } = cluster
    if (isAbsentee) throw notReady(`node ${selfId} has missed a recovery`)
    if (generations.isDropped(bucket)) throw notStored(bucketDropped(bucketNameOf(bucket)))
    if (keyRequests.has(kind) && (!standing.isWhole || generations.isUnknown(bucket)))
      throw notReady(`node ${selfId} has not heard of the bucket's generation`)
  }

  /** Holds back the confirmation of a stored write during a transition, whose search for keys may have missed the write. */
  async #confirm(
    kind: PeerRequestKind,
    bucket: Uint8Array,
    stored: Response | Promise<Response>
  ): Promise<Response> {
    const response = await stored
    const fence = this.#passFence(bucket, 'confirmations')
    if (fence !== null) await fence
    this.#checkGeneration(kind, bucket)
    return response
  }

  /** Checks the request against the ring and the bucket's generation, calls its handler, and responds. */
  #answer(request: Request, origin: RequestOrigin, respond: Respond): void {
    try {
      const { cluster } = this.#parts
      if (cluster.id === null && !servedWhileEmpty.has(request.kind)) {
        throw notReady(`node ${this.#parts.selfId} belongs to no cluster yet`)
      }
      const { epoch } = requestTable[request.kind]
      if (epoch !== 'any') {
        if (origin.epoch !== cluster.ring.epoch) return respond(this.#epochMismatch(origin))
        checkNotRemoved(cluster, origin.nodeId)
      }
      if ('bucket' in request) this.#checkGeneration(request.kind, request.bucket)
      let response = callHandler(this.#handlers, request.kind, request, origin)
      if ('bucket' in request && confirmations.has(request.kind))
        response = this.#confirm(request.kind, request.bucket, response)
      if (!(response instanceof Promise)) return respond(response)
      const mustKeepEpoch = epoch === 'throughout'
      response.then(
        (answer) => {
          const isOutdated = mustKeepEpoch && origin.epoch !== cluster.ring.epoch
          respond(isOutdated ? this.#epochMismatch(origin) : answer)
        },
        (error: unknown) => respond(this.#failure(request, origin, error))
      )
    } catch (thrown) {
      respond(this.#failure(request, origin, thrown))
    }
  }

  #epochMismatch(origin: RequestOrigin): Response {
    this.#parts.epochMismatches.inc()
    const message = `ring epoch mismatch: node ${origin.nodeId} has ${origin.epoch}, this node has ${this.#parts.cluster.ring.epoch}`
    return { kind: 'failure', code: 'epoch', message, details: '' }
  }

  #failure(request: Request, origin: RequestOrigin, thrown: unknown): Response {
    const { log } = this.#parts
    const error = AnnealError.from(thrown)
    const { code, message } = error
    const fields = { peer: origin.nodeId, request: request.kind, reason: message }
    if (thrown instanceof DecodeError) {
      log.error(fields, 'a peer sent a malformed request')
      return { kind: 'failure', code: 'bad_request', message: thrown.message, details: '' }
    }
    if (code === 'internal') log.error(fields, 'a peer request failed')
    return { kind: 'failure', code, message, details: encodeDetails(error.details) }
  }
}
