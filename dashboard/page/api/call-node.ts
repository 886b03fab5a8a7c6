import type { Call } from '../../../client/call.ts'
import { AnnealClient } from '../../../client/client.ts'
import { HttpCaller } from '../../../client/http-caller.ts'
import { call } from '../../../client/requests.ts'
import { clientOptions } from './session.ts'

/** Returns a client for the node that has served the page. */
export function nodeClient(): AnnealClient {
  return new AnnealClient(clientOptions())
}

/** Calls a JSON route for which the client has no method, or whose result the page types by the server's schema. */
export function callNode<T>(method: Call['method'], path: string, body?: object): Promise<T> {
  return new HttpCaller(clientOptions()).json(call(method, path, body))
}
