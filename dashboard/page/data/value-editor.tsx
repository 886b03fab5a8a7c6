import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { Mark } from '../components/mark.tsx'
import { NameInput } from '../components/name-input.tsx'
import { changeDraft, type Draft, isChanged } from './drafts.ts'
import { afterInput } from './edited-text.ts'
import { failureText } from './failure-text.ts'

interface ValueEditorProps {
  draft: Draft
  /** Says what saving replaces, or is empty. */
  note: string
  /** Resolves with a warning if the outcome is unknown, and otherwise with an empty text. */
  onSave: () => Promise<string>
  onDiscard: () => void
}

export function ValueEditor({ draft, note, onSave, onDiscard }: ValueEditorProps) {
  const [isSaving, setSaving] = useState(false)
  const [error, setError] = useState('')
  const [warning, setWarning] = useState('')
  const form = useRef<HTMLFormElement>(null)

  // An earlier draft appears when its key is opened, and must not take the focus then.
  useLayoutEffect(() => {
    if (!isChanged(draft)) form.current?.querySelector<HTMLElement>(':enabled')?.focus()
  }, [])

  async function submit(event: Event): Promise<void> {
    event.preventDefault()
    // A second click would write a sibling.
    if (isSaving) return
    setSaving(true)
    setError('')
    await onSave().then(setWarning, (thrown) => setError(failureText(thrown)))
    setSaving(false)
  }

  return (
    <form id="editor" class="fields" ref={form} onSubmit={submit}>
      <TextField draft={draft} />
      <FileField draft={draft} />
      <NameInput
        label="Content type"
        required
        value={draft.contentType}
        onText={(contentType) => changeDraft(draft.name, { contentType })}
      />
      <button type="submit" id="edit-save" class="primary" aria-disabled={isSaving}>
        Save
      </button>
      <button type="button" onClick={onDiscard}>
        Discard
      </button>
      <p id="edit-note" class="quiet wide" aria-live="polite">
        {note} {draft.file && draft.edited && 'Saving writes the file, and not the text.'}
      </p>
      <p id="edit-outcome" class="wide" hidden={warning === ''}>
        <Mark tone="warn" text={warning} />
      </p>
      <p class="error wide" role="alert">
        {error}
      </p>
    </form>
  )
}

function TextField({ draft: { name, edited } }: { draft: Draft }) {
  return (
    <label class="wide">
      Value
      <textarea
        id="edit-text"
        rows={8}
        spellcheck={false}
        autocapitalize="off"
        disabled={edited === null}
        value={edited?.text ?? ''}
        onInput={({ currentTarget: { value, selectionEnd } }) =>
          changeDraft(name, { edited: edited && afterInput(edited, value, selectionEnd) })
        }
      />
    </label>
  )
}

function FileField({ draft: { name, file, contentType } }: { draft: Draft }) {
  const input = useRef<HTMLInputElement>(null)

  // The field is empty when the user returns to a draft, and it takes a file only in this way.
  useLayoutEffect(() => {
    if (file === null || input.current === null) return
    const transfer = new DataTransfer()
    transfer.items.add(file)
    input.current.files = transfer.files
  }, [])

  function choose(chosen: File | null): void {
    changeDraft(name, { file: chosen, contentType: chosen?.type || contentType })
  }

  return (
    <label>
      Or a file
      <input
        type="file"
        ref={input}
        onChange={(event) => choose(event.currentTarget.files?.[0] ?? null)}
      />
    </label>
  )
}
