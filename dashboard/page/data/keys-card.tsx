import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { KeyDetails } from '../../../client/types.ts'
import { showSize } from '../../../core/wording.ts'
import { Card } from '../components/card.tsx'
import { Mark } from '../components/mark.tsx'
import { Note } from '../components/text.tsx'
import { timeText } from '../format.ts'
import { useTabVisible } from '../hooks/use-tab-visible.ts'
import { printableName } from '../printable-name.ts'
import { ChoiceList } from './choice-list.tsx'
import type { KeySelection } from './key-page.ts'
import type { KeyAddress } from './key-requests.ts'
import { type KeyListState, LiveKeyList } from './live-key-list.ts'

const watchMarks = {
  live: { tone: 'good', text: 'Live' },
  delayed: { tone: 'busy', text: 'Delayed' },
  reconnecting: { tone: 'warn', text: 'Reconnecting…' }
} as const

interface KeysCardProps {
  /** The card ignores a change of the selection, so the selection must also be its key. */
  selection: KeySelection | null
  /** The key at which the page starts. */
  start: string
  isShown: boolean
  /** A change of this value lists the page again. */
  reloadOn: unknown
  current: KeyAddress | undefined
  onOpen: (bucket: string, key: string) => void
  onTurn: (start: string) => void
  onReset: () => void
  onChange: (name: KeyAddress, etag: string | null) => void
}

export function KeysCard(props: KeysCardProps) {
  const { selection, current, onOpen } = props
  const { bucket = '', prefix = '' } = selection ?? {}
  const { list, state } = useLiveKeyList(props)
  const { page, watch } = state
  const hasPrevious = props.start !== ''
  const hasNext = page !== null && page.next !== null

  const heading = `Keys of ${printableName(bucket)}${prefix && ` that start with ${printableName(prefix)}`}`
  const status = (
    <small id="keys-live" role="status">
      {watch !== 'starting' && <Mark {...watchMarks[watch]} />}
    </small>
  )
  return (
    <Card heading={heading} aside={status} hidden={selection === null}>
      {/* The key scrolls another page to its top. */}
      <ChoiceList
        key={page?.start}
        id="keys"
        label="Keys"
        choices={(page?.keys ?? []).map((details) => ({
          name: details.key,
          detail: detailsText(details)
        }))}
        current={current?.bucket === bucket ? current.key : undefined}
        onChoose={(key) => onOpen(bucket, key)}
      />
      <div id="keys-note">
        <ListNote {...state} />
      </div>
      <div class="actions" hidden={!hasPrevious && !hasNext}>
        <button
          type="button"
          id="previous-keys"
          disabled={!hasPrevious}
          onClick={() => void list?.turnBack()}
        >
          Previous
        </button>
        <button
          type="button"
          id="next-keys"
          disabled={!hasNext}
          onClick={() => list?.turnForward()}
        >
          Next
        </button>
      </div>
    </Card>
  )
}

/** Says what a key holds, when it was written and when it expires, each on a line of its own. */
function detailsText({ size, contentType, siblings, lastModified, expires }: KeyDetails): string {
  const lines = [
    [siblings > 1 && `${siblings} siblings`, size !== null && showSize(size), contentType],
    [lastModified !== '' && timeText(lastModified)],
    [expires !== null && `expires ${timeText(expires)}`]
  ]
  return lines
    .map((parts) => parts.filter(Boolean).join(' · '))
    .filter(Boolean)
    .join('\n')
}

function useLiveKeyList(props: KeysCardProps) {
  const { selection, start, isShown, reloadOn } = props
  const [state, onState] = useState<KeyListState>({ page: null, error: '', watch: 'starting' })
  // The list outlives a render, and must call the listeners of the latest one.
  const latest = useRef(props)
  latest.current = props
  const [list] = useState(
    () =>
      selection &&
      new LiveKeyList(selection, {
        onState,
        onTurn: (start) => latest.current.onTurn(start),
        onReset: () => latest.current.onReset(),
        onChange: (key, etag) => latest.current.onChange({ bucket: selection.bucket, key }, etag)
      })
  )
  // A browser opens at most six connections to a node, so the watches of hidden tabs would block the requests of the visible one.
  const isVisible = useTabVisible() && isShown

  useLayoutEffect(() => {
    list?.show(start)
  }, [list, start, reloadOn])

  useEffect(() => {
    const stop = new AbortController()
    if (isVisible) void list?.follow(stop.signal)
    return () => stop.abort()
  }, [list, isVisible])

  return { list, state }
}

function ListNote({ page, error }: KeyListState) {
  if (error !== '') return <p class="error">{error}</p>
  if (page === null) return <Note>Listing…</Note>
  if (page.isMinority)
    return <Mark tone="warn" text="Listed without a majority, so keys may be missing or old." />
  return page.keys.length === 0 && page.next === null ? <Note>None found.</Note> : null
}
