import type { IncomingMessage } from 'node:http'
import { setImmediate, setTimeout } from 'node:timers/promises'
import type { onRequestHookHandler } from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import type { Node } from '../node/node.ts'

/** What came during a stall is read by then. */
const closingMs = 100

/** For the routes about data, however their paths are written. Requests before the node is ready: `not_ready`. */
export function whenReady(node: Node): onRequestHookHandler {
  return (_request, _reply, done) => done(node.servesData ? undefined : notReady(node))
}

/**
 * Before something is written: where this process has just stalled, the client may have given the request up, and its
 * connection closes as soon as that is read, too. Carried out now, the write would take the place of what was written since.
 * `isOfMany`: other writes of the same request came before it, and a client that has left wants none of the rest.
 *
 * Resolves with the time at which the client was known to wait, for the write: the process may stall again. Errors:
 * `not_ready`.
 */
export async function checkStillWanted(
  node: Node,
  { socket }: IncomingMessage,
  isOfMany = false
): Promise<number> {
  let wantedMs = node.clock.monotonic()
  if (node.peers.hasStalled) {
    await setTimeout(closingMs)
    wantedMs = node.clock.monotonic()
    // However late the timer was, the sockets are read between it and this.
    await setImmediate()
  } else if (!isOfMany) return wantedMs
  if (socket.writable) return wantedMs
  throw new AnnealError('not_ready', `node ${node.id} has not begun this, and the client has left`)
}

function notReady(node: Node): AnnealError | undefined {
  const why = node.unreadiness
  if (why === '') return undefined
  return new AnnealError(
    'not_ready',
    `node ${node.id} does not serve data yet (${why}); try again in a second, or another node`
  )
}
