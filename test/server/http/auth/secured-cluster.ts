import assert from 'node:assert/strict'
import type { CreatedToken, TokenOptions } from '../../../../client/index.ts'
import { bearer, rootToken } from '../../../processes/harness/root-token.ts'
import type { ServerProcess } from '../../../processes/harness/server-process.ts'
import { describe, jsonOf, type Received, send } from '../../../support/http-request.ts'

/** Sends `call`, such as "GET /buckets", with a token and perhaps a JSON body. */
export function ask(
  { url }: ServerProcess,
  token: string | null,
  call: string,
  json?: unknown
): Promise<Received> {
  const [method = '', path = ''] = call.split(' ')
  const body = json === undefined ? {} : { body: JSON.stringify(json) }
  return send(url, method, path, { headers: bearer(token), ...body })
}

export async function createToken(
  node: ServerProcess,
  name: string,
  options: TokenOptions = {}
): Promise<string> {
  const answer = await ask(node, rootToken, 'POST /admin/tokens', { name, ...options })
  assert.equal(answer.status, 201, describe(answer))
  return jsonOf<CreatedToken>(answer).token
}

export async function statusWith(node: ServerProcess, token: string): Promise<number> {
  return (await ask(node, token, 'GET /admin/whoami')).status
}
