import { badParameter } from '../../core/errors.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import { Bookmarks } from './bookmarks.ts'
import { initialCursor, WatchCursorCodec } from './cursor.ts'
import { KeyWait, type WaitRequest, type WaitResult } from './key-wait.ts'
import { PrefixStream, type StreamParts } from './prefix-stream.ts'
import { StreamReads } from './stream-reads.ts'
import type { StreamRequest } from './stream-request.ts'
import { Subscriptions, type SubscriptionsParts } from './subscriptions.ts'
import type { BookmarkRow, WatchedData } from './watch-ports.ts'

interface WatchesParts extends Omit<SubscriptionsParts, 'bookmarks'> {
  /** The keys that sign cursors. */
  readonly keys: ClusterKeys
  readonly bookmarkRow: BookmarkRow
  readonly data: WatchedData
}

/** The streams of a node remember this many sent keys together, but each at least `sentKeysMin`. */
const sentKeysMax = 32_768
const sentKeysMin = 16

/** The entry point of waiting gets and of streams, whatever their protocol. */
export class Watches {
  /** The watches in progress. */
  readonly counts = { key: 0, prefix: 0 }
  readonly subscriptions: Subscriptions
  readonly #parts: WatchesParts
  readonly #streamParts: StreamParts

  constructor(parts: WatchesParts) {
    const { clock, timers, random, keys, cluster, peers, replica, bookmarkRow, data } = parts
    const bookmarks = new Bookmarks(bookmarkRow, cluster)
    const subscriptions = new Subscriptions({
      clock,
      timers,
      random,
      cluster,
      peers,
      replica,
      bookmarks
    })
    this.subscriptions = subscriptions
    this.#parts = parts
    this.#streamParts = {
      clock,
      timers,
      cluster,
      data,
      subscriptions,
      reads: new StreamReads({ cluster, peers, data, subscriptions }),
      cursors: new WatchCursorCodec(keys, () => cluster.id(), replica.archives),
      sentKeysMax: () => Math.max(sentKeysMin, sentKeysMax / this.counts.prefix)
    }
  }

  /** Waits until a key is in the awaited state, or the time has run out. Errors: as `KeyWait`. */
  async waitForKey(request: WaitRequest): Promise<WaitResult> {
    const { clock, timers, cluster, data } = this.#parts
    const { subscriptions } = this
    this.counts.key++
    try {
      return await new KeyWait({ clock, timers, cluster, data, subscriptions }, request).run()
    } finally {
      this.counts.key--
    }
  }

  /** Streams the changes under a prefix, and rejects with the reason when the stream ends. Errors: `bad_key`, `bad_parameter`, and those of `PrefixStream.run`. */
  async stream(request: StreamRequest): Promise<never> {
    const { bucket, prefix, from } = request
    const { cluster, data } = this.#parts
    data.checkBucketName(bucket)
    if (Buffer.byteLength(prefix) > data.keyBytesMax) {
      const message = `the prefix is longer than a key may be: use at most ${data.keyBytesMax} bytes`
      throw badParameter('prefix', message)
    }
    const start =
      typeof from === 'object'
        ? this.#streamParts.cursors.decode({ bucket, prefix }, from.cursor)
        : initialCursor(cluster.generationOf(bucket), cluster.eraOf(bucket))
    const cutOff = this.subscriptions.quorum.cutOffError()
    if (cutOff !== null) throw cutOff
    this.counts.prefix++
    try {
      return await new PrefixStream(this.#streamParts, request, start).run()
    } finally {
      this.counts.prefix--
    }
  }
}
