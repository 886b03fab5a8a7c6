import { parentPort } from 'node:worker_threads'
import type { Log } from '../../core/ports.ts'

/** Returns a controller that aborts on the first SIGTERM or SIGINT. Later signals are ignored, as the drain has a time limit. */
export function stopOnSignals(log: Log): AbortController {
  const stopping = new AbortController()
  const { signal } = stopping
  signal.addEventListener('abort', () => log.info({ reason: signal.reason }, 'stopping'))
  // Only the main thread receives signals. `node-thread.ts` forwards them.
  parentPort
    ?.on('message', (reason) => {
      if (reason !== 'SIGHUP') stopping.abort(reason)
    })
    .unref()
  return stopping
}

/** Calls `reload` on every SIGHUP, which never stops a node. */
export function onReloadSignal(reload: () => void): void {
  parentPort?.on('message', (signal) => signal === 'SIGHUP' && reload()).unref()
}
