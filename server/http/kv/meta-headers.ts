import type { IncomingHttpHeaders } from 'node:http'
import { badParameter } from '../../../core/errors.ts'
import { compareByKey } from '../../../core/order.ts'
import type { Meta } from '../../../storage/versions/version.ts'
import { checkMeta, headerValue } from '../../quorum/write/value-limits.ts'

const prefix = 'x-meta-'

const headerName = /^[!#$%&'*+.^_`|~0-9a-z-]+$/i

/** Converts metadata from JSON to the form in which headers arrive: UTF-8, one character per byte. Errors: as `metaOf`. */
export function metaOfJson(fields: Readonly<Record<string, string>>): Meta {
  const headers: IncomingHttpHeaders = {}
  for (const [name, text] of Object.entries(fields)) {
    const header = prefix + name.toLowerCase()
    const bytes = Buffer.from(text).toString('latin1')
    const isValidText = text === '' || (text.isWellFormed() && headerValue.test(bytes))
    if (!headerName.test(name) || header in headers || !isValidText) {
      const message = `the meta entry ${JSON.stringify(name.slice(0, 64))} cannot be an X-Meta header: use each name once, with letters, digits and dashes, and well-formed Unicode without control characters as its text`
      throw badParameter('X-Meta', message)
    }
    headers[header] = bytes
  }
  return metaOf(headers)
}

/** Reads the `X-Meta-*` headers of a write, sorted by name. Errors: `bad_parameter`. */
export function metaOf(headers: IncomingHttpHeaders): Meta {
  const meta: [string, string][] = []
  for (const name in headers) {
    if (name.startsWith(prefix)) meta.push([name.slice(prefix.length), String(headers[name])])
  }
  checkMeta(meta)
  if (meta.some(([name]) => name === '')) {
    throw badParameter('X-Meta', 'an X-Meta- header has no name')
  }
  return meta.sort(compareByKey)
}
