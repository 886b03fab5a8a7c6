import { timingSafeEqual } from 'node:crypto'
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { assert } from '../../../core/assert.ts'
import { ownBytes } from '../../../core/bytes.ts'
import type { ConnectionSlot } from '../../gateway/connection-slot.ts'
import { type Credential, credentialOf } from '../../gateway/credential.ts'
import type { SlicePace } from '../../gateway/sliced-writer.ts'
import type { RequestArrival } from './request-arrival.ts'

/** The state of a client's connection that outlasts one request. */
export interface HttpConnection {
  /** The connection's place within the limit. It belongs to the party of the latest request. */
  readonly slot: ConnectionSlot
  /** Whether the connection has come through the port that the processes of the host share. */
  readonly isShared: boolean
  /** Whether the port of the connection has closed. The next response then ends the connection. */
  readonly isDraining: () => boolean
  readonly arrival: RequestArrival
  readonly pace: SlicePace
  /** The response to the request in progress. Null between requests. */
  response: ServerResponse | null
  /** The latest `Host` header that has passed its check, or null. A client sends the same one with each request. */
  checkedHost: string | null
  /** The latest `Authorization` header with its credential, or null. The token is looked up for each request, but hashed only once. */
  authorization: { readonly header: Buffer; readonly credential: Credential | null } | null
}

const connections = new WeakMap<Socket, HttpConnection>()

/** Registers the socket that carries the requests of a connection. With HTTPS, that is the TLS socket. */
export function registerConnection(socket: Socket, connection: HttpConnection): void {
  connections.set(socket, connection)
}

export function connectionOf(socket: Socket): HttpConnection {
  const connection = connections.get(socket)
  assert(
    connection !== undefined,
    'the HTTP server gets only the sockets that the listener has registered'
  )
  return connection
}

/** Whether a request has the `Authorization` header that the connection remembers, or both have none. */
function hasSameAuthorization({ authorization }: HttpConnection, text?: string): boolean {
  if (authorization === null || text === undefined)
    return authorization === null && text === undefined
  const header = Buffer.from(text, 'latin1')
  // A proxy sends the requests of many clients on one connection, so the time of the comparison must reveal nothing.
  return (
    authorization.header.length === header.length && timingSafeEqual(authorization.header, header)
  )
}

/** Returns the credential of a request, which is usually that of the previous request on its connection. */
export function credentialOn(
  connection: HttpConnection,
  text: string | undefined
): Credential | null {
  if (text === undefined) return null
  if (hasSameAuthorization(connection, text)) return connection.authorization?.credential ?? null
  const credential = bearerCredential(text)
  connection.authorization = { header: ownBytes(Buffer.from(text, 'latin1')), credential }
  return credential
}

/** Returns the bearer token of an `Authorization` header, or null if it has none. */
export function bearerCredential(header?: string): Credential | null {
  if (header === undefined) return null
  const token = /^bearer +([!-~]+)$/i.exec(header)?.[1]
  return token === undefined ? null : credentialOf(token)
}
