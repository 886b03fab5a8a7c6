import type { TargetedMouseEvent } from 'preact'
import { NameInput } from '../components/name-input.tsx'

/** What the user has entered. `key` is a whole key or a prefix. */
export interface FindEntry {
  readonly bucket: string
  readonly key: string
}

interface FindFormProps {
  entry: FindEntry
  onChange: (entry: FindEntry) => void
  onList: (bucket: string, prefix: string) => void
  onOpen: (bucket: string, key: string) => void
}

export function FindForm({ entry: { bucket, key }, onChange, onList, onOpen }: FindFormProps) {
  function submit(event: Event): void {
    event.preventDefault()
    if (key === '') onList(bucket, '')
    else onOpen(bucket, key)
  }

  function list(event: TargetedMouseEvent<HTMLButtonElement>): void {
    if (event.currentTarget.form?.reportValidity()) onList(bucket, key)
  }

  return (
    <form
      id="inspect"
      class="card fields"
      autocomplete="off"
      aria-label="Find a key"
      onSubmit={submit}
    >
      <NameInput
        label="Bucket"
        id="inspect-bucket"
        required
        value={bucket}
        onText={(bucket) => onChange({ bucket, key })}
      />
      <NameInput
        label="Key, or the start of one"
        id="inspect-key"
        value={key}
        onText={(key) => onChange({ bucket, key })}
      />
      <button type="submit" class="primary">
        Open
      </button>
      <button type="button" id="list-keys" onClick={list}>
        List keys
      </button>
    </form>
  )
}
