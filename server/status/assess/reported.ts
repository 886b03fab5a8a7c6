// Protobuf has no null, so a node reports an absent value as '' or 0. These functions convert such fields.
import type { NodeFacts, NodeFigures, NodeStatus } from '../cluster-view.ts'

/** Returns why the node is not ready, or null if it is ready. */
export function reportedUnreadiness({ unreadiness }: NodeFacts): string | null {
  return unreadiness === '' ? null : unreadiness
}

/** Returns why the node's disk refuses values, or null if it accepts them. */
export function reportedDiskRefusal({ diskRefusal }: NodeFacts): string | null {
  return diskRefusal === '' ? null : diskRefusal
}

/** Whether the node knows the cluster's time. */
export function reportsClusterTime({ agreedMs }: NodeFigures): boolean {
  return agreedMs !== 0
}

/** Whether the node knows its limit on open files. */
export function reportsOpenFileLimit({ openFilesMax }: NodeFigures): boolean {
  return openFilesMax > 0
}

/** Returns the reasons that the node's ledger gives for the differences from its peers. */
export function reportedDifferenceReasons({ ledger }: NodeStatus): string[] {
  return ledger.peers.map(({ reason }) => reason).filter((reason) => reason !== '')
}
