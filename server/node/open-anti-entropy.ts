import { assert } from '../../core/assert.ts'
import { sumOf } from '../../core/lists.ts'
import { AntiEntropyReplica } from '../../repair/anti-entropy/anti-entropy-replica.ts'
import { InitiatorSession } from '../../repair/anti-entropy/initiator.ts'
import { PartitionLocks } from '../../repair/anti-entropy/partition-locks.ts'
import { Responder } from '../../repair/anti-entropy/responder.ts'
import type { SessionScope } from '../../repair/anti-entropy/session-ports.ts'
import type { Governor } from '../../repair/pacing/governor.ts'
import { RepairService, type SessionFactory } from '../../repair/schedule/repair-service.ts'
import type { AwaitedHints } from '../../repair/schedule/scheduler.ts'
import type { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import type { Peers } from '../peers/peers.ts'
import type { History } from '../status/history/history.ts'
import { repairEvents } from '../status/history/repair-events.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { NodeNetwork } from './open-network.ts'
import type { Replica, ReplicaNeeds } from './open-replica.ts'

export interface AntiEntropyNeeds extends ReplicaNeeds {
  readonly replica: Replica
  readonly governor: Governor
  readonly handoff: HintedHandoff
  readonly history: History
}

const progressTimeoutMs = 5000

/** Assembles anti-entropy: both sides of a session, and the service that schedules the sessions. */
export function openAntiEntropy(
  needs: AntiEntropyNeeds,
  reports: ReportGossip,
  ballotCatchUps: BallotCatchUps,
  isDropping: () => boolean
): RepairService {
  return createService(needs, openSessions(needs, isDropping), reports, ballotCatchUps)
}

function createService(
  needs: AntiEntropyNeeds,
  sessions: SessionFactory,
  reports: ReportGossip,
  ballotCatchUps: BallotCatchUps
): RepairService {
  const { replica, governor, handoff } = needs
  const { config, random, log } = needs.ports
  const { store, trees, disk, storageState } = needs.storage
  const { selfId, cluster, peers, health, clock, placement, pollMs } = needs.network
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
    health,
    upForMs: (peer) => peers.upForMs(peer),
    hasRoom: (id) => hasRoomFor(needs, id, 'value'),
    fullDisks: (peer) => describeFullDisks(needs, peer),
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
    createResponder: sessions.createResponder,
    startSession: sessions.startSession,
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
function hintsBetween({ network, replica, handoff }: AntiEntropyNeeds, peer: string): AwaitedHints {
  const { selfId, peers } = network
  if (replica.standings.isBehindAnywhere || peers.isBehind(peer))
    return { hints: 0, hintBytesInFlight: 0 }
  const held = (peers.isUp(peer) ? [peer, selfId] : [peer]).flatMap((id) => [
    { count: handoff.store.countFor(id), bytesInFlight: handoff.delivery.bytesInFlightTo(id) },
    ...peers.hintsFor(id)
  ])
  return {
    hints: sumOf(held, ({ count }) => count),
    hintBytesInFlight: sumOf(held, ({ bytesInFlight }) => bytesInFlight)
  }
}

/**
 * Whether a background round waits for this node or the peer to regain its votes on consistent keys. Like hints, that
 * catch-up ships rows that the round would ship again. A wiped node stays behind after it, until the round has filled it.
 */
function awaitsVotes({ network, replica }: AntiEntropyNeeds, peer: string): boolean {
  const { peers, health } = network
  if (!replica.ballots.isInUse || replica.standings.isBehindAnywhere) return false
  return (peers.isBehind(peer) && health.stateOf(peer) === 'starting') || replica.needsRepair()
}

/** Whether the disk of the node, which may be this one, has room for writes of this kind. A peer that is down counts as having room. */
function hasRoomFor({ network, storage }: AntiEntropyNeeds, id: string, kind: WriteKind): boolean {
  const full = id === network.selfId ? storage.storageState.fullDisk() : network.peers.fullDisk(id)
  return full === null || (kind === 'delete' && full.acceptsDeletes)
}

/** See `RepairPeer.fullDisks`. */
function describeFullDisks(needs: AntiEntropyNeeds, peer: string): string | null {
  const full = [needs.network.selfId, peer].filter((id) => !hasRoomFor(needs, id, 'value'))
  const describe = (id: string) =>
    `the disk of ${id} is ${hasRoomFor(needs, id, 'delete') ? 'nearly full' : 'full'}`
  return full.length === 0 ? null : full.map(describe).join(', and ')
}

/** Builds both sides of a session. They share the views of the local replica and the partition locks. */
function openSessions(needs: AntiEntropyNeeds, isDropping: () => boolean): SessionFactory {
  const { config, timers, random } = needs.ports
  const { selfId, peers, health, clock } = needs.network
  const { budget } = needs.governor
  const { concurrency } = config.repair
  const scopes = {
    allKeys: openScope(needs, 'allKeys', isDropping),
    consistentKeys: openScope(needs, 'consistentKeys', isDropping)
  }
  const openStream = (peer: string) => peers.openSession(peer)
  const upForMs = (peer: string) => peers.upForMs(peer)
  const initiator = {
    selfId,
    health,
    hasRoomFor: (id: string, kind: WriteKind) => hasRoomFor(needs, id, kind),
    scopes,
    clock,
    timers,
    random,
    budget,
    upForMs,
    openStream
  }
  const copies = (partition: number) => copiesOf(needs.network, partition)
  return {
    createResponder: (onOpen) =>
      new Responder({
        selfId,
        scopes,
        clock,
        timers,
        budget,
        upForMs,
        concurrency,
        health,
        onOpen
      }),
    startSession: (session) =>
      new InitiatorSession(initiator, {
        ...session,
        partitions: session.partitions.toSorted((a, b) => copies(a) - copies(b)),
        table: currentTableOf(scopes[session.scope ?? 'allKeys'].facts),
        connectedSinceMs: clock.now() - peers.upForMs(session.peer)
      })
  }
}

function openScope(
  { ports, storage, network, replica }: AntiEntropyNeeds,
  scope: SessionScope,
  isDropping: () => boolean
) {
  const { facts, standings } = scope === 'consistentKeys' ? replica.forVotes : replica
  const view = new AntiEntropyReplica({
    store: storage.store,
    trees: storage.trees,
    keeper: storage.keeper,
    keyLog: storage.keyLog,
    disk: storage.disk,
    writesRefused: storage.storageState.writesRefused,
    generations: network.cluster.generations,
    isDropping,
    graceMs: ports.config.tombstones.graceMs,
    local: replica.local,
    ingest: replica.ingest,
    ballots: replica.ballots,
    facts,
    standings,
    scope
  })
  return { replica: view, locks: new PartitionLocks(), facts }
}

/** Returns the name of this node's table of reports. That table is the first offer, whatever the partitions and the peer. */
function currentTableOf(facts: Replica['facts']): string {
  const [table] = facts.offers([], '')
  assert(table?.kind === 'table', 'the first offer is the table of reports')
  return table.name
}

/** Counts the replicas of a partition that are operational. */
function copiesOf({ cluster, health }: NodeNetwork, partition: number): number {
  return cluster.ring.replicas(partition).filter(health.isOperational).length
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
