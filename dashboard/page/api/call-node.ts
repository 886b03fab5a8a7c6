import { printableName } from '../format.ts'
import { type ApiRequest, authorizedFetch } from './session.ts'

/** Calls the node's API with JSON. Rejects with the `detail` of an error response, and its `code` as the cause. */
export function callNode<T>(method: string, path: string, body?: unknown): Promise<T> {
  if (body === undefined) return sendToNode(path, { method })
  const headers = { 'content-type': 'application/json' }
  return sendToNode(path, { method, headers, body: JSON.stringify(body) })
}

/** Like `callNode`, with any headers and body. */
export async function sendToNode<T>(path: string, request: ApiRequest): Promise<T> {
  const response = await authorizedFetch(path, request).catch(() => {
    throw new Error('The node did not answer. Check that it is running, then try again.')
  })
  const text = await response.text()
  const body = text === '' ? null : JSON.parse(text)
  if (response.ok) return body
  const message = body?.detail ?? `the node answered with ${response.status}`
  throw new Error(message, { cause: body?.code })
}

/** Encodes a bucket or a key for the path of a request. Throws if it is not well-formed Unicode. */
export function encodePathSegment(name: string): string {
  // A browser would resolve the segments `.` and `..`. Once their dots are encoded, the path is escaped.
  if (name.isWellFormed()) return encodeURIComponent(name).replace(/^\.(?=\.?$)/, '%2E')
  throw new Error(`A URL cannot address "${printableName(name)}". Use a batch request instead.`)
}
