import { type ExitCode, exitCodes } from '../common/exit.ts'

export type CheckOutcome = 'ok' | 'note' | 'warn' | 'fail'

export interface DoctorCheck {
  readonly name: string
  readonly outcome: CheckOutcome
  readonly finding: string
  /** Empty if the outcome is `ok`. */
  readonly advice: string
  /** False if the check concerns this machine. */
  readonly isAboutCluster: boolean
}

/** Builds the result of a check. It concerns this machine unless the caller sets `isAboutCluster`. */
export function doctorCheck(
  name: string,
  outcome: CheckOutcome,
  finding: string,
  advice = ''
): DoctorCheck {
  return { name, outcome, finding, advice: outcome === 'ok' ? '' : advice, isAboutCluster: false }
}

/** Returns 1 for a failure on this machine, otherwise 3 for a failure in the cluster. Warnings do not count. */
export function exitCodeFor(checks: readonly DoctorCheck[]): ExitCode {
  const failed = checks.filter(({ outcome }) => outcome === 'fail')
  if (failed.length === 0) return exitCodes.ok
  return failed.some((check) => !check.isAboutCluster) ? exitCodes.failed : exitCodes.degraded
}

export function grade({ warn, fail }: { warn: boolean; fail: boolean }): CheckOutcome {
  if (fail) return 'fail'
  return warn ? 'warn' : 'ok'
}
