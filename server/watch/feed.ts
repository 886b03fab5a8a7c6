import { latin1Bytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { IncarnationArchives } from '../../repair/tombstones/incarnation-archives.ts'
import { decodeWatermark, type WatermarkVector } from '../../repair/tombstones/watermark-vector.ts'
import type { Body, Outcome } from '../peers/requests.ts'
import { SharedWork } from './shared-work.ts'
import { inMessages, type Topic } from './topics.ts'

/** The watching node, as its feeds see it. */
export interface FeedOwner {
  readonly archives: IncarnationArchives
  /** See `Bookmark`. */
  readonly run: number
  /** Sends a request to the notifier of a node. */
  ask(node: string, request: Body<'subscribe'>): Promise<Outcome<'subscribe'>>
  isWanted(topic: Topic): boolean
  /** The node sends notices for these topics from now on. */
  onSubscribed(topics: readonly Topic[]): void
  onLost(feed: Feed): void
}

/** What a node has reported, after all its earlier notices had arrived. */
export interface FeedReport {
  readonly feed: Feed
  readonly epoch: string
  /** The least watermark among the node's partitions. */
  readonly watermark: WatermarkVector
  readonly expiredBeforeMs: number
}

/** What a request asks of the node, besides renewing the subscription. */
type FeedRequest =
  | { readonly kind: 'report' }
  | { readonly kind: 'change'; readonly add: readonly Topic[]; readonly remove: readonly Topic[] }

/**
 * An unbroken subscription of this node to the notices of one node, which may be itself. Any failure ends the feed for
 * good, because notices may have been lost. Requests go one at a time, so they apply in order.
 */
export class Feed {
  readonly node: string
  /** A random number of 32 bits that tells this feed from the earlier feeds of the same node. */
  readonly id: number
  readonly #owner: FeedOwner
  /** The topics that the node has confirmed. */
  readonly #subscribed = new Set<Topic>()
  /** The topics that have gained their first watcher or lost their last one since the latest request. */
  #changed = new Set<Topic>()
  readonly #requests = new SharedWork(1)
  #state: 'new' | 'open' | 'lost' = 'new'

  constructor(owner: FeedOwner, node: string, id: number) {
    this.node = node
    this.id = id
    this.#owner = owner
  }

  has(topic: Topic): boolean {
    return this.#subscribed.has(topic)
  }

  /** Subscribes to a topic or unsubscribes from it, depending on whether it is wanted when the request is sent. */
  update(topic: Topic): void {
    this.#changed.add(topic)
    void this.#requests.run('changes', () => this.#sendChanges())
  }

  /** Renews the subscription. Resolves with a report that was made after this call, or with null if the feed is lost. */
  report(): Promise<FeedReport | null> {
    return this.#requests.run('report', async () => {
      const reply = await this.#ask({ kind: 'report' })
      if (reply === null) return null
      const { epoch, watermark, expiredBeforeMs } = reply
      const { archives } = this.#owner
      // A malformed report ends the feed.
      if (!(expiredBeforeMs >= 0)) return this.#lose()
      try {
        return {
          feed: this,
          epoch,
          watermark: decodeWatermark(watermark, archives),
          expiredBeforeMs
        }
      } catch (thrown) {
        if (thrown instanceof DecodeError) return this.#lose()
        throw thrown
      }
    })
  }

  async #sendChanges(): Promise<void> {
    const changed = this.#changed
    this.#changed = new Set()
    for (const topics of inMessages(changed)) {
      const add = topics.filter((topic) => this.#owner.isWanted(topic) && !this.has(topic))
      const remove = topics.filter((topic) => !this.#owner.isWanted(topic) && this.has(topic))
      for (const topic of remove) this.#subscribed.delete(topic)
      if (add.length + remove.length === 0) continue
      if ((await this.#ask({ kind: 'change', add, remove })) === null) return
      for (const topic of add) this.#subscribed.add(topic)
      this.#owner.onSubscribed(add)
    }
  }

  /** Resolves with the node's reply, or with null if the feed is lost. */
  async #ask(wanted: FeedRequest): Promise<Body<'subscribed'> | null> {
    if (this.#state === 'lost') return null
    const request: Body<'subscribe'> = {
      kind: 'subscribe',
      feed: this.id,
      run: this.#owner.run,
      isFirst: this.#state === 'new',
      add: wanted.kind === 'change' ? wanted.add.map(latin1Bytes) : [],
      remove: wanted.kind === 'change' ? wanted.remove.map(latin1Bytes) : [],
      wantsCheckpoint: wanted.kind === 'report'
    }
    this.#state = 'open'
    const reply = await this.#owner.ask(this.node, request)
    return reply.kind === 'subscribed' && reply.isKnown ? reply : this.#lose()
  }

  #lose(): null {
    this.#state = 'lost'
    this.#subscribed.clear()
    this.#owner.onLost(this)
    return null
  }
}
