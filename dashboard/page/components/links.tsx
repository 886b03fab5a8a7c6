import { printableAddress, printableName } from '../printable-name.ts'

/** Links to the page of a host or a process. */
export function NodeLink({ name }: { name: string }) {
  return <a href={`#node?${new URLSearchParams({ name })}`}>{name}</a>
}

/** Links to a bucket or a key. A name that is not UTF-8 gets no link, because a URL would turn it into another name. */
export function DataLink({ bucket, keyName }: { bucket: string; keyName?: string }) {
  const name = keyName === undefined ? bucket : `${bucket}/${keyName}`
  const title =
    keyName === undefined ? printableName(bucket) : printableAddress({ bucket, key: keyName })
  const href = `#data?${new URLSearchParams({ bucket, ...(keyName && { key: keyName }) })}`
  return (
    <a class="name" title={title} {...(name.isWellFormed() && { href })}>
      {title}
    </a>
  )
}
