import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Sibling } from '../../../client/types.ts'
import { messageOf } from '../../../core/errors.ts'
import { NameInput } from '../components/name-input.tsx'
import type { NewValue } from './key-requests.ts'
import { textOfBytes } from './text-of-bytes.ts'

interface ValueEditorProps {
  /** The value to start from, or null for a new key. */
  basedOn: Sibling | null
  hasSiblings: boolean
  onSave: (value: NewValue) => Promise<void>
  onDiscard: () => void
}

export function ValueEditor({ basedOn, hasSiblings, onSave, onDiscard }: ValueEditorProps) {
  const original = useMemo(() => originalOf(basedOn), [basedOn])
  const [text, setText] = useState(original.text)
  const [file, setFile] = useState<File | undefined>()
  const [type, setType] = useState(basedOn?.contentType ?? 'text/plain; charset=utf-8')
  const [isSaving, setSaving] = useState(false)
  const [error, setError] = useState('')
  const form = useRef<HTMLFormElement>(null)

  useLayoutEffect(() => form.current?.querySelector<HTMLElement>(':enabled')?.focus(), [])

  function chooseFile(chosen: File | undefined): void {
    setFile(chosen)
    if (chosen?.type) setType(chosen.type)
  }

  async function submit(event: Event): Promise<void> {
    event.preventDefault()
    // A second click would write a sibling.
    setSaving(true)
    try {
      const typed = text === original.text ? original.bytes : text
      const body = file ? new Uint8Array(await file.arrayBuffer()) : typed
      await onSave({ body, contentType: type, basedOn })
    } catch (thrown) {
      setError(messageOf(thrown))
    }
    setSaving(false)
  }

  return (
    <form id="editor" class="fields" ref={form} onSubmit={submit}>
      <TextField text={text} isDisabled={original.isBinary} onInput={setText} />
      <label>
        Or a file
        <input type="file" onChange={(event) => chooseFile(event.currentTarget.files?.[0])} />
      </label>
      <NameInput label="Content type" required value={type} onText={setType} />
      <button type="submit" id="edit-save" class="primary" disabled={isSaving}>
        Save
      </button>
      <button type="button" onClick={onDiscard}>
        Discard
      </button>
      <p class="quiet wide">{hasSiblings && 'Saving replaces all the siblings above.'}</p>
      <p class="error wide" role="alert">
        {error}
      </p>
    </form>
  )
}

/** A text area drops carriage returns, so the editor keeps the bytes, and writes those if the text is untouched. */
function originalOf(stored: Sibling | null) {
  const bytes = stored?.value ?? new Uint8Array()
  const text = textOfBytes(bytes)
  return { bytes, text: text?.replaceAll(/\r\n?/g, '\n') ?? '', isBinary: text === null }
}

function TextField(props: { text: string; isDisabled: boolean; onInput: (text: string) => void }) {
  return (
    <label class="wide">
      Value
      <textarea
        id="edit-text"
        rows={8}
        spellcheck={false}
        autocapitalize="off"
        disabled={props.isDisabled}
        value={props.text}
        onInput={(event) => props.onInput(event.currentTarget.value)}
      />
    </label>
  )
}
