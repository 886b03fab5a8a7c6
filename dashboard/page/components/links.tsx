import { dataHash } from '../data/data-location.ts'
import { printableAddress, printableName } from '../printable-name.ts'

/** Links to the page of a host or a process. */
export function NodeLink({ name }: { name: string }) {
  return <a href={`#node?${new URLSearchParams({ name })}`}>{name}</a>
}

/** Links to a bucket or a key. */
export function DataLink({ bucket, keyName: key = '' }: { bucket: string; keyName?: string }) {
  const title = key === '' ? printableName(bucket) : printableAddress({ bucket, key })
  return (
    <a class="name" title={title} href={dataHash({ bucket, key })}>
      {title}
    </a>
  )
}
