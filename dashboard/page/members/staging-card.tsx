import { useState } from 'preact/hooks'
import { formatChangeSteps } from '../../../core/change-steps.ts'
import { messageOf } from '../../../core/errors.ts'
import type { ClusterSnapshot, StagedJson } from '../../api-types.ts'
import { callNode } from '../api/call-node.ts'
import { Card } from '../components/card.tsx'
import { useDialogs } from '../components/dialogs.tsx'
import { Note } from '../components/text.tsx'
import { commaList } from '../format.ts'
import { groupByHost, processGroups } from '../host-groups.ts'
import { reviewPlan } from './review-plan.tsx'
import { StepForm } from './step-form.tsx'

/** The events may lag behind the response to a request for this long. */
const eventLagMs = 2500

/** Stages the steps of a membership change, and opens their plan. */
export function StagingCard({ snapshot }: { snapshot: ClusterSnapshot }) {
  const { membership } = snapshot
  const { confirm } = useDialogs()
  const [error, setError] = useState('')
  const [response, setResponse] = useState<StagedJson & { atMs: number }>()
  const { staged } =
    response && performance.now() < response.atMs + eventLagMs ? response : membership

  function showFailure(work: Promise<void>): void {
    setError('')
    work.catch((thrown) => setError(messageOf(thrown)))
  }

  async function stage(method: 'POST' | 'DELETE', body?: object): Promise<void> {
    const json = await callNode<StagedJson>(method, '/admin/topology/stage', body)
    setResponse({ ...json, atMs: performance.now() })
  }

  function discard(): void {
    // The button is about to disappear.
    document.getElementById('stage-action')?.focus()
    showFailure(stage('DELETE'))
  }

  return (
    <Card heading="Change the members">
      <div id="waiting">
        <WaitingNodes members={membership.members} />
      </div>
      <StepForm membership={membership} onStage={(body) => showFailure(stage('POST', body))} />
      <p class="error" role="alert">
        {error}
      </p>
      <div id="staged" aria-live="polite">
        {staged.length > 0 && (
          <p>
            Staged: <b>{formatChangeSteps(staged)}</b>
          </p>
        )}
      </div>
      <div data-needs="admin" class="actions" hidden={staged.length === 0}>
        <button
          type="button"
          id="review"
          class="primary"
          onClick={() => showFailure(reviewPlan(snapshot, confirm))}
        >
          Review the plan…
        </button>
        <button type="button" onClick={discard}>
          Discard
        </button>
      </div>
    </Card>
  )
}

/** Names a host if all its processes wait to join, and otherwise the processes that do. */
function WaitingNodes({ members }: { members: ClusterSnapshot['membership']['members'] }) {
  const names = groupByHost(members)
    .flatMap((host) => (host.nodes.every(({ waiting }) => waiting) ? host : processGroups(host)))
    .filter(({ nodes }) => nodes.every(({ waiting }) => waiting))
    .map(({ name, nodes }) => {
      const zone = nodes[0]?.zone ?? ''
      const details = commaList(zone && `zone ${zone}`, !nodes.some(({ up }) => up) && 'down')
      return details ? `${name} (${details})` : name
    })
  if (names.length === 0) {
    return <Note>No node is waiting to join. Start one with the seeds of this cluster.</Note>
  }
  return (
    <p>
      Waiting to join: <b>{commaList(...names)}</b>
    </p>
  )
}
