import { distinct } from '../../../core/lists.ts'
import { amount, names } from '../../../core/wording.ts'
import { isVotingMajority } from '../../../ring/quorum.ts'
import { allPartitions } from '../../../ring/ring.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { Finding } from '../schemas.ts'
import { finding } from './finding.ts'
import type { Liveness } from './liveness.ts'

/** Why a replica does not vote in a partition. */
type Obstacle = 'down' | 'hung' | 'unsound' | 'starting'

interface Votes {
  /** The share of the partitions whose consistent keys have no voting majority. */
  readonly unavailable: number
  readonly findings: readonly Finding[]
}

/**
 * Reports a problem if the consistent keys of a partition have no voting majority. Otherwise it warns of the replicas that
 * have lost data and do not vote yet. It finds nothing if the cluster has no consistent bucket.
 */
export function assessVotes({ ring }: ClusterView, liveness: Liveness): Votes {
  const { answered, isUp } = liveness
  if (!answered.some(({ facts }) => facts.votes)) return { unavailable: 0, findings: [] }
  const abstains = liveness.listedIn(({ votes }) => votes?.abstentions)
  const isUnsound = liveness.listedIn(({ votes }) => votes?.unsound)
  const obstacleOf = (id: string, partition: number): Obstacle | null => {
    if (!isUp(id)) return 'down'
    if (liveness.hung.includes(id)) return 'hung'
    if (!abstains(id, partition)) return null
    return isUnsound(id, partition) ? 'unsound' : 'starting'
  }
  const all = allPartitions(ring)
  const hasMajority = (one: number, proposer: string | null) =>
    isVotingMajority(
      ring,
      one,
      (id) => obstacleOf(id, one) === null && liveness.reaches(proposer, id)
    )
  const reachesProposer = (one: number, from: string | null) =>
    ring
      .replicas(one)
      .some(
        (id) => obstacleOf(id, one) === null && liveness.reaches(from, id) && hasMajority(one, id)
      )
  const viewpoints = [null, ...liveness.partlyCutOff]
  const blocked = all.filter((one) => !viewpoints.every((from) => reachesProposer(one, from)))
  const isDueToLinks = blocked.some((one) => hasMajority(one, null))
  const nodesWith = (obstacle: Obstacle) => {
    const ids = (blocked.length > 0 ? blocked : all).flatMap((one) =>
      ring.replicas(one).filter((id) => obstacleOf(id, one) === obstacle)
    )
    return distinct(ids).sort()
  }
  const [down, unsound, starting] = [nodesWith('down'), nodesWith('unsound'), nodesWith('starting')]
  const hung = nodesWith('hung')
  if (blocked.length === 0) {
    if (unsound.length === 0) return { unavailable: 0, findings: [] }
    const text = `${liveness.namesThat(unsound, 'has', 'have')} lost data, and must catch up before voting on some consistent keys again`
    return {
      unavailable: 0,
      findings: [finding('warning', 'votes', text, 'keep the other nodes running until then')]
    }
  }
  const causes = [
    down.length > 0 && liveness.sayDown(down),
    hung.length > 0 && liveness.sayHung(hung),
    isDueToLinks && 'links between the members are cut',
    unsound.length > 0 && `${liveness.namesThat(unsound, 'has', 'have')} lost data`,
    starting.length > 0 &&
      `${liveness.namesThat(starting, 'has', 'have')} not caught up since starting`
  ].filter(Boolean)
  const where = `${amount(blocked.length, 'partition')} (${names(blocked.map(String))})`
  const text = `consistent keys have no quorum in ${where}: ${causes.join(', and ')}`
  const steps = [
    hung.length > 0 && `repair the disk of ${liveness.names(hung)}`,
    isDueToLinks && 'repair the network between the members',
    down.length + unsound.length + starting.length > 0 &&
      wayOut(liveness.hosts.shorten(down), liveness.hosts.shorten(unsound))
  ]
  const findings = [finding('problem', 'votes', text, steps.filter(Boolean).join('; '))]
  return { unavailable: blocked.length / ring.partitions, findings }
}

function wayOut(down: readonly string[], unsound: readonly string[]): string {
  const recovery = 'run `anneal recover`, which may lose acknowledged writes'
  const bringBack = `bring back ${names(down)}`
  const wait = 'wait while the replicas catch up'
  if (unsound.length === 0)
    return down.length === 0
      ? wait
      : `${bringBack}. If the disks are lost, start with empty disks and ${recovery}`
  if (down.length > 0) return `${bringBack}. Only if that is impossible, ${recovery}`
  return `${wait}. If the number of these partitions does not fall, too few disks are intact. In that case, ${recovery}`
}
