import { AnnealError } from '../../../core/errors.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Node } from '../../../server/node/node.ts'
import { decodeListingCursor, encodeListingCursor } from '../../../server/quorum/list/cursor.ts'
import { liveVersions } from '../../../storage/versions/version.ts'
import { type ListedPage, listPage } from '../../support/list-page.ts'
import type { KeyHistory, WriteId } from '../checks/key-history.ts'
import type { LayoutHistory, RequestLayouts } from '../checks/layout-history.ts'
import type { ReadQuorum } from '../checks/quorum-overlap.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import { MinorityMark, perhapsAvailable } from './asked-quorum.ts'
import type { ReplicaPlacement } from './replica-placement.ts'
import { bucket, idOf } from './written-values.ts'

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
  readonly start: string
  /** Empty if the range has no end. */
  readonly end: string
  readonly reverse: boolean
  readonly r: QuorumSpec
  readonly sloppy: boolean
}

interface Page extends ListedPage {
  /** The writes that the page has shown with its keys. */
  readonly shown: ReadonlyMap<string, WriteId[]>
  /** The quorum whose promises the page must keep. */
  readonly r: QuorumSpec
  readonly reachesAll: boolean
  readonly layouts: RequestLayouts
}

const prefixes = ['', '', 'even/', 'odd/', 'odd/1']
const triesMax = 5

/** Lists the bucket page by page through random nodes and checks the keys against their histories. */
export class Lister {
  readonly #options: ListerOptions
  readonly #availableRandom: SeededRandom

  constructor(options: ListerOptions) {
    this.#options = options
    this.#availableRandom = options.random.fork('available')
  }

  /** Runs one listing and checks the pages that it received. */
  async list(): Promise<void> {
    const { random, histories, nowMs, places, copiesLost, violation } = this.#options
    const anywhere = [1, 'quorum', 'quorum', 'all'] as const
    const r = random.pick<QuorumSpec>(places.hasRegions ? places.quorums : anywhere)
    const bound = () => (random.chance(0.3) ? random.pick(['', ...histories.keys()]) : '')
    const range = { prefix: random.pick(prefixes), start: bound(), end: bound() }
    const request = { ...range, reverse: random.chance(0.5), r, sloppy: random.chance(0.5) }
    const startedMs = nowMs()
    /** For each listed key, when its page was requested. */
    const named = new Map<string, number>()
    let failures = 0
    let previous: string | null = null
    const pages: Page[] = []
    while (pages.at(-1)?.last !== null && failures < triesMax) {
      const invokedMs = nowMs()
      const page = await this.#page(request, pages.at(-1)?.last ?? null)
      failures = page === null ? failures + 1 : 0
      if (page === null) continue
      pages.push(page)
      for (const key of page.keys) {
        const history = histories.get(key)
        if (previous !== null && !precedes(request, previous, key))
          violation('listing', `names ${key} after ${previous}`, history)
        if (history === undefined || !includes(request, key))
          violation('listing', `of ${JSON.stringify(range)} names ${key}`, history)
        named.set(key, invokedMs)
        previous = key
      }
    }
    const last = pages.at(-1)
    if (last === undefined) return
    const heard = { node: 'a listing', ...this.#quorumOf(request, pages, last.layouts) }
    const n = last.layouts.places.total + copiesLost()
    for (const [name, history] of histories) {
      const namedMs = named.get(name)
      const isCovered =
        includes(request, name) &&
        (last.last === null || !precedes(request, String(last.last), name))
      if (namedMs === undefined && !isCovered) continue
      const observed = { ...heard, invokedMs: namedMs ?? startedMs }
      const shown = pages.map((page) => page.shown.get(name)).find((ids) => ids !== undefined)
      const wrong = [
        ...history.judgeListing(namedMs !== undefined, observed, n),
        ...(shown === undefined ? [] : history.judge({ ...observed, shown }, n))
      ]
      for (const detail of wrong) {
        violation('listing', `with r=${r}, begun at ${startedMs} ms: ${name} ${detail}`, history)
      }
    }
  }

  /** Returns the nodes that answered for every page. */
  #quorumOf(
    { r: asked, sloppy }: Request,
    pages: readonly Page[],
    { places, era }: RequestLayouts
  ): ReadQuorum {
    const { hasFallbacks, hasDied, copiesMax } = this.#options
    const r = pages.some((page) => page.r === 'one') ? 'one' : asked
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
  async #page(request: Request, after: Buffer | null): Promise<Page | null> {
    const { random, anyNode, answerOf, watchOthers, violation } = this.#options
    const node = anyNode()
    if (node === null) return null
    const { prefix, reverse } = request
    const listing = { bucket: Buffer.from(bucket), prefix: Buffer.from(prefix), reverse }
    const limit = 1 + random.int(random.pick([3, 30]))
    const timeoutMs = random.pick([300, 2000, 5000])
    const hasReachedAll = watchOthers(node)
    const layouts = this.#options.layouts.watch(node)
    const r = perhapsAvailable(request.r, node, this.#availableRandom)
    const mark = new MinorityMark()
    try {
      const asked = listPage(node, bucket, {
        ...request,
        r,
        onMinority: mark.onMinority,
        after,
        limit,
        timeoutMs,
        values: limit % 4 > 0
      })
      const { keys, last, brought = [] } = await answerOf(node, asked, timeoutMs)
      if (keys.length > limit) violation('listing', `${node.id} lists more than ${limit} keys`)
      const shown = new Map<string, WriteId[]>()
      for (const [key, versions] of brought) {
        const live = liveVersions(versions, node.clock.now())
        shown.set(
          key,
          live.map(({ value }) => idOf(value ?? new Uint8Array()))
        )
      }
      const page = {
        keys,
        last,
        shown,
        r: mark.promised(r),
        reachesAll: hasReachedAll(),
        layouts: layouts()
      }
      if (last === null) return page
      if (after !== null && !precedes(request, String(after), String(last)))
        violation('listing', `the cursor of ${node.id} does not advance`)
      return {
        ...page,
        last: decodeListingCursor(node.keys, encodeListingCursor(node.keys, last, listing), listing)
          .last
      }
    } catch (thrown) {
      const { code, message } = AnnealError.from(thrown)
      if (code === 'internal') violation('error', `${node.id}: listing: ${message}`)
      return null
    }
  }
}

function includes({ prefix, start, end }: Request, key: string): boolean {
  return key.startsWith(prefix) && key >= start && (end === '' || key < end)
}

/** The keys are ASCII, so strings compare like bytes. */
function precedes({ reverse }: Request, a: string, b: string): boolean {
  return reverse ? a > b : a < b
}
