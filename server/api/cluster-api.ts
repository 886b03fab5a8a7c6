import type { Founding } from '../membership/founding.ts'
import type { MembershipAdmin } from '../membership/membership-admin.ts'
import type { SlowRecord } from '../status/collect/slow-requests.ts'

export type FoundingApi = Pick<Founding, 'init'>

/** Changes the members of the cluster. */
export type MembershipApi = Pick<
  MembershipAdmin,
  | 'describe'
  | 'status'
  | 'stage'
  | 'discard'
  | 'plan'
  | 'commit'
  | 'cancel'
  | 'planRecovery'
  | 'recover'
>

/**
 * An action that an operator can request of any member through another member. No action takes a backup target or a
 * secret, so a peer cannot make a node write to a place that its settings do not name.
 */
export type MemberAction =
  | { readonly name: 'startRepair'; readonly isFull: boolean; readonly isDryRun: boolean }
  | { readonly name: 'cancelRepairs' | 'pauseRepair' | 'resumeRepair' }
  | { readonly name: 'listQuarantine' | 'listSessions'; readonly buckets: readonly string[] }
  | { readonly name: 'restoreQuarantined' | 'dropQuarantined'; readonly id: string }
  | { readonly name: 'listSlowRequests' }
  | { readonly name: 'showBackups' | 'listBackups' | 'startBackup' }

export interface MemberOutcome {
  readonly node: string
  /** The JSON with which the member has answered; null after an error. */
  readonly result: unknown
  readonly error: { readonly code: string; readonly detail: string } | null
}

export interface ClusterSlowRequests {
  readonly records: readonly SlowRecord[]
  /** The ids of the members that did not answer. */
  readonly missing: readonly string[]
}

/** Passes an operator's call on to the members, so that a client needs only one address. */
export interface MemberActionsApi {
  /**
   * Runs an action on one member, or on all if `member` is null. The failure of a member is part of its outcome.
   * Errors: `not_found` if there is no such member.
   */
  run(action: MemberAction, member: string | null): Promise<readonly MemberOutcome[]>
  /** Collects the recent slow requests of all members. Concurrent callers share one result. */
  slowRequests(): Promise<ClusterSlowRequests>
}
