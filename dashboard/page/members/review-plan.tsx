import { AnnealClientError } from '../../../client/client-error.ts'
import type { ChangePlan } from '../../../client/gen/admin-types.ts'
import { formatChangeSteps } from '../../../core/change-steps.ts'
import { sumOf } from '../../../core/lists.ts'
import { amount, roughDuration, showSize } from '../../../core/wording.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { nodeClient } from '../api/call-node.ts'
import type { ActionToConfirm } from '../components/dialogs.tsx'
import { commaList } from '../format.ts'
import { PlanDetails } from './plan-details.tsx'

/** Shows the plan of the staged steps, and commits exactly that plan on confirmation. */
export async function reviewPlan(
  snapshot: ClusterSnapshot,
  confirm: (confirmation: ActionToConfirm) => void,
  error = ''
): Promise<void> {
  const plan = await nodeClient().planChange()
  if (plan.changes.length === 0) throw new Error('No step is staged.')
  const hasDangers = plan.warnings.length > 0
  confirm({
    title: `Plan: ${formatChangeSteps(plan.changes)}`,
    text: planText(plan, snapshot),
    details: <PlanDetails plan={plan} partitionCount={snapshot.map.partitions} />,
    acknowledgement: hasDangers ? 'I have read the warnings and accept them' : '',
    action: hasDangers ? 'Commit anyway' : 'Commit',
    error,
    async run() {
      if (await commit(plan)) {
        location.hash = 'overview'
        return 'The change has started.'
      }
      const reason = 'Nothing was committed, because the plan has changed. Review it again.'
      await reviewPlan(snapshot, confirm, reason)
      return null
    }
  })
}

/** Resolves with false if the plan is out of date. The digest covers the dangers, so force accepts no new one. */
async function commit({ digest, warnings }: ChangePlan): Promise<boolean> {
  try {
    await nodeClient().commitChange(digest, { force: warnings.length > 0 })
    return true
  } catch (thrown) {
    const code = thrown instanceof AnnealClientError ? thrown.code : null
    if (code === 'plan_changed' || code === 'plan_has_warnings') return false
    throw thrown
  }
}

function planText({ changes, moves, etaSeconds }: ChangePlan, snapshot: ClusterSnapshot): string {
  const rows = sumOf(moves, (move) => move.rows)
  const bytes = sumOf(moves, (move) => move.bytes)
  const isDown = (node: string) =>
    snapshot.membership.members.some(({ id, up }) => id === node && !up)
  const dead = changes.flatMap(({ action, node = '' }) =>
    action === 'remove' || (action === 'replace' && isDown(node)) ? node : []
  )
  const sentences = [
    rows > 0
      ? `Copies ${amount(rows, 'row')} (${showSize(bytes)}) in about ${roughDuration(Math.max(1, etaSeconds))}.`
      : 'Copies no rows.',
    dead.length > 0 &&
      `Declares ${commaList(...dead)} dead: a dead node's id can never be used again.`,
    snapshot.summary.change && 'Supersedes the running change.'
  ]
  return sentences.filter(Boolean).join(' ')
}
