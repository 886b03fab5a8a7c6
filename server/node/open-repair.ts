import { BackgroundTasks } from '../../repair/schedule/background-tasks.ts'
import { openBallotCatchUps } from '../paxos/catch-up/open-ballot-catch-ups.ts'
import { openAntiEntropy } from './open-anti-entropy.ts'
import type { NodeCore } from './open-core.ts'
import { openMaintenance } from './open-maintenance.ts'
import { openMembership } from './open-membership.ts'
import { openReportGossip } from './open-report-gossip.ts'
import type { RepairParts } from './repair-parts.ts'

export type NodeRepair = ReturnType<typeof openRepair>

/** Assembles the background work: anti-entropy, report gossip, membership changes, the scrub, tombstone collection. */
export function openRepair(core: NodeCore, parts: RepairParts) {
  const { replica, governor, handoff } = parts
  const reports = openReportGossip(core, replica, handoff)
  const ballots = openBallotCatchUps(
    core,
    { ...replica, ...replica.forVotes },
    parts.requests.commands.proposer,
    (): void => service.wake()
  )
  const { service, requestFailures } = openAntiEntropy(core, parts, reports, ballots.catchUps)
  const { tasks, tombstoneCollector, droppedRows, scrub } = openMaintenance(core, parts)
  const { handover, entropy, membership } = openMembership(core, parts, service, ballots.catchUps)
  const backgroundTasks = new BackgroundTasks({
    ...core,
    timers: core.peers.polls,
    tasks: {
      ...tasks,
      entropy: entropy.sample,
      handover: handover.run,
      changeMembers: membership.driver.run
    }
  })
  core.cluster.onChange(() => {
    service.ringChanged()
    backgroundTasks.wake('handover')
  })
  core.marks.connect({ service, watermarks: replica.watermarks, ballots: replica.ballots })
  return {
    service,
    ballots,
    governor,
    reports,
    tombstoneCollector,
    droppedRows,
    scrub,
    entropy,
    handover,
    membership,
    requestFailures,
    start(): void {
      reports.schedulePoll()
      handoff.delivery.schedulePoll()
      service.start()
      backgroundTasks.start()
    },
    async stop(): Promise<void> {
      reports.close()
      handoff.delivery.close()
      service.stop()
      governor.close()
      // Stop both at once: the scrub may be waiting for a tree that cannot be rebuilt.
      await Promise.all([backgroundTasks.stop(), core.keeper.stopCounting()])
      // Without this checkpoint, the next start replays the journal.
      await core.keeper.close().catch((error: unknown) => {
        core.log.warn({ error: String(error) }, 'could not checkpoint the Merkle trees')
      })
    }
  }
}
