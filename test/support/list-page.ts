import type { Node } from '../../server/node/node.ts'
import { thisNode } from '../../server/process/request-memory.ts'
import type { ListingOptions } from '../../server/quorum/list/listing-round.ts'
import { afterPrefix, keysAfter } from '../../storage/rows/key-index.ts'
import type { Versions } from '../../storage/versions/version.ts'

/** The parameters of `GET /kv/{bucket}`. `after` is the `last` of the previous page. */
export interface PageQuery extends Partial<ListingOptions> {
  readonly prefix?: string
  readonly start?: string
  readonly end?: string
  readonly reverse?: boolean
  readonly limit?: number
  readonly values?: boolean
  readonly after?: Buffer | null | undefined
}

export interface ListedPage {
  readonly keys: readonly string[]
  readonly last: Buffer | null
  /** The versions that the page has brought, by key. It is present with `values`. */
  readonly brought?: ReadonlyMap<string, Versions>
}

/** Lists one page on a node that has no HTTP server. */
export async function listPage(
  node: Node,
  bucket: string,
  query: PageQuery = {}
): Promise<ListedPage> {
  const { prefix = '', start = '', end = '', reverse = false, after } = query
  const { limit = 1000, r = 'quorum', sloppy = true, timeoutMs = 5000 } = query
  const ends = [afterPrefix(Buffer.from(prefix)), end === '' ? null : Buffer.from(end)]
  const whole = {
    bucket: node.data.checkBucket(bucket),
    start: Buffer.from([start, prefix].sort()[1] ?? ''),
    end: ends.filter((one) => one !== null).sort(Buffer.compare)[0] ?? null,
    reverse
  }
  const range = after ? keysAfter(whole, after) : whole
  const request = {
    range,
    limit,
    withDead: false,
    r,
    sloppy,
    timeoutMs,
    onMinority: query.onMinority
  }
  const valueMemory = query.values ? node.memory.clients.hold(thisNode) : undefined
  const { entries, last } = await node.requests.listings
    .page({ ...request, valueMemory })
    .finally(() => valueMemory?.release())
  const keys = entries.map(({ key }) => key.toString())
  const brought = entries.flatMap(({ key, whole }) =>
    whole ? [[String(key), whole] as const] : []
  )
  return query.values ? { keys, last, brought: new Map(brought) } : { keys, last }
}
