import type { NodeBackup } from '../../backup/node-backup.ts'
import { noBytes } from '../../core/bytes.ts'
import { checkInput, notReady } from '../../core/errors.ts'
import { traceDisk } from '../../core/trace.ts'
import { compareLeaves, compareRows } from '../../repair/membership/handover.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import type { Store } from '../../storage/rows/store.ts'
import { answerAction } from '../admin/member-actions.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Requests } from '../data/open-requests.ts'
import { Acceptor } from '../paxos/acceptor.ts'
import { answerGossip } from '../peers/metadata-gossip.ts'
import type { PeerHandler } from '../peers/peer-mesh.ts'
import type { RequestOrigin } from '../peers/peer-server.ts'
import { actAsRelay } from '../peers/regions/act-as-relay.ts'
import type { Body, PeerRequestKind, Response, ResponseTo } from '../peers/requests.ts'
import { ReplicaService } from '../replica/replica-service.ts'
import type { Subscriptions } from '../watch/subscriptions.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { Node } from './node.ts'
import { actionTargetsOf } from './node-api.ts'

/** Answers one kind of peer request. If it throws or rejects, the sender gets a failure. */
type Handler<Kind extends PeerRequestKind> = (
  request: Body<Kind>,
  origin: RequestOrigin
) => ResponseTo<Kind> | Promise<ResponseTo<Kind>>

export type PeerHandlers = { readonly [Kind in PeerRequestKind]: Handler<Kind> }

type HandlersOf<Kind extends PeerRequestKind> = Pick<PeerHandlers, Kind>

const acknowledged = { kind: 'acknowledged', quarantined: noBytes } as const

/** Maps each request of the request table to the part of the node that answers it. Each group declares the parts that it uses. */
export function peerHandlersOf(
  node: Node,
  service: Pick<PeerHandler, 'handle' | 'condition' | 'speed'>
): PeerHandlers {
  return {
    ...clusterHandlersOf(node, service),
    ...replicaHandlersOf(node),
    ...coordinatorHandlersOf(node.requests, node.lifecycle),
    ...consistentHandlersOf(node),
    ...atomicHandlersOf(node),
    ...repairHandlersOf(node),
    ...watchHandlersOf(node.watches.subscriptions),
    ...backupHandlersOf(node.backup),
    ...operatorHandlersOf(node, (request) => answerAction(actionTargetsOf(node), request))
  }
}

function clusterHandlersOf(
  {
    selfId,
    cluster,
    peers,
    health,
    clock,
    timers,
    founding
  }: Pick<Node, 'selfId' | 'cluster' | 'peers' | 'health' | 'clock' | 'timers' | 'founding'>,
  service: Pick<PeerHandler, 'handle' | 'condition' | 'speed'>
): HandlersOf<'ping' | 'gossip' | 'init' | 'relay'> {
  const relay = { selfId, peers, clock, timers }
  return {
    ping(request, { nodeId }) {
      peers.receivePing(nodeId, request)
      health.notePing(request.speed)
      return {
        kind: 'pong',
        tableDigest: cluster.heartbeatDigest,
        clockMs: clock.monotonic(),
        speed: service.speed(),
        ...clock.report,
        ...service.condition()
      }
    },
    gossip: (request, { nodeId }) => answerGossip(cluster, request, nodeId),
    async init(request, { nodeId }) {
      await founding.answer(request, nodeId)
      return acknowledged
    },
    relay: (request, origin) => actAsRelay(relay, request, origin, service.handle)
  }
}

function replicaHandlersOf(
  parts: Pick<
    Node,
    'cluster' | 'store' | 'storageState' | 'replica' | 'handoff' | 'foreground' | 'repair'
  >
): HandlersOf<'read' | 'replicate' | 'storeHint' | 'inspect' | 'peerCheck'> {
  const { cluster, store, storageState, handoff, foreground } = parts
  const { local, ingest, standings } = parts.replica
  const { recovery } = parts.repair.governor.budget
  const replica = new ReplicaService({
    cluster,
    store,
    local,
    ingest,
    standings,
    handoff,
    writesRefused: storageState.writesRefused
  })
  const write = afterBacklog(store, cluster, (request: Body<'replicate'>, { nodeId, trace }) =>
    traceDisk(trace, replica.replicate(request, request.sender || nodeId))
  )
  return {
    read(request, origin) {
      foreground.served()
      return replica.read(request, origin)
    },
    replicate(request, origin) {
      if (request.isHint)
        return inSameEpoch(cluster, recovery.turnForRow(), write.bind(null, request, origin))
      foreground.served()
      return write(request, origin)
    },
    storeHint: afterBacklog(store, cluster, (request) => replica.storeHint(request)),
    inspect: ({ bucket, key }) => local.inspect(keyOf(bucket, key)),
    peerCheck: (request) => replica.vote(request)
  }
}

function coordinatorHandlersOf(
  requests: Requests,
  lifecycle: Lifecycle
): HandlersOf<
  | 'stamp'
  | 'coordinate'
  | 'coordinateRead'
  | 'listKeys'
  | 'digestKeys'
  | 'sharedTable'
  | 'countBuckets'
> {
  const coordinators = () => {
    if (lifecycle.isReady) return requests
    throw notReady('this node is starting or stopping')
  }
  return {
    stamp: (request, origin) => coordinators().writes.stampForPeer(request, origin),
    coordinate: (request, origin) => coordinators().writes.writeForPeer(request, origin),
    coordinateRead: (request, { trace }) => coordinators().reads.readForPeer(request, trace),
    listKeys: (request, { nodeId }) => requests.listKeys(request, nodeId),
    digestKeys: (request, { nodeId }) => requests.listKeys(request, nodeId),
    sharedTable: (request) => requests.sharedTables.answer(request),
    countBuckets: (request, { nodeId }) => requests.countBuckets(request, nodeId)
  }
}

function consistentHandlersOf(
  parts: Pick<
    Node,
    | 'cluster'
    | 'clock'
    | 'store'
    | 'storageState'
    | 'replica'
    | 'requests'
    | 'repair'
    | 'foreground'
  >
): HandlersOf<
  'propose' | 'resign' | 'prepare' | 'readAccepted' | 'confirm' | 'accept' | 'askBallots'
> {
  const { cluster, store, storageState, replica, repair, foreground } = parts
  const { commands } = parts.requests
  const acceptor = new Acceptor({
    ring: () => cluster.ring,
    store,
    writesRefused: storageState.writesRefused,
    local: replica.local,
    ballots: replica.ballots,
    clock: parts.clock
  })
  const accept = afterBacklog(store, cluster, (request: Body<'accept'>, { nodeId, trace }) =>
    traceDisk(trace, acceptor.accept(request, nodeId))
  )
  return {
    propose: (request, { nodeId, trace }) => commands.answerForwarded(request, nodeId, trace),
    async resign({ partition }) {
      await commands.proposer.resign(partition)
      return acceptor.voteOf(partition, 'abstains')
    },
    prepare: (request, { nodeId }) => acceptor.prepare(request, nodeId),
    readAccepted(request, { nodeId }) {
      foreground.served()
      return acceptor.read(request, nodeId)
    },
    confirm(request, { nodeId }) {
      foreground.served()
      return acceptor.confirm(request, nodeId)
    },
    accept(request, origin) {
      foreground.served()
      return accept(request, origin)
    },
    askBallots: async (request) => ({
      kind: 'ballots',
      ...(await repair.ballots.exchange.answer(request))
    })
  }
}

function atomicHandlersOf({
  atomic,
  lifecycle
}: Pick<Node, 'atomic' | 'lifecycle'>): HandlersOf<'askAttempt' | 'transact'> {
  return {
    askAttempt: ({ attempt }) => ({
      kind: 'attemptState',
      isOpen: atomic.attempts.ownStateOf(attempt) !== 'closed',
      isLocking: atomic.attempts.ownStateOf(attempt) === 'locking'
    }),
    transact(request) {
      if (!lifecycle.isReady) throw notReady('this node is starting or stopping')
      return atomic.answerForwarded(request)
    }
  }
}

function repairHandlersOf({
  repair,
  store,
  trees,
  keeper,
  isReplica
}: Pick<Node, 'repair' | 'store' | 'trees' | 'keeper' | 'isReplica'>): HandlersOf<
  'report' | 'askProgress' | 'compareLeaves' | 'compareRows'
> {
  return {
    report: (request, { nodeId }) => repair.reports.answer(request, nodeId),
    askProgress: ({ wantsSizes }) => repair.membership.progress({ wantsSizes }),
    async compareLeaves({ partition, digests }) {
      checkInput(isReplica(partition), 'not a replica of the partition')
      return {
        kind: 'leavesCompared',
        equal: await compareLeaves({ store, trees, keeper }, partition, digests)
      }
    },
    async compareRows({ rows }) {
      return { kind: 'rowsCompared', known: await compareRows(store, rows) }
    }
  }
}

function watchHandlersOf(
  subscriptions: Subscriptions
): HandlersOf<'subscribe' | 'checkBookmark' | 'notify'> {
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
  }
}

function backupHandlersOf({
  leaves,
  schedule,
  slices
}: NodeBackup): HandlersOf<
  'askSchedule' | 'sumLeaves' | 'readLeaves' | 'listHints' | 'restoreSlice'
> {
  return {
    askSchedule: () => ({ kind: 'scheduleState', ...schedule.state }),
    sumLeaves: (request, { nodeId }) => leaves.sumLeaves(request, nodeId),
    readLeaves: (request, { nodeId }) => leaves.readLeaves(request, nodeId),
    listHints: (request) => leaves.listHints(request),
    restoreSlice: async (request) => ({ kind: 'sliceRestored', ...(await slices.answer(request)) })
  }
}

function operatorHandlersOf(
  { cluster, repair, overview }: Pick<Node, 'cluster' | 'repair' | 'overview'>,
  runAction: (request: Body<'act'>) => Promise<Body<'acted'>>
): HandlersOf<'acceptLoss' | 'askStatus' | 'askLoad' | 'act'> {
  return {
    acceptLoss({ partitions, absent }, { nodeId }) {
      checkNotRemoved(cluster, nodeId)
      cluster.standing.trust()
      repair.ballots.catchUps.acceptLoss(partitions, absent)
      return acknowledged
    },
    askStatus: (request) => overview.answerStatus(request),
    askLoad: (request) => overview.answerLoad(request),
    act(request, { nodeId }) {
      checkNotRemoved(cluster, nodeId)
      return runAction(request)
    }
  }
}

/** Stores a large object once the disk has caught up. Its reservation bounds the requests that wait here. */
function afterBacklog<Sent extends { readonly object: Uint8Array }, Stored>(
  store: Store,
  cluster: ClusterState,
  write: (request: Sent, origin: RequestOrigin) => Promise<Stored>
): typeof write {
  const waiting: typeof write = (request, origin) =>
    store.mustWait(request.object.length)
      ? inSameEpoch(cluster, store.written(), waiting.bind(null, request, origin))
      : write(request, origin)
  return waiting
}

/** Writes after a wait. Errors: `not_ready` if the ring has changed meanwhile. */
async function inSameEpoch<Stored>(
  cluster: ClusterState,
  wait: Promise<void>,
  write: () => Promise<Stored>
): Promise<Stored> {
  const { epoch } = cluster.ring
  await wait
  if (cluster.ring.epoch === epoch) return write()
  throw notReady('the members changed before the object was stored; retry')
}

/** Calls the handler of a request. The type parameter lets the compiler match the two. */
export function callHandler<Kind extends PeerRequestKind>(
  handlers: PeerHandlers,
  kind: Kind,
  request: Body<Kind>,
  origin: RequestOrigin
): Response | Promise<Response> {
  return handlers[kind](request, origin)
}

/** Throws `not_ready` if the sender of a request was removed from the cluster. */
export function checkNotRemoved(cluster: ClusterState, id: string): void {
  if (cluster.isRemoved(id)) throw notReady(`node ${id} was removed from the cluster`)
}
