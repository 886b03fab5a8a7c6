import { assert } from '../../core/assert.ts'
import { increaseCount } from '../../core/maps.ts'
import { AntiEntropyReplica } from '../../repair/anti-entropy/anti-entropy-replica.ts'
import { InitiatorSession } from '../../repair/anti-entropy/initiator/initiator.ts'
import type { InitiatorOptions } from '../../repair/anti-entropy/initiator/request-retry.ts'
import { PartitionLocks } from '../../repair/anti-entropy/partition-locks.ts'
import { Responder, type ResponderOptions } from '../../repair/anti-entropy/responder/responder.ts'
import type { Governor } from '../../repair/pacing/governor.ts'
import type { SessionRequest } from '../../repair/schedule/outgoing-sessions.ts'
import { RepairService } from '../../repair/schedule/repair-service.ts'
import type { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import type { Peers } from '../peers/peers.ts'
import type { History } from '../status/history/history.ts'
import { repairEvents } from '../status/history/repair-events.ts'
import type { NodePorts } from './node-ports.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { NodeNetwork } from './open-network.ts'
import type { Replica } from './open-replica.ts'
import type { NodeStorage } from './open-storage.ts'

/** The comparison of a node's Merkle trees with those of its peers. */
interface AntiEntropy {
  readonly service: RepairService
  /** The requests of sessions that failed or got no response, by reason. */
  readonly requestFailures: ReadonlyMap<string, number>
}

interface AntiEntropyNeeds {
  readonly ports: Pick<NodePorts, 'config' | 'timers' | 'random' | 'log'>
  readonly storage: NodeStorage
  readonly network: NodeNetwork
  readonly replica: Replica
  readonly governor: Governor
  readonly handoff: HintedHandoff
  readonly history: History
}

/** The two sides of one kind of session. */
interface SessionSides {
  readonly createResponder: (onOpen: ResponderOptions['onOpen']) => Responder
  readonly startSession: (session: SessionRequest) => InitiatorSession
}

const progressTimeoutMs = 5000

/** Assembles anti-entropy: both sides of a session, and the service that schedules the sessions. */
export function openAntiEntropy(
  needs: AntiEntropyNeeds,
  reports: ReportGossip,
  ballotCatchUps: BallotCatchUps
): AntiEntropy {
  const { request, requestFailures } = countedRequests(needs.network.peers)
  const sessions = {
    forAllKeys: openSessions(needs, request, 'allKeys'),
    forVotes: openSessions(needs, request, 'consistentKeys')
  }
  return { service: createService(needs, sessions, reports, ballotCatchUps), requestFailures }
}

function createService(
  needs: AntiEntropyNeeds,
  sessions: Record<'forAllKeys' | 'forVotes', SessionSides>,
  reports: ReportGossip,
  ballotCatchUps: BallotCatchUps
): RepairService {
  const { replica, governor, handoff } = needs
  const { config, random, log } = needs.ports
  const { store, trees, disk, storageState } = needs.storage
  const { selfId, cluster, peers, clock, placement, pollMs } = needs.network
  const { onRun, onSessionEnd } = repairEvents(selfId, needs.history)
  return new RepairService({
    selfId,
    clock,
    timers: peers.polls,
    random,
    log,
    pollMs,
    enabled: config.repair.enabled,
    concurrency: config.repair.concurrency,
    get intervalMs() {
      return config.repair.intervalMs
    },
    store,
    disk,
    trees,
    keysIn: (partition) => trees.keysIn(partition),
    changesIn: (partition) => trees.of(partition).changes,
    refusal: () => storageState.writesRefused('value')?.message ?? null,
    ring: placement.ring,
    newestLayout: () => cluster.newestLayout,
    countedRegionOf: (id) => cluster.ring.regionOf(id),
    isFar: (id) => cluster.isFar(id),
    isUp: (id) => peers.isUp(id),
    upForMs: (peer) => peers.upForMs(peer),
    hasRoom: (id) => (id === selfId ? storageState.fullDisk() : peers.fullDisk(id)) === null,
    isBehind: (id) => (id === selfId ? replica.needsRepair() : peers.isBehind(id)),
    isPeerRepairing: (peer) => peers.isRepairing(peer),
    incompatibility: (peer) => incompatibilityOf(peers, peer),
    keysOf: (peer) => askKeyCounts(peers, peer),
    copiesOf: (partition) => copiesOf(needs.network, partition),
    filled: replica.filled,
    facts: replica.facts,
    lag: replica.watermarks.lag,
    flushWatermarks: () => replica.watermarks.flush(),
    refreshReports: (isBackground, peer) =>
      reports.refresh(isBackground ? config.repair.intervalMs : 0, peer),
    hintsDelivered: () => handoff.delivery.counters.delivered,
    hintsBetween: (peer) => hintsBetween(needs, peer),
    awaitsVotes: (peer) => awaitsVotes(needs, peer),
    pace: () => governor.pace,
    createResponder: sessions.forAllKeys.createResponder,
    startSession: sessions.forAllKeys.startSession,
    forVotes: sessions.forVotes,
    ballotCatchUps,
    onRun,
    onSessionEnd
  })
}

/**
 * Counts the hints that a background round with the peer waits for: those that any node holds for this node or the peer.
 * The round would otherwise ship the same rows again. A node that is behind does not wait, because it needs the round to
 * serve reads.
 */
function hintsBetween({ network, replica, handoff }: AntiEntropyNeeds, peer: string): number {
  const { selfId, peers } = network
  if (replica.standings.isBehindAnywhere || peers.isBehind(peer)) return 0
  const hintsFor = (id: string) => handoff.store.countFor(id) + peers.hintsFor(id)
  return hintsFor(peer) + (peers.isUp(peer) ? hintsFor(selfId) : 0)
}

/**
 * Whether a background round waits for this node or the peer to regain its votes on consistent keys. Like hints, that
 * catch-up ships rows that the round would ship again.
 */
function awaitsVotes({ network: { peers }, replica }: AntiEntropyNeeds, peer: string): boolean {
  if (!replica.ballots.isInUse || replica.standings.isBehindAnywhere) return false
  return peers.isBehind(peer) || replica.needsRepair()
}

/** Builds both sides of the sessions that compare the given keys. They share the local replica and the partition locks. */
function openSessions(
  { ports, storage, network, replica, governor }: AntiEntropyNeeds,
  request: InitiatorOptions['request'],
  scope: 'allKeys' | 'consistentKeys'
): SessionSides {
  const { config, timers, random } = ports
  const { selfId, cluster, peers, clock } = network
  const { budget } = governor
  const isForVotes = scope === 'consistentKeys'
  const { facts, standings } = isForVotes ? replica.forVotes : replica
  const ownSide = new AntiEntropyReplica({
    store: storage.store,
    trees: storage.trees,
    keeper: storage.keeper,
    disk: storage.disk,
    writesRefused: storage.storageState.writesRefused,
    generations: cluster.generations,
    graceMs: config.tombstones.graceMs,
    local: replica.local,
    ingest: replica.ingest,
    ballots: replica.ballots,
    facts,
    standings,
    isForVotes
  })
  const locks = new PartitionLocks()
  const initiator: InitiatorOptions = {
    replica: ownSide,
    locks,
    clock,
    timers,
    random,
    budget,
    request
  }
  const fewestCopiesFirst = (a: number, b: number) => copiesOf(network, a) - copiesOf(network, b)
  return {
    createResponder: (onOpen) =>
      new Responder({
        selfId,
        replica: ownSide,
        locks,
        clock,
        timers,
        budget,
        concurrency: config.repair.concurrency,
        onOpen
      }),
    startSession: (session) =>
      new InitiatorSession(initiator, {
        ...session,
        partitions: session.partitions.toSorted(fewestCopiesFirst),
        table: currentTableOf(facts),
        connectedSinceMs: clock.now() - peers.upForMs(session.peer)
      })
  }
}

/** Returns the name of this node's table of reports. That table is the first offer, whatever the partitions and the peer. */
function currentTableOf(facts: Replica['facts']): string {
  const [table] = facts.offers([], '')
  assert(table?.kind === 'table', 'the first offer is the table of reports')
  return table.name
}

/** Sends the requests of sessions, and counts those that fail or get no response, by reason. */
function countedRequests(peers: Peers) {
  const requestFailures = new Map<string, number>()
  const request: InitiatorOptions['request'] = (peer, channel, body, timeoutMs, callback) =>
    peers.request(peer, channel, body, timeoutMs, (outcome) => {
      if (outcome.kind === 'failure') increaseCount(requestFailures, outcome.code)
      if (outcome.kind === 'noResponse') increaseCount(requestFailures, outcome.reason)
      callback(outcome)
    })
  return { request, requestFailures }
}

/** Counts the replicas of a partition that are running. */
function copiesOf({ cluster, peers }: NodeNetwork, partition: number): number {
  return cluster.ring.replicas(partition).filter(peers.isRunning).length
}

/** Says why no session with the peer is possible; null if one is. */
function incompatibilityOf(peers: Peers, peer: string): string | null {
  if (!peers.hasOtherSecret(peer)) return null
  return `${peer} has another cluster.secret; finish the change of the secret to resume anti-entropy`
}

/** Asks the peer how many rows it holds in each partition. The list is empty if the peer does not answer. */
async function askKeyCounts(peers: Peers, peer: string): Promise<readonly number[]> {
  const body = { kind: 'askProgress', wantsSizes: false } as const
  const outcome = await peers.ask(peer, 'small', body, progressTimeoutMs)
  return outcome.kind === 'progress' ? outcome.rows : []
}
