import { latin1Bytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { decodeWatermark, type WatermarkVector } from '../../repair/tombstones/watermark-vector.ts'
import type { Body } from '../peers/codec/frames.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Notifier } from './notifier.ts'
import { SharedWork } from './shared-work.ts'
import { inMessages, type Topic } from './topics.ts'

export interface FeedOwner {
  readonly notifier: Notifier
  /** See `Bookmark`. */
  readonly run: number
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

const subscribeTimeoutMs = 4000

/**
 * An unbroken subscription of this node to the notices of one node, which may be itself. Any failure ends the feed for
 * good, because notices may have been lost. Requests go one at a time, so they apply in order.
 */
export class Feed {
  readonly node: string
  readonly id: number
  readonly #context: CoordinatorContext
  readonly #owner: FeedOwner
  /** The topics that the node has confirmed. */
  readonly #subscribed = new Set<Topic>()
  /** The topics that have gained their first watcher or lost their last one since the latest request. */
  #changed = new Set<Topic>()
  readonly #requests = new SharedWork(1)
  #state: 'new' | 'open' | 'lost' = 'new'

  constructor(context: CoordinatorContext, owner: FeedOwner, node: string) {
    this.node = node
    this.id = Math.floor(context.random.fraction() * 2 ** 32)
    this.#context = context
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
      const reply = await this.#ask([], [], true)
      if (reply === null) return null
      const { epoch, watermark, expiredBeforeMs } = reply
      const { archives } = this.#context.watermarks.reports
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
      if ((await this.#ask(add, remove, false)) === null) return
      for (const topic of add) this.#subscribed.add(topic)
      this.#owner.onSubscribed(add)
    }
  }

  /** Resolves with the node's reply, or with null if the feed is lost. */
  async #ask(add: readonly Topic[], remove: readonly Topic[], wantsCheckpoint: boolean) {
    if (this.#state === 'lost') return null
    const { selfId, peers } = this.#context
    const request: Body<'subscribe'> = {
      kind: 'subscribe',
      feed: this.id,
      run: this.#owner.run,
      isFirst: this.#state === 'new',
      add: add.map(latin1Bytes),
      remove: remove.map(latin1Bytes),
      wantsCheckpoint
    }
    this.#state = 'open'
    const outcome = await (this.node === selfId
      ? this.#owner.notifier.answer(request, selfId)
      : peers.ask(this.node, 'small', request, subscribeTimeoutMs))
    return outcome.kind === 'subscribed' && outcome.isKnown ? outcome : this.#lose()
  }

  #lose(): null {
    this.#state = 'lost'
    this.#subscribed.clear()
    this.#owner.onLost(this)
    return null
  }
}
