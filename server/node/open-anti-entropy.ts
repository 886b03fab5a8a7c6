import { increaseCount } from '../../core/maps.ts'
import { AntiEntropyReplica } from '../../repair/anti-entropy/anti-entropy-replica.ts'
import { InitiatorSession } from '../../repair/anti-entropy/initiator/initiator.ts'
import type { InitiatorOptions } from '../../repair/anti-entropy/initiator/request-retry.ts'
import { PartitionLocks } from '../../repair/anti-entropy/partition-locks.ts'
import { Responder, type ResponderOptions } from '../../repair/anti-entropy/responder/responder.ts'
import type { SessionRequest } from '../../repair/schedule/outgoing-sessions.ts'
import { RepairService } from '../../repair/schedule/repair-service.ts'
import type { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'

import { repairEvents } from '../status/history/repair-events.ts'
import type { NodeCore } from './open-core.ts'
import type { RepairParts } from './repair-parts.ts'

const progressTimeoutMs = 5000

/** Assembles anti-entropy: both sides of a session, and the service that schedules the sessions. */
export function openAntiEntropy(
  core: NodeCore,
  parts: RepairParts,
  reports: ReportGossip,
  ballots: BallotCatchUps
) {
  const { config, peers } = core
  const { replica, governor, handoff } = parts
  const { request, requestFailures } = countedRequests(core)
  const open = sessionOpener(core, parts, request)
  const events = repairEvents(core.selfId, parts.history)
  const service = new RepairService({
    ...core,
    ...config.repair,
    get intervalMs() {
      return config.repair.intervalMs
    },
    ...events,
    ...open(replica, false),
    forVotes: open(replica.forVotes, true),
    ballotCatchUps: ballots,
    ...roundPrecedence(core, parts),
    timers: peers.polls,
    filled: replica.filled,
    newestLayout: () => core.cluster.newestLayout,
    refusal: () => core.writesRefused('value')?.message ?? null,
    flushWatermarks: () => replica.watermarks.flush(),

    incompatibility: (peer) =>
      peers.hasOtherSecret(peer)
        ? `${peer} has another cluster.secret; finish the change of the secret to resume anti-entropy`
        : null,
    async keysOf(peer) {
      const body = { kind: 'askProgress', wantsSizes: false } as const
      const outcome = await peers.ask(peer, 'small', body, progressTimeoutMs)
      return outcome.kind === 'progress' ? outcome.rows : []
    },
    pace: () => governor.pace,
    refreshReports: (isBackground, peer) =>
      reports.refresh(isBackground ? config.repair.intervalMs : 0, peer),
    upForMs: (peer) => peers.upForMs(peer),
    hasRoom: (id) => (id === core.selfId ? core.fullDisk() : peers.fullDisk(id)) === null,
    isBehind: (id) => (id === core.selfId ? replica.needsRepair() : peers.isBehind(id)),
    isPeerRepairing: (peer) => peers.isRepairing(peer),
    hintsDelivered: () => handoff.delivery.counters.delivered,
    lag: replica.watermarks.lag,
    facts: replica.facts,
    copiesOf: (partition) => copiesOf(core, partition)
  })
  return { service, requestFailures }
}

/**
 * Decides which work goes before a background round with a peer. Hints and the catch-ups of consistent keys ship rows
 * that the round would ship again. A node that is behind waits for neither, because it needs the round to serve reads.
 */
function roundPrecedence({ selfId, peers }: NodeCore, { replica, handoff }: RepairParts) {
  return {
    /** The number of hints that any node holds for this node or the peer, and that the round waits for. */
    hintsBetween(peer: string): number {
      if (replica.standings.isBehindAnywhere || peers.isBehind(peer)) return 0
      const hintsFor = (id: string) => handoff.store.countFor(id) + peers.hintsFor(id)
      return hintsFor(peer) + (peers.isUp(peer) ? hintsFor(selfId) : 0)
    },

    /** Whether the round waits for this node or the peer to regain its votes on consistent keys. */
    awaitsVotes(peer: string): boolean {
      if (!replica.ballots.isInUse || replica.standings.isBehindAnywhere) return false
      return peers.isBehind(peer) || replica.needsRepair()
    }
  }
}

/** Returns a function that builds both sides of one kind of session. They share the local replica and the partition locks. */
function sessionOpener(core: NodeCore, parts: RepairParts, request: InitiatorOptions['request']) {
  const { config, clock, peers } = core
  const { budget } = parts.governor
  return ({ facts, standings }: RepairParts['replica']['forVotes'], isForVotes: boolean) => {
    const replica = new AntiEntropyReplica({
      ...core,
      ...parts.replica,
      ...config.tombstones,
      facts,
      standings,
      isForVotes
    })
    const ports = { ...core, replica, budget, request, locks: new PartitionLocks() }
    return {
      createResponder: (onOpen: ResponderOptions['onOpen']) =>
        new Responder({ ...ports, concurrency: config.repair.concurrency, onOpen }),
      startSession: (session: SessionRequest) =>
        new InitiatorSession(ports, {
          ...session,
          partitions: session.partitions.toSorted((a, b) => copiesOf(core, a) - copiesOf(core, b)),
          table: facts.offers([], '')[0]?.name ?? '',
          connectedSinceMs: clock.now() - peers.upForMs(session.peer)
        })
    }
  }
}

/** Sends the requests of sessions, and counts those that fail or get no response, by reason. */
function countedRequests({ peers }: NodeCore) {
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
function copiesOf({ cluster, peers }: NodeCore, partition: number): number {
  return cluster.ring.replicas(partition).filter(peers.isRunning).length
}
