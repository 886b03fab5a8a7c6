import { NameInput } from '../components/name-input.tsx'
import type { KeyAddress } from './key-requests.ts'

interface FindFormProps {
  /** What the user has entered. `key` is a whole key or a prefix. */
  entry: KeyAddress
  onChange: (entry: KeyAddress) => void
  onList: (bucket: string, prefix: string) => void
  onOpen: (bucket: string, key: string) => void
}

export function FindForm({ entry: { bucket, key }, onChange, onList, onOpen }: FindFormProps) {
  function submit(event: SubmitEvent): void {
    event.preventDefault()
    if (key === '' || event.submitter?.id === 'list-keys') onList(bucket, key)
    else onOpen(bucket, key)
  }

  return (
    <form class="card fields" autocomplete="off" aria-label="Find a key" onSubmit={submit}>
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
      <button type="submit" id="list-keys">
        List keys
      </button>
    </form>
  )
}
