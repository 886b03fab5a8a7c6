import { hasCode } from '../../../client/client-error.ts'
import { bytesOf } from '../../../client/values.ts'
import { type Draft, newValueOf } from './drafts.ts'
import { type KeyContent, type NewValue, replaceSeenValues } from './key-requests.ts'
import { outcomeOf, unreadClause, withMinorityWarning } from './write-outcome.ts'

export interface SaveReport {
  readonly kind: 'saved' | 'refused' | 'unknown'
  readonly message: string
}

interface SaveSteps {
  reread(): Promise<KeyContent | null>
  /** Is called as soon as the draft is known to be saved. */
  onSaved(): void
}

/** Writes a draft in place of the values that were seen, and reads the key again. Rejects if the write has failed. */
export async function saveDraft(
  draft: Draft,
  seen: KeyContent,
  steps: SaveSteps
): Promise<SaveReport> {
  const value = await newValueOf(draft, seen)
  const outcome = await outcomeOf(replaceSeenValues(draft.name, seen, value)).catch((thrown) => {
    if (hasCode(thrown, 'precondition_failed')) return null
    throw thrown
  })
  if (outcome?.kind === 'acknowledged') steps.onSaved()
  // Another attempt needs the new revision or context, and the user needs to see what it would replace.
  const after = await steps.reread()

  if (outcome === null) {
    if (after?.values.length === 0 && hasExpired(seen)) return saveDraft(draft, after, steps)
    return {
      kind: 'refused',
      message: `Nothing was saved, because the key ${changeOf(after)} meanwhile.`
    }
  }
  if (outcome.kind === 'acknowledged')
    return { kind: 'saved', message: withMinorityWarning(savedText(after), outcome, after) }
  if (outcome.kind === 'lost' && after !== null && hasGained(seen, after, value)) {
    steps.onSaved()
    const message = `${savedText(after)} The response was lost, but the key has your value.`
    return { kind: 'saved', message: withMinorityWarning(message, after) }
  }
  // A read that lacks the value proves nothing, because the write may still be on its way.
  return { kind: 'unknown', message: `Your edit may or may not have been saved. ${outcome.reason}` }
}

/** A node does not tell an expiry from a delete, which a save must not undo before the user has seen it. */
function hasExpired({ values }: KeyContent): boolean {
  return values.some(({ expires }) => expires !== null && Date.parse(expires) <= Date.now())
}

/** Whether the key has a new version with this value. */
function hasGained(seen: KeyContent, after: KeyContent, written: NewValue): boolean {
  const bytes = bytesOf(written.body)
  return after.values.some(
    ({ etag, value, contentType }) =>
      seen.values.every((old) => old.etag !== etag) &&
      contentType === (written.contentType?.trim() ?? contentType) &&
      value.length === bytes.length &&
      value.every((byte, i) => byte === bytes[i])
  )
}

function changeOf(after: KeyContent | null): string {
  if (after === null) return 'has changed'
  return after.values.length === 0 ? 'was deleted or has expired' : 'was written'
}

function savedText(after: KeyContent | null): string {
  if (after === null) return `Saved, but ${unreadClause}.`
  return after.values.length > 1
    ? 'Saved, but the key was written meanwhile and has siblings.'
    : 'Saved.'
}
