import { useLayoutEffect, useState } from 'preact/hooks'
import { amount, showSize } from '../../../core/wording.ts'
import type { BucketPageJson, ClusterSnapshot } from '../../api-types.ts'
import { estimateNote, fetchBucketPage } from '../buckets-view.tsx'
import { Card } from '../components/card.tsx'
import { Note } from '../components/text.tsx'
import { type Polling, usePolled } from '../hooks/use-polled.ts'
import type { PageRoute } from '../hooks/use-route.ts'
import { ChoiceList, type ChoiceListProps } from './choice-list.tsx'
import { FindForm } from './find-form.tsx'
import { KeyCard } from './key-card.tsx'
import type { KeySelection } from './key-page.ts'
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
  // Counts the changes that make the lists of buckets and keys out of date.
  const [changes, setChanges] = useState(0)
  const onListChange = () => setChanges((count) => count + 1)
  const openKey = useOpenKey(onListChange)

  function list(bucket: string, prefix: string): void {
    select({ bucket, prefix })
    recordInUrl({ bucket, prefix })
  }

  function open(bucket: string, key: string): void {
    const listed = selection?.bucket === bucket ? selection : { bucket, prefix: '' }
    select(listed)
    recordInUrl(listed, key)
    openKey.open({ bucket, key })
  }

  function chooseBucket(bucket: string): void {
    setEntry({ bucket, key: '' })
    list(bucket, '')
  }

  function onBucketReset(bucket: string): void {
    openKey.closeIn(bucket)
    onListChange()
  }

  // Shows the bucket or key that the URL names, so that links, reloading and the back button work.
  useLayoutEffect(() => {
    const { bucket, prefix = '', key } = Object.fromEntries(route.parameters)
    if (route.view !== 'data' || !bucket) return
    setEntry({ ...entry, bucket })
    if (selection?.bucket !== bucket || selection.prefix !== prefix) select({ bucket, prefix })
    if (key) openKey.open({ bucket, key })
  }, [route])

  return (
    <>
      <FindForm entry={entry} onChange={setEntry} onList={list} onOpen={open} />
      <div class="browser">
        <BucketChoices
          polling={{ ...polling, reloadOn: changes }}
          current={selection?.bucket}
          onChoose={chooseBucket}
        />
        <KeysCard
          key={selection}
          selection={selection}
          isShown={polling.isEnabled}
          reloadOn={changes}
          current={openKey.shown?.name}
          onOpen={open}
          onReset={onBucketReset}
        />
        <KeyCard snapshot={snapshot} openKey={openKey} />
      </div>
    </>
  )
}

/** Adds an entry to the browser's history, which causes no `hashchange`. */
function recordInUrl({ bucket, prefix }: KeySelection, key?: string): void {
  const query = new URLSearchParams({ bucket, ...(prefix && { prefix }), ...(key && { key }) })
  if (location.hash !== `#data?${query}`) history.pushState(null, '', `#data?${query}`)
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
      <ChoiceList id="buckets" choices={choices} {...list} />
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
