import { badParameter } from '../../core/errors.ts'
import { noWatermark } from '../../repair/tombstones/watermark-vector.ts'
import type { Requests } from '../data/open-requests.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { decodeWatchCursor } from './cursor.ts'
import { KeyWait, type WaitRequest, type WaitResult } from './key-wait.ts'
import { PrefixStream } from './prefix-stream.ts'
import { StreamReads } from './stream-reads.ts'
import type { StreamParts, StreamRequest } from './stream-request.ts'
import { Subscriptions } from './subscriptions.ts'

/** The streams of a node remember this many sent keys together, but each at least `sentKeysMin`. */
const sentKeysMax = 32_768
const sentKeysMin = 16

/** The entry point of waiting gets and of streams, whatever their protocol. */
export class Watches {
  /** The watches in progress. */
  readonly counts = { key: 0, prefix: 0 }
  readonly subscriptions: Subscriptions
  readonly #context: CoordinatorContext
  readonly #data: Requests['data']
  readonly #streamParts: StreamParts

  /** `expiredBeforeMs` is that of this node's `Collection`. */
  constructor(context: CoordinatorContext, requests: Requests, expiredBeforeMs: () => number) {
    const subscriptions = new Subscriptions(context, expiredBeforeMs)
    this.subscriptions = subscriptions
    this.#context = context
    this.#data = requests.data
    this.#streamParts = {
      context,
      subscriptions,
      reads: new StreamReads(context, requests, subscriptions),
      sentKeysMax: () => Math.max(sentKeysMin, sentKeysMax / this.counts.prefix)
    }
  }

  /** Waits until a key is in the awaited state, or the time has run out. Errors: as `KeyWait`. */
  async waitForKey(request: WaitRequest): Promise<WaitResult> {
    this.counts.key++
    try {
      return await new KeyWait(this.#context, this.#data, this.subscriptions, request).run()
    } finally {
      this.counts.key--
    }
  }
  /** Streams the changes under a prefix. Errors: `bad_key`, `bad_parameter`, and those of `PrefixStream.run`. */
  async stream(request: StreamRequest): Promise<never> {
    const { bucket, prefix, from } = request
    const { cluster, config, eras } = this.#context
    this.#data.checkName('bucket', bucket)
    if (Buffer.byteLength(prefix) > config.limits.maxKeyBytes) {
      const message = `the prefix is longer than a key may be: use at most ${config.limits.maxKeyBytes} bytes`
      throw badParameter('prefix', message)
    }
    const start =
      typeof from === 'object'
        ? decodeWatchCursor(this.#context, request, from.cursor)
        : {
            generation: cluster.generationOf(bucket),
            era: eras.of(bucket),
            bookmark: { run: 0, count: 0 },
            watermark: noWatermark,
            timeMs: 0,
            scan: null
          }
    const cutOff = this.subscriptions.cutOffError()
    if (cutOff !== null) throw cutOff
    this.counts.prefix++
    try {
      return await new PrefixStream(this.#streamParts, request, start).run()
    } finally {
      this.counts.prefix--
    }
  }
}
