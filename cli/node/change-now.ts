import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { hasCode } from '../../client/client-error.ts'
import type { ChangeRequest, ChangeStep, MembershipStatus } from '../../client/index.ts'
import { addSteps, stepsOf } from '../../ring/membership/steps.ts'
import type { Invocation } from '../common/command.ts'
import { CliExit, exitCodes, failedExit, isTransientError } from '../common/exit.ts'
import { joinLines, printable } from '../common/format.ts'
import { countMembers } from '../common/hosts.ts'
import { notify, painter } from '../common/terminal.ts'
import { warningsError } from './commit.ts'
import { isCommitted, isFinished } from './goal.ts'
import { planSummary } from './plan.ts'
import { readMembership, watchMembership } from './watch-membership.ts'
import { nodeCommand, showSteps, showWarnings } from './wording.ts'

type ChangeCommand = Invocation<{ readonly force?: boolean }>

const attemptsMax = 20
/** Each attempt may pause this much longer than the last, so that concurrent changes stop colliding. */
const backoffMs = 200
/** How long another command may take from staging its steps to committing them. */
const othersWait = { polls: 20, pollMs: 500 }

/**
 * Stages and commits a request, and waits until it is carried out. It commits no step that was staged before its own.
 * Several commands may do this at once: one may commit the steps that another has staged at the same moment, or supersede its change.
 * So each round starts from what the cluster reports.
 */
export async function changeNow(invocation: ChangeCommand, request: ChangeRequest): Promise<void> {
  const first = await invocation.client.membership()
  if (first.members.every(({ waiting }) => waiting)) {
    throw new CliExit(
      exitCodes.degraded,
      'the node knows no member yet; retry, or ask another node'
    )
  }
  let membership = first
  let hasStaged = false
  for (let attempt = 0; ; attempt++) {
    membership = await watchMembership(
      invocation,
      membership,
      (now) => !isCommitted(request, now) || isFinished(request, now)
    )
    if (isCommitted(request, membership)) break
    const isCancelled = membership.history.some(
      ({ layout, changes }) =>
        layout > first.layout && changes.some(({ action }) => action === 'cancel')
    )
    if (isCancelled) {
      throw failedExit('the change was cancelled')
    }
    if (attempt === attemptsMax) {
      const advice = `see ${nodeCommand('status', invocation.options)}`
      throw failedExit(`concurrent changes superseded this one ${attemptsMax} times; ${advice}`)
    }
    const isStillStaged = hasStaged && membership.staged.some((step) => isOwn(step, request))
    if (!isStillStaged && othersIn(membership, request).length > 0) {
      membership = await awaitOthers(invocation, request, membership)
      continue
    }
    hasStaged = true
    const hasCommitted = await tryCommit(invocation, request, membership)
    if (!hasCommitted) await sleep(Math.random() * backoffMs * (attempt + 1))
    membership = await readMembership(invocation)
  }
  await invocation.print(membership, () => outcome(request, first, membership))
}

function isOwn(step: ChangeStep, request: ChangeRequest): boolean {
  return stepsOf(request).some((own) => isDeepStrictEqual(own, step))
}

/** Returns the staged steps that a commit of the request would carry out beside it. */
function othersIn({ staged }: MembershipStatus, request: ChangeRequest): ChangeStep[] {
  // The client's type of a step does not tell which fields each action has.
  return addSteps(staged as Parameters<typeof addSteps>[0], stepsOf(request)).filter(
    (step) => !isOwn(step, request)
  )
}

/**
 * Waits until the steps of others have changed, because they may be those of a concurrent command that is about to commit.
 *
 * Errors: CliExit if they stay.
 */
async function awaitOthers(
  invocation: ChangeCommand,
  request: ChangeRequest,
  before: MembershipStatus
): Promise<MembershipStatus> {
  const { options, terminal } = invocation
  const staged = `other steps are staged: ${showSteps(before.staged)}`
  notify(terminal, `${staged}; waiting for their commit`)
  for (let poll = 0; poll < othersWait.polls; poll++) {
    await sleep(othersWait.pollMs)
    const now = await readMembership(invocation)
    if (!isDeepStrictEqual(othersIn(now, request), othersIn(before, request))) return now
  }
  throw failedExit(
    `nothing was staged or committed, because ${staged}. Run ${nodeCommand('commit', options)} or ${nodeCommand('discard', options)} first, or add this step to them without --now`
  )
}

/** Stages the request and commits it once. Returns false if the attempt should be repeated. */
async function tryCommit(
  invocation: ChangeCommand,
  request: ChangeRequest,
  before: MembershipStatus
) {
  const leave = request.leave?.filter((id) => !isCommitted({ leave: [id] }, before))
  try {
    await invocation.client.stageChange(leave ? { leave } : request)
    return await commitStaged(invocation, before)
  } catch (thrown) {
    if (isTransientError(thrown) || hasCode(thrown, 'plan_changed')) return false
    if (!hasCode(thrown, 'impossible_change')) throw thrown
    // The step is refused if a concurrent change has already committed it, which is not an error.
    if ((await readMembership(invocation)).layout === before.layout) throw thrown
    return false
  }
}

/** Commits the staged steps. Returns false if there are none, because a concurrent command has taken them. */
async function commitStaged(
  { client, options, terminal }: ChangeCommand,
  before: MembershipStatus
) {
  const plan = await client.planChange()
  if (plan.changes.length === 0) return false
  try {
    const layout = await client.commitChange(plan.digest, { force: options.force === true })
    const text = planSummary(plan) + showWarnings(plan, painter(terminal))
    if (!options.json) await terminal.out(`${text}committed as layout ${layout}\n`)
    return true
  } catch (thrown) {
    if (!hasCode(thrown, 'plan_has_warnings')) throw thrown
    if (before.staged.length > 0) throw warningsError(thrown, plan, '; the steps are still staged')
    // Otherwise the next commit would carry out the refused steps.
    await client.discardChange()
    throw warningsError(thrown, plan)
  }
}

function outcome(
  { leave }: ChangeRequest,
  first: MembershipStatus,
  last: MembershipStatus
): string {
  if (leave === undefined) {
    const members = countMembers(last.members.filter(({ waiting }) => !waiting))
    return `done: layout ${last.layout} is settled, with ${members}\n`
  }
  const lines = leave.map((id) =>
    isFinished({ leave: [id] }, first) ? `${id} is not a member` : `${id} has left; you can stop it`
  )
  return joinLines(lines.map(printable))
}
