import { authorizedFetch } from './session.js'

/**
 * Reads the node's server-sent events until the stream ends or fails. `EventSource` cannot send a
 * token. The node writes each event as one line of name and one line of data.
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {(name: string, data: string) => void} onEvent
 */
export async function readEvents(path, signal, onEvent) {
  const answer = await authorizedFetch(path, { signal }).catch(() => null)
  if (!answer?.ok || answer.body === null) return
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader()
  let rest = ''
  for (;;) {
    const chunk = await reader.read().catch(() => null)
    if (chunk === null || chunk.done) return
    const events = (rest + chunk.value).split('\n\n')
    rest = events.pop() ?? ''
    for (const event of events) {
      const [, name, data] = /^event: (\w+)\ndata: (.*)$/s.exec(event) ?? []
      if (name !== undefined && data !== undefined) onEvent(name, data)
    }
  }
}
