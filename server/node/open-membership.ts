import { idsOf } from '../../core/lists.ts'
import { EntropyBudget } from '../../repair/entropy-budget.ts'
import { Handover } from '../../repair/membership/handover.ts'
import type { RepairService } from '../../repair/schedule/repair-service.ts'
import { MembershipAdmin } from '../membership/membership-admin.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import type { NodeCore } from './open-core.ts'
import type { RepairParts } from './repair-parts.ts'

const compareTimeoutMs = 5000

/** Connects membership changes to the work that they wait for: hints, the handover of leftover rows and the catch-ups. */
export function openMembership(
  core: NodeCore,
  { governor, handoff: { store: hints, remoteHints, delivery }, history }: RepairParts,
  service: RepairService,
  ballotCatchUps: BallotCatchUps
) {
  const { cluster, peers } = core
  const handover = new Handover({
    ...core,
    governor,
    hints,
    isRingKnown: () =>
      cluster.id !== null && peers.awaited.length === 0 && cluster.self?.state !== 'removed',
    async compare(peer, partition, digests) {
      const body = { kind: 'compareLeaves', partition, digests } as const
      const outcome = await peers.ask(peer, 'bulk', body, compareTimeoutMs)
      return outcome.kind === 'leavesCompared' ? outcome.equal : null
    }
  })
  const entropy = new EntropyBudget({
    ...core,
    regionOf: cluster.regionOf,
    peers: () => idsOf(cluster.others),
    hints,
    delivery,
    service
  })
  const membership = new MembershipAdmin({
    ...core,
    onRecovery: (detail) =>
      history.record({
        kind: 'repair',
        subject: 'recovery of a lost majority',
        outcome: 'done',
        detail
      }),
    hints,
    remoteHints,
    handover,
    entropy,
    membershipCatchUps: service.membershipCatchUps,
    ballotCatchUps
  })
  return { handover, entropy, membership }
}
