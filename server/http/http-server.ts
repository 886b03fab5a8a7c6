import { Server } from 'node:net'
import { Readable } from 'node:stream'
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises'
import fastifySwagger, { type FastifyDynamicSwaggerOptions } from '@fastify/swagger'
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import { AnnealError } from '../../core/errors.ts'
import { registerEventRoutes } from '../../dashboard/event-routes.ts'
import { registerPageRoutes } from '../../dashboard/page-routes.ts'
import { formatAddress, parseAddress } from '../config/address.ts'
import type { Node } from '../node/node.ts'
import { connectionsWithin } from '../process/open-file-limit.ts'
import { tokenCharactersMax } from '../requests/context-token.ts'
import { Admission, jsonBytesMax } from './admission.ts'
import { parseJsonBodies } from './body-parsers.ts'
import { OpenConnections } from './connections/drain.ts'
import { answerBrokenRequest } from './connections/malformed-request.ts'
import { PipelinedRequests } from './connections/pipelining.ts'
import { stalledSocketMs } from './connections/socket-timeout.ts'
import { answerExpectation, discardRest } from './connections/unread-body.ts'
import { begunOf } from './fast-path/begun-requests.ts'
import { PlainRequests } from './fast-path/fast-path.ts'
import { WholeBodyRequest } from './fast-path/whole-body-request.ts'
import { sendProblem, toAnnealError } from './problem.ts'
import { AnsweredRequests } from './request-metrics.ts'
import { registerAdminRoutes } from './routes/admin.ts'
import { registerBatchRoute } from './routes/batch.ts'
import { registerBucketRoutes } from './routes/buckets.ts'
import { registerHealthRoutes } from './routes/health.ts'
import { registerReplicaRoutes } from './routes/hints-and-trees.ts'
import { registerKvRoutes } from './routes/keys.ts'
import { registerQuarantineRoutes } from './routes/quarantine.ts'
import { registerRepairRoutes } from './routes/repair.ts'
import { KnownRoutes } from './routes/unknown-route.ts'
import { noParameters } from './schemas/data.ts'
import { compileRequestValidator } from './schemas/validator.ts'

export interface HttpServer {
  /** The address that is really listened on. */
  readonly address: string
  /** Stops accepting, lets what is in progress finish for at most `drainMs`, then cuts off what is left. */
  close(drainMs: number): Promise<void>
}

const headersTimeoutMs = 10_000
/** Of what the process may have open. Peers have a fifth, and the database the rest. */
const clientsShare = 0.6
// How often requests that arrive too slowly are looked for. Each that is found is answered at once, before anything else:
// were thousands found together, all others would wait for seconds.
const slowCheckMs = 50
const keepAliveTimeoutMs = 75_000
const otherHeadersBytes = 16 * 1024
const drainPollMs = 20
/** Whoever uses a connection has asked once more by then. */
const lastRequestsMs = 200
/** Of the time for a stop. */
const acceptingFraction = 0.2

/**
 * Serves a node over HTTP.
 *
 * Errors: AnnealError where the address cannot be listened on, naming it.
 */
export async function startHttpServer(node: Node): Promise<HttpServer> {
  const { config } = node
  const { limits } = config
  const admission = new Admission(limits)
  const requestId = requestIds(node.id)
  const app = createApp(node, requestId)
  const routes = new KnownRoutes()
  routes.watch(app)
  refuseUnknownParameters(app)
  parseJsonBodies(app)
  await app.register(fastifySwagger, {
    openapi: describeApi(node),
    transformObject: markOptionalBody
  })
  const answered = new AnsweredRequests(app, node)
  observe(app, node, admission, answered, routes)
  const dataRoutes = { node, admission, answered, isListening: () => app.server.listening }
  await app.register((kv, _options, done) => {
    registerKvRoutes(kv, dataRoutes)
    done()
  })
  registerBatchRoute(app, node, admission)
  registerBucketRoutes(app, node)
  registerAdminRoutes(app, node)
  registerQuarantineRoutes(app, node)
  registerRepairRoutes(app, node)
  registerReplicaRoutes(app, node)
  registerHealthRoutes(app, node)
  registerEventRoutes(app, node, answered.latencies, (request) => admission.releaseBody(request))
  registerPageRoutes(app)
  app.server.removeListener('request', app.routing)
  app.server.on('request', new PlainRequests(dataRoutes, requestId, app.routing).take)
  // Node.js would answer by itself, without a body.
  app.server.on('checkExpectation', app.routing)
  app.server.on('checkContinue', (request, response) => {
    answerExpectation(request, response, limits.maxValueBytes)
    app.routing(request, response)
  })
  app.server.maxConnections = connectionsWithin(clientsShare, limits.maxConnections)
  const connections = new OpenConnections(app.server)
  const address = await listen(app, config.node.http)
  return { address, close: (drainMs) => close(app, admission, connections, drainMs) }
}

function createApp(node: Node, requestId: RequestId): FastifyInstance {
  const { config } = node
  const { limits, http } = config
  const encodedKeyBytes = limits.maxKeyBytes * 3
  const app = Fastify({
    logger: false,
    // Of those that are JSON; a value has its own.
    bodyLimit: jsonBytesMax(limits),
    requestTimeout: http.requestTimeoutMs,
    connectionTimeout: stalledSocketMs + http.defaultTimeoutMs,
    keepAliveTimeout: keepAliveTimeoutMs,
    forceCloseConnections: 'idle',
    return503OnClosing: false,
    routerOptions: { maxParamLength: encodedKeyBytes * 4 },
    genReqId: requestId,
    clientErrorHandler: answerBrokenRequest,
    http: {
      IncomingMessage: WholeBodyRequest,
      // Node.js would answer without a body; `checkHead` says what is wrong.
      requireHostHeader: false,
      headersTimeout: Math.min(headersTimeoutMs, http.requestTimeoutMs),
      connectionsCheckingInterval: Math.min(slowCheckMs, http.requestTimeoutMs),
      maxHeaderSize: 2 * encodedKeyBytes + tokenCharactersMax + otherHeadersBytes
    },
    frameworkErrors: (error, request, reply) => {
      answerHeaders(node, app, request, reply)
      void sendProblem(reply, toAnnealError(error, limits), node.metrics)
    }
  })
  app.setValidatorCompiler(compileRequestValidator)
  // The schemas of answers are for the API's description; answers go out as they are.
  app.setSerializerCompiler(() => (answer) => JSON.stringify(answer))
  app.setErrorHandler((thrown, request, reply) => {
    const error = toAnnealError(thrown, limits)
    node.log.debug({ requestId: request.id, code: error.code }, 'a request was refused')
    if (error.code === 'internal') {
      node.log.error(
        { requestId: request.id, method: request.method, url: request.url, error: thrown },
        'a request failed'
      )
    }
    const rest = discardRest(request, reply, !app.server.listening)
    const answer = () => sendProblem(reply, error, node.metrics)
    return rest === null ? answer() : rest.then(answer)
  })
  return app
}

/** A typing error in what an operator asks must not pass for the call without it. */
function refuseUnknownParameters(app: FastifyInstance): void {
  app.addHook('onRoute', (route) => {
    if (!/^\/(admin|buckets)\b/.test(route.url)) return
    route.schema ??= {}
    route.schema.querystring ??= noParameters
  })
}

function describeApi(node: Node) {
  return {
    openapi: '3.1.0',
    info: {
      title: 'Anneal',
      version: node.release,
      description:
        'A replicated key-value store. Every node answers for the whole cluster; every answer has a Request-Id and the X-Coordinator, and every error is a problem (RFC 9457).'
    },
    tags: [
      { name: 'data', description: 'Keys and their values' },
      { name: 'buckets', description: 'What holds for all keys of a bucket' },
      { name: 'admin', description: 'What an operator asks of a node' },
      { name: 'health', description: 'For orchestrators and monitoring' }
    ]
  }
}

/** The library describes every body as required; a repair without one takes the defaults, and a value may be empty. */
const markOptionalBody: NonNullable<FastifyDynamicSwaggerOptions['transformObject']> = (
  description
) => {
  if (!('openapiObject' in description)) return description.swaggerObject
  const { openapiObject } = description
  const { '/admin/repair': repair, '/kv/{bucket}/{key}': key } = openapiObject.paths ?? {}
  for (const body of [repair?.post?.requestBody, key?.put?.requestBody]) {
    if (body !== undefined && 'required' in body) body.required = false
  }
  return openapiObject
}

/** What every request has: readiness, a place in the queue, an id, and a count. */
function observe(
  app: FastifyInstance,
  node: Node,
  admission: Admission,
  answered: AnsweredRequests,
  routes: KnownRoutes
): void {
  const { metrics } = node
  metrics.gauge(
    'anneal_http_requests_in_flight',
    'Data requests in progress',
    () => admission.requestsInFlight
  )
  metrics.gauge(
    'anneal_http_bytes_in_flight',
    'Bytes of bodies and large answers held',
    () => admission.bytesInFlight
  )

  const pipelined = new PipelinedRequests()
  app.addHook('onRequest', (request, reply, done) => {
    answered.begun(request, begunOf(request.raw)?.arrivedMs)
    const begin = (): void => {
      try {
        checkHead(request)
        // Before the body is looked at, which nobody will take.
        if (request.is404) return done(explainRefusal(routes, request, reply))
        admission.admitBody(request)
        done()
      } catch (thrown) {
        done(AnnealError.from(thrown))
      }
    }
    if (reply.raw.socket === null) pipelined.wait(request.raw, reply.raw, begin)
    else begin()
  })
  app.addHook('preParsing', (request, _reply, payload, done) => {
    const body = begunOf(request.raw)?.body
    done(null, body === undefined ? admission.countChunks(request, payload) : Readable.from(body))
  })
  // Not once the answer has gone out: where the client has left, it never does.
  app.addHook('onSend', (request, reply, payload, done) => {
    answerHeaders(node, app, request, reply)
    admission.releaseBody(request)
    answered.answered(request, reply.statusCode)
    done(null, payload)
  })
}

/** Errors: `bad_request` for what HTTP does not allow, or this server does not do; `forbidden` for pages of other sites. */
function checkHead({ raw }: FastifyRequest): void {
  const { host, expect, 'sec-fetch-site': site = 'none' } = raw.headers
  if (host === undefined && raw.httpVersion === '1.1') {
    throw new AnnealError('bad_request', 'the request has no Host header, which HTTP/1.1 asks for')
  }
  if (expect !== undefined && expect.toLowerCase() !== '100-continue') {
    throw new AnnealError('expectation_failed', 'Expect is 100-continue or nothing on this server')
  }
  const encoding = raw.headers['transfer-encoding']
  if (encoding !== undefined && encoding.toLowerCase() !== 'chunked') {
    throw new AnnealError('bad_request', 'Transfer-Encoding is chunked or nothing on this server')
  }
  if (!hasEncodedQuery(raw.url ?? '')) {
    throw new AnnealError('bad_parameter', 'the query is not percent-encoded UTF-8')
  }
  // Browsers say where a request comes from, and send simple ones wherever a page wants them.
  const isForeign = site !== 'none' && site !== 'same-origin'
  if (isForeign && raw.method !== 'GET' && raw.method !== 'HEAD') {
    throw new AnnealError('forbidden', 'a page of another site may not change anything here')
  }
}

/** Looked at for every request, of which few have a query, and fewer one with anything to decode. */
function hasEncodedQuery(url: string): boolean {
  const queryAt = url.indexOf('?')
  if (queryAt < 0 || !url.includes('%', queryAt)) return true
  try {
    decodeURIComponent(url.slice(queryAt))
    return true
  } catch {
    return false
  }
}

function explainRefusal(
  routes: KnownRoutes,
  { method, url }: FastifyRequest,
  reply: FastifyReply
): AnnealError {
  const { error, allow } = routes.explain(method, url)
  if (allow !== '') reply.header('Allow', allow)
  return error
}

function answerHeaders(
  node: Node,
  { server }: FastifyInstance,
  request: FastifyRequest,
  reply: { header(name: string, value: string): unknown; hasHeader(name: string): boolean }
): void {
  reply.header('Request-Id', request.id)
  // A write names the node that it was passed on to.
  if (!reply.hasHeader('X-Coordinator')) reply.header('X-Coordinator', node.id)
  if (!server.listening) reply.header('Connection', 'close')
}

const requestIdPattern = /^[\x21-\x7e]{1,64}$/

type RequestId = (request: { readonly headers: Readonly<Record<string, unknown>> }) => string

/** The client's own id where it sends one that is fit to be logged, otherwise one of ours. */
function requestIds(nodeId: string): RequestId {
  const prefix = `${nodeId}-${Date.now().toString(36)}-`
  let count = 0
  return ({ headers }) => {
    const own = headers['request-id'] ?? headers['x-request-id']
    if (typeof own === 'string' && requestIdPattern.test(own)) return own
    return prefix + (count++).toString(36)
  }
}

async function listen(app: FastifyInstance, address: string): Promise<string> {
  const { host, port } = parseAddress(address)
  try {
    await app.listen({ host, port, backlog: 4096 })
  } catch (thrown) {
    const code = thrown instanceof Error && 'code' in thrown ? thrown.code : ''
    const why =
      code === 'EADDRINUSE'
        ? 'the address is in use by another process'
        : AnnealError.from(thrown).message
    throw new AnnealError('internal', `cannot listen for HTTP on ${address}: ${why}`, {}, thrown)
  }
  const bound = app.server.address()
  const boundPort = typeof bound === 'object' && bound !== null ? bound.port : port
  return formatAddress({ host, port: boundPort })
}

async function close(
  app: FastifyInstance,
  admission: Admission,
  connections: OpenConnections,
  drainMs: number
): Promise<void> {
  const deadlineMs = performance.now() + drainMs
  const timer = setTimeout(() => app.server.closeAllConnections(), drainMs)
  try {
    // Those who have connected by now would be reset. However many still come, those who are served need their time too.
    await connections.acceptWaiting(performance.now() + drainMs * acceptingFraction)
    // Whoever connects is refused from now on and can ask elsewhere. The connections that are in use are closed with an
    // answer: to hang up while a request is on its way leaves a client not knowing what became of it.
    Server.prototype.close.call(app.server)
    const lastRequestMs = Math.min(performance.now() + lastRequestsMs, deadlineMs)
    while (connections.size > 0 && performance.now() < lastRequestMs) await sleep(drainPollMs)
    // Where this process had too much to do, what has been asked in that time is still unread.
    await nextTick()
    // Node.js takes a connection for idle when its answer is complete, though the client has yet to take most of it.
    while (admission.bytesInFlight > 0 && performance.now() < deadlineMs) await sleep(drainPollMs)
    const closed = app.close()
    connections.closeUnasked()
    await closed
  } finally {
    clearTimeout(timer)
  }
}
