import type { FastifyReply } from 'fastify'
import type { Static } from 'typebox'
import { bytesOfParts, type Parts, totalLength } from '../../../core/bytes.ts'
import { AnnealError, badParameter } from '../../../core/errors.ts'
import { keyText } from '../../../core/key-text.ts'
import { answerHeadBytesMax, pageValueBytesMax } from '../../../core/limits.ts'
import type { NodeApi } from '../../api/node-api.ts'
import type { KeyView, RequestOptions, Started } from '../../data/data-request.ts'
import type { KeyListRequest, ListedEntry, ListedPage } from '../../data/list-keys.ts'
import { costOfKeys } from '../../gateway/token-rates.ts'
import { prefersOverJson } from '../content-negotiation.ts'
import type { HttpCall } from '../http-call.ts'
import type { App } from '../http-context.ts'
import { keyDetails } from '../kv/key-details.ts'
import { readResult } from '../kv/read-result.ts'
import { optionsOf } from '../kv/request-options.ts'
import { jsonWithList } from '../kv/value-formats.ts'
import { sendResponse } from '../response.ts'
import { bucketParams } from '../schemas/data.ts'
import { listKeysSchema, listLimitDefault } from '../schemas/list-keys.ts'

type ListQuery = Static<typeof listKeysSchema.querystring>

interface ShownPage {
  readonly keys: readonly string[]
  /** One JSON object for each key, in parts. Null without `values` or `details`. */
  readonly items: readonly Parts[] | null
  readonly last: Buffer | null
}

/** One key of a page, null if it was deleted meanwhile, or the error of its read. */
type Shown = { readonly key: string; readonly item: Parts } | null | AnnealError

/**
 * The longest cursor that is also sent as a header. A cursor contains a key, and a longer one is sent only in the body.
 */
const cursorHeaderMax = answerHeadBytesMax - 1024
const ndjson = 'application/x-ndjson'
/** A page does this much in one tick. A key that needs no read costs a quarter of one. */
const readsAtOnce = 32
const viewCost = 1 / 4

type ListingApi = Pick<NodeApi, 'keys' | 'listKeys'>

/** `GET /kv/{bucket}`: one page of the keys of a bucket. */
export function registerListRoutes(app: App, api: ListingApi): void {
  const schema = { ...listKeysSchema, params: bucketParams }
  app.get('/kv/:bucket', { schema }, ({ params, query }, reply) =>
    sendPage(api, params.bucket, query, reply)
  )
  // In OpenAPI, the path of `POST /kv/batch` shadows the route above.
  const summary = 'List the keys of the bucket named "batch"'
  app.get('/kv/batch', { schema: { ...listKeysSchema, summary } }, ({ query }, reply) =>
    sendPage(api, 'batch', query, reply)
  )
}

async function sendPage(
  api: ListingApi,
  bucket: string,
  query: ListQuery,
  reply: FastifyReply
): Promise<object | string | undefined> {
  const { raw, call } = reply.request
  const options = { ...optionsOf(call, query), asState: query.state }
  const content = contentOf(query)
  const valueMemory = call.ticket.memory.part()
  // An empty parameter counts as absent.
  const request = {
    bucket,
    prefix: Buffer.from(query.prefix ?? ''),
    start: query.start ? Buffer.from(query.start) : null,
    end: query.end ? Buffer.from(query.end) : null,
    reverse: query.reverse === true,
    limit: query.limit ?? listLimitDefault,
    cursor: query.cursor || null,
    content,
    valueMemory,
    // A page that runs out of time still returns its keys, so it must leave time to show them.
    options: content === 'nothing' ? options : { ...options, deadline: options.deadline.halved() }
  }
  const { shown, cursor } = await api
    .listKeys<ShownPage>(request, (page) => {
      call.ticket.addCost(costOfKeys(page.examined))
      if (content === 'nothing') return withoutValues(page)
      return showItems(api, call, bucket, page, options, content)
    })
    .finally(() => valueMemory.release())
  // Each value counts as a read.
  if (content === 'values') call.ticket.addCost(shown.keys.length)
  if (shown.items === null) call.holdResponse(totalLength(shown.keys))
  if (cursor !== null && cursor.length <= cursorHeaderMax) reply.header('X-Cursor', cursor)
  const { keys, items } = shown
  const isJson = !prefersOverJson(raw.headers.accept, ndjson)
  reply.type(isJson ? 'application/json; charset=utf-8' : ndjson)
  const minority = call.isMinority || undefined
  const end = cursor === null ? '' : `${JSON.stringify({ cursor })}\n`
  if (items === null)
    return isJson
      ? { keys, cursor, minority }
      : keys.map((key) => `${JSON.stringify({ key })}\n`).join('') + end
  const body = isJson
    ? jsonWithList({ keys, cursor, minority }, content === 'values' ? 'items' : 'details', items)
    : bytesOfParts([...items.flatMap((item) => [...item, '\n']), end])
  sendResponse(reply, { status: 200, headers: {}, body })
  return undefined
}

/** Errors: `bad_parameter`. */
function contentOf({ values, details }: ListQuery): KeyListRequest['content'] {
  if (values && details)
    throw badParameter(
      'details',
      'a listing takes either values or details: use details for the sizes and types, and values for the bytes'
    )
  if (values) return 'values'
  return details ? 'details' : 'nothing'
}

function withoutValues({ entries, last }: ListedPage): ShownPage {
  return { keys: entries.map(({ key }) => keyText(key)), items: null, last }
}

/**
 * Shows the values or the details of a page. It reads the values that the page has not brought, and leaves out the keys that were deleted meanwhile.
 * The page ends early if its values are
 * large, if memory is short, or if a read fails. Errors: those of its first key.
 */
async function showItems(
  api: ListingApi,
  call: HttpCall,
  bucket: string,
  page: ListedPage,
  options: Started<RequestOptions>,
  content: 'values' | 'details'
): Promise<ShownPage> {
  const { gateway } = call.http
  const { clock } = call.http.environment
  let pageBytes = 0
  const entries = page.entries.filter(({ valueBytes }, i) => {
    pageBytes += valueBytes
    return i === 0 || content === 'details' || pageBytes <= pageValueBytesMax
  })
  const get = ({ key, digest }: ListedEntry) => {
    // If the reads shared the memory of the request, all of them could overdraw the limit at once.
    const memory = gateway.memory.hold(call.ticket.party)
    const request = { ...options, memory, context: undefined, listed: digest }
    return api.keys.get(bucket, keyText(key), request)
  }
  const show = (entry: ListedEntry, view: KeyView): Shown => {
    if (view.state !== 'found') return null
    const key = keyText(entry.key)
    const item =
      content === 'values' ? readResult(view, key) : keyDetails(key, view, entry.valueBytes)
    call.growResponse(key.length + totalLength(item))
    return { key, item }
  }
  /** It makes no promise for a key that needs no read. */
  const attempt = (entry: ListedEntry): Shown | Promise<Shown> => {
    try {
      const view = page.viewOf(entry) ?? get(entry)
      if (!(view instanceof Promise)) return show(entry, view)
      return view.then((read) => show(entry, read)).catch(AnnealError.from)
    } catch (thrown) {
      return AnnealError.from(thrown)
    }
  }
  // After half of the time that is left, the page ends with the keys that have been read.
  const endMs = clock.monotonic() + options.deadline.leftMs / 2
  const keys: string[] = []
  const items: Parts[] = []
  let done = 0
  const upToDone = () => ({ keys, items, last: entries[done - 1]?.key ?? null })
  while (done < entries.length) {
    if (done > 0) {
      // Reads from the row cache never yield to the event loop, so the page waits here to let other requests run.
      await call.ticket.nextTurn()
      if (clock.monotonic() > endMs) return upToDone()
    }
    let cost = 0
    const some = entries
      .slice(done, done + readsAtOnce / viewCost)
      .filter(({ whole }) => {
        cost += whole === null && content === 'values' ? 1 : viewCost
        return cost <= readsAtOnce
      })
      .map(attempt)
    const isAtHand = some.every((one): one is Shown => !(one instanceof Promise))
    for (const shown of isAtHand ? some : await Promise.all(some)) {
      if (shown instanceof AnnealError) {
        if (done === 0) throw shown
        return upToDone()
      }
      done++
      if (shown === null) continue
      keys.push(shown.key)
      items.push(shown.item)
    }
  }
  return done < page.entries.length ? upToDone() : { keys, items, last: page.last }
}
