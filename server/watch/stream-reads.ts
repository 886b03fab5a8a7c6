import { AnnealError } from '../../core/errors.ts'
import { inlineValueBytesMax } from '../../core/limits.ts'
import { keysAfter, keysWithPrefix } from '../../storage/rows/key-index.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import type { StableView } from '../data/data-request.ts'
import type { Requests } from '../data/open-requests.ts'
import { spread } from '../peers/spread-records.ts'
import type { Hold } from '../process/fair-share.ts'
import { outOfMemory } from '../process/request-memory.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { KeyPage } from '../quorum/list/listings.ts'
import type { Bookmark } from './bookmarks.ts'
import { SharedWork } from './shared-work.ts'
import { type Subscriptions, watchQuorum } from './subscriptions.ts'

const pageKeys = 256
const concurrentReads = 128
const concurrentPages = 4
const recordsTimeoutMs = 2000

/**
 * The requests that streams make of the replicas. Streams hold no admission slot, so this class limits their work, and
 * streams that need the same thing at the same time share one request. A request waits for a turn, so that the streams
 * that are ahead of it with their events can still join it.
 */
export class StreamReads {
  readonly #context: CoordinatorContext
  readonly #requests: Requests
  readonly #subscriptions: Subscriptions
  readonly #reads = new SharedWork(concurrentReads)
  readonly #pages = new SharedWork(concurrentPages)
  readonly #fetches = new SharedWork(1)
  readonly #bookmarks = new SharedWork(1)
  readonly #counted = new WeakSet<StableView>()

  constructor(context: CoordinatorContext, requests: Requests, subscriptions: Subscriptions) {
    this.#context = context
    this.#requests = requests
    this.#subscriptions = subscriptions
  }

  /** Adds large values to the `hold` of one of the streams that share them. Errors: `overloaded`, and as `DataService.getStable`. */
  async read(key: ObjectKey, sloppy: boolean, hold: Hold): Promise<StableView> {
    const name = `${sloppy} ${key.id}`
    await this.#subscriptions.turn(name)
    const result = await this.#reads.run(name, () =>
      this.#requests.data.getStable(key, watchQuorum, sloppy)
    )
    const bytes = valueBytesOf(result.versions)
    if (bytes <= inlineValueBytesMax || this.#counted.has(result)) return result
    if (!hold.tryKeep(bytes)) throw outOfMemory(bytes)
    this.#counted.add(result)
    return result
  }

  /** Lists the keys that follow `after`, with the headers of all their versions. Errors: those of a listing. */
  async page(bucket: Buffer, prefix: Buffer, after: Buffer | null): Promise<KeyPage> {
    const name = JSON.stringify([bucket, prefix, after].map((bytes) => bytes?.toString('latin1')))
    const all = keysWithPrefix(bucket, prefix)
    await this.#subscriptions.turn(name)
    return this.#pages.run(name, () =>
      this.#requests.listings.page({
        range: after === null ? all : keysAfter(all, after),
        limit: pageKeys,
        r: watchQuorum,
        sloppy: false,
        timeoutMs: this.#context.config.http.defaultTimeoutMs,
        withDead: true
      })
    )
  }

  /** Resolves with a bookmark that was issued after this call. */
  bookmark(): Promise<Bookmark> {
    return this.#bookmarks.run('', () => this.#subscriptions.bookmarks.issue())
  }

  /** Whether a reachable member knows the bookmark. */
  async isKnown(bookmark: Bookmark): Promise<boolean> {
    const { cluster, peers } = this.#context
    if (this.#subscriptions.bookmarks.knows(bookmark)) return true
    const request = { kind: 'checkBookmark', ...bookmark } as const
    const answers = await Promise.all(
      cluster.others.map(({ id }) => peers.ask(id, 'small', request, recordsTimeoutMs))
    )
    return answers.some((answer) => answer.kind === 'bookmarkChecked' && answer.isKnown)
  }

  /**
   * Fetches the gossiped table from a quorum of every partition, for its generations and its collected deletes.
   *
   * Errors: `quorum_unavailable`.
   */
  fetchRecords(): Promise<void> {
    return this.#fetches.run('', async () => {
      const { unreached } = await spread(this.#context, [], {
        until: 'all',
        timeoutMs: recordsTimeoutMs
      })
      const reached = this.#context.cluster.ring.memberIds.filter((id) => !unreached.includes(id))
      if (this.#subscriptions.isQuorum(reached)) return
      const message = `cannot tell whether the cursor has expired: ${unreached.join(', ')} did not answer; retry later`
      throw new AnnealError('quorum_unavailable', message)
    })
  }
}
