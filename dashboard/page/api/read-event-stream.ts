import { authorizedFetch } from './session.ts'

/**
 * Yields the node's server-sent events until the stream ends, fails or is silent for `silentMs`.
 * A browser by itself is slow to notice a dead network, and its `EventSource` cannot send a token.
 * The node writes one line of data for each event.
 */
export async function* readEventStream(
  path: string,
  silentMs: number,
  signal: AbortSignal
): AsyncGenerator<{ name: string; data: string }> {
  const connection = new AbortController()
  let silence = setTimeout(() => connection.abort(), silentMs)
  try {
    const request = { signal: AbortSignal.any([signal, connection.signal]) }
    const response = await authorizedFetch(path, request).catch(() => null)
    if (!response?.ok || response.body === null) return
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
    let rest = ''
    for (;;) {
      const chunk = await reader.read().catch(() => null)
      if (chunk === null || chunk.done) return
      clearTimeout(silence)
      silence = setTimeout(() => connection.abort(), silentMs)
      const messages = (rest + chunk.value).split('\n\n')
      rest = messages.pop() ?? ''
      for (const message of messages) {
        if (signal.aborted) return
        const [, name, data = ''] = /(?:^|\n)event: (\w+)\ndata: (.*)$/s.exec(message) ?? []
        if (name !== undefined) yield { name, data }
      }
    }
  } finally {
    clearTimeout(silence)
    connection.abort()
  }
}
