import { parentPort } from 'node:worker_threads'
import type { Log } from '../../core/ports.ts'
import type { SettingsInForce } from '../config/settings-loader.ts'

/**
 * Returns a controller that aborts on the first SIGTERM or SIGINT. Later ones are ignored, as the drain has a time limit.
 * Every SIGHUP calls `reloadTls`, and never stops a node. The process that reads the settings also sends them again.
 */
export function handleSignals(
  log: Log,
  reloadTls: () => void,
  reloadSettings: (settings: SettingsInForce) => void
): AbortController {
  const stopping = new AbortController()
  const { signal } = stopping
  signal.addEventListener('abort', () => log.info({ reason: signal.reason }, 'stopping'))
  // Only the main thread receives signals. `node-thread.ts` forwards them, and the port keeps those that came earlier.
  parentPort
    ?.on('message', (message: string | SettingsInForce) => {
      if (typeof message !== 'string') reloadSettings(message)
      else if (message === 'SIGHUP') reloadTls()
      else stopping.abort(message)
    })
    .unref()
  return stopping
}
