import type { FastifyReply } from 'fastify'
import type { Static } from 'typebox'
import { totalLength } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { keyText } from '../../../core/key-text.ts'
import { answerHeadBytesMax, mebi } from '../../../core/limits.ts'
import { type KeyRange, keysAfter, keysWithPrefix } from '../../../storage/rows/key-index.ts'
import type { RequestOptions } from '../../data/data-request.ts'
import { joinBatch } from '../../gateway/tick-batching.ts'
import { decodeListingCursor, encodeListingCursor } from '../../quorum/list/cursor.ts'
import type { KeyPage } from '../../quorum/list/listings.ts'
import { isInRange } from '../../quorum/list/local-scan.ts'
import { prefersOverJson } from '../content-negotiation.ts'
import type { HttpCall } from '../http-call.ts'
import type { App } from '../http-context.ts'
import { readResult } from '../kv/read-result.ts'
import { optionsOf } from '../kv/request-options.ts'
import { jsonWithList } from '../kv/value-formats.ts'
import { bucketParams } from '../schemas/data.ts'
import { listKeysSchema, listLimitDefault } from '../schemas/list-keys.ts'

type ListQuery = Static<typeof listKeysSchema.querystring>

interface ShownPage {
  readonly keys: readonly string[]
  /** One JSON object for each key, in parts. Null without `values=true`. */
  readonly items: readonly Buffer[][] | null
  readonly last: Buffer | null
}

/**
 * The longest cursor that is also sent as a header. A cursor contains a key, and a longer one is sent only in the body.
 */
const cursorHeaderMax = answerHeadBytesMax - 1024
const ndjson = 'application/x-ndjson'
/** A page ends before the key whose values would take it beyond this size. Its first key may be larger. */
const pageValueBytesMax = 8 * mebi
const readsAtOnce = 32
const newline = Buffer.from('\n')

/** `GET /kv/{bucket}`: one page of the keys of a bucket. */
export function registerListRoutes(app: App): void {
  const schema = { ...listKeysSchema, params: bucketParams }
  app.get('/kv/:bucket', { schema }, ({ params, query }, reply) =>
    listKeys(params.bucket, query, reply)
  )
  // In OpenAPI, the path of `POST /kv/batch` shadows the route above.
  const summary = 'List the keys of the bucket named "batch"'
  app.get('/kv/batch', { schema: { ...listKeysSchema, summary } }, ({ query }, reply) =>
    listKeys('batch', query, reply)
  )
}

async function listKeys(bucket: string, query: ListQuery, reply: FastifyReply) {
  const { raw, call } = reply.request
  const { node } = call.http
  const options = { ...optionsOf(call, query), asState: query.state }
  const prefix = Buffer.from(query.prefix ?? '')
  const { listing, after, shown } = await node.data.listInCurrentGeneration(bucket, async () => {
    const listing = {
      bucket: node.data.checkBucket(bucket),
      prefix,
      reverse: query.reverse === true
    }
    const after = query.cursor ? decodeListingCursor(node.keys, query.cursor, listing) : null
    const whole = rangeOf(keysWithPrefix(listing.bucket, prefix), query)
    const page = await node.requests.listings.page({
      range: after === null || isBefore(whole, after.last) ? whole : keysAfter(whole, after.last),
      limit: query.limit ?? listLimitDefault,
      withDead: false,
      trace: options.trace,
      r: node.data.quorum.readQuorum(bucket, options),
      sloppy: options.sloppy ?? node.config.replication.sloppy,
      timeoutMs: options.timeoutMs ?? node.config.http.defaultTimeoutMs
    })
    const shown = query.values
      ? await readValues(call, bucket, page, options)
      : { keys: page.entries.map(({ key }) => keyText(key)), items: null, last: page.last }
    return { listing, after, shown }
  })
  // This check comes last, because the node may learn of the generation only from the replicas.
  if (after?.isCurrent === false) {
    const message = `bucket ${JSON.stringify(bucket)} was dropped or given another type during the listing: start again without a cursor`
    throw new AnnealError('cursor_expired', message)
  }
  if (shown.items === null) call.holdResponse(totalLength(shown.keys))
  const cursor = shown.last === null ? null : encodeListingCursor(node.keys, shown.last, listing)
  if (cursor !== null && cursor.length <= cursorHeaderMax) reply.header('X-Cursor', cursor)
  const { keys, items } = shown
  if (!prefersOverJson(raw.headers.accept, ndjson)) {
    reply.type('application/json; charset=utf-8')
    return items === null
      ? { keys, cursor }
      : Buffer.concat(jsonWithList({ keys, cursor }, 'items', items))
  }
  reply.type(ndjson)
  const end = cursor === null ? '' : `${JSON.stringify({ cursor })}\n`
  if (items === null) return keys.map((key) => `${JSON.stringify({ key })}\n`).join('') + end
  return Buffer.concat([...items.flatMap((item) => [...item, newline]), Buffer.from(end)])
}

/** Narrows the keys of a prefix to `start` and `end`. An empty `end` counts as absent. */
function rangeOf(keys: KeyRange, query: ListQuery): KeyRange {
  const [start, end] = [Buffer.from(query.start ?? ''), Buffer.from(query.end ?? '')]
  const endsEarlier = end.length > 0 && (keys.end === null || end.compare(keys.end) < 0)
  return {
    bucket: keys.bucket,
    start: start.compare(keys.start) > 0 ? start : keys.start,
    end: endsEarlier ? end : keys.end,
    reverse: query.reverse === true
  }
}

/** Whether the key of a cursor comes before a range. It is outside the range if the client has changed a bound. */
function isBefore(range: KeyRange, last: Buffer): boolean {
  return !isInRange(range, last) && last.compare(range.start) < 0 !== range.reverse
}
/**
 * Reads the keys of a page, and leaves out those that were deleted meanwhile. The page ends early if its values are
 * large, if memory is short, or if a read fails. Errors: those of its first key.
 */
async function readValues(
  call: HttpCall,
  bucket: string,
  page: KeyPage,
  options: RequestOptions
): Promise<ShownPage> {
  const { node, gateway } = call.http
  let valueBytes = 0
  const entries = page.entries.filter(({ bytes }, i) => {
    valueBytes += bytes
    return i === 0 || valueBytes <= pageValueBytesMax
  })
  const read = async (key: string) => {
    // If the reads shared the memory of the request, all of them could overdraw the limit at once.
    const memory = gateway.memory.hold(call.ticket.party)
    const view = await node.data.get(bucket, key, { ...options, memory, context: undefined })
    if (view.state !== 'found') return null
    const item = readResult(view, { key })
    call.growResponse(key.length + totalLength(item))
    return { key, item }
  }
  const endMs =
    node.clock.monotonic() + (options.timeoutMs ?? node.config.http.defaultTimeoutMs) / 2
  const [keys, items]: [string[], Buffer[][]] = [[], []]
  let done = 0
  const upToDone = () => ({ keys, items, last: entries[done - 1]?.key ?? null })
  while (done < entries.length) {
    if (done > 0) {
      // Reads from the row cache complete without a poll for other requests.
      await joinBatch(call.ticket.party, 1)
      if (node.clock.monotonic() > endMs) return upToDone()
    }
    const some = entries.slice(done, done + readsAtOnce).map(({ key }) => read(keyText(key)))
    for (const result of await Promise.allSettled(some)) {
      if (result.status === 'rejected') {
        if (done === 0) throw AnnealError.from(result.reason)
        return upToDone()
      }
      done++
      if (result.value === null) continue
      keys.push(result.value.key)
      items.push(result.value.item)
    }
  }
  return done < page.entries.length ? upToDone() : { keys, items, last: page.last }
}
