/**
 * The access token of this tab. It stays in the session storage and travels only in the Authorization
 * header: a URL would leak it, and a cookie would let other sites use it.
 */

import { escapePath } from '../../../core/escaped-path.ts'
import type { OwnTokenJson } from '../../api-types.ts'
import { pauseFor } from '../pause-for.ts'

const secretKey = 'anneal-token'
const reasonKey = 'anneal-signed-out'
const retryMs = 1500

/** What the token allows, or the reason for which the node refused it. */
export type SignInResult = { token: OwnTokenJson } | { reason: string }

export interface ApiRequest extends RequestInit {
  headers?: Record<string, string>
}

/** Signs in with the stored token, or with none. Without one, a refusal has the reason of the last sign-out. */
export async function resumeSession(onRetry: (problem: string) => void): Promise<SignInResult> {
  const secret = sessionStorage.getItem(secretKey)
  const reason = sessionStorage.getItem(reasonKey) ?? ''
  sessionStorage.removeItem(reasonKey)
  const result = await signIn(secret, onRetry)
  return 'reason' in result && secret === null ? { reason } : result
}

/** Asks the node until it accepts or refuses the token, and stores an accepted one. */
export async function signIn(
  secret: string | null,
  onRetry: (problem: string) => void
): Promise<SignInResult> {
  for (;;) {
    const response = await fetch('/admin/whoami', { headers: headersFor(secret) }).catch(() => null)
    const body = await response?.json().catch(() => null)
    if (response?.ok && body) {
      const token: OwnTokenJson = body
      if (secret !== null && token.name !== null) sessionStorage.setItem(secretKey, secret)
      return { token }
    }
    if (response?.status === 401) {
      sessionStorage.removeItem(secretKey)
      return { reason: body?.detail ?? '' }
    }
    onRetry(body?.detail ?? 'The node did not answer. Trying again…')
    await pauseFor(retryMs)
  }
}

/** Forgets the token and reloads the page, which removes all the data that it has shown. */
export function signOut(reason: string): void {
  sessionStorage.removeItem(secretKey)
  sessionStorage.setItem(reasonKey, reason)
  location.reload()
}

/** `fetch` with the token. Signs out if the node no longer accepts it. */
export async function authorizedFetch(path: string, request: ApiRequest): Promise<Response> {
  const headers = { ...request.headers, ...headersFor(sessionStorage.getItem(secretKey)) }
  const response = await fetch(escapePath(path), { ...request, headers })
  if (response.status === 401) signOut((await response.clone().json()).detail)
  return response
}

function headersFor(secret: string | null): Record<string, string> {
  return secret === null ? {} : { authorization: `Bearer ${secret}` }
}

export function isLimitedToBuckets(token: OwnTokenJson): boolean {
  return !token.buckets.includes('*')
}

/** The style sheet hides each element whose `data-needs` is above this level. */
export function accessLevel(token: OwnTokenJson): OwnTokenJson['role'] | 'bucket-admin' {
  return token.role === 'admin' && isLimitedToBuckets(token) ? 'bucket-admin' : token.role
}
