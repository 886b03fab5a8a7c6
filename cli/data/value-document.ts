import type { Sibling } from '../../client/index.ts'

/** Returns a value as `get` and `watch` print it with `--json`. */
export function valueDocument({
  value,
  contentType,
  meta,
  etag,
  revision,
  lastModified,
  expires
}: Sibling): object {
  return {
    value: Buffer.from(value).toString('base64'),
    contentType,
    meta: Object.fromEntries(meta),
    etag,
    revision: revision?.toString(),
    lastModified,
    expires
  }
}
