// Protobuf has no null, so a node reports an absent value as '' or 0. These functions convert such fields.
import type { AnsweredMember } from './liveness.ts'

type Facts = AnsweredMember['facts']
type Figures = AnsweredMember['figures']

/** Returns why the node is not ready, or null if it is ready. */
export function reportedUnreadiness({ unreadiness }: Facts): string | null {
  return unreadiness === '' ? null : unreadiness
}

/** Returns why the node's disk refuses values, or null if it accepts them. */
export function reportedDiskRefusal({ diskRefusal }: Facts): string | null {
  return diskRefusal === '' ? null : diskRefusal
}

/** Whether the node knows the cluster's time. */
export function reportsClusterTime({ agreedMs }: Figures): boolean {
  return agreedMs !== 0
}

/** Whether the node knows its limit on open files. */
export function reportsOpenFileLimit({ openFilesMax }: Figures): boolean {
  return openFilesMax > 0
}

/** Returns the reasons that the node's ledger gives for the differences from its peers. */
export function reportedDifferenceReasons({ ledger }: AnsweredMember): string[] {
  return ledger.peers.map(({ reason }) => reason).filter((reason) => reason !== '')
}
