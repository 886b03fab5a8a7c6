import { hash } from 'node:crypto'

/** Tokens are stored and compared as hashes of equal length, so the time of a comparison reveals nothing. */
export function hashOfToken(token: string): Buffer {
  return hash('sha256', token, 'buffer')
}
