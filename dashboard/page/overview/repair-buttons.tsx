/** The buttons that start, cancel, pause and resume repair on all members. */

import { amount } from '../../../core/wording.ts'
import type { NodeJson } from '../../api-types.ts'
import { callMembers } from '../api/call-members.ts'
import { ConfirmButton } from '../components/confirm-button.tsx'
import type { ActionToConfirm } from '../components/dialogs.tsx'

const modes = {
  incremental: 'Incremental: compare and repair the differences',
  full: 'Full: recompute all hashes from the rows first',
  dry: 'Dry run: count the differences and change nothing'
}

const start: ActionToConfirm = {
  title: 'Repair the cluster?',
  text: 'Every member compares its partitions with all reachable replicas. Repair obeys the rate limits and yields to client requests.',
  details: (
    <fieldset>
      <legend>Mode</legend>
      {Object.entries(modes).map(([mode, label]) => (
        <label>
          <input type="radio" name="mode" value={mode} defaultChecked={mode === 'incremental'} />
          {label}
        </label>
      ))}
    </fieldset>
  ),
  action: 'Start',
  run: (fields) =>
    fields.get('mode') === 'dry'
      ? runOnMembers('POST', 'repair?dryRun=true', 'The dry run has started')
      : runOnMembers('POST', `repair?mode=${fields.get('mode')}`, 'The repair has started')
}

export const cancelRepairs: ActionToConfirm = {
  title: 'Cancel the repairs?',
  text: 'Every member stops its requested repairs. The rows that they have shipped stay, and background repair continues.',
  action: 'Cancel the repairs',
  run: () => runOnMembers('DELETE', 'repair', 'The repairs are cancelled')
}

const pause: ActionToConfirm = {
  title: 'Pause background repair?',
  text: 'No member repairs in the background until you resume it, even after a restart. Replicas may diverge meanwhile.',
  action: 'Pause',
  run: () => runOnMembers('POST', 'repair/pause', 'Background repair is paused')
}

const resume: ActionToConfirm = {
  title: 'Resume background repair?',
  text: 'Every member compares and repairs its partitions in the background again.',
  action: 'Resume',
  run: () => runOnMembers('POST', 'repair/resume', 'Background repair has resumed')
}

/** Offers both Pause and Resume while only some members are paused. */
export function RepairButtons({ nodes }: { nodes: readonly NodeJson[] }) {
  const paused = nodes.filter(({ waiting }) => !waiting).map(({ repair }) => repair?.isPaused)
  return (
    <div class="actions" data-needs="admin" role="group" aria-label="Repair on all members">
      <ConfirmButton id="open-repair" confirmation={start}>
        Repair…
      </ConfirmButton>
      <ConfirmButton id="open-pause" confirmation={pause} hidden={!paused.includes(false)}>
        Pause repair…
      </ConfirmButton>
      <ConfirmButton id="open-resume" confirmation={resume} hidden={!paused.includes(true)}>
        Resume repair…
      </ConfirmButton>
    </div>
  )
}

async function runOnMembers(
  method: 'POST' | 'DELETE',
  path: string,
  success: string
): Promise<string> {
  const { answers, failure } = await callMembers(method, path)
  return `${success} on ${amount(answers.length, 'member')}. ${failure}`
}
