import type { IncomingMessage, ServerResponse } from 'node:http'
import type { KeyView, WriteReceipt } from '../../requests/data-service.ts'
import { uncountedBodyBytes } from '../admission.ts'
import { smallAnswerOf } from '../kv/key-response.ts'
import { metaOf } from '../kv/meta-headers.ts'
import { contextOf } from '../kv/request-options.ts'
import { receiptAnswer, typeOf } from '../put-message.ts'
import { checkStillWanted } from '../readiness.ts'
import type { AskedRequest } from '../request-metrics.ts'
import { type DataRoutes, writeSmall } from '../response.ts'
import { arrived } from '../tick-batching.ts'
import { type BegunRequest, noteBegun } from './begun-requests.ts'
import { WholeBodyRequest } from './whole-body-request.ts'

type Listener = (request: IncomingMessage, response: ServerResponse) => void

/** A request about one key, and whom it is to be answered to. */
interface Plain {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly asked: AskedRequest
  readonly bucket: string
  readonly key: string
}

/** Both names in characters that stand for themselves. */
const plainPath = /^\/kv\/([!"$&-.0->@-~]+)\/([!"$&-.0->@-~]+)$/
const pathCharactersMax = 1024
/** Whoever sends one of these wants more than a plain read or write, or has to be told that it cannot be had. */
const tellingHeaders = [
  ...['if-match', 'if-none-match', 'if-unmodified-since', 'content-range', 'content-encoding'],
  ...['transfer-encoding', 'expect', 'sec-fetch-site']
]

/**
 * Reads and writes of one key that ask for nothing out of the ordinary, as nearly all do, pass by the framework, whose hooks and
 * objects cost up to a fifth of all that three nodes do for a write. What is done is what the routes do. Where another answer
 * comes of it than the usual one they give it, and find in `begunOf` what is done already.
 */
export class PlainRequests {
  readonly #routes: DataRoutes
  readonly #requestId: (request: IncomingMessage) => string
  readonly #framework: Listener

  constructor(
    routes: DataRoutes,
    requestId: (request: IncomingMessage) => string,
    framework: Listener
  ) {
    this.#routes = routes
    this.#requestId = requestId
    this.#framework = framework
  }

  /** Every request of the server. */
  readonly take: Listener = (request, response) => {
    const names = this.#isPlain(request, response) ? plainPath.exec(request.url ?? '') : null
    if (names === null) return this.#framework(request, response)
    const [url, bucket = '', key = ''] = names
    const { method = '' } = request
    const asked = { id: this.#requestId(request), method, url, arrivedMs: performance.now() }
    const plain = { request, response, asked, bucket, key }
    if (method === 'GET') void this.#read(plain)
    else if (request instanceof WholeBodyRequest) {
      request.takeBody((body) => void this.#write(plain, body))
    } else this.#framework(request, response)
  }

  #isPlain(request: IncomingMessage, { socket }: ServerResponse): boolean {
    const { method, url = '', httpVersion, headers } = request
    const bodyBytesMax = method === 'PUT' ? uncountedBodyBytes : method === 'GET' ? 0 : -1
    if (Number(headers['content-length'] ?? 0) > bodyBytesMax) return false
    if (headers.host === undefined || httpVersion !== '1.1') return false
    // Without a socket, a request that came before on the same connection is yet to be answered.
    if (socket === null || url.length > pathCharactersMax) return false
    for (const name of tellingHeaders) if (headers[name] !== undefined) return false
    const { node, admission } = this.#routes
    return node.servesData && !admission.isFull
  }

  async #read(plain: Plain): Promise<void> {
    const { node, admission } = this.#routes
    const { request, response, asked, bucket, key } = plain
    let view: Promise<KeyView> | undefined
    admission.enter()
    try {
      await arrived.end()
      view = node.data.get(bucket, key, { context: contextOf(request.headers) })
      const answer = smallAnswerOf(await view, node.id, 0, node)
      if (answer !== null) return writeSmall(response, asked, answer, this.#routes)
    } catch {
      // The route meets the same, and says so.
    } finally {
      admission.leave()
    }
    this.#leaveToRoute(plain, { view })
  }

  async #write(plain: Plain, value: Buffer): Promise<void> {
    const { node, admission } = this.#routes
    const { request, response, asked, bucket, key } = plain
    if (admission.isFull) return this.#leaveToRoute(plain, { body: value })
    let receipt: Promise<WriteReceipt> | undefined
    admission.enter()
    try {
      await arrived.end()
      const contentType = typeOf(request.headers['content-type'])
      const meta = metaOf(request.headers)
      const context = contextOf(request.headers)
      const stillWanted = () => checkStillWanted(node, request)
      receipt = node.data.put(bucket, key, { value, contentType, meta, context, stillWanted })
      return writeSmall(response, asked, receiptAnswer(await receipt), this.#routes)
    } catch {
      // As above. Where the write was begun, the route does not begin it again.
    } finally {
      admission.leave()
    }
    this.#leaveToRoute(plain, { body: value, receipt })
  }

  #leaveToRoute(
    { request, response, asked: { arrivedMs } }: Plain,
    done: Omit<BegunRequest, 'arrivedMs'>
  ): void {
    noteBegun(request, { arrivedMs, ...done })
    this.#framework(request, response)
  }
}
