/**
 * The access token of this tab. It stays in the session storage and travels only in the Authorization
 * header: a URL would leak it, and a cookie would let other sites use it.
 */

import { AnnealClient } from '../../../client/client.ts'
import { AnnealClientError } from '../../../client/client-error.ts'
import type { Permissions } from '../../../client/gen/admin-types.ts'
import type { AnnealClientOptions } from '../../../client/http-caller.ts'
import { sleep } from '../../../client/sleep.ts'
import { messageOf } from '../../../core/errors.ts'

const secretKey = 'anneal-token'
const reasonKey = 'anneal-signed-out'
const retryMs = 1500
/** Uploading a value or listing the backups may take minutes. */
const timeoutMs = 300_000

/** What the token allows, or the reason for which the node refused it. */
export type SignInResult = { token: Permissions } | { reason: string }

/** The URL of the node that has served the page. Behind a proxy it has a path, such as `/anneal/n1/`. */
export const nodeUrl = new URL('.', location.href)

/** The options of a client that calls the page's own node with the token of this tab. */
export function clientOptions(): AnnealClientOptions {
  const token = sessionStorage.getItem(secretKey)
  return { nodes: [nodeUrl.href], token, timeoutMs, autoBatch: false }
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
  const client = new AnnealClient({ ...clientOptions(), token: secret })
  for (;;) {
    try {
      const token = await client.whoami()
      if (secret !== null && token.name !== null) sessionStorage.setItem(secretKey, secret)
      return { token }
    } catch (thrown) {
      if (isTokenRefusal(thrown)) {
        sessionStorage.removeItem(secretKey)
        return { reason: messageOf(thrown) }
      }
      onRetry(`${messageOf(thrown)}. Trying again…`)
    }
    await sleep(retryMs)
  }
}

/** Forgets the token and reloads the page, which removes all the data that it has shown. */
export function signOut(reason: string): void {
  sessionStorage.removeItem(secretKey)
  sessionStorage.setItem(reasonKey, reason)
  location.reload()
}

export function isTokenRefusal(thrown: unknown): boolean {
  return thrown instanceof AnnealClientError && thrown.status === 401
}

export function isLimitedToBuckets(token: Permissions): boolean {
  return !token.buckets.includes('*')
}

/** The style sheet hides each element whose `data-needs` is above this level. */
export function accessLevel(token: Permissions): Permissions['role'] | 'bucket-admin' {
  return token.role === 'admin' && isLimitedToBuckets(token) ? 'bucket-admin' : token.role
}
