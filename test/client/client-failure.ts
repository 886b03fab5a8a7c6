import assert from 'node:assert/strict'
import { AnnealClientError } from '../../client/client-error.ts'

/** The error that the call ends with. Errors: AssertionError where it succeeds, or fails in another way. */
export async function failureOf(call: Promise<unknown>): Promise<AnnealClientError> {
  try {
    await call
  } catch (thrown) {
    assert.ok(thrown instanceof AnnealClientError, String(thrown))
    return thrown
  }
  return assert.fail('this call is to fail')
}
