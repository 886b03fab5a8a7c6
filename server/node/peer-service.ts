import { AnnealError, DecodeError } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import { compareLeaves } from '../../repair/membership/handover.ts'
import { encodeDetails } from '../peers/codec/failure-details.ts'
import type {
  ExchangeTokensRequest,
  GossipRequest,
  NodeCondition,
  OverviewRequest,
  Request,
  Response
} from '../peers/codec/frames.ts'
import { digestsFor, isRemoved, metadataFor } from '../peers/metadata-gossip.ts'
import type { RequestOrigin } from '../peers/peer-acceptor.ts'
import type { PeerHandler } from '../peers/peers.ts'
import { passOn } from '../peers/regions/pass-on.ts'
import { keyOf } from '../replica/object-key.ts'
import { ReplicaService } from '../replica/replica-service.ts'
import type { Node } from './node.ts'

type Respond = (response: Response) => void
type DataRequest = Exclude<
  Request,
  | { kind: 'ping' | 'gossip' | 'fetchBuckets' | 'exchangeTokens' | 'antiEntropy' }
  | { kind: 'tellBackupTimes' }
  | OverviewRequest
>

/** Answers the requests of peers by passing each to the responsible part of the node. */
export class PeerService implements PeerHandler {
  readonly #node: Node
  readonly #replica: ReplicaService

  constructor(node: Node) {
    this.#node = node
    this.#replica = new ReplicaService({ ...node, ...node.replica })
  }

  readonly onUp = (id: string): void => {
    const { reports, service } = this.#node.repair
    reports.cameUp(id)
    this.#node.handoff.delivery.cameUp(id)
    service.cameUp(id)
    this.#node.overview.cameUp(id)
    this.#node.backup.schedule.greet(id)
  }

  readonly condition = (): NodeCondition => {
    const node = this.#node
    const hints = node.handoff.store
    return {
      acceptsWrites: node.accepts('value'),
      fullDisk: node.fullDisk(),
      behind: node.replica.standings.isBehindAnywhere,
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
    const { cluster } = this.#node
    if (request.kind === 'ping') {
      this.#node.peers.receivePing(origin.nodeId, request)
      return respond({
        kind: 'pong',
        ...digestsFor(cluster),
        tokensDigest: cluster.tokens.digest,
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
    // These work across ring epochs, so that an operator sees a mismatch.
    if (
      request.kind === 'askStatus' ||
      request.kind === 'shareHistory' ||
      request.kind === 'askLoad'
    ) {
      const fail = (error: unknown) => respond(this.#failure(request, origin, error))
      return void this.#node.overview.answer(request).then(respond, fail)
    }
    if (request.kind === 'exchangeTokens') return this.#exchangeTokens(request, origin, respond)
    if (request.kind === 'tellBackupTimes')
      return respond(this.#node.backup.schedule.answer(request))
    // A peer with another ring may choose other replicas for a key: a write that {A, B}
    // acknowledged could then be read from {C, D}.
    if (origin.epoch !== cluster.ring.epoch) return respond(this.#epochMismatch(origin))
    if (cluster.hasLayouts && isRemoved(cluster, origin.nodeId)) {
      throw new AnnealError('not_ready', `node ${origin.nodeId} was removed from the cluster`)
    }
    if (request.kind === 'antiEntropy') {
      return this.#node.repair.service.incoming.handle(request, origin, respond)
    }
    const response = this.#answer(request, origin)
    if (!(response instanceof Promise)) return respond(response)
    // The sender must learn of a write or a hint that was stored, whatever the epoch is now.
    const isFenced = request.kind !== 'coordinate' && request.kind !== 'storeHint'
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

  #answer(request: DataRequest, origin: RequestOrigin): Response | Promise<Response> {
    const { foreground, requests, repair, replica } = this.#node
    switch (request.kind) {
      case 'read':
        foreground.served()
        return this.#replica.read(request, origin)
      case 'replicate':
        foreground.served()
        return this.#replica.replicate(request, request.sender || origin.nodeId)
      case 'relay':
        return passOn(this.#node, request, origin, this.handle)
      case 'storeHint':
        return this.#replica.storeHint(request)
      case 'peerCheck':
        return this.#replica.vote(request)
      case 'coordinate':
        if (this.#node.isReady) return requests.writes.answerForwarded(request)
        throw new AnnealError('not_ready', 'this node is starting or stopping')
      case 'report':
        return repair.reports.answer(request, origin.nodeId)
      case 'inspect':
        return replica.local.inspect(keyOf(request.bucket, request.key))
      case 'listKeys':
        return requests.keyScan.answer(request, origin.nodeId)
      case 'sumLeaves':
      case 'readLeaves':
      case 'listHints':
        return this.#node.backup.leaves.answer(request, origin.nodeId)
      case 'countBuckets':
        return requests.countBuckets(request.partitions)
      case 'askProgress':
        return repair.topology.progress(request.wantsSizes)
      case 'compareLeaves':
        if (!this.#node.isReplica(request.partition))
          throw new DecodeError('not a replica of the partition')
        return compareLeaves(this.#node, request.partition, request.digests).then((equal) => ({
          kind: 'leavesCompared',
          equal
        }))
    }
  }

  /** Answers once the merged metadata is durable. */
  #gossip(request: GossipRequest, origin: RequestOrigin, respond: Respond): void {
    const { cluster } = this.#node
    const names = [...(request.metadata?.buckets ?? [])].map(([name]) => name)
    const answer = () => {
      const isKnown = request.knownDigest === cluster.digest
      const metadata = isKnown ? null : metadataFor(cluster, names)
      respond({ kind: 'gossiped', metadata, bucketsDigest: cluster.metadata.buckets.digest })
    }
    if (request.metadata === null || isRemoved(cluster, origin.nodeId)) return answer()
    // Wait even if the merge changes nothing: the same change may still be on its way to disk.
    cluster.merge(request.metadata)
    cluster.persisted.then(answer, (error: unknown) =>
      respond(this.#failure(request, origin, error))
    )
  }

  /** Answers once the merged tokens are durable. */
  #exchangeTokens(request: ExchangeTokensRequest, origin: RequestOrigin, respond: Respond): void {
    const { cluster } = this.#node
    if (isRemoved(cluster, origin.nodeId)) {
      throw new AnnealError('not_ready', `node ${origin.nodeId} was removed from the cluster`)
    }
    const { tokens } = cluster
    tokens.merge(request.tokens)
    tokens.persisted.then(
      () =>
        respond({ kind: 'tokensExchanged', ...tokens.differing(request.digest, request.after) }),
      (error: unknown) => respond(this.#failure(request, origin, error))
    )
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
