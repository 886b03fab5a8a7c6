import type { Server } from 'node:http'
import type { Socket } from 'node:net'
import { assert } from '../../../core/assert.ts'
import { admitConnection, ConnectionSlot } from '../../gateway/connection-slot.ts'
import { type Credential, credentialOf } from '../../gateway/credential.ts'
import type { FairShare } from '../../process/fair-share.ts'
import { tcpSocketOf } from '../../process/socket-watch.ts'

const bearer = /^bearer +([!-~]+)$/i
const connections = new WeakMap<Socket, Connection>()

/** Lets the server see only the connections that the gateway admits. */
export function limitConnections(server: Server, share: FairShare): void {
  const listeners = server.listeners('connection')
  server.removeAllListeners('connection').on('connection', (socket) => {
    const hold = admitConnection(socket, share)
    if (hold === null) return void socket.destroy()
    connections.set(socket, new Connection(socket, share, hold))
    for (const listener of listeners) listener.call(server, socket)
  })
}

export function connectionOf(socket: Socket): Connection {
  const known = connections.get(socket)
  if (known !== undefined) return known
  const below = connections.get(tcpSocketOf(socket))
  assert(below !== undefined, 'every accepted connection is counted')
  connections.set(socket, below)
  return below
}

/**
 * A client's connection. It counts as unauthenticated until its first request, and then belongs to the party of its
 * latest request.
 */
export class Connection extends ConnectionSlot {
  /**
   * The credential of the previous request. A connection nearly always repeats its access token, and hashing it again
   * would add a twentieth to the cost of a get.
   */
  #last: { readonly header: string; readonly credential: Credential } | null = null

  /** Returns the bearer token of an `Authorization` header, or null if it has none. */
  credentialOf(header = ''): Credential | null {
    if (this.#last !== null && equalTexts(header, this.#last.header)) return this.#last.credential
    const token = header === '' ? undefined : bearer.exec(header)?.[1]
    if (token === undefined) return null
    this.#last = { header, credential: credentialOf(token) }
    return this.#last.credential
  }
}

/**
 * Compares two texts in a time that does not reveal where they differ. Behind a proxy, several clients share a
 * connection.
 */
function equalTexts(a: string, b: string): boolean {
  if (a.length !== b.length) return false
  let difference = 0
  for (let i = 0; i < a.length; i++) difference |= a.charCodeAt(i) ^ b.charCodeAt(i)
  return difference === 0
}
