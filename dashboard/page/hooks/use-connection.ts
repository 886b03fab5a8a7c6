import { useEffect, useState } from 'preact/hooks'
import { readEventStream } from '../../../client/event-stream.ts'
import { HttpCaller } from '../../../client/http-caller.ts'
import { sleep } from '../../../client/sleep.ts'
import { messageOf } from '../../../core/errors.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { clientOptions, isTokenRefusal, signOut } from '../api/session.ts'

export type ConnectionStatus = 'connecting' | 'live' | 'lost' | 'refused'

const silentMs = 5000
const retryMs = 1500

/**
 * Follows the node's events, and reconnects when the stream ends. The last snapshot stays while the connection is lost.
 * The node ends the stream of a token that is no longer valid, and the page then signs out.
 */
export function useConnection(): { status: ConnectionStatus; snapshot: ClusterSnapshot | null } {
  const [status, setStatus] = useState<ConnectionStatus>('connecting')
  const [snapshot, setSnapshot] = useState<ClusterSnapshot | null>(null)

  /** Runs until the page is left. A sign-out reloads the page, unless the user stays to copy an unsaved edit. */
  async function follow(): Promise<void> {
    for (;;) {
      try {
        const caller = new HttpCaller({ ...clientOptions(), timeoutMs: silentMs })
        const latest: Record<string, unknown> = {}
        for await (const { fields } of readEventStream(caller, '/admin/events', silentMs)) {
          const name = fields.get('event')
          if (name !== undefined) latest[name] = JSON.parse(fields.get('data') ?? '')
          // Every update ends with the event `state`. The first one that has more has all events.
          if (name !== 'state' || !('summary' in latest)) continue
          setSnapshot({ ...latest } as ClusterSnapshot)
          setStatus('live')
        }
      } catch (thrown) {
        if (isTokenRefusal(thrown)) {
          setStatus('refused')
          signOut(messageOf(thrown))
          return
        }
      }
      setStatus('lost')
      await sleep(retryMs)
    }
  }

  useEffect(() => void follow(), [])

  return { status, snapshot }
}
