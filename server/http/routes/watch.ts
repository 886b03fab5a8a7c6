import { setTimeout } from 'node:timers/promises'
import type { FastifyReply } from 'fastify'
import { bytesOfParts, totalLength } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { Log } from '../../../core/ports.ts'
import { operation, optionalFields, text, yesOrNo } from '../../../core/schema-parts.ts'
import type { WatchesApi } from '../../api/data-api.ts'
import type { StatisticsApi } from '../../api/gateway-api.ts'
import type { HealthApi } from '../../api/health-api.ts'
import type { KeyView } from '../../data/data-request.ts'
import { overloaded } from '../../gateway/admission-ticket.ts'
import { SlicedWriter } from '../../gateway/sliced-writer.ts'
import { costOfBytes } from '../../gateway/token-rates.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { StreamClient, WatchEvent } from '../../watch/stream-request.ts'
import type { HttpCall } from '../http-call.ts'
import type { App } from '../http-context.ts'
import { readResult } from '../kv/read-result.ts'
import { problemOf } from '../problem.ts'
import { bucketParams } from '../schemas/data.ts'

const events = {
  description:
    'Server-sent events: `put` for each present key, `synced`, then `put` and `delete` as keys change or expire. The id of an event is its cursor. A last event `error` carries a problem.',
  content: { 'text/event-stream': { schema: text('The data of a put or delete has key and etag') } }
}

const schema = {
  ...operation(
    'data',
    'Stream the changes of the keys with a prefix',
    { 200: events },
    'bad_key',
    'bad_parameter',
    'cursor_expired',
    'not_ready',
    'quorum_unavailable'
  ),
  params: bucketParams,
  querystring: optionalFields({
    prefix: text('Only keys with this prefix'),
    values: yesOrNo('true: a put has the fields of the result of a batch get'),
    initial: yesOrNo('false: leave out the present keys'),
    since: text('Continue after the event with this id, which may come from any node')
  }),
  headers: optionalFields({ 'Last-Event-ID': text('As `since`, which it overrides') })
}

/** The parts of the node that the route uses. */
interface WatchRouteParts {
  readonly watches: WatchesApi
  readonly health: Pick<HealthApi, 'isStopping'>
  readonly statistics: Pick<StatisticsApi, 'countProblem'>
  readonly log: Log
}

/** The data of a `delete` event, and of a `put` event without its value. */
interface ChangeJson {
  readonly key: string
  /** Null for a delete. */
  readonly etag: string | null
}

/** A client that takes no data for this long is disconnected. */
const stalledMsMax = 10_000
/** How often a stream that waits for its client checks whether the client has stalled. */
const readerCheckMs = 200
/** A stream does not wait for its client until this many bytes are pending. */
const pendingBytesMax = 64 * 1024
/** The JSON of each view. Several streams may send the result of the same read, which is then encoded only once. */
const encodedViews = new WeakMap<KeyView, Buffer[]>()

/** `GET /watch/{bucket}`: the changes under a prefix, as server-sent events. */
export function registerWatchRoute(
  app: App,
  { watches, health, statistics, log }: WatchRouteParts
): void {
  app.get('/watch/:bucket', { schema, exposeHeadRoute: false }, async (request, reply) => {
    const { params, query, call } = request
    const client = new EventStream(reply, query.values === true ? 'values' : 'etags', health)
    // A browser repeats the first URL when it reconnects, so the header is newer than the query.
    const header = request.headers['last-event-id']?.toString()
    const cursor = isCursor(header) ? header : query.since
    const withoutCursor = query.initial === false ? 'now' : 'present'
    const from = isCursor(cursor) ? { cursor } : withoutCursor
    await watches
      .stream({ bucket: params.bucket, prefix: query.prefix ?? '', from, client })
      .catch((thrown: unknown) => {
        if (!call.response.headersSent) throw thrown
        const error = AnnealError.from(thrown)
        if (error.code === 'internal') log.error({ ...call.describe(), error }, 'a watch failed')
        if (!call.isConnected) return
        statistics.countProblem(error.code)
        client.end(error)
      })
  })
}

/** Whether the client has given a cursor. An empty header or parameter counts as absent. */
function isCursor(given: string | undefined): given is string {
  return given !== undefined && given !== ''
}

/** What the event of a put carries beside the key. */
type EventContent = 'values' | 'etags'

/** Writes the events of one stream, and counts the bytes that its client has not taken yet. */
class EventStream implements StreamClient {
  readonly memory: Hold
  readonly #reply: FastifyReply
  readonly #call: HttpCall
  readonly #content: EventContent
  readonly #health: WatchRouteParts['health']
  /** The memory of the events that the client has not read yet. */
  readonly #unread: Hold
  readonly #writer: SlicedWriter
  #stalledMs = 0

  constructor(reply: FastifyReply, content: EventContent, health: WatchRouteParts['health']) {
    const { call } = reply.request
    this.#reply = reply
    this.#call = call
    this.#content = content
    this.#health = health
    this.memory = call.ticket.memory
    this.#unread = this.memory.part()
    this.#writer = new SlicedWriter(call.response, (bytes) => {
      this.#stalledMs = 0
      this.#unread.noteProgress(bytes)
    })
    call.onGone(() => this.#unread.release())
  }

  checkAccess(): void {
    this.#call.checkAccess()
  }

  onGone(listener: () => void): void {
    this.#call.onGone(listener)
  }

  /** Sends the head of the response. From then on, an error becomes the last event. */
  begin(): void {
    const call = this.#call
    this.#reply.hijack()
    call.writeHead(200, {
      'content-type': 'text/event-stream',
      'cache-control': 'no-store',
      'x-accel-buffering': 'no',
      connection: 'close'
    })
    call.response.flushHeaders()
  }

  send(event: WatchEvent): void {
    if (event.type === 'progress') {
      // An id without data moves the cursor of an `EventSource`, and fires no event.
      return this.#writer.write([Buffer.from(`: progress\nid: ${event.cursor}\n\n`)])
    }
    const head = Buffer.from(`id: ${event.cursor}\nevent: ${event.type}\ndata: `)
    const data = this.#dataOf(event)
    if ('key' in event) this.#call.ticket.addCost(1 + costOfBytes(totalLength(data)))
    this.#writer.write([head, ...data, Buffer.from('\n\n')])
  }

  /**
   * Waits until the access token has paid for the events so far. It also waits for the client if many bytes are pending, and
   * disconnects it if it stalls. Errors: `overloaded`, and those of `checkAccess`.
   */
  async drained(): Promise<void> {
    const { response, request, ticket } = this.#call
    const { socket } = request
    while (ticket.isInDebt && !socket.destroyed && !this.#health.isStopping()) {
      await setTimeout(readerCheckMs)
      this.checkAccess()
    }
    const { pendingBytes } = this.#writer
    // After a disconnect, no event would end the wait.
    if (pendingBytes < pendingBytesMax || socket.destroyed) return
    const unread = this.#unread
    if (!unread.tryKeep(pendingBytes)) {
      socket.destroy()
      throw overloaded('the client has not read its events')
    }
    unread.waitForClient(() => socket.destroy())
    this.#stalledMs = 0
    const timer = setInterval(() => {
      this.#stalledMs += readerCheckMs
      if (this.#stalledMs >= stalledMsMax || this.#health.isStopping()) socket.destroy()
    }, readerCheckMs)
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#writer.whenFlushed(resolve)
    response.once('close', resolve)
    await promise
    response.off('close', resolve)
    clearInterval(timer)
    unread.release()
  }

  /** Ends the response with an `error` event. It has no id, so the client keeps its cursor. */
  end(error: AnnealError): void {
    const event = Buffer.from(`event: error\ndata: ${JSON.stringify(problemOf(error))}\n\n`)
    this.#writer.write([event], () => this.#call.response.end())
  }

  #dataOf(event: WatchEvent): Buffer[] {
    if (event.type === 'put' && this.#content === 'values')
      return encodedViews.getOrInsertComputed(event.view, () =>
        bytesOfParts(readResult(event.view, event.key))
      )
    if (!('key' in event)) return [Buffer.from('{}')]
    const change: ChangeJson = {
      key: event.key,
      etag: event.type === 'put' ? event.view.etag : null
    }
    return [Buffer.from(JSON.stringify(change))]
  }
}
