import { badBody, messageOf } from '../../core/errors.ts'
import { hasTooManyValues } from '../../core/json.ts'

// A lenient decoder would map different invalid keys to the same text.
const utf8 = new TextDecoder('utf-8', { fatal: true })

/** Parses a body of at most `itemsMax` JSON items. `advice` is added to a syntax error. Errors: `bad_body`. */
export function parseJsonBody(body: Uint8Array, itemsMax: number, advice = ''): unknown {
  if (hasTooManyValues(body, itemsMax))
    throw badBody(`the body has more than ${itemsMax} JSON items: split it`)
  try {
    return JSON.parse(utf8.decode(body))
  } catch (thrown) {
    const reason = messageOf(thrown).slice(0, 200)
    throw badBody(`the body is not JSON: ${reason}${advice}`)
  }
}
