import { useEffect, useState } from 'preact/hooks'
import type { ClusterSnapshot } from '../../api-types.ts'
import { readEventStream } from '../api/read-event-stream.ts'
import { pauseFor } from '../pause-for.ts'

export type ConnectionStatus = 'connecting' | 'live' | 'lost'

const silentMs = 5000
const retryMs = 1500
const eventNames: readonly (keyof ClusterSnapshot)[] = [
  'summary',
  'nodes',
  'history',
  'hotKeys',
  'map',
  'membership',
  'state'
]

/** Follows the node's events, and reconnects when the stream ends. The last snapshot stays while the connection is lost. */
export function useConnection(): { status: ConnectionStatus; snapshot: ClusterSnapshot | null } {
  const [status, setStatus] = useState<ConnectionStatus>('connecting')
  const [snapshot, setSnapshot] = useState<ClusterSnapshot | null>(null)

  async function follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const latest: Record<string, unknown> = {}
      for await (const { name, data } of readEventStream('/admin/events', silentMs, signal)) {
        latest[name] = JSON.parse(data)
        // Every update ends with the event `state`.
        if (name !== 'state' || !eventNames.every((each) => each in latest)) continue
        setSnapshot({ ...latest } as ClusterSnapshot)
        setStatus('live')
      }
      setStatus('lost')
      await pauseFor(retryMs)
    }
  }

  useEffect(() => {
    const stop = new AbortController()
    void follow(stop.signal)
    return () => stop.abort()
  }, [])

  return { status, snapshot }
}
