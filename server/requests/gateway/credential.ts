import { hash } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'

/** The token of a request, ready to be looked up and compared. */
interface SentToken {
  readonly header: string
  readonly id: string
  readonly hash: Buffer
}

const bearer = /^bearer +([!-~]+)$/i
/** A connection nearly always repeats its token, and hashing it again would add a twentieth to the cost of a get. */
const lastSent = new WeakMap<Socket, SentToken>()

/** Tokens are stored and compared as hashes of equal length, so the time of a comparison reveals nothing. */
export function hashOfToken(token: string): Buffer {
  return hash('sha256', token, 'buffer')
}

/** Returns the bearer token of a request, or null if it has none. */
export function sentToken({ headers, socket }: IncomingMessage): SentToken | null {
  const header = headers.authorization ?? ''
  const last = lastSent.get(socket)
  if (last !== undefined && equalTexts(header, last.header)) return last
  const text = bearer.exec(header)?.[1]
  if (text === undefined) return null
  const sent = { header, id: text.slice(0, text.indexOf('.')), hash: hashOfToken(text) }
  lastSent.set(socket, sent)
  return sent
}

/** Takes a time that does not reveal where the texts differ. Behind a proxy, several clients share a connection. */
function equalTexts(a: string, b: string): boolean {
  if (a.length !== b.length) return false
  let difference = 0
  for (let i = 0; i < a.length; i++) difference |= a.charCodeAt(i) ^ b.charCodeAt(i)
  return difference === 0
}
