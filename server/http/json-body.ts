import { badBody, messageOf } from '../../core/errors.ts'
import { hasTooManyValues } from '../../core/json.ts'
import { utf8Text } from '../../core/typed-text.ts'

/** Parses a body of at most `itemsMax` JSON items. `advice` is added to a syntax error. Errors: `bad_body`. */
export function parseJsonBody(body: Uint8Array, itemsMax: number, advice = ''): unknown {
  if (hasTooManyValues(body, itemsMax))
    throw badBody(`the body has more than ${itemsMax} JSON items: split it`)
  const text = utf8Text(body)
  if (text === null)
    throw badBody(
      'the body is not JSON, because it is not UTF-8 text: send it in UTF-8, and not compressed'
    )
  try {
    return JSON.parse(text)
  } catch (thrown) {
    const reason = messageOf(thrown).slice(0, 200)
    throw badBody(`the body is not JSON: ${reason}${advice}`)
  }
}
