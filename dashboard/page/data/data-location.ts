/** What the data view shows. The URL holds all of it, so that links, reloading and the back button work. */
export interface DataLocation {
  /** Empty if no bucket is chosen. */
  readonly bucket: string
  readonly prefix: string
  /** Empty if no key is open. */
  readonly key: string
}

/** A URL would turn a key that is not UTF-8 into another key, so such a key is written as a string of JSON. */
export function dataHash({
  bucket,
  prefix = '',
  key = ''
}: Partial<DataLocation> & { bucket: string }): string {
  const named = key.isWellFormed() ? { key } : { keyJson: JSON.stringify(key) }
  return `#data?${new URLSearchParams({ bucket, ...(prefix && { prefix }), ...(key && named) })}`
}

export function dataLocationOf(parameters: URLSearchParams): DataLocation {
  const { bucket = '', prefix = '', key, keyJson = '""' } = Object.fromEntries(parameters)
  return { bucket, prefix, key: key ?? parseString(keyJson) }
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
