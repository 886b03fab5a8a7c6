import { noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { type Tracer, traceDisk } from '../../core/trace.ts'
import { compareLeaves } from '../../repair/membership/handover.ts'
import { bucketDropped, bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import type { Fence } from '../cluster/buckets/transition.ts'
import { Acceptor } from '../paxos/acceptor.ts'
import { encodeDetails } from '../peers/codec/failure-details.ts'
import type { Body, NodeCondition, Pong, Request, Response } from '../peers/codec/frames.ts'
import { type RequestKind, requestTable } from '../peers/codec/request-table.ts'
import { answerGossip } from '../peers/metadata-gossip.ts'
import type { RequestOrigin } from '../peers/peer-acceptor.ts'
import type { PeerHandler } from '../peers/peer-mesh.ts'
import { passOn } from '../peers/regions/act-as-relay.ts'
import { outOfMemory } from '../process/request-memory.ts'
import { notStored } from '../quorum/write/write-errors.ts'
import { keyOf } from '../replica/object-key.ts'
import { ReplicaService } from '../replica/replica-service.ts'
import { answerAction } from './member-actions.ts'
import type { Node } from './node.ts'

type Respond = (response: Response) => void

/** Answers one kind of peer request. If it throws or rejects, the sender gets a failure. */
type Handler<Kind extends RequestKind> = (
  request: Body<Kind>,
  origin: RequestOrigin
) => Response | Promise<Response>

type Handlers = { readonly [Kind in RequestKind]: Handler<Kind> }

const servedWhileEmpty = new Set<RequestKind>(['ping', 'gossip', 'init', 'askStatus', 'askLoad'])
/** The requests that read or write keys for a client. */
const keyRequests = new Set<RequestKind>([
  'read',
  'listKeys',
  'readAccepted',
  'replicate',
  'relay',
  'coordinate',
  'storeHint',
  'propose',
  'accept'
])
/** The requests whose answers count towards the quorum of a write. */
const confirmations = new Set<RequestKind>(['replicate', 'storeHint', 'accept'])
const learnTimeoutMs = 2000

/** Maps each request of the request table to the part of the node that answers it. */
function handlersOf(node: Node, service: PeerService): Handlers {
  const replica = new ReplicaService({
    handoff: node.handoff,
    cluster: node.cluster,
    store: node.store,
    writesRefused: node.writesRefused,
    local: node.replica.local,
    ingest: node.replica.ingest,
    standings: node.replica.standings
  })
  return {
    ...consistentHandlersOf(node),
    ...operatorHandlersOf(node),
    ping(request, { nodeId }) {
      node.peers.receivePing(nodeId, request)
      return {
        kind: 'pong',
        tableDigest: node.cluster.table.digest,
        clockMs: node.clock.monotonic(),
        ...node.clock.report,
        ...service.condition()
      }
    },
    gossip: (request, { nodeId }) => answerGossip(node.cluster, request, nodeId),
    askSchedule: () => ({ kind: 'scheduleState', ...node.backup.schedule.state }),
    async reserve(request, { linkMemory }) {
      if (await linkMemory.grant(request)) return { kind: 'acknowledged', quarantined: noBytes }
      throw outOfMemory(request.bytes)
    },
    read(request, origin) {
      node.foreground.served()
      return replica.read(request, origin)
    },
    replicate(request, { nodeId, trace }) {
      node.foreground.served()
      return afterBacklog(node, request, () =>
        traceDisk(trace, replica.replicate(request, request.sender || nodeId))
      )
    },
    relay: (request, origin) => passOn(node, request, origin, service.handle),
    coordinate(request, { memory, trace }) {
      if (node.isReady) return node.requests.writes.answerForwarded(request, memory, trace)
      throw new AnnealError('not_ready', 'this node is starting or stopping')
    },
    storeHint: (request) => afterBacklog(node, request, () => replica.storeHint(request)),
    inspect: ({ bucket, key }) => node.replica.local.inspect(keyOf(bucket, key)),
    listKeys: (request, { nodeId }) => node.requests.listings.answer(request, nodeId),
    redisState: (request) => node.requests.redisState.answer(request),
    countBuckets: (request, { nodeId }) => node.requests.countBuckets(request, nodeId),
    ...watchHandlersOf(node),
    antiEntropy: (request, origin) =>
      new Promise((respond) => node.repair.service.incoming.handle(request, origin, respond)),
    peerCheck: (request) => replica.vote(request),
    report: (request, { nodeId }) => node.repair.reports.answer(request, nodeId),
    init: (request, { nodeId }) => node.founding.answer(request, nodeId),
    askProgress: ({ wantsSizes }) => node.repair.membership.progress(wantsSizes),
    async compareLeaves({ partition, digests }) {
      if (!node.isReplica(partition)) throw new DecodeError('not a replica of the partition')
      return { kind: 'leavesCompared', equal: await compareLeaves(node, partition, digests) }
    },
    sumLeaves: (request, { nodeId }) => node.backup.leaves.answer(request, nodeId),
    readLeaves: (request, { nodeId }) => node.backup.leaves.answer(request, nodeId),
    listHints: (request, { nodeId }) => node.backup.leaves.answer(request, nodeId)
  }
}

function watchHandlersOf({ watches: { subscriptions } }: Node) {
  return {
    subscribe: (request, { nodeId }) => subscriptions.notifier.answer(request, nodeId),
    checkBookmark: (bookmark) => ({
      kind: 'bookmarkChecked',
      isKnown: subscriptions.bookmarks.knows(bookmark)
    }),
    notify(request) {
      subscriptions.receive(request)
      return { kind: 'acknowledged', quarantined: noBytes }
    }
  } satisfies Partial<Handlers>
}

function operatorHandlersOf(node: Node) {
  return {
    acceptLoss({ partitions, absent }, { nodeId }) {
      if (node.cluster.isRemoved(nodeId)) throw removedError(nodeId)
      node.cluster.standing.trust()
      node.repair.ballots.catchUps.acceptLoss(partitions, absent)
      return { kind: 'acknowledged', quarantined: noBytes }
    },
    askStatus: (request) => node.overview.answer(request),
    askLoad: (request) => node.overview.answer(request),
    act(request, { nodeId }) {
      if (node.cluster.isRemoved(nodeId)) throw removedError(nodeId)
      return answerAction(node, request)
    }
  } satisfies Partial<Handlers>
}

function consistentHandlersOf(node: Node) {
  const { ring, store, writesRefused, foreground } = node
  const { local, ballots } = node.replica
  const { commands } = node.requests
  const acceptor = new Acceptor({ ring, store, local, ballots, writesRefused })
  return {
    propose: (request, { nodeId, trace }) => commands.answerForwarded(request, nodeId, trace),
    async resign({ partition }, { nodeId }) {
      await commands.resign(partition, nodeId)
      return acceptor.voteOf(partition, 'abstains')
    },
    prepare: (request, { nodeId }) => acceptor.prepare(request, nodeId),
    readAccepted(request, { nodeId }) {
      foreground.served()
      return acceptor.read(request, nodeId)
    },
    accept(request, { nodeId, trace }) {
      foreground.served()
      return afterBacklog(node, request, () => traceDisk(trace, acceptor.accept(request, nodeId)))
    },
    askBallots: async (request) => ({
      kind: 'ballots',
      ...(await node.repair.ballots.exchange.answer(request))
    })
  } satisfies Partial<Handlers>
}

/** Answers the requests of peers by passing each to the responsible part of the node. */
export class PeerService implements PeerHandler {
  readonly #node: Node
  readonly #handlers: Handlers
  readonly #tracer: Tracer | null

  constructor(node: Node, tracer: Tracer | null = null) {
    this.#node = node
    this.#tracer = tracer
    this.#handlers = handlersOf(node, this)
  }

  readonly onUp = (id: string): void => {
    const { reports, service } = this.#node.repair
    reports.cameUp(id)
    this.#node.handoff.delivery.cameUp(id)
    service.cameUp(id)
    this.#node.repair.ballots.catchUps.reconsider()
  }

  readonly onPong = (id: string, pong: Pong, askedMs: number): void =>
    this.#node.clock.heard(id, pong, askedMs)

  readonly condition = (): NodeCondition => {
    const node = this.#node
    const hints = node.handoff.store
    return {
      acceptsWrites: node.accepts('value'),
      fullDisk: node.fullDisk(),
      behind: node.replica.needsRepair(),
      hints: hints.targets.map((target) => ({
        target,
        count: hints.countFor(target),
        places: hints.places.encode(target)
      })),
      stopping: node.isStopping
    }
  }

  readonly handle = (request: Request, origin: RequestOrigin, respond: Respond): void => {
    if (origin.traceparent !== undefined) return this.#handleSampled(request, origin, respond)
    if (!('bucket' in request && keyRequests.has(request.kind)))
      return this.#answer(request, origin, respond)
    const { cluster, peers } = this.#node
    const fail = (thrown: unknown) => respond(this.#failure(request, origin, notStored(thrown)))
    const answer = () => {
      const fence = this.#passFence(request.bucket, 'reads')
      if (fence === null) this.#answer(request, origin, respond)
      else fence.then(() => this.#answer(request, origin, respond), fail)
    }
    if (!cluster.generations.isUnknown(request.bucket)) return answer()
    peers.gossipMetadata(origin.nodeId, learnTimeoutMs, answer)
  }

  #handleSampled(
    request: Request,
    { traceparent = '', ...origin }: RequestOrigin,
    respond: Respond
  ): void {
    const span = this.#tracer?.forPeer(request.kind, traceparent, origin.nodeId) ?? null
    this.handle(request, { ...origin, trace: { span, waitedFor: '' } }, (response) => {
      span?.end(response.kind === 'failure' ? response.code : null)
      respond(response)
    })
  }

  #passFence(bucket: Uint8Array, fence: Fence): Promise<void> | null {
    const { requests, config } = this.#node
    return requests.transitions.passFence(bucketNameOf(bucket), fence, config.http.defaultTimeoutMs)
  }

  /**
   * A node serves a key only in the generation that it knows. So after a majority has answered in a new generation, no
   * majority answers in the old one.
   */
  #checkGeneration(kind: RequestKind, bucket: Uint8Array): void {
    const { generations, standing, isAbsentee } = this.#node.cluster
    if (isAbsentee)
      throw new AnnealError('not_ready', `node ${this.#node.id} has missed a recovery`)
    if (generations.isDropped(bucket)) throw notStored(bucketDropped(bucketNameOf(bucket)))
    if (!keyRequests.has(kind) || (standing.isWhole && !generations.isUnknown(bucket))) return
    throw new AnnealError(
      'not_ready',
      `node ${this.#node.id} has not heard of the bucket's generation`
    )
  }

  /** Holds back the confirmation of a stored write during a transition, whose search for keys may have missed the write. */
  async #confirm(
    kind: RequestKind,
    bucket: Uint8Array,
    stored: Response | Promise<Response>
  ): Promise<Response> {
    const response = await stored
    const fence = this.#passFence(bucket, 'confirmations')
    if (fence !== null) await fence
    this.#checkGeneration(kind, bucket)
    return response
  }

  #answer(request: Request, origin: RequestOrigin, respond: Respond): void {
    try {
      this.#dispatch(request, origin, respond)
    } catch (thrown) {
      respond(this.#failure(request, origin, thrown))
    }
  }

  #dispatch(request: Request, origin: RequestOrigin, respond: Respond): void {
    const { cluster } = this.#node
    if (cluster.id === null && !servedWhileEmpty.has(request.kind)) {
      throw new AnnealError('not_ready', `node ${this.#node.id} belongs to no cluster yet`)
    }
    const { epoch } = requestTable[request.kind]
    if (epoch !== 'any') {
      if (origin.epoch !== cluster.ring.epoch) return respond(this.#epochMismatch(origin))
      if (cluster.isRemoved(origin.nodeId)) throw removedError(origin.nodeId)
    }
    if ('bucket' in request) this.#checkGeneration(request.kind, request.bucket)
    let response = callHandler(this.#handlers, request.kind, request, origin)
    if ('bucket' in request && confirmations.has(request.kind))
      response = this.#confirm(request.kind, request.bucket, response)
    if (!(response instanceof Promise)) return respond(response)
    const isFenced = epoch === 'throughout'
    response.then(
      (answer) =>
        respond(
          isFenced && origin.epoch !== cluster.ring.epoch ? this.#epochMismatch(origin) : answer
        ),
      (error: unknown) => respond(this.#failure(request, origin, error))
    )
  }

  #epochMismatch(origin: RequestOrigin): Response {
    this.#node.metrics.epochMismatches.inc()
    const message = `ring epoch mismatch: node ${origin.nodeId} has ${origin.epoch}, this node has ${this.#node.cluster.ring.epoch}`
    return { kind: 'failure', code: 'epoch', message, details: '' }
  }

  #failure(request: Request, origin: RequestOrigin, thrown: unknown): Response {
    const { log } = this.#node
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

/** Stores a large object once the disk has caught up. Its reservation bounds the requests that wait here. */
function afterBacklog(
  node: Node,
  request: { readonly object: Uint8Array },
  store: () => Promise<Response>
): Promise<Response> {
  if (!node.store.mustWait(request.object.length)) return store()
  const { epoch } = node.cluster.ring
  return node.store.written().then(() => {
    if (node.cluster.ring.epoch === epoch) return afterBacklog(node, request, store)
    throw new AnnealError('not_ready', 'the members changed before the object was stored; retry')
  })
}

/** Calls the handler of a request. The type parameter lets the compiler match the two. */
function callHandler<Kind extends RequestKind>(
  handlers: Handlers,
  kind: Kind,
  request: Body<Kind>,
  origin: RequestOrigin
) {
  return handlers[kind](request, origin)
}

function removedError(id: string): AnnealError {
  return new AnnealError('not_ready', `node ${id} was removed from the cluster`)
}
