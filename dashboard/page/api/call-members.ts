import type { Call } from '../../../client/call.ts'
import { commaList, nodesText } from '../format.ts'
import { callNode } from './call-node.ts'

interface MemberAnswer<T> {
  node: string
  result: T
  error: { code: string; detail: string } | null
}

export interface MemberAnswers<T> {
  answers: MemberAnswer<T>[]
  /** A sentence about the members that failed, or empty. */
  failure: string
}

const reasonsShown = 3

/**
 * Calls a path below `/admin/cluster`, where the connected node passes the request on to the members.
 * Rejects if all of them fail. An error with the `harmlessCode` does not count as a failure.
 */
export async function callMembers<T>(
  method: Call['method'],
  path: string,
  harmlessCode?: string
): Promise<MemberAnswers<T>> {
  const { nodes } = await callNode<{ nodes: MemberAnswer<T>[] }>(method, `/admin/cluster/${path}`)
  const answers = nodes.filter(({ error }) => error === null)
  const failed = nodes.flatMap(({ node, error }) =>
    error === null || error.code === harmlessCode ? [] : { node, reason: error.detail }
  )
  if (failed.length === 0) return { answers, failure: '' }
  const reasons = new Set(failed.slice(0, reasonsShown).map(({ reason }) => reason))
  const failure = `The request failed on ${nodesText(failed.map(({ node }) => node))}: ${commaList(...reasons)}.`
  if (failed.length === nodes.length) throw new Error(failure)
  return { answers, failure }
}
