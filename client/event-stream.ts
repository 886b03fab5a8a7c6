import { AnnealClientError } from './client-error.ts'
import type { HttpCaller } from './http-caller.ts'

/**
 * Opens one stream and yields an empty event, then its server-sent events. It always ends with an error, because a
 * node's streams have no end. A stream that is silent for `silenceMsMax` fails with `unreachable`.
 */
export async function* readEventStream(
  caller: HttpCaller,
  path: string,
  silenceMsMax: number,
  given?: AbortSignal
) {
  const connection = new AbortController()
  const signal = AbortSignal.any([connection.signal, ...(given ? [given] : [])])
  const answer = await caller.call({ method: 'GET', path, signal, isStream: true })
  const { node, chunks, headers } = answer
  const watchSilence = () => setTimeout(() => connection.abort(), silenceMsMax)
  let timer = watchSilence()
  try {
    if (chunks === undefined || !headers.get('content-type')?.startsWith('text/event-stream')) {
      throw AnnealClientError.unexpected(node, answer.status, 'the response is not an event stream')
    }
    yield { node, fields: new Map<string, string>() }
    let fields = new Map<string, string>()
    // A node sends each field of an event on one line. An empty line ends the event.
    const decoder = new TextDecoder()
    let line = ''
    for await (const chunk of chunks) {
      clearTimeout(timer)
      const [first = '', ...others] = decoder.decode(chunk, { stream: true }).split('\n')
      line += first
      for (const next of others) {
        const colon = line.indexOf(': ')
        if (colon > 0) fields.set(line.slice(0, colon), line.slice(colon + 2))
        if (line === '') {
          yield { node, fields }
          fields = new Map()
        }
        line = next
      }
      timer = watchSilence()
    }
    throw new Error('the stream has ended')
  } catch (thrown) {
    throw thrown instanceof AnnealClientError ? thrown : AnnealClientError.unreachable(node, thrown)
  } finally {
    clearTimeout(timer)
    connection.abort()
  }
}
