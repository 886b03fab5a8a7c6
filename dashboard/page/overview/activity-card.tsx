import { formatChangeSteps } from '../../../core/change-steps.ts'
import {
  amount,
  asSentence,
  capitalized,
  repairName,
  roughDuration,
  showCount,
  showSize
} from '../../../core/wording.ts'
import type { SummaryJson } from '../../api-types.ts'
import { nodeClient } from '../api/call-node.ts'
import { Card } from '../components/card.tsx'
import { ConfirmButton } from '../components/confirm-button.tsx'
import type { ActionToConfirm } from '../components/dialogs.tsx'
import { Note, WithCode } from '../components/text.tsx'
import { ageText, commaList } from '../format.ts'
import { cancelRepairs } from './repair-buttons.tsx'

const phases = {
  filling: 'The new replicas copy their rows. The old replicas serve all requests.',
  joint: 'Requests need a quorum of both the old and the new replicas.',
  handover: 'The new replicas serve all requests. The former ones hand over and delete their rows.'
}
const namedPeersMax = 4

const cancelChange: ActionToConfirm = {
  title: 'Cancel the change?',
  text: 'The cluster returns to the members that it had before. Rows that have moved go back. A dead node whose removal has passed the filling phase stays removed.',
  action: 'Cancel the change',
  async run() {
    const layout = await nodeClient().cancelChange()
    return layout === null ? 'There was no change to cancel.' : 'The change is cancelled.'
  }
}

/** Shows the work that runs or waits on any node. */
export function ActivityCard({ summary, nowMs }: { summary: SummaryJson; nowMs: number }) {
  const { change, waits } = summary
  // Background repair has no id and runs all the time, so it is shown only if it finds something.
  const repairs = summary.repairs.filter(
    ({ id, differences, rows }) => id !== null || differences + rows > 0
  )
  const canCancelChange =
    change !== null && change.phase !== 'handover' && change.changes[0]?.action !== 'cancel'
  const buttons = (
    <div class="actions" data-needs="admin">
      {repairs.some(({ id }) => id !== null) && (
        <ConfirmButton confirmation={cancelRepairs}>Cancel the repairs…</ConfirmButton>
      )}
      {canCancelChange && (
        <ConfirmButton confirmation={cancelChange}>Cancel the change…</ConfirmButton>
      )}
    </div>
  )
  const isIdle = repairs.length + waits.length === 0 && change === null
  return (
    <Card heading="In progress" aside={buttons} hidden={isIdle}>
      <div id="change">{change && <RunningChange change={change} nowMs={nowMs} />}</div>
      <div id="repairs">
        {repairs.map((repair) => (
          <RunningRepair repair={repair} nowMs={nowMs} />
        ))}
      </div>
      <ul id="waits">
        {waits.map((wait) => (
          <li>
            <WithCode text={asSentence(wait.summary)} />
          </li>
        ))}
      </ul>
    </Card>
  )
}

function RunningRepair(props: { repair: SummaryJson['repairs'][number]; nowMs: number }) {
  const { kind, node, peers, differences, rows, bytes, startedAt, progress, etaSeconds } =
    props.repair
  const name = `${capitalized(repairName(kind))} on ${node}`
  const others = peers.length > namedPeersMax ? amount(peers.length, 'peer') : commaList(...peers)
  const details = commaList(
    `${amount(differences, 'difference')} found`,
    kind !== 'dry run' && `${amount(rows, 'row')} shipped (${showSize(bytes)})`,
    `running for ${ageText(startedAt, props.nowMs)}`
  )
  return (
    <div class="work">
      <p>
        <b>{name}</b> with {others}
      </p>
      <WorkProgress label={name} fraction={progress} etaSeconds={etaSeconds} />
      <Note>{details}.</Note>
    </div>
  )
}

function RunningChange({
  change,
  nowMs
}: {
  change: NonNullable<SummaryJson['change']>
  nowMs: number
}) {
  const { phase, partitions } = change
  const details = commaList(
    `${showCount(partitions.done)} of ${amount(partitions.total, 'partition')} have finished this step`,
    `${amount(change.rowsMoved, 'row')} moved (${showSize(change.bytesMoved)})`,
    `running for ${ageText(change.started, nowMs)}`
  )
  return (
    <div class="work">
      <p>
        <b>Membership change: {formatChangeSteps(change.changes)}</b>
      </p>
      <ol>
        {Object.keys(phases).map((name) => (
          <li aria-current={name === phase ? 'step' : undefined}>{capitalized(name)}</li>
        ))}
      </ol>
      <WorkProgress
        label="Progress of the change"
        fraction={change.progress}
        etaSeconds={change.etaSeconds}
      />
      <Note>
        {phases[phase]} {details}.
      </Note>
    </div>
  )
}

function WorkProgress({
  label,
  fraction,
  etaSeconds
}: {
  label: string
  fraction: number
  etaSeconds: number | null
}) {
  const left =
    etaSeconds === null
      ? 'time left unknown'
      : `about ${roughDuration(Math.max(1, etaSeconds))} left`
  return (
    <>
      <progress value={fraction} max={1} aria-label={label} />
      <p>
        <b>{Math.floor(fraction * 100)} %</b>, {left}
      </p>
    </>
  )
}
