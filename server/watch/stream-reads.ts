import { AnnealError } from '../../core/errors.ts'
import { inlineValueBytesMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { keysAfter, keysWithPrefix } from '../../storage/rows/key-index.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import type { Versions } from '../../storage/versions/version.ts'
import type { StableView } from '../data/data-request.ts'
import type { Hold } from '../process/fair-share.ts'
import { outOfMemory } from '../process/request-memory.ts'
import type { ListedRow } from '../quorum/list/listed-row.ts'
import type { KeyPage } from '../quorum/list/listings.ts'
import type { Bookmark } from './bookmarks.ts'
import { SharedWork } from './shared-work.ts'
import type { Subscriptions } from './subscriptions.ts'
import type { WatchedCluster, WatchedData, WatchPeers } from './watch-ports.ts'
import { watchQuorum } from './watch-quorum.ts'

interface StreamReadsParts {
  readonly cluster: Pick<WatchedCluster, 'ring' | 'otherIds' | 'fetchRecords'>
  readonly peers: Pick<WatchPeers, 'ask'>
  readonly data: Pick<WatchedData, 'getStable' | 'show' | 'page' | 'holdFor'>
  readonly subscriptions: Subscriptions
}

/** A `sloppy` quorum counts the answers of fallbacks, and a `strict` one only those of the replicas. */
export type ReadQuorum = 'sloppy' | 'strict'

const pageKeys = 256
/** A page that brings its rows takes less time to send, so it is longer. */
const pageKeysWithRows = 4 * pageKeys
const concurrentReads = 128
const concurrentPages = 4
const recordsTimeoutMs = 2000

/**
 * The requests that streams make of the replicas. Streams hold no admission slot, so this class limits their work, and
 * streams that need the same thing at the same time share one request. A request waits for a turn, so that the streams
 * that are ahead of it with their events can still join it.
 */
export class StreamReads {
  readonly #parts: StreamReadsParts
  readonly #reads = new SharedWork(concurrentReads)
  readonly #pages = new SharedWork(concurrentPages)
  readonly #fetches = new SharedWork(1)
  readonly #bookmarks = new SharedWork(1)
  readonly #counted = new WeakSet<StableView | KeyPage>()

  constructor(parts: StreamReadsParts) {
    this.#parts = parts
  }

  /**
   * Reads a key, which a page may have `listed`. Large values count against the `hold` of the first stream that receives them.
   *
   * Errors: `overloaded`, and those of `DataService.getStable`.
   */
  async read(
    key: ObjectKey,
    quorum: ReadQuorum,
    hold: Hold,
    listed: ListedRow['digest']
  ): Promise<StableView> {
    // The result for a listed row may be older than a notice, so only streams with the same row share it.
    const name = `${quorum} ${listed === null ? '' : listed.objectHash.toHex()} ${key.id}`
    await this.#parts.subscriptions.turns.take(name)
    const result = await this.#reads.run(name, () =>
      this.#parts.data.getStable(key, { r: watchQuorum, sloppy: quorum === 'sloppy', listed })
    )
    const bytes = valueBytesOf(result.versions)
    if (bytes <= inlineValueBytesMax || this.#counted.has(result)) return result
    if (!hold.tryKeep(bytes)) throw outOfMemory(bytes)
    this.#counted.add(result)
    return result
  }

  /** Returns what `read` would for a row that a page has brought. A majority agrees on it, so no later read goes back behind it. */
  async show(key: ObjectKey, versions: Versions): Promise<StableView> {
    return { versions, isSloppy: false, view: await this.#parts.data.show(key, versions) }
  }

  /**
   * Lists the keys that follow `after`, with the headers of all their versions. With a `hold`, the page brings the small rows
   * too, if memory is free. They count against the hold of the first stream that receives them.
   *
   * Errors: those of a listing.
   */
  async page(
    bucket: Buffer,
    prefix: Buffer,
    after: Buffer | null,
    hold: Hold | null
  ): Promise<KeyPage> {
    const { data, subscriptions } = this.#parts
    const bounds = [bucket, prefix, after].map((bytes) => bytes?.toString('latin1'))
    const name = JSON.stringify([...bounds, hold === null])
    const all = keysWithPrefix(bucket, prefix)
    await subscriptions.turns.take(name)
    const page = await this.#pages.run(name, () => {
      const valueMemory = hold === null ? undefined : data.holdFor(undefined)
      const range = after === null ? all : keysAfter(all, after)
      return data
        .page({
          range,
          limit: hold === null ? pageKeys : pageKeysWithRows,
          r: watchQuorum,
          sloppy: false,
          withDead: true,
          valueMemory
        })
        .finally(() => valueMemory?.release())
    })
    if (hold === null || this.#counted.has(page)) return page
    if (!hold.tryKeep(sumOf(page.entries, ({ whole }) => valueBytesOf(whole ?? []))))
      for (const entry of page.entries) entry.whole = null
    this.#counted.add(page)
    return page
  }

  /** Resolves with a bookmark that was issued after this call. */
  bookmark(): Promise<Bookmark> {
    return this.#bookmarks.run('bookmark', () => this.#parts.subscriptions.bookmarks.issue())
  }

  /** Whether a reachable member knows the bookmark. */
  async isKnown(bookmark: Bookmark): Promise<boolean> {
    const { cluster, peers } = this.#parts
    if (this.#parts.subscriptions.bookmarks.knows(bookmark)) return true
    const request = { kind: 'checkBookmark', ...bookmark } as const
    const answers = await Promise.all(
      cluster.otherIds().map((id) => peers.ask(id, 'small', request, recordsTimeoutMs))
    )
    return answers.some((answer) => answer.kind === 'bookmarkChecked' && answer.isKnown)
  }

  /**
   * Fetches the gossiped table from a quorum of every partition, for its generations and its collected deletes.
   *
   * Errors: `quorum_unavailable`.
   */
  fetchRecords(): Promise<void> {
    return this.#fetches.run('records', async () => {
      const { cluster } = this.#parts
      const { unreached } = await cluster.fetchRecords(recordsTimeoutMs)
      const reached = cluster.ring().memberIds.filter((id) => !unreached.includes(id))
      if (this.#parts.subscriptions.quorum.isMetBy(reached)) return
      const message = `cannot tell whether the cursor has expired: ${unreached.join(', ')} did not answer; retry later`
      throw new AnnealError('quorum_unavailable', message)
    })
  }
}
