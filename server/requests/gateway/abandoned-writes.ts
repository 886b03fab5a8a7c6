import type { IncomingMessage } from 'node:http'
import { setImmediate, setTimeout } from 'node:timers/promises'
import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../node/node.ts'

/** Enough time to read everything that arrived during a process pause. */
const catchUpMs = 100

/**
 * Refuses a write whose client gave up during a process pause. Otherwise: the client times out and writes a newer value
 * through another node, this node resumes, and the abandoned write supersedes the newer one. The remaining writes of
 * a batch are refused after any disconnect.
 *
 * Resolves with the monotonic time at which the client was known to be waiting. Errors: `not_ready`.
 */
export async function checkStillWanted(
  node: Node,
  { socket }: IncomingMessage,
  isInBatch = false
): Promise<number> {
  let wantedMs = node.clock.monotonic()
  if (node.peers.wasPaused) {
    await setTimeout(catchUpMs)
    wantedMs = node.clock.monotonic()
    // The event loop polls the sockets between a timer and an immediate.
    await setImmediate()
  } else if (!isInBatch) return wantedMs
  if (socket.writable) return wantedMs
  throw new AnnealError('not_ready', `node ${node.id} did not apply this: the client disconnected`)
}
