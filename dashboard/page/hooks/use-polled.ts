import { useEffect, useRef, useState } from 'preact/hooks'
import { sleep } from '../../../client/sleep.ts'
import { messageOf } from '../../../core/errors.ts'
import { useDialogs } from '../components/dialogs.tsx'
import { useTabVisible } from './use-tab-visible.ts'

export interface Polling {
  readonly isEnabled: boolean
  readonly intervalMs: number
  /** A change of this value starts a load at once. */
  readonly reloadOn?: unknown
}

/** A load that has failed is repeated after this time, so that its error ends soon after the outage. */
export const retryLoadMs = 3000

/**
 * Loads data that the events do not carry, at intervals and while the tab is visible. It also loads
 * after a dialog has closed, because the action may have changed the data.
 *
 * `data` is the last result, or null before the first one. `error` is empty unless the last load failed.
 */
export function usePolled<T>(
  load: (previous: T | null) => Promise<T>,
  { isEnabled, intervalMs, reloadOn }: Polling
): { data: T | null; error: string } {
  const [data, setData] = useState<T | null>(null)
  const [error, setError] = useState('')
  const { closedCount } = useDialogs()
  const isActive = useTabVisible() && isEnabled
  // The loop outlives a render, and must use the arguments of the latest one.
  const latest = useRef({ load, intervalMs, data })
  latest.current = { load, intervalMs, data }

  async function poll(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        const loaded = await latest.current.load(latest.current.data)
        if (signal.aborted) return
        setData(loaded)
        setError('')
        await sleep(latest.current.intervalMs)
      } catch (thrown) {
        if (!signal.aborted) setError(messageOf(thrown))
        await sleep(retryLoadMs)
      }
    }
  }

  useEffect(() => {
    const stop = new AbortController()
    if (isActive) void poll(stop.signal)
    else setError('')
    return () => stop.abort()
  }, [isActive, reloadOn, closedCount])

  return { data, error }
}
