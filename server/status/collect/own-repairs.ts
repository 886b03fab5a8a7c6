import {
  rowsReadByBoth,
  type SessionCounters
} from '../../../repair/anti-entropy/session-outcome.ts'
import type { RunStatus } from '../../../repair/schedule/repair-run.ts'
import type { RepairService } from '../../../repair/schedule/repair-service.ts'
import { fractionOf, workOf } from '../../../repair/schedule/repair-work.ts'
import { allPartitions, type Ring } from '../../../ring/ring.ts'
import type { PeerLedger, RunningRepair } from '../cluster-view.ts'

type Session = RepairService['outgoing']['inFlight'][number]

export function kindOfRun({ dryRun, mode }: RunStatus): string {
  return dryRun ? 'dry run' : mode
}

/** Sums up what a repair has found and read, and what it has shipped in both directions. */
export function trafficOf(
  counters: SessionCounters
): Pick<RunningRepair, 'differences' | 'rowsRead' | 'rows' | 'bytes'> {
  return {
    differences: counters.differences,
    rowsRead: rowsReadByBoth(counters),
    rows: counters.rowsSent + counters.rowsReceived,
    bytes: counters.dataBytesSent + counters.dataBytesReceived
  }
}

/** Describes this node's ledger and running repairs for its status. */
export class OwnRepairs {
  readonly #selfId: string
  readonly #service: RepairService

  constructor(selfId: string, service: RepairService) {
    this.#selfId = selfId
    this.#service = service
  }

  /**
   * Describes the ledger for each peer. It includes the new replicas of a membership change, although no background
   * session runs with them yet.
   */
  ledger(ring: Ring): PeerLedger[] {
    const held = allPartitions(ring).filter((id) => ring.holds(id, this.#selfId))
    const entries = held.flatMap((partition) =>
      [...ring.replicas(partition), ...ring.pending(partition)]
        .filter((peer) => peer !== this.#selfId)
        .map((peer) => ({ peer, entry: this.#service.ledger.entry(partition, peer) }))
    )
    return [...Map.groupBy(entries, ({ peer }) => peer)].map(([peer, group]) => ({
      peer,
      partitions: group.map(({ entry }) => entry.partition),
      equalMs: group.map(({ entry }) => entry.lastEqualMs ?? 0),
      differsMs: group
        .slice(0, group.findLastIndex(({ entry }) => entry.last === 'differs') + 1)
        .map(({ entry }) => (entry.last === 'differs' ? (entry.lastDiffersMs ?? 0) : 0)),
      reason: group.find(({ entry }) => entry.last === 'differs')?.entry.reason ?? '',
      missed: Array.from(this.#service.ledger.missedBy(peer), ([partition, { atMs, newRows }]) => ({
        partition,
        atMs,
        newRows
      }))
    }))
  }

  /**
   * Describes the running repairs. `pauseReason` says why the governor has paused all sessions, and is empty if it has
   * not.
   */
  running(pauseReason: string): RunningRepair[] {
    const runs = this.#service.runs.list().filter(({ state }) => state === 'running')
    const others = this.#service.outgoing.inFlight.filter(
      ({ run, request }) => run === null || request.catchesUp
    )
    const repairs = [
      ...runs.map((run) => this.#describeRun(run)),
      ...others.map((session) => this.#describeSession(session))
    ]
    return repairs.map((repair) => ({ ...repair, reason: pauseReason || repair.reason }))
  }

  #describeRun(run: RunStatus): RunningRepair {
    const sessions = this.#service.outgoing.inFlight.filter((session) => session.run === run.id)
    return {
      id: run.id,
      kind: kindOfRun(run),
      peers: run.peers,
      startedMs: run.startedAtMs,
      partitionsDone: run.partitions.done,
      partitionsTotal: run.partitions.total,
      progress: run.progress,
      etaSeconds: run.etaSeconds ?? 0,
      ...trafficOf(run.counters),
      reason: sessions.length > 0 ? '' : (run.reason ?? ''),
      sessions: sessions.map((session) => partitionsOf(this.#selfId, session))
    }
  }

  #describeSession(session: Session): RunningRepair {
    const { request, counters, startedAtMs, unfinished, peer } = session
    const total = request.partitions.length
    const handled = total - unfinished.difference(session.progress().handled).size
    return {
      id: '',
      kind: session.run === 'membership' ? 'move' : 'background',
      peers: [peer],
      startedMs: startedAtMs,
      partitionsDone: total - unfinished.size,
      partitionsTotal: total,
      progress: fractionOf(workOf(counters, false), { done: handled, total }),
      etaSeconds: 0,
      ...trafficOf(counters),
      reason: '',
      sessions: [partitionsOf(this.#selfId, session)]
    }
  }
}

/**
 * Describes the partitions of a session. Writes in transit also make trees differ, so a partition counts as differing
 * only once a key is found to differ.
 */
function partitionsOf(selfId: string, { peer, request, counters, unfinished, progress }: Session) {
  const { differing, handled } = progress()
  const isReal = counters.differences + counters.rowsToShip > 0
  const open = isReal ? [...differing.intersection(unfinished)] : []
  const isCopied = (partition: number) => !request.dryRun && handled.has(partition)
  const { rowsSent, rowsReceived } = counters
  // A node counts as the receiver only if nearly all rows flow towards it.
  const receiver = rowsSent > 10 * rowsReceived ? peer : rowsReceived > 10 * rowsSent ? selfId : ''
  return {
    peer,
    receiver,
    differing: open.filter((id) => !isCopied(id)),
    copied: open.filter(isCopied)
  }
}
