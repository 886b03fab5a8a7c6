import type { SourceRequest } from '../../backup/create/cluster-source.ts'
import { noBytes } from '../../core/bytes.ts'
import { checkInput, notReady } from '../../core/errors.ts'
import { traceDisk } from '../../core/trace.ts'
import { decodeRequest } from '../../repair/anti-entropy/messages.ts'
import { compareLeaves } from '../../repair/membership/handover.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { Acceptor } from '../paxos/acceptor.ts'
import type { Body, Response } from '../peers/codec/frames.ts'
import type { PeerRequestKind } from '../peers/codec/request-table.ts'
import { answerGossip } from '../peers/metadata-gossip.ts'
import type { RequestOrigin } from '../peers/peer-acceptor.ts'
import type { PeerHandler } from '../peers/peer-mesh.ts'
import { actAsRelay } from '../peers/regions/act-as-relay.ts'
import { outOfMemory } from '../process/request-memory.ts'
import { ReplicaService } from '../replica/replica-service.ts'
import { answerAction } from './member-actions.ts'
import type { Node } from './node.ts'

/** Answers one kind of peer request. If it throws or rejects, the sender gets a failure. */
type Handler<Kind extends PeerRequestKind> = (
  request: Body<Kind>,
  origin: RequestOrigin
) => Response | Promise<Response>

export type PeerHandlers = { readonly [Kind in PeerRequestKind]: Handler<Kind> }

const acknowledged = { kind: 'acknowledged', quarantined: noBytes } as const

/** Maps each request of the request table to the part of the node that answers it. */
export function peerHandlersOf(
  node: Node,
  service: Pick<PeerHandler, 'handle' | 'condition'>
): PeerHandlers {
  const replica = new ReplicaService({ ...node, ...node.replica })
  const answerBackup = (request: SourceRequest, { nodeId }: RequestOrigin) =>
    node.backup.leaves.answer(request, nodeId)
  const coordinators = () => {
    if (node.lifecycle.isReady) return node.requests
    throw notReady('this node is starting or stopping')
  }
  return {
    ...consistentHandlersOf(node),
    ...operatorHandlersOf(node),
    ping(request, { nodeId }) {
      node.peers.receivePing(nodeId, request)
      return {
        kind: 'pong',
        tableDigest: node.cluster.heartbeatDigest,
        clockMs: node.clock.monotonic(),
        ...node.clock.report,
        ...service.condition()
      }
    },
    gossip: (request, { nodeId }) => answerGossip(node.cluster, request, nodeId),
    askSchedule: () => ({ kind: 'scheduleState', ...node.backup.schedule.state }),
    async reserve(request, { linkMemory }) {
      if (await linkMemory.grant(request)) return acknowledged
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
    relay: (request, origin) => actAsRelay(node, request, origin, service.handle),
    coordinate: (request, { memory, trace }) =>
      coordinators().writes.answerForwarded(request, memory, trace),
    coordinateRead: (request, { trace }) => coordinators().reads.answerForwarded(request, trace),
    settleStamp: (request) => node.requests.writes.witness.answer(request),
    storeHint: (request) => afterBacklog(node, request, () => replica.storeHint(request)),
    inspect: ({ bucket, key }) => node.replica.local.inspect(keyOf(bucket, key)),
    listKeys: (request, { nodeId }) => node.requests.listKeys(request, nodeId),
    redisState: (request) => node.requests.redisState.answer(request),
    countBuckets: (request, { nodeId }) => node.requests.countBuckets(request, nodeId),
    ...watchHandlersOf(node),
    antiEntropy: (request, origin) =>
      new Promise((respond) => node.repair.service.handle(decodeRequest(request), origin, respond)),
    peerCheck: (request) => replica.vote(request),
    report: (request, { nodeId }) => node.repair.reports.answer(request, nodeId),
    async init(request, { nodeId }) {
      await node.founding.answer(request, nodeId)
      return acknowledged
    },
    askProgress: ({ wantsSizes }) => node.repair.membership.progress(wantsSizes),
    async compareLeaves({ partition, digests }) {
      checkInput(node.isReplica(partition), 'not a replica of the partition')
      return { kind: 'leavesCompared', equal: await compareLeaves(node, partition, digests) }
    },
    sumLeaves: answerBackup,
    readLeaves: answerBackup,
    listHints: answerBackup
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
      return acknowledged
    }
  } satisfies Partial<PeerHandlers>
}

function operatorHandlersOf(node: Node) {
  return {
    acceptLoss({ partitions, absent }, { nodeId }) {
      checkNotRemoved(node, nodeId)
      node.cluster.standing.trust()
      node.repair.ballots.catchUps.acceptLoss(partitions, absent)
      return acknowledged
    },
    askStatus: (request) => node.overview.answer(request),
    askLoad: (request) => node.overview.answer(request),
    act(request, { nodeId }) {
      checkNotRemoved(node, nodeId)
      return answerAction(node, request)
    }
  } satisfies Partial<PeerHandlers>
}

function consistentHandlersOf(node: Node) {
  const { foreground } = node
  const { commands } = node.requests
  const acceptor = new Acceptor({ ...node, ...node.replica })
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
  } satisfies Partial<PeerHandlers>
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
    throw notReady('the members changed before the object was stored; retry')
  })
}

/** Calls the handler of a request. The type parameter lets the compiler match the two. */
export function callHandler<Kind extends PeerRequestKind>(
  handlers: PeerHandlers,
  kind: Kind,
  request: Body<Kind>,
  origin: RequestOrigin
) {
  return handlers[kind](request, origin)
}

export function checkNotRemoved({ cluster }: Node, id: string): void {
  if (cluster.isRemoved(id)) throw notReady(`node ${id} was removed from the cluster`)
}
