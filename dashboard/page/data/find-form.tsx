import type { TargetedMouseEvent } from 'preact'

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
      <label>
        Bucket{' '}
        <input
          id="inspect-bucket"
          required
          spellcheck={false}
          autocapitalize="off"
          value={bucket}
          onInput={(event) => onChange({ bucket: event.currentTarget.value, key })}
        />
      </label>
      <label>
        Key, or the start of one{' '}
        <input
          id="inspect-key"
          spellcheck={false}
          autocapitalize="off"
          value={key}
          onInput={(event) => onChange({ bucket, key: event.currentTarget.value })}
        />
      </label>
      <button type="submit" class="primary">
        Open
      </button>
      <button type="button" id="list-keys" onClick={list}>
        List keys
      </button>
    </form>
  )
}
