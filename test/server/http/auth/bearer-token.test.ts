import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hashOfToken } from '../../../../server/gateway/credential.ts'
import { bearerCredential } from '../../../../server/http/connections/http-connection.ts'

test('only a header with one bearer token gives a credential', () => {
  for (const header of ['Bearer a.1', 'bearer  a.1'])
    assert.deepEqual(bearerCredential(header), { id: 'a', hash: hashOfToken('a.1') })
  for (const header of [undefined, '', 'Bearer', 'Basic a.1', 'Bearer a.1 a.2'])
    assert.equal(bearerCredential(header), null)
})
