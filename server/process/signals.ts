import { parentPort } from 'node:worker_threads'
import type { Log } from '../../core/ports.ts'

/**
 * Returns a controller that aborts on the first SIGTERM or SIGINT. Later ones are ignored, as the drain has a time limit.
 * Every SIGHUP calls `reload`, and never stops a node.
 */
export function handleSignals(log: Log, reload: () => void): AbortController {
  const stopping = new AbortController()
  const { signal } = stopping
  signal.addEventListener('abort', () => log.info({ reason: signal.reason }, 'stopping'))
  // Only the main thread receives signals. `node-thread.ts` forwards them, and the port keeps those that came earlier.
  parentPort
    ?.on('message', (reason) => (reason === 'SIGHUP' ? reload() : stopping.abort(reason)))
    .unref()
  return stopping
}
