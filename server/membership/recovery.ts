import { AnnealError } from '../../core/errors.ts'
import { distinct } from '../../core/lists.ts'
import type { ReportOf } from '../../core/report-of.ts'
import { amount, names } from '../../core/wording.ts'
import { isMetBy, isVotingMajority, layoutMajority } from '../../ring/quorum.ts'
import { allPartitions } from '../../ring/ring.ts'
import { spread } from '../peers/spread-records.ts'
import { type MembershipParts, reachableNodes } from './membership-parts.ts'
import type { ProgressAnswers } from './progress.ts'
import type { recoverySchema } from './schemas.ts'

/** The parts of a node that tell which disks are intact. */
export type DiskFacts = Pick<MembershipParts, 'cluster' | 'ballotCatchUps'>

/** The parts of a node that a recovery changes. */
type RecoveryParts = DiskFacts &
  Pick<MembershipParts, 'selfId' | 'peers' | 'health' | 'timers' | 'eras' | 'onRecovery' | 'log'>

/** What `anneal recover` gives up. */
export type LossPlan = ReportOf<typeof recoverySchema>

const timeoutMs = 5000

/** The partitions whose consistent keys have no majority of intact disks. A node that does not answer may have lost its disk. */
export function withoutIntactMajority(
  { cluster: { ring }, ballotCatchUps }: DiskFacts,
  answers: ProgressAnswers,
  dead: ReadonlySet<string>
): number[] {
  if (ballotCatchUps.report === null) return []
  const unsound = new Map([...answers].map(([id, answer]) => [id, new Set(answer.unsound)]))
  return allPartitions(ring).filter((partition) => {
    const isIntact = (id: string) => !dead.has(id) && unsound.get(id)?.has(partition) === false
    return !ring.inForce.every((layout) => isMetBy(layoutMajority(layout, partition), isIntact))
  })
}

/** The partitions without a majority of serving replicas, if some member waits for the records of the others. */
function withoutWholeMajority(
  { cluster: { ring } }: DiskFacts,
  answers: ProgressAnswers
): number[] {
  if (!ring.memberIds.some((id) => answers.get(id)?.lacksRecords)) return []
  const isWhole = (id: string) => answers.get(id)?.lacksRecords === false
  return allPartitions(ring).filter((one) => !isVotingMajority(ring, one, isWhole))
}

/** Describes what `anneal recover` would give up. */
export function planRecovery(parts: DiskFacts, answers: ProgressAnswers): LossPlan {
  const { ring, metadata } = parts.cluster
  const dead = new Set([...ring.dead, ...(metadata.layouts.at(-1)?.dead ?? [])])
  const isUp = (id: string) => answers.has(id)
  const hasRunningMajority = (partition: number) =>
    ring.inForce.every((layout) => isMetBy(layoutMajority(layout, partition, dead), isUp))
  const { partitions = [], unreachable = [] } = Object.groupBy(
    new Set([
      ...withoutIntactMajority(parts, answers, dead),
      ...withoutWholeMajority(parts, answers)
    ]),
    (one) => (hasRunningMajority(one) ? 'partitions' : 'unreachable')
  )
  const replicas = distinct(partitions.flatMap((one) => ring.replicas(one))).sort()
  const down = replicas.filter((id) => !isUp(id))
  const lost = replicas.filter((id) => {
    const answer = answers.get(id)
    return answer !== undefined && (answer.unsound.length > 0 || answer.lacksRecords)
  })
  const warnings: string[] = []
  if (partitions.length > 0) {
    warnings.push(
      `in ${amount(partitions.length, 'partition')}, acknowledged writes that reached only ${names([...down, ...lost].sort())} may be lost: a counter may go back, a deleted key may return, a bucket may have an earlier type, a revoked access token may work again, and a held lock may be free`
    )
  }
  if (down.length > 0) {
    warnings.push(`those writes may be intact on ${names(down)}: try to bring that back first`)
  }
  if (unreachable.length > 0) {
    warnings.push(
      `most replicas of ${amount(unreachable.length, 'partition')} are down, which a recovery cannot fix: bring them back, with empty directories if their disks are lost`
    )
  }
  return { partitions, unreachable, down, lost, warnings }
}

/**
 * Lets the partitions go on with what their replicas have, without the absent nodes (rule 15 of docs/internals/consistent.md).
 * The new era comes first, because a remaining proposer may have a lower ballot than the lost writes had.
 *
 * Errors: `quorum_unavailable` if a node that is up does not answer; those of `Eras.begin`.
 */
export async function acceptLoss(
  parts: RecoveryParts,
  partitions: readonly number[],
  absent: readonly string[]
): Promise<void> {
  const { selfId, peers, eras, ballotCatchUps, onRecovery, log } = parts
  await eras.begin(0)
  await noteAbsentees(parts)
  const detail = `acknowledged writes may be lost in ${amount(partitions.length, 'partition')}`
  log.warn({ partitions, absent }, `an operator has accepted that ${detail}`)
  onRecovery(detail)
  parts.cluster.standing.trust()
  ballotCatchUps.acceptLoss(partitions, absent)
  const tell = async (id: string) => {
    const request = { kind: 'acceptLoss', partitions, absent } as const
    const { kind } = await peers.ask(id, 'small', request, timeoutMs)
    if (kind !== 'acknowledged') throw unconfirmedBy(id)
  }
  await Promise.all(
    reachableNodes(parts)
      .filter((id) => id !== selfId)
      .map(tell)
  )
}

/** Records the unreachable members as absentees on all nodes that are up. Errors: `quorum_unavailable`. */
async function noteAbsentees(parts: RecoveryParts): Promise<void> {
  const { ring, absentees, table } = parts.cluster
  const reachable = reachableNodes(parts)
  const records = ring.memberIds
    .filter((id) => !reachable.includes(id))
    .map((id) => absentees.add(id))
  await table.persisted
  const { unreached } = await spread(parts, records, { until: 'all', timeoutMs })
  const silent = unreached.find((id) => reachable.includes(id))
  if (silent !== undefined) throw unconfirmedBy(silent)
}

function unconfirmedBy(id: string): AnnealError {
  const message = `node ${id} did not confirm the recovery: run \`anneal recover\` again`
  return new AnnealError('quorum_unavailable', message)
}
