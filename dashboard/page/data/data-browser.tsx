import { useLayoutEffect, useState } from 'preact/hooks'
import { amount, showSize } from '../../../core/wording.ts'
import type { BucketPageJson, ClusterSnapshot } from '../../api-types.ts'
import { estimateNote, fetchBucketPage } from '../buckets-view.tsx'
import { Card } from '../components/card.tsx'
import { DataLink } from '../components/links.tsx'
import { Note } from '../components/text.tsx'
import { type Polling, usePolled } from '../hooks/use-polled.ts'
import { navigate, type PageRoute } from '../hooks/use-route.ts'
import { useTabVisible } from '../hooks/use-tab-visible.ts'
import { ChoiceList, type ChoiceListProps } from './choice-list.tsx'
import { type DataLocation, dataHash, dataLocationOf } from './data-location.ts'
import { draftOf, isChanged, isSameKey, useDrafts } from './drafts.ts'
import { FindForm } from './find-form.tsx'
import { KeyCard } from './key-card.tsx'
import type { KeySelection } from './key-page.ts'
import type { KeyAddress } from './key-requests.ts'
import { KeysCard } from './keys-card.tsx'
import { useOpenKey } from './use-open-key.ts'

/** The browser for data: the buckets, the keys of one bucket, and one key. */
export function DataBrowser({
  snapshot,
  polling,
  route
}: {
  snapshot: ClusterSnapshot | null
  polling: Polling
  route: PageRoute
}) {
  const [entry, setEntry] = useState({ bucket: '', key: '' })
  const [selection, select] = useState<KeySelection | null>(null)
  // The location that the view has followed last. Null while another view is open.
  const [followed, setFollowed] = useState<DataLocation | null>(null)
  // Counts the changes that make the lists of buckets and keys out of date.
  const [changes, setChanges] = useState(0)
  const onListChange = () => setChanges((count) => count + 1)
  const openKey = useOpenKey(useTabVisible() && polling.isEnabled, onListChange)

  const here = dataLocationOf(route.parameters)
  const open = (bucket: string, key: string) =>
    navigate(dataHash(here.bucket === bucket ? { ...here, key } : { bucket, key }))

  /** The open key is gone with its bucket, so it closes unless the user is editing it. */
  function onBucketReset(): void {
    const isEdited = draftOf(here) !== null
    location.replace(dataHash({ ...here, start: '', key: isEdited ? here.key : '' }))
    if (isEdited) void openKey.reread()
    onListChange()
  }

  // Only the URL decides what the view shows.
  useLayoutEffect(() => {
    setFollowed(route.view === 'data' ? here : null)
    if (route.view !== 'data') return
    const { bucket, prefix, key } = here
    setEntry({ bucket, key: key || prefix })
    if (bucket === '') select(null)
    else if (selection?.bucket !== bucket || selection.prefix !== prefix) select({ bucket, prefix })
    if (bucket === '' || key === '') openKey.close()
    // A turn of the page leaves the open key as it was read.
    else if (followed === null || followed.start === here.start || !isSameKey(followed, here))
      openKey.open({ bucket, key })
  }, [route])

  return (
    <>
      <FindForm
        entry={entry}
        onChange={setEntry}
        onList={(bucket, prefix) => navigate(dataHash({ bucket, prefix }))}
        onOpen={open}
      />
      <OtherDrafts shown={openKey.shown?.name} />
      <div class="browser">
        <BucketChoices
          polling={{ ...polling, reloadOn: changes }}
          current={selection?.bucket}
          onChoose={(bucket) => navigate(dataHash({ bucket }))}
        />
        <KeysCard
          key={selection}
          selection={selection}
          start={followed?.start ?? ''}
          isShown={polling.isEnabled}
          reloadOn={changes}
          current={openKey.shown?.name}
          onOpen={open}
          onTurn={(start) => navigate(dataHash({ ...here, start }))}
          onReset={onBucketReset}
          onChange={openKey.noteChange}
        />
        <KeyCard snapshot={snapshot} openKey={openKey} />
      </div>
    </>
  )
}

/** Links to the keys that have an unsaved edit, apart from the open one. */
function OtherDrafts({ shown }: { shown: KeyAddress | undefined }) {
  const others = useDrafts().filter(
    (draft) => isChanged(draft) && !(shown && isSameKey(draft.name, shown))
  )
  return (
    <div id="drafts" class="notice" hidden={others.length === 0}>
      Your edits of these keys are not saved yet:
      {others.map(({ name }) => (
        <DataLink bucket={name.bucket} keyName={name.key} />
      ))}
    </div>
  )
}

function BucketChoices({
  polling,
  ...list
}: { polling: Polling } & Pick<ChoiceListProps, 'current' | 'onChoose'>) {
  const { data: page, error } = usePolled(fetchBucketPage, polling)
  const about = page?.isEstimate ? 'about ' : ''
  const choices = (page?.buckets ?? []).map(({ bucket, type, keys, bytes }) => ({
    name: bucket,
    detail: `${type} · ${about}${amount(keys, 'key')} · ${showSize(bytes)}`
  }))
  return (
    <Card heading="Buckets">
      <ChoiceList id="buckets" label="Buckets" choices={choices} {...list} />
      <Note>{error || noteOn(page)}</Note>
    </Card>
  )
}

function noteOn(page: BucketPageJson | null): string {
  if (page === null) return 'Listing…'
  if (page.isEstimate) return estimateNote
  if (page.buckets.length === 0) {
    return 'No bucket has a key. Enter a bucket and a key above to write one.'
  }
  return page.cursor ? 'There are more buckets. Enter their names above.' : ''
}
