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
  given: AbortSignal | undefined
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
    const parser = new EventParser()
    for await (const chunk of chunks) {
      clearTimeout(timer)
      for (const fields of parser.read(chunk)) yield { node, fields }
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

/** Splits a stream into events, each a map of its fields. A node sends each field on one line. */
class EventParser {
  readonly #decoder = new TextDecoder()
  #line = ''
  #fields = new Map<string, string>();

  *read(chunk: Uint8Array): Generator<ReadonlyMap<string, string>> {
    const [first = '', ...others] = this.#decoder.decode(chunk, { stream: true }).split('\n')
    this.#line += first
    for (const next of others) {
      const colon = this.#line.indexOf(': ')
      if (colon > 0) this.#fields.set(this.#line.slice(0, colon), this.#line.slice(colon + 2))
      if (this.#line === '') {
        yield this.#fields
        this.#fields = new Map()
      }
      this.#line = next
    }
  }
}
