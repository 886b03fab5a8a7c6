import { badParameter } from '../../../core/errors.ts'
import type { IdempotencyKey } from '../../data/data-request.ts'
import type { HttpCall } from '../http-call.ts'
import { uuidV7Pattern } from '../schemas/data.ts'

const uuidV7 = new RegExp(uuidV7Pattern)

/** Parses the `Idempotency-Key` of a request, or that of an operation in its batch. Errors: `bad_parameter`. */
export function idempotencyKeyOf(
  { request }: HttpCall,
  text: string | undefined
): IdempotencyKey | undefined {
  if (text === undefined) return undefined
  // The draft of the header makes it a quoted string, but most clients send it bare.
  const uuid = text.replace(/^"(.*)"$/, '$1')
  if (!uuidV7.test(uuid)) {
    throw badParameter(
      'Idempotency-Key',
      'the Idempotency-Key must be one UUID of version 7: tttttttt-tttt-7xxx-8xxx-xxxxxxxxxxxx, where t is the present Unix time in milliseconds and x is random, both in hexadecimal'
    )
  }
  return {
    id: Buffer.from(uuid.replaceAll('-', ''), 'hex'),
    isFirstAttempt: request.headers['prefer']?.includes('first-attempt') === true
  }
}
