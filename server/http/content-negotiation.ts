import Negotiator from 'negotiator'

/** Whether an `Accept` header ranks `type` above JSON, the default. */
export function prefersOverJson(accept: string | undefined, type: string): boolean {
  // A range with a parameter such as `charset` would match neither type.
  const headers = { accept: accept?.replace(/;(?!\s*q=)[^;,]*/gi, '') }
  return new Negotiator({ headers }).mediaType(['application/json', type]) === type
}
