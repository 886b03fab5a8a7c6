/** What the data view shows. The URL holds all of it, so that links, reloading and the back button work. */
export interface DataLocation {
  /** Empty if no bucket is chosen. */
  readonly bucket: string
  readonly prefix: string
  /** The key at which the page of the list starts. Empty on the first page. */
  readonly start: string
  /** Empty if no key is open. */
  readonly key: string
}

/** A URL would turn a key that is not UTF-8 into another key, so such a key is written as a string of JSON. */
export function dataHash({
  bucket,
  prefix = '',
  start = '',
  key = ''
}: Partial<DataLocation> & { bucket: string }): string {
  const named = key.isWellFormed() ? { key } : { keyJson: JSON.stringify(key) }
  const list = { bucket, ...(prefix && { prefix }), ...(start && { start }) }
  return `#data?${new URLSearchParams({ ...list, ...(key && named) })}`
}

export function dataLocationOf(parameters: URLSearchParams): DataLocation {
  const {
    bucket = '',
    prefix = '',
    start = '',
    key,
    keyJson = '""'
  } = Object.fromEntries(parameters)
  return { bucket, prefix, start, key: key ?? parseString(keyJson) }
}

/** Returns an empty string unless the text is a string of JSON. */
function parseString(json: string): string {
  try {
    const parsed: unknown = JSON.parse(json)
    return typeof parsed === 'string' ? parsed : ''
  } catch {
    return ''
  }
}
