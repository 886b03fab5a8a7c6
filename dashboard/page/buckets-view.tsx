import { amount, roughDuration, showCount, showSize } from '../../core/wording.ts'
import type { BucketPageJson, ClusterSnapshot } from '../api-types.ts'
import { callNode, nodeClient } from './api/call-node.ts'
import { bucketQuorum } from './bucket-quorum.ts'
import { ScrollCard } from './components/card.tsx'
import { ConfirmButton } from './components/confirm-button.tsx'
import type { ActionToConfirm } from './components/dialogs.tsx'
import { DataLink } from './components/links.tsx'
import { DataTable, TableRow } from './components/table.tsx'
import { EmptyNote, Note, ViewError } from './components/text.tsx'
import { type Polling, usePolled } from './hooks/use-polled.ts'
import { printableName } from './printable-name.ts'

const head = ['Bucket', 'Type', 'Keys', 'Size', 'Time to live', 'Read quorum', 'Write quorum', '']

/** What `isEstimate` of a page of buckets means. */
export const estimateNote =
  'The list and its counts may be partial, because some partitions cannot be reached or are being counted again.'

export function fetchBucketPage(): Promise<BucketPageJson> {
  return callNode('GET', '/buckets?limit=1000')
}

export function BucketsView({
  snapshot,
  polling
}: {
  snapshot: ClusterSnapshot | null
  polling: Polling
}) {
  const { data: page, error } = usePolled(fetchBucketPage, polling)
  return (
    <>
      <ViewError text={error} />
      <ScrollCard
        id="bucket-table"
        kind="tall"
        heading="Buckets"
        aside={<Note>{page && noteOn(page)}</Note>}
      >
        {page ? (
          <DataTable
            isWide
            head={head}
            emptyText={
              page.isEstimate
                ? 'No bucket was found.'
                : 'There are no buckets yet. The first write to a bucket creates it.'
            }
          >
            {page.buckets.map(({ bucket, type, ttl, r, w, keys, bytes }) => (
              <TableRow
                key={bucket}
                cells={[
                  <DataLink bucket={bucket} />,
                  <span class="tag">{type}</span>,
                  showCount(keys),
                  showSize(bytes),
                  ttl ? roughDuration(ttl) : <span class="unset">none</span>,
                  snapshot && bucketQuorum(snapshot, { type, r, w }, 'r'),
                  snapshot && bucketQuorum(snapshot, { type, r, w }, 'w'),
                  <div class="row-buttons" data-needs="bucket-admin">
                    <ConfirmButton name="Drop…" confirmation={dropBucket(bucket)}>
                      Drop…
                    </ConfirmButton>
                  </div>
                ]}
              />
            ))}
          </DataTable>
        ) : (
          <EmptyNote text="Loading…" />
        )}
      </ScrollCard>
    </>
  )
}

function noteOn({ buckets, cursor, isEstimate }: BucketPageJson): string {
  const sizes = isEstimate ? estimateNote : 'A size counts one copy of each value.'
  return cursor ? `These are the first ${amount(buckets.length, 'bucket')}. ${sizes}` : sizes
}

function dropBucket(bucket: string): ActionToConfirm {
  return {
    title: 'Drop this bucket?',
    text: `This deletes the bucket "${printableName(bucket)}" with all its keys and properties, on every member.`,
    acknowledgement: 'I understand that this cannot be undone',
    action: 'Drop',
    async run() {
      await nodeClient().dropBucket(bucket)
      return 'The bucket is dropped.'
    }
  }
}
