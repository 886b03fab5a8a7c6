import { Handover } from '../../repair/membership/handover.ts'
import type { RepairService } from '../../repair/schedule/repair-service.ts'
import { MembershipAdmin } from '../membership/membership-admin.ts'
import type { MembershipParts } from '../membership/membership-parts.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import type { NodeCore } from './open-core.ts'
import type { RepairParts } from './repair-parts.ts'

const compareTimeoutMs = 5000

/** Connects membership changes to the work that they wait for: hints, the handover and the catch-ups. */
export function openMembership(
  core: NodeCore,
  { handoff: { store: hints, remoteHints }, history }: RepairParts,
  work: Pick<MembershipParts, 'handover' | 'entropy'>,
  { membershipCatchUps }: RepairService,
  ballotCatchUps: BallotCatchUps
) {
  return new MembershipAdmin({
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
    ...work,
    membershipCatchUps,
    ballotCatchUps
  })
}

/** Connects the handover of leftover rows to the peer links. */
export function openHandover(core: NodeCore, { governor, handoff }: RepairParts): Handover {
  const { cluster, peers } = core
  return new Handover({
    ...core,
    governor,
    hints: handoff.store,
    isRingKnown: () =>
      cluster.id !== null && peers.awaited.length === 0 && cluster.self?.state !== 'removed',
    async compare(peer, partition, digests) {
      const body = { kind: 'compareLeaves', partition, digests } as const
      const outcome = await peers.ask(peer, 'bulk', body, compareTimeoutMs)
      return outcome.kind === 'leavesCompared' ? outcome.equal : null
    }
  })
}
