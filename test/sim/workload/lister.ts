import { AnnealError } from '../../../core/errors.ts'
import type { QuorumSpec } from '../../../server/cluster/cluster-metadata.ts'
import type { Node } from '../../../server/node/node.ts'
import { type Cursor, decodeCursor, encodeCursor } from '../../../server/requests/list/cursor.ts'
import type { KeyPage } from '../../../server/requests/list/key-scan.ts'
import type { KeyHistory } from '../checks/key-history.ts'
import type { LayoutHistory, RequestLayouts } from '../checks/layout-history.ts'
import type { ReadQuorum } from '../checks/quorum-overlap.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { ReplicaPlacement } from './replica-placement.ts'
import { bucket } from './written-values.ts'

export interface ListerOptions {
  readonly random: SeededRandom
  readonly histories: ReadonlyMap<string, KeyHistory>
  readonly nowMs: () => number
  /** Returns a node that accepts requests, or null. */
  readonly anyNode: () => Node | null
  /** Awaits a response with a client timeout. A late response from a running node is a violation. */
  readonly answerOf: <T>(node: Node, answer: Promise<T>, withinMs: number) => Promise<T>
  readonly places: ReplicaPlacement
  readonly layouts: LayoutHistory
  /** See `CheckOptions`. */
  readonly copiesLost: () => number
  readonly hasDied: () => boolean
  /** Whether other nodes may answer for replicas that are down. */
  readonly hasFallbacks: (places: ReplicaPlacement) => boolean
  /** See `ReadQuorum`. */
  readonly copiesMax: (places: ReplicaPlacement) => number
  /** Returns a probe for whether the node has reached all peers since this call. */
  readonly watchOthers: (node: Node) => () => boolean
  readonly violation: (invariant: string, detail: string, history?: KeyHistory) => void
}

interface Request {
  readonly prefix: string
  readonly r: QuorumSpec
  readonly sloppy: boolean
}

interface Page extends KeyPage {
  readonly reachesAll: boolean
  readonly layouts: RequestLayouts
}

const prefixes = ['', '', 'even/', 'odd/', 'odd/1']
const triesMax = 5

/** Lists the bucket page by page through random nodes and checks the keys against their histories. */
export class Lister {
  readonly #options: ListerOptions

  constructor(options: ListerOptions) {
    this.#options = options
  }

  /** Runs one listing and checks the pages that it received. */
  async list(): Promise<void> {
    const { random, histories, nowMs, places, copiesLost, violation } = this.#options
    const anywhere = [1, 'quorum', 'quorum', 'all'] as const
    const r = random.pick<QuorumSpec>(places.hasRegions ? places.quorums : anywhere)
    const request = { prefix: random.pick(prefixes), r, sloppy: random.chance(0.5) }
    const startedMs = nowMs()
    /** For each listed key, when its page was requested. */
    const named = new Map<string, number>()
    let cursor: Cursor | null = { partition: 0, from: Buffer.alloc(0) }
    let failures = 0
    const pages: Page[] = []
    while (cursor !== null && failures < triesMax) {
      const invokedMs = nowMs()
      const page = await this.#page(request, cursor)
      if (page === null) {
        failures++
        continue
      }
      failures = 0
      pages.push(page)
      for (const key of page.keys) {
        const history = histories.get(key)
        if (named.has(key)) violation('listing', `names ${key} twice`, history)
        if (history === undefined || !key.startsWith(request.prefix))
          violation('listing', `of "${request.prefix}" names ${key}`, history)
        named.set(key, invokedMs)
      }
      cursor = page.next
    }
    const last = pages.at(-1)
    if (last === undefined) return
    const heard = { node: 'a listing', ...this.#quorumOf(request, pages, last.layouts) }
    const n = last.layouts.places.total + copiesLost()
    for (const [name, history] of histories) {
      const namedMs = named.get(name)
      const isCovered = cursor === null && name.startsWith(request.prefix)
      if (namedMs === undefined && !isCovered) continue
      const observed = { ...heard, invokedMs: namedMs ?? startedMs }
      for (const detail of history.judgeListing(namedMs !== undefined, observed, n)) {
        violation('listing', `with r=${r}, begun at ${startedMs} ms: ${name} ${detail}`, history)
      }
    }
  }

  /** Returns the nodes that answered for every page. */
  #quorumOf(
    { r, sloppy }: Request,
    pages: readonly Page[],
    { places, era }: RequestLayouts
  ): ReadQuorum {
    const { hasFallbacks, hasDied, copiesMax } = this.#options
    const reachesAll = pages.every((page) => page.reachesAll)
    const isSettled = pages.every(({ layouts }) => layouts.isSettled && layouts.era === era)
    const isByFallbacks = sloppy && !reachesAll && (hasFallbacks(places) || !isSettled)
    const isMajority = !isByFallbacks && pages.every(({ layouts }) => layouts.isMajority(r, null))
    return {
      replicas: isByFallbacks ? 0 : places.needed(r, null),
      copiesMax: reachesAll ? copiesMax(places) : 0,
      layout: { era, isSettled, isMajority, regions: [], total: places.total, hasDied: hasDied() }
    }
  }

  /** Returns null on failure. */
  async #page({ prefix, ...how }: Request, cursor: Cursor): Promise<Page | null> {
    const { random, anyNode, answerOf, watchOthers, violation } = this.#options
    const node = anyNode()
    if (node === null) return null
    const listing = { bucket: node.data.checkBucket(bucket), prefix: Buffer.from(prefix) }
    const limit = 1 + random.int(random.pick([3, 30]))
    const timeoutMs = random.pick([300, 2000, 5000])
    const request = { ...listing, ...how, cursor, limit, timeoutMs }
    const hasReachedAll = watchOthers(node)
    const layouts = this.#options.layouts.watch(node)
    try {
      const { keys, next } = await answerOf(node, node.requests.keyScan.page(request), timeoutMs)
      if (keys.length > limit) violation('listing', `${node.id} lists more than ${limit} keys`)
      const page = { keys, next, reachesAll: hasReachedAll(), layouts: layouts() }
      if (next === null) return page
      if (!isBehind(next, cursor)) violation('listing', `the cursor of ${node.id} does not advance`)
      return {
        ...page,
        next: decodeCursor(node.keys, encodeCursor(node.keys, next, listing), listing)
      }
    } catch (thrown) {
      const { code, message } = AnnealError.from(thrown)
      if (code === 'internal') violation('error', `${node.id}: listing: ${message}`)
      return null
    }
  }
}

function isBehind(next: Cursor, cursor: Cursor): boolean {
  if (next.partition !== cursor.partition) return next.partition > cursor.partition
  return Buffer.compare(next.from, cursor.from) > 0
}
