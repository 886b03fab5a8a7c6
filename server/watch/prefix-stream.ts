import { latin1Bytes, noBytes } from '../../core/bytes.ts'
import { AnnealError, codeOf } from '../../core/errors.ts'
import { keyText } from '../../core/key-text.ts'
import { mebi } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import { pause } from '../../core/waiting.ts'
import { descendsWatermark } from '../../repair/tombstones/watermark-vector.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { compareGenerations, modeOf, storedBucket } from '../../storage/rows/stored-bucket.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import type { StableView } from '../data/data-request.ts'
import type { Hold } from '../process/fair-share.ts'
import type { KeyPage } from '../quorum/list/listings.ts'
import { cursorExpired, encodeWatchCursor, type Scan, type WatchCursor } from './cursor.ts'
import {
  addToDigest,
  advanceCursor,
  isAfterCursor,
  isOwed,
  passKey,
  stayBeforeExpiry
} from './cursor-progress.ts'
import { SentKeys } from './sent-keys.ts'
import type { StreamParts, StreamRequest, WatchEvent } from './stream-request.ts'
import type { Checkpoint, Watcher } from './subscriptions.ts'
import { type Topic, topicOf } from './topics.ts'
import { Alarm, isTemporary } from './watch-client.ts'
import { wantedGroups, waveBytes, waveKeysMax } from './waves.ts'

/** A stream with more changed keys waiting drops them, and scans instead. */
const pendingBytesMax = mebi
const pendingKeyBytes = 64
const retriesMax = 4096
/** A stream ends if a key or a page cannot be read for this long. */
const failingMsMax = 30_000
const retryMsMin = 25
const retryMsMax = 2000
const progressMs = 15_000

/**
 * One client's stream of the changes under a prefix. A single loop scans, reads and sends, so the reads of a key never
 * overlap. Keys are latin1 strings here. See docs/internals/watch.md.
 */
export class PrefixStream implements Watcher {
  readonly topic: Topic
  readonly alarm: Alarm
  readonly #parts: StreamParts
  readonly #clock: Clock
  readonly #request: StreamRequest
  readonly #bucket: Buffer
  readonly #sent: SentKeys
  /** The values that have been read and not sent yet. */
  readonly #unsent: Hold
  /** The keys that must be read again, each with the monotonic time since which its reads have failed. */
  readonly #retries = new Map<string, number>()
  #pending = new Set<string>()
  #pendingBytes = 0
  #cursor: WatchCursor
  /** Becomes the cursor once the pending keys are sent. */
  #checkpoint: Checkpoint | null = null
  #hasBegun = false
  #needsScan = false
  /** The client holds no state yet, so it needs no deletes. */
  #isFirstScan: boolean
  #waveKeys = 1
  #retryMs = retryMsMin
  #retryAtMs = 0
  #sentAtMs = 0

  /** Without a cursor of the client, `start` names the bucket's generation, and `run` fills in the rest. */
  constructor(parts: StreamParts, request: StreamRequest, start: WatchCursor) {
    this.#parts = parts
    this.#clock = parts.context.clock
    this.#request = request
    this.#cursor = start
    this.#bucket = storedBucket(request.bucket, start.generation)
    this.topic = topicOf('prefix', this.#bucket, Buffer.from(request.prefix))
    this.alarm = new Alarm(parts.context.timers, request.client)
    this.#sent = new SentKeys(modeOf({ bucket: this.#bucket }))
    this.#unsent = parts.context.memory.partOf(request.client.memory)
    this.#isFirstScan = request.from === 'present'
  }

  /**
   * Runs the stream until it fails, which includes a disconnect. Errors: `cursor_expired`; `not_ready` if the node stops;
   * `quorum_unavailable` if it is cut off; `overloaded`; those of reads, listings and the client.
   */
  async run(): Promise<never> {
    const { subscriptions, context } = this.#parts
    const { from, client } = this.#request
    subscriptions.add(this)
    try {
      if (typeof from === 'object') {
        await this.#checkCursor()
        if (!(await this.#parts.reads.isKnown(this.#cursor.bookmark)))
          throw cursorExpired('the cluster may have been restored to a state before its cursor')
      }
      const start = await this.#beginRead()
      await this.#renewBookmark()
      if (typeof from === 'string') this.#advance(start)
      this.#check()
      this.#hasBegun = true
      client.begin()
      if (from !== 'now') await this.#scan(start)
      this.#send({ type: 'synced', cursor: this.#encodedCursor() })
      for (;;) {
        const dueMs = this.#retries.size > 0 ? this.#retryAtMs : this.#sentAtMs + progressMs
        await this.alarm.sleep(Math.max(1, dueMs - context.clock.monotonic()))
        await this.#catchUp()
      }
    } finally {
      this.#unsent.release()
      subscriptions.delete(this)
    }
  }

  onNotice(key: string): void {
    if (this.#pending.has(key)) return
    this.#pending.add(key)
    this.#pendingBytes += key.length + pendingKeyBytes
    this.alarm.raise()
    if (this.#pendingBytes <= pendingBytesMax) return
    this.#takePending()
    this.onGap()
  }

  onGap(): void {
    this.#needsScan = true
    this.alarm.raise()
  }

  onRound(checkpoint: Checkpoint | null): void {
    for (const key of this.#sent.takeExpired(this.#clock.now())) this.onNotice(key)
    if (checkpoint !== null) this.#adopt(checkpoint)
    try {
      // A resumed stream may begin with a generation that this node has yet to learn.
      if (this.#hasBegun) this.#check()
    } catch (thrown) {
      this.alarm.end(thrown)
    }
  }

  onCutOff(error: AnnealError): void {
    this.alarm.end(error)
  }

  /** An idle stream moves only the time of its cursor and sleeps on, because a node may have thousands of them. */
  #adopt(checkpoint: Checkpoint): void {
    const isIdle = this.alarm.isAsleep && this.#retries.size === 0
    if (isIdle && descendsWatermark(this.#cursor.watermark, checkpoint.watermark))
      return this.#advance(checkpoint)
    this.#checkpoint = checkpoint
    this.alarm.raise()
  }

  /** Sends what has changed since the last call, and moves the cursor if nothing is left over. */
  async #catchUp(): Promise<void> {
    const { watermark } = this.#cursor
    if (this.#needsScan) await this.#scan(await this.#beginRead())
    const checkpoint = this.#needsScan ? null : this.#checkpoint
    this.#checkpoint = null
    const keys = this.#takePending()
    if (this.#clock.monotonic() >= this.#retryAtMs)
      for (const key of this.#retries.keys()) keys.add(key)
    await this.#deliver([...keys])
    if (checkpoint !== null && this.#retries.size === 0) this.#advance(checkpoint)
    const isQuiet = this.#clock.monotonic() - this.#sentAtMs >= progressMs
    if (isQuiet || this.#cursor.watermark !== watermark) await this.#sendProgress()
  }

  /** Returns the checkpoint that a complete scan from now on will reach. */
  async #beginRead(): Promise<Checkpoint> {
    const { subscriptions, context } = this.#parts
    const watermark = await subscriptions.round()
    this.#needsScan = false
    subscriptions.beginRead(this)
    return { watermark, timeMs: context.clock.now() }
  }

  /** Brings the cursor to `start`. It first finishes a scan that was cut, which is enough if no key has changed behind it. */
  async #scan(start: Checkpoint): Promise<void> {
    const cut = this.#cursor.scan
    if (cut !== null) {
      // The scan may have begun on a node with a faster clock.
      const target = { ...cut.target, timeMs: Math.min(cut.target.timeMs, start.timeMs) }
      const digest = await this.#finishScan({ ...cut, target })
      await this.#sendProgress()
      if (digest === (await this.#digestAfter(target))) return this.#endScan(start)
    }
    await this.#finishScan({ target: start, after: noBytes, digest: 0, isFirst: this.#isFirstScan })
  }

  /** Sends the keys after the scan's position that have changed since the cursor, or that the client lacks. Returns its digest. */
  async #finishScan(scan: Scan): Promise<number> {
    this.#cursor = { ...this.#cursor, scan }
    for await (const page of this.#pages(scan.after.length > 0 ? scan.after : null)) {
      const nowMs = this.#clock.now()
      for (const keys of wantedGroups(this.#cursor, page, nowMs)) await this.#deliverAll(keys)
      if (page.last !== null) this.#cursor = passKey(this.#cursor, page.last, [])
    }
    const { digest } = this.#cursor.scan ?? scan
    await this.#endScan(scan.target)
    return digest
  }

  async #endScan(target: Checkpoint): Promise<void> {
    // A tombstone that was collected during the scan has left no entry.
    if (!this.#isFirstScan) await this.#persist(() => this.#checkCursor())
    this.#isFirstScan = false
    this.#advance(target)
  }

  /** Lists the whole prefix, and returns the digest of its changes after the checkpoint. */
  async #digestAfter(checkpoint: Checkpoint): Promise<number> {
    let digest = 0
    for await (const { entries } of this.#pages(null)) {
      const nowMs = this.#clock.now()
      for (const entry of entries) digest = addToDigest(digest, checkpoint, entry, nowMs)
    }
    return digest
  }

  /** Sends the cursor between two pages, because many pages in a row may have no event. */
  async *#pages(after: Buffer | null): AsyncGenerator<KeyPage> {
    const prefix = Buffer.from(this.#request.prefix)
    for (;;) {
      const page = await this.#persist(() => this.#parts.reads.page(this.#bucket, prefix, after))
      yield page
      if (page.last === null) return
      after = page.last
      await this.#sendProgress()
    }
  }

  /** Delivers the next keys of a scan, and returns only when no key waits for another read. */
  async #deliverAll(keys: readonly string[]): Promise<void> {
    await this.#deliver(keys, true)
    while (this.#retries.size > 0) {
      await pause(this.#parts.context.timers, this.#retryMs)
      await this.#deliver([...this.#retries.keys()])
    }
  }

  /** Reads the keys and sends their events. A key whose state is not certain yet joins the retries. */
  async #deliver(keys: readonly string[], movesScan = false): Promise<void> {
    const { reads, context, subscriptions, sentKeysMax } = this.#parts
    for (let at = 0; at < keys.length; ) {
      const wave = keys.slice(at, at + this.#waveKeys)
      at += wave.length
      // Fallbacks lack the older writes, so only a stream that remembers all its events can use their answers.
      const sloppy = context.config.replication.sloppy && this.#sent.isComplete
      const read = (key: string) =>
        reads.read(keyOf(this.#bucket, latin1Bytes(key)), sloppy, this.#unsent)
      const results = await Promise.allSettled(wave.map(read))
      await this.#renewBookmark()
      await Promise.all(wave.map(() => subscriptions.turn()))
      this.#check()
      const bytes = wave.reduce((sum, key, i) => sum + this.#handle(key, results[i], movesScan), 0)
      // The values must not stay in memory while the stream waits for a slow client.
      results.length = 0
      this.#unsent.release()
      this.#waveKeys = bytes > waveBytes ? 1 : Math.min(2 * wave.length, waveKeysMax)
      this.#sent.trim(sentKeysMax(), this.#retries)
      await this.#request.client.drained()
    }
    const nowMs = context.clock.monotonic()
    if (this.#retries.size === 0) this.#retryMs = retryMsMin
    else if (nowMs >= this.#retryAtMs) {
      this.#retryAtMs = nowMs + this.#retryMs
      this.#retryMs = Math.min(2 * this.#retryMs, retryMsMax)
    }
  }

  /** Sends the event for one read, if it needs one. Returns the size of the values that were read. */
  #handle(
    key: string,
    result: PromiseSettledResult<StableView> | undefined,
    movesScan: boolean
  ): number {
    if (result?.status !== 'fulfilled') {
      this.#retryFailed(key, result?.reason)
      return 0
    }
    const { view, versions, isSloppy } = result.value
    const nowMs = this.#clock.now()
    const goesBack = this.#sent.goesBack(key, versions, nowMs)
    if (isSloppy) this.#retry(key, this.#clock.monotonic())
    else if (goesBack)
      this.#retryFailed(key, cursorExpired('the replicas no longer hold a sent change'))
    else this.#retries.delete(key)
    if (goesBack || (isSloppy && versions.length === 0)) return 0
    const sentEtag = this.#sent.etagOf(key)
    const isOld = versions.length > 0 && !isAfterCursor(this.#cursor, versions, nowMs)
    const isKnown = sentEtag === undefined && isOld && !isOwed(this.#cursor, latin1Bytes(key))
    if (movesScan && this.#retries.size === 0)
      this.#cursor = passKey(this.#cursor, latin1Bytes(key), versions)
    if (isKnown) return 0
    this.#sent.note(key, result.value, this.#cursor.watermark, nowMs)
    if (sentEtag === view.etag) return 0
    this.#cursor = stayBeforeExpiry(this.#cursor, versions, nowMs)
    const [name, cursor] = [keyText(latin1Bytes(key)), this.#encodedCursor()]
    if (view.state === 'found') this.#send({ type: 'put', cursor, key: name, view })
    else if (!this.#isFirstScan || sentEtag) this.#send({ type: 'delete', cursor, key: name })
    return valueBytesOf(view.siblings)
  }

  /** Schedules another read after a failure. Throws the failure if it is permanent, or has lasted too long. */
  #retryFailed(key: string, failure: unknown): void {
    const nowMs = this.#clock.monotonic()
    const sinceMs = this.#retries.get(key) ?? nowMs
    const mayPass = isTemporary(failure) || codeOf(failure) === 'cursor_expired'
    if (!mayPass || nowMs - sinceMs > failingMsMax) throw failure
    this.#retry(key, sinceMs)
  }

  #retry(key: string, failingSinceMs: number): void {
    this.#retries.set(key, failingSinceMs)
    if (this.#retries.size <= retriesMax) return
    const message = `more than ${retriesMax} changed keys have no quorum of replicas; resume the watch later`
    throw new AnnealError('quorum_unavailable', message)
  }

  /** Repeats a request until it succeeds, or has failed for too long. */
  async #persist<T>(request: () => Promise<T>): Promise<T> {
    const startedMs = this.#clock.monotonic()
    for (let delayMs = retryMsMin; ; delayMs = Math.min(2 * delayMs, retryMsMax)) {
      try {
        this.#check()
        return await request()
      } catch (thrown) {
        this.#check()
        if (!isTemporary(thrown) || this.#clock.monotonic() - startedMs > failingMsMax) throw thrown
      }
      await pause(this.#parts.context.timers, delayMs)
    }
  }

  async #renewBookmark(): Promise<void> {
    const bookmark = await this.#parts.reads.bookmark()
    this.#cursor = { ...this.#cursor, bookmark }
  }

  /** Errors: `cursor_expired`; `quorum_unavailable` if too few nodes can tell what they have collected. */
  async #checkCursor(): Promise<void> {
    const { reads, context } = this.#parts
    await reads.fetchRecords()
    this.#check()
    const { watermark, timeMs } = this.#cursor
    if (!context.collected.hasAnyAfter(this.#bucket, watermark, timeMs)) return
    throw cursorExpired('a delete after its cursor may have been collected')
  }

  /** Throws if the stream must end. */
  #check(): void {
    const { bucket, client } = this.#request
    this.alarm.check()
    client.checkAccess()
    if (this.#parts.context.eras.of(bucket) !== this.#cursor.era)
      throw cursorExpired('the data was restored')
    const generation = this.#parts.context.cluster.generationOf(bucket)
    if (compareGenerations(generation, this.#cursor.generation) === 0) return
    throw cursorExpired('the bucket was dropped or has a new type')
  }

  #advance(reached: Checkpoint): void {
    this.#cursor = advanceCursor(this.#cursor, reached)
  }

  #encodedCursor(): string {
    return encodeWatchCursor(this.#parts.context, this.#request, this.#cursor)
  }

  #takePending(): Set<string> {
    const keys = this.#pending
    this.#pending = new Set()
    this.#pendingBytes = 0
    return keys
  }

  #sendProgress(): Promise<void> {
    this.#send({ type: 'progress', cursor: this.#encodedCursor() })
    return this.#request.client.drained()
  }

  #send(event: WatchEvent): void {
    this.#sentAtMs = this.#clock.monotonic()
    this.#request.client.send(event)
  }
}
