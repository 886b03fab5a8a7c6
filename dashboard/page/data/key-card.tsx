import type { JSX } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { editOf } from '../../../client/edit.ts'
import type { Sibling } from '../../../client/types.ts'
import { roughDuration } from '../../../core/wording.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { bucketQuorum } from '../bucket-quorum.ts'
import { ConfirmButton } from '../components/confirm-button.tsx'
import { type ActionToConfirm, useDialogs } from '../components/dialogs.tsx'
import { Mark } from '../components/mark.tsx'
import { Note, WithCode } from '../components/text.tsx'
import { printableAddress } from '../printable-name.ts'
import {
  type Draft,
  discardDrafts,
  draftOf,
  isChanged,
  isOvertaken,
  isSameKey,
  startDraft,
  useDrafts
} from './drafts.ts'
import { failureText } from './failure-text.ts'
import { KeyReplicas, repairOutcomeOf } from './key-replicas.tsx'
import { deleteSeenValues, type KeyContent, keepSibling, requestKeyRepair } from './key-requests.ts'
import { saveDraft } from './save-draft.ts'
import type { KeyController, ShownKey } from './use-open-key.ts'
import { ValueEditor } from './value-editor.tsx'
import { ValueView } from './value-view.tsx'
import { outcomeOf, unreadClause, withMinorityWarning } from './write-outcome.ts'

/** Shows one key with its replicas. The user can edit, delete or repair it, or choose among its siblings. */
export function KeyCard({
  snapshot,
  openKey
}: {
  snapshot: ClusterSnapshot | null
  openKey: KeyController
}): JSX.Element {
  const { shown } = openKey
  const title = useRef<HTMLHeadingElement>(null)
  const focusTitle = () => title.current?.focus()
  const hasResult = (shown?.content ?? shown?.contentError) !== undefined

  // The card scrolls into view again once the read has ended, because only then does it have its height.
  useLayoutEffect(() => {
    title.current?.scrollIntoView({ block: 'nearest' })
  }, [shown?.name, hasResult])

  return (
    <section class="card" id="key" aria-labelledby="key-title" hidden={shown === null}>
      <div class="card-head">
        <h2 id="key-title" tabIndex={-1} ref={title}>
          {shown ? printableAddress(shown.name) : 'Key'}
        </h2>
        <KeyActions openKey={openKey} />
      </div>
      <div id="key-state" aria-live="polite">
        <ChangeNotice openKey={openKey} />
        {shown && <KeyState shown={shown} />}
      </div>
      <div id="values">
        <KeyValues openKey={openKey} />
      </div>
      {shown && <KeyEditor shown={shown} reread={openKey.reread} onClosed={focusTitle} />}
      <div class="card-head">
        <h3>Replicas</h3>
        <RepairKeyButton openKey={openKey} />
      </div>
      {snapshot && shown?.bucket && (
        <p id="key-quorums">
          N = {snapshot.state.quorums['all']}, R = {bucketQuorum(snapshot, shown.bucket, 'r')}, W ={' '}
          {bucketQuorum(snapshot, shown.bucket, 'w')}
        </p>
      )}
      <div id="inspected">
        {shown?.inspectionError && <p class="error">{shown.inspectionError}</p>}
        {shown?.inspection && (
          <KeyReplicas inspection={shown.inspection} isDocument={shown.bucket?.type === 'crdt'} />
        )}
      </div>
    </section>
  )
}

/** Whether the page can write the key. A `crdt` bucket takes no PUT, and a bucket of an unknown type may be one. */
function isWritable({ bucket }: ShownKey): boolean {
  return bucket !== null && bucket?.type !== 'crdt'
}

function KeyActions({ openKey: { shown, reread } }: { openKey: KeyController }) {
  const startEditing = useStartEditing(shown)
  const { confirm } = useDialogs()
  const hasValues = shown?.content !== undefined && shown.content.values.length > 0
  const isUnread = shown !== null && shown.content === undefined
  const canCreate = shown !== null && !hasValues && isWritable(shown)

  function askToDelete(): void {
    if (!shown?.content) return
    const { name, content } = shown
    confirm({
      title: 'Delete this key?',
      text: `This deletes what is shown of ${printableAddress(name)} on all replicas. It cannot be undone.`,
      action: 'Delete',
      async run() {
        const outcome = await outcomeOf(deleteSeenValues(name, content)).catch(throwWorded)
        const after = await reread()
        if (outcome.kind === 'acknowledged')
          return withMinorityWarning(deletedText(after), outcome, after)
        return outcome.kind === 'lost' && after?.values.length === 0
          ? withMinorityWarning(deletedText(after), after)
          : `The key may or may not have been deleted. ${outcome.reason}`
      }
    })
  }

  return (
    <div id="key-actions" class="actions" data-needs="write" hidden={isUnread}>
      <button type="button" id="write-key" hidden={!canCreate} onClick={() => startEditing(null)}>
        Write a value
      </button>
      <button type="button" id="delete-key" hidden={!hasValues} onClick={askToDelete}>
        Delete…
      </button>
    </div>
  )
}

function deletedText(after: KeyContent | null): string {
  if (after === null) return `The delete was sent, but ${unreadClause}.`
  return after.values.length > 0
    ? 'The key was written meanwhile, and keeps that value.'
    : 'The key is deleted.'
}

function keptText(after: KeyContent | null): string {
  if (after === null) return `The sibling is kept, but ${unreadClause}.`
  const others = after.values.length - 1
  if (others <= 0) return 'The siblings are resolved.'
  const remaining = others === 1 ? 'A sibling remains' : `${others} siblings remain`
  return `${remaining} beside the one that you kept, because the key was written meanwhile.`
}

/** A dialog shows the message of an error as it is. */
function throwWorded(cause: unknown): never {
  throw new Error(failureText(cause), { cause })
}

/** Says that what is shown is out of date, or may be. */
function ChangeNotice({ openKey: { freshness, reread } }: { openKey: KeyController }) {
  if (freshness === 'current') return null
  if (freshness === 'unknown') {
    return (
      <p>
        <Mark tone="warn" text="The page cannot tell whether the key has changed." />
      </p>
    )
  }
  return (
    <p id="key-changed">
      <Mark tone="warn" text="The key has changed since it was read." />{' '}
      <button type="button" onClick={() => void reread()}>
        Read it again
      </button>
    </p>
  )
}

function KeyState({ shown }: { shown: ShownKey }) {
  if (shown.contentError !== undefined) return <p class="error">{shown.contentError}</p>
  if (shown.content === undefined) return <Note>Reading…</Note>
  const { values, isMinority } = shown.content
  const count = values.length
  const whyReadOnly =
    shown.bucket === null
      ? 'The type of the bucket could not be read, so the key cannot be edited yet.'
      : 'This bucket holds documents, which merge automatically. Change them with `anneal patch`.'
  return (
    <>
      {isMinority && (
        <p>
          <Mark tone="warn" text="The key was read without a majority of its replicas." /> The
          others may have newer values.
        </p>
      )}
      {count === 0 && (
        <Note>
          {isMinority ? 'The replicas that answered have no value.' : 'The key has no value.'}
        </Note>
      )}
      {count > 1 && (
        <p>
          <Mark tone="warn" text={`${count} siblings.`} /> These writes were concurrent; the latest
          is first. Keep one, or edit one to merge them.
        </p>
      )}
      {!isWritable(shown) && (
        <Note>
          <WithCode text={whyReadOnly} />
        </Note>
      )}
    </>
  )
}

/** Returns a function that opens the editor on a value. It asks first if that would replace an unsaved edit. */
function useStartEditing(shown: ShownKey | null): (basedOn: Sibling | null) => void {
  const { confirm } = useDialogs()
  return (basedOn) => {
    if (!shown?.content || !shown.bucket) return
    const { name, bucket, content } = shown
    const draft = draftOf(name)
    if (draft === null || !isChanged(draft)) return startDraft(name, bucket.type, content, basedOn)
    confirm({
      title: 'Discard your edit?',
      text: `Your edit of ${printableAddress(name)} is not saved. The editor starts again without it.`,
      action: 'Discard it',
      async run() {
        startDraft(name, bucket.type, content, basedOn)
        return 'The edit is discarded.'
      }
    })
  }
}

function KeyValues({ openKey: { shown, reread } }: { openKey: KeyController }) {
  const startEditing = useStartEditing(shown)
  if (!shown?.content) return null
  const { name, content } = shown

  const confirmKeeping = (sibling: Sibling): ActionToConfirm => ({
    title: 'Keep this sibling?',
    text: 'It replaces all the siblings that are shown. The others are lost.',
    action: 'Keep it',
    async run() {
      const outcome = await outcomeOf(keepSibling(name, content, sibling)).catch(throwWorded)
      const after = await reread()
      return outcome.kind === 'acknowledged'
        ? withMinorityWarning(keptText(after), outcome, after)
        : `The sibling may or may not have been kept. ${outcome.reason}`
    }
  })

  return content.values.map((stored) => (
    <div class="value">
      <ValueView stored={stored} />
      {isWritable(shown) && (
        <div class="actions" data-needs="write">
          {content.values.length > 1 && (
            <ConfirmButton confirmation={confirmKeeping(stored)}>Keep this one…</ConfirmButton>
          )}
          <button type="button" onClick={() => startEditing(stored)}>
            Edit
          </button>
        </div>
      )}
    </div>
  ))
}

interface KeyEditorProps {
  shown: ShownKey
  reread: KeyController['reread']
  onClosed: () => void
}

/** The editor of the key's draft, if it has one. It also shows while the key cannot be read. */
function KeyEditor({ shown, reread, onClosed }: KeyEditorProps) {
  const { toast } = useDialogs()
  const { name, content } = shown
  const draft = useDrafts().find((each) => isSameKey(each.name, name))
  if (draft === undefined) return null

  /** Leaves the draft if the user has typed more since this render. */
  const close = () => {
    discardDrafts((each) => each === draft)
    if (draftOf(name) === null) onClosed()
  }

  const save = async () => {
    if (content === undefined)
      throw new Error('Nothing was saved, because the key has not been read yet.')
    const { kind, message } = await saveDraft(draft, content, { reread, onSaved: close })
    toast(message)
    return kind === 'unknown' ? message : ''
  }

  return (
    <ValueEditor
      key={draft.original}
      draft={draft}
      note={noteOnSaving(shown, draft)}
      onSave={save}
      onDiscard={close}
    />
  )
}

function noteOnSaving({ content, bucket }: ShownKey, draft: Draft): string {
  if (content === undefined) return ''
  if (content.values.length === 0 && draft.basedOn !== null) {
    const { ttlSeconds } = editOf([draft.basedOn], {}, {})
    const lifetime = ttlSeconds ? `, with a time to live of ${roughDuration(ttlSeconds)}` : ''
    return `The key has changed since you began this edit, and has no value now. Saving creates it again${lifetime}.`
  }
  if (isOvertaken(draft, content))
    return 'The key has changed since you began this edit. Saving replaces what is shown above.'
  if (bucket?.type === 'lww')
    return 'In this bucket, saving also replaces a value that was written after the one above.'
  return content.values.length > 1 ? 'Saving replaces all the siblings above.' : ''
}

function RepairKeyButton({ openKey: { shown, update } }: { openKey: KeyController }) {
  const { confirm } = useDialogs()

  function askToRepair(): void {
    if (shown === null) return
    confirm({
      title: 'Repair this key?',
      text: `This copies all versions of ${printableAddress(shown.name)} to every reachable replica. No version is lost.`,
      action: 'Repair',
      async run() {
        const inspection = await requestKeyRepair(shown.name)
        update({ inspection })
        return repairOutcomeOf(inspection)
      }
    })
  }

  return (
    <button
      type="button"
      id="repair-key"
      data-needs="bucket-admin"
      disabled={!shown?.inspection}
      onClick={askToRepair}
    >
      Repair this key…
    </button>
  )
}
