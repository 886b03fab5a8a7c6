import { hash } from 'node:crypto'

/** The access token that a client has sent, ready to be looked up and compared. */
export interface Credential {
  readonly id: string
  readonly hash: Buffer
}

/**
 * Hashes an access token. Tokens are stored and compared as hashes of equal length, so the time of a comparison reveals
 * nothing.
 */
export function hashOfToken(token: string): Buffer {
  return hash('sha256', token, 'buffer')
}

export function credentialOf(token: string): Credential {
  return { id: token.slice(0, token.indexOf('.')), hash: hashOfToken(token) }
}
