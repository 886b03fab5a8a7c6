import type { JSX } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import type { Sibling } from '../../../client/types.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { bucketQuorum } from '../bucket-quorum.ts'
import { ConfirmButton } from '../components/confirm-button.tsx'
import { type ActionToConfirm, useDialogs } from '../components/dialogs.tsx'
import { Mark } from '../components/mark.tsx'
import { Note, WithCode } from '../components/text.tsx'
import { printableAddress } from '../printable-name.ts'
import { KeyReplicas } from './key-replicas.tsx'
import {
  deleteSeenValues,
  type KeyContent,
  type NewValue,
  replaceSeenValues,
  requestKeyRepair
} from './key-requests.ts'
import type { KeyController, ShownKey } from './use-open-key.ts'
import { ValueEditor } from './value-editor.tsx'
import { ValueView } from './value-view.tsx'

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
  const result = shown?.content ?? shown?.contentError

  // The card scrolls into view once the read has ended, because only then does it have its height.
  useLayoutEffect(() => {
    if (result !== undefined) title.current?.scrollIntoView({ block: 'nearest' })
  }, [result])

  return (
    <section class="card" id="key" aria-labelledby="key-title" hidden={shown === null}>
      <div class="card-head">
        <h2 id="key-title" tabIndex={-1} ref={title}>
          {shown ? printableAddress(shown.name) : 'Key'}
        </h2>
        <KeyActions openKey={openKey} />
      </div>
      <div id="key-state" aria-live="polite">
        {shown && <KeyState shown={shown} />}
      </div>
      {shown?.content ? (
        <KeyValues
          openKey={openKey}
          shown={shown}
          content={shown.content}
          focusTitle={focusTitle}
        />
      ) : (
        <div id="values" />
      )}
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

function KeyActions({ openKey: { shown, update, reread } }: { openKey: KeyController }) {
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
        await deleteSeenValues(name, content)
        const valuesLeft = await reread()
        return valuesLeft > 0
          ? 'The key was written meanwhile, and keeps that value.'
          : 'The key is deleted.'
      }
    })
  }

  return (
    <div id="key-actions" class="actions" data-needs="write" hidden={isUnread}>
      <button
        type="button"
        id="write-key"
        hidden={!canCreate}
        onClick={() => update({ draft: { basedOn: null } })}
      >
        Write a value
      </button>
      <button type="button" id="delete-key" hidden={!hasValues} onClick={askToDelete}>
        Delete…
      </button>
    </div>
  )
}

function KeyState({ shown }: { shown: ShownKey }) {
  if (shown.contentError !== undefined) return <p class="error">{shown.contentError}</p>
  if (shown.content === undefined) return <Note>Reading…</Note>
  const count = shown.content.values.length
  const whyReadOnly =
    shown.bucket === null
      ? 'The type of the bucket could not be read. Open the key again to edit it.'
      : 'This bucket holds documents, which merge automatically. Change them with `anneal patch`.'
  return (
    <>
      {count === 0 && <Note>The key has no value.</Note>}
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

interface KeyValuesProps {
  openKey: KeyController
  shown: ShownKey
  content: KeyContent
  focusTitle: () => void
}

function KeyValues({ openKey: { update, reread }, shown, content, focusTitle }: KeyValuesProps) {
  const { toast } = useDialogs()
  const { name, draft } = shown
  const hasSiblings = content.values.length > 1

  async function save(value: NewValue): Promise<void> {
    await replaceSeenValues(name, content, value)
    const count = await reread()
    focusTitle()
    toast(count > 1 ? 'Saved, but the key was written meanwhile and has siblings.' : 'Saved.')
  }

  function discard(): void {
    update({ draft: undefined })
    focusTitle()
  }

  const confirmKeeping = (sibling: Sibling): ActionToConfirm => ({
    title: 'Keep this sibling?',
    text: 'It replaces all the siblings that are shown. The others are lost.',
    action: 'Keep it',
    async run() {
      const value = { body: sibling.value, contentType: sibling.contentType, basedOn: sibling }
      await replaceSeenValues(name, content, value)
      await reread()
      return 'The siblings are resolved.'
    }
  })

  return (
    <>
      <div id="values">
        {content.values.map((stored) => (
          <div class="value">
            <ValueView stored={stored} />
            {isWritable(shown) && (
              <div class="actions" data-needs="write">
                {hasSiblings && (
                  <ConfirmButton confirmation={confirmKeeping(stored)}>
                    Keep this one…
                  </ConfirmButton>
                )}
                <button type="button" onClick={() => update({ draft: { basedOn: stored } })}>
                  Edit
                </button>
              </div>
            )}
          </div>
        ))}
      </div>
      {draft && (
        <ValueEditor
          key={draft}
          basedOn={draft.basedOn}
          hasSiblings={hasSiblings}
          onSave={save}
          onDiscard={discard}
        />
      )}
    </>
  )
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
        update({ inspection: await requestKeyRepair(shown.name) })
        return 'The key was repaired.'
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
