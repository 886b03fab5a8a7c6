import assert from 'node:assert/strict'
import { AnnealClientError } from '../../client/client-error.ts'

/** Asserts that the call rejects with AnnealClientError, and returns the error. */
export async function failureOf(call: Promise<unknown>): Promise<AnnealClientError> {
  try {
    await call
  } catch (thrown) {
    assert.ok(thrown instanceof AnnealClientError, String(thrown))
    return thrown
  }
  return assert.fail('this call is to fail')
}
