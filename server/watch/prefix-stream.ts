import { assert } from '../../core/assert.ts'
import { latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { AnnealError, codeOf } from '../../core/errors.ts'
import { keyText } from '../../core/key-text.ts'
import { mebi } from '../../core/limits.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { pause } from '../../core/waiting.ts'
import { descendsWatermark } from '../../repair/tombstones/watermark-vector.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { compareGenerations, modeOf, storedBucket } from '../../storage/rows/stored-bucket.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import { liveVersions } from '../../storage/versions/version.ts'
import type { StableView } from '../data/data-request.ts'
import type { Hold } from '../process/fair-share.ts'
import type { ListedRow } from '../quorum/list/listed-row.ts'
import type { KeyPage } from '../quorum/list/listings.ts'
import { cursorExpired, type Scan, type WatchCursor, type WatchCursorCodec } from './cursor.ts'
import {
  addToDigest,
  advanceCursor,
  dropDigestIfPassed,
  isAfterCursor,
  isOwed,
  noDigest,
  passKey,
  stayBeforeExpiry
} from './cursor-progress.ts'
import { deletedEtag, SentKeys } from './sent-keys.ts'
import type { ReadQuorum, StreamReads } from './stream-reads.ts'
import type { StreamRequest, WatchEvent } from './stream-request.ts'
import type { Checkpoint, Subscriptions, Watcher } from './subscriptions.ts'
import { type Topic, topicOf } from './topics.ts'
import { Alarm, isTemporary } from './watch-client.ts'
import type { WatchedCluster, WatchedData } from './watch-ports.ts'

/** The parts that all streams of a node share. */
export interface StreamParts {
  readonly clock: Clock
  readonly timers: Timers
  readonly cluster: Pick<WatchedCluster, 'generationOf' | 'eraOf' | 'hasCollectedAfter'>
  readonly data: Pick<WatchedData, 'allowsFallbacks' | 'holdFor'>
  readonly subscriptions: Subscriptions
  readonly reads: StreamReads
  readonly cursors: WatchCursorCodec
  /** How many sent keys a stream may remember now. */
  readonly sentKeysMax: () => number
}

/** Why keys are read. The keys of a `scan` come in order, so the cursor's scan moves past them. A `change` can be any key. */
type ReadCause = 'scan' | 'change'

/** The rows of a page on which a majority agrees, by key. A key whose row is `whole` needs no read. */
type ListedRows = ReadonlyMap<string, Pick<ListedRow, 'whole' | 'digest'>>

const noRows: ListedRows = new Map()
/** A stream with more changed keys waiting drops them, and scans instead. */
const pendingBytesMax = mebi
/** The memory that a waiting key takes beyond its characters. */
const pendingKeyBytes = 64
/** A *wave* is a group of keys that are read at once. Waves double in size up to this many keys. */
const waveKeysMax = 32
/** The event of a key that needs no read takes a fraction of a turn. */
const listedKeysPerTurn = 4
/** The next wave has as many keys as would have given this many bytes of values in the last one. */
const waveBytes = mebi
/** A page with a larger value is read key by key. */
const largeValueBytes = 256 * 1024
/** A stream ends if more keys than this wait for another read. */
const retriesMax = 4096
/** A stream ends if a key or a page cannot be read for this long. */
const failingMsMax = 30_000
const retryMsMin = 25
const retryMsMax = 2000
/** An idle stream sends a `progress` event at this interval. */
const progressMs = 15_000

/**
 * One client's stream of the changes under a prefix. A single loop scans, reads and sends, so the reads of a key never
 * overlap. Keys are latin1 strings here. See docs/internals/documents.md#watches.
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
  /** The values that the current page has brought. */
  readonly #listed: Hold
  /** The keys that must be read again, each with the monotonic time since which its reads have failed. */
  readonly #retries = new Map<string, number>()
  /** The keys that have had a notice since their last read. */
  #pending = new Set<string>()
  #pendingBytes = 0
  #cursor: WatchCursor
  /** Becomes the cursor once the pending keys are sent. */
  #checkpoint: Checkpoint | null = null
  /** Whether the cursor was accepted, and the response to the client has begun. */
  #hasBegun = false
  /** Whether notices may have been missed since the last scan began. */
  #needsScan = false
  /** Whether the client is still receiving the present keys. It needs no deletes but those of the keys that it was sent. */
  #isFirstScan: boolean
  /** Whether a scan has read pending keys between its pages. */
  #hasReadChanges = false
  #waveKeys = 1
  #retryMs = retryMsMin
  #retryAtMs = 0
  #sentAtMs = 0

  /** `start` is the client's cursor, or the `initialCursor` if the client has given none. */
  constructor(parts: StreamParts, request: StreamRequest, start: WatchCursor) {
    this.#parts = parts
    this.#clock = parts.clock
    this.#request = request
    this.#cursor = start
    this.#bucket = storedBucket(request.bucket, start.generation)
    this.topic = topicOf('prefix', this.#bucket, Buffer.from(request.prefix))
    this.alarm = new Alarm(parts.timers, request.client)
    this.#sent = new SentKeys(modeOf({ bucket: this.#bucket }))
    this.#unsent = parts.data.holdFor(request.client.memory)
    this.#listed = parts.data.holdFor(request.client.memory)
    this.#isFirstScan = request.from === 'present'
  }

  /**
   * Runs the stream until it fails, which includes a disconnect. Errors: `cursor_expired`; `not_ready` if the node stops;
   * `quorum_unavailable` if it is cut off; `overloaded`; those of reads, listings and the client.
   */
  async run(): Promise<never> {
    const { subscriptions } = this.#parts
    const { from, client } = this.#request
    subscriptions.add(this)
    try {
      const isResumed = from !== 'present' && from !== 'now'
      if (isResumed) {
        await this.#checkCursor()
        if (!(await this.#parts.reads.isKnown(this.#cursor.bookmark)))
          throw cursorExpired('the cluster may have been restored to a state before its cursor')
      }
      const start = await this.#beginRead()
      await this.#renewBookmark()
      if (!isResumed) this.#advance(start)
      this.#throwIfEnded()
      this.#hasBegun = true
      client.begin()
      if (from !== 'now') await this.#scan(start)
      this.#send({ type: 'synced', cursor: this.#encodedCursor() })
      for (;;) {
        const dueMs = this.#retries.size > 0 ? this.#retryAtMs : this.#sentAtMs + progressMs
        await this.alarm.sleep(Math.max(1, dueMs - this.#clock.monotonic()))
        await this.#catchUp()
      }
    } finally {
      this.#unsent.release()
      this.#listed.release()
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
      if (this.#hasBegun) this.#throwIfEnded()
    } catch (thrown) {
      this.alarm.end(thrown)
    }
  }

  onCutOff(error: AnnealError): void {
    this.alarm.end(error)
  }

  /**
   * Takes the checkpoint of a round. If the stream is idle and only the time has moved, the loop is not woken, because a
   * node may have thousands of idle streams.
   */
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
    await this.#deliver([...keys], 'change')
    if (checkpoint !== null && this.#retries.size === 0) this.#advance(checkpoint)
    const isQuiet = this.#clock.monotonic() - this.#sentAtMs >= progressMs
    if (isQuiet || this.#cursor.watermark !== watermark) await this.#sendProgress()
  }

  /** Tells the subscriptions that a scan begins. Returns the checkpoint that the cursor reaches when that scan is complete. */
  async #beginRead(): Promise<Checkpoint> {
    const { subscriptions } = this.#parts
    const watermark = await subscriptions.round()
    this.#needsScan = false
    subscriptions.beginRead(this)
    return { watermark, timeMs: this.#clock.now() }
  }

  /**
   * Brings the cursor to `start` by listing the prefix. If the cursor holds an interrupted scan, the stream finishes that scan
   * first, which leaves only the keys that it had passed before. If their changes after the scan's target still have the
   * scan's digest, the client has them all. Otherwise the stream scans those keys again.
   */
  async #scan(start: Checkpoint): Promise<void> {
    const interrupted = this.#cursor.scan
    if (interrupted !== null) {
      const { after, digest } = interrupted
      // The scan may have begun on a node with a faster clock.
      const target = {
        ...interrupted.target,
        timeMs: Math.min(interrupted.target.timeMs, start.timeMs)
      }
      await this.#finishScan({ ...interrupted, target }, null)
      await this.#sendProgress()
      if (digest !== noDigest && digest === (await this.#digestAfter(target, after)))
        return this.#endScan(start)
    }
    const scan = { target: start, after: noBytes, digest: 0, isFirst: this.#isFirstScan }
    await this.#finishScan(scan, interrupted?.after ?? null)
  }

  /**
   * Sends the keys after the scan's position that have changed since the cursor, or that the client lacks. With `lastKey`,
   * the client must already have the scan's target for all later keys.
   */
  async #finishScan(scan: Scan, lastKey: Buffer | null): Promise<void> {
    this.#cursor = { ...this.#cursor, scan }
    // A later scan sends few of its keys, so only the first one asks for the rows.
    const hold = scan.isFirst ? this.#listed : null
    for await (const page of this.#pages(
      scan.after.length > 0 ? scan.after : null,
      lastKey,
      hold
    )) {
      const rows = this.#usableRows(page)
      if (page.entries.some(({ whole }) => whole !== null)) await this.#renewBookmark()
      const nowMs = this.#clock.now()
      for (const keys of wantedGroups(this.#cursor, page, nowMs)) await this.#deliverAll(keys, rows)
      this.#listed.release()
      if (page.last !== null) this.#cursor = passKey(this.#cursor, page.last, [])
    }
    await this.#endScan(scan.target)
  }

  /** A key that waits for another read may get it before its turn in the page, and must not go back then. */
  #usableRows({ entries }: KeyPage): ListedRows {
    const agreed = entries.filter(({ digest }) => digest !== null)
    const rows = new Map(agreed.map((entry) => [latin1Of(entry.key), entry]))
    for (const key of this.#retries.keys()) rows.delete(key)
    return rows
  }

  async #endScan(target: Checkpoint): Promise<void> {
    // A tombstone that was collected during the scan has left no entry.
    if (!this.#isFirstScan) await this.#withRetries(() => this.#checkCursor())
    this.#isFirstScan = false
    this.#advance(target)
  }

  /** Lists the prefix up to `lastKey`, and returns the digest of its changes after the checkpoint. */
  async #digestAfter(checkpoint: Checkpoint, lastKey: Buffer): Promise<number> {
    let digest = 0
    for await (const { entries } of this.#pages(null, lastKey, null)) {
      const nowMs = this.#clock.now()
      for (const entry of entries.filter(({ key }) => key.compare(lastKey) <= 0))
        digest = addToDigest(digest, checkpoint, entry, nowMs)
    }
    return digest
  }

  /**
   * Lists the keys of the prefix after a key, up to the page that reaches `lastKey`. Between two pages it sends the pending
   * keys, which would otherwise overflow during a long scan and start the next one. It also sends the cursor, because many
   * pages in a row may have no event.
   */
  async *#pages(
    after: Buffer | null,
    lastKey: Buffer | null,
    hold: Hold | null
  ): AsyncGenerator<KeyPage> {
    const prefix = Buffer.from(this.#request.prefix)
    for (;;) {
      const page = await this.#withRetries(() =>
        this.#parts.reads.page(this.#bucket, prefix, after, hold)
      )
      yield page
      if (page.last === null || (lastKey !== null && page.last.compare(lastKey) >= 0)) return
      after = page.last
      this.#hasReadChanges ||= this.#pending.size > 0
      await this.#deliver([...this.#takePending()], 'change')
      await this.#sendProgress()
    }
  }

  /** Delivers the next keys of a scan, and returns only when no key waits for another read. */
  async #deliverAll(keys: readonly string[], rows: ListedRows): Promise<void> {
    await this.#deliver(keys, 'scan', rows)
    while (this.#retries.size > 0) {
      await pause(this.#parts.timers, this.#retryMs)
      await this.#deliver([...this.#retries.keys()], 'change')
    }
  }

  /** Reads the keys and sends their events. A key whose state is not certain yet joins the retries. */
  async #deliver(keys: readonly string[], cause: ReadCause, rows = noRows): Promise<void> {
    const { reads, subscriptions, sentKeysMax } = this.#parts
    for (let at = 0; at < keys.length;) {
      const wave = keys.slice(at, at + this.#waveKeys)
      at += wave.length
      const quorum = this.#readQuorum()
      const read = (name: string) => {
        const [key, row] = [keyOf(this.#bucket, latin1Bytes(name)), rows.get(name)]
        if (row?.whole) return reads.show(key, row.whole)
        return reads.read(key, quorum, this.#unsent, row?.digest ?? null)
      }
      const results = await Promise.allSettled(wave.map(read))
      const hasRead = !wave.every((key) => rows.get(key)?.whole)
      if (hasRead) await this.#renewBookmark()
      const turns = hasRead ? wave.length : Math.ceil(wave.length / listedKeysPerTurn)
      await Promise.all(Array.from({ length: turns }, () => subscriptions.turns.take()))
      this.#throwIfEnded()
      const sentBytes = this.#handleWave(wave, results, cause)
      // The values must not stay in memory while the stream waits for a slow client.
      results.length = 0
      this.#unsent.release()
      const fitting = Math.ceil((wave.length * waveBytes) / Math.max(1, sentBytes))
      this.#waveKeys = Math.min(2 * wave.length, fitting, waveKeysMax)
      this.#sent.trim(sentKeysMax(), this.#retries)
      await this.#request.client.drained()
    }
    this.#scheduleRetries()
  }

  /** Fallbacks lack the older writes, so only a stream that remembers all its events can use their answers. */
  #readQuorum(): ReadQuorum {
    return this.#parts.data.allowsFallbacks && this.#sent.isComplete ? 'sloppy' : 'strict'
  }

  /** Sends the events for the reads of a wave. Returns the bytes of the values in them. */
  #handleWave(
    wave: readonly string[],
    results: readonly PromiseSettledResult<StableView>[],
    cause: ReadCause
  ): number {
    let sentBytes = 0
    for (const [index, key] of wave.entries()) {
      const result = results[index]
      assert(result !== undefined, 'each key of a wave was read')
      if (result.status === 'fulfilled') sentBytes += this.#handleRead(key, result.value, cause)
      else this.#retryFailed(key, result.reason)
    }
    return sentBytes
  }

  /** Sends the event for one read, unless the client already has that state. Returns the bytes of the values in the event. */
  #handleRead(key: string, read: StableView, cause: ReadCause): number {
    const { view, versions, isSloppy } = read
    const keyBytes = latin1Bytes(key)
    const nowMs = this.#clock.now()
    const goesBack = this.#sent.goesBack(key, versions, nowMs)
    // An answer that involves fallbacks may be incomplete, so the key is read again until its replicas answer.
    if (isSloppy) this.#retry(key, this.#clock.monotonic())
    else if (goesBack)
      this.#retryFailed(key, cursorExpired('the replicas no longer hold a sent change'))
    else this.#retries.delete(key)
    if (goesBack || (isSloppy && versions.length === 0)) return 0

    const sentEtag = this.#sent.etagOf(key)
    const isUnchanged = versions.length > 0 && !isAfterCursor(this.#cursor, versions, nowMs)
    const isCovered = sentEtag === undefined && isUnchanged && !isOwed(this.#cursor, keyBytes)
    // The scan must not move beyond a key that waits for another read.
    if (cause === 'scan' && this.#retries.size === 0)
      this.#cursor = passKey(this.#cursor, keyBytes, versions)
    if (isCovered) return 0
    this.#sent.note(key, read, this.#cursor.watermark, nowMs)
    if (sentEtag === view.etag) return 0

    this.#cursor = stayBeforeExpiry(this.#cursor, versions, nowMs)
    if (cause === 'change') this.#cursor = dropDigestIfPassed(this.#cursor, keyBytes)
    const name = keyText(keyBytes)
    const cursor = this.#encodedCursor()
    const hasSentValue = sentEtag !== undefined && sentEtag !== deletedEtag
    // A receipt or the lock of an atomic write gives a row to a key that was never written.
    const isUnwritten = view.state === 'none' && versions.length > 0
    // A first scan that also sends changes can meet a key twice, and may have forgotten the first time.
    const mayHaveSent = !this.#isFirstScan || (this.#hasReadChanges && !this.#sent.isComplete)
    const mayClientHoldKey = (mayHaveSent && !isUnwritten) || hasSentValue
    if (view.state === 'found') this.#send({ type: 'put', cursor, key: name, view })
    else if (mayClientHoldKey) this.#send({ type: 'delete', cursor, key: name })
    return valueBytesOf(view.siblings)
  }

  /** Sets the time of the next retries. The delay doubles while keys keep failing. */
  #scheduleRetries(): void {
    const nowMs = this.#clock.monotonic()
    if (this.#retries.size === 0) this.#retryMs = retryMsMin
    else if (nowMs >= this.#retryAtMs) {
      this.#retryAtMs = nowMs + this.#retryMs
      this.#retryMs = Math.min(2 * this.#retryMs, retryMsMax)
    }
  }

  /** Schedules another read after a failure. Throws the failure if it is permanent, or has lasted too long. */
  #retryFailed(key: string, failure: unknown): void {
    const nowMs = this.#clock.monotonic()
    const sinceMs = this.#retries.get(key) ?? nowMs
    const isRetryable = isTemporary(failure) || codeOf(failure) === 'cursor_expired'
    if (!isRetryable || nowMs - sinceMs > failingMsMax) throw failure
    this.#retry(key, sinceMs)
  }

  #retry(key: string, failingSinceMs: number): void {
    this.#retries.set(key, failingSinceMs)
    if (this.#retries.size <= retriesMax) return
    const message = `more than ${retriesMax} changed keys have no quorum of replicas; resume the watch later`
    throw new AnnealError('quorum_unavailable', message)
  }

  /** Repeats a request until it succeeds, or has failed for too long. */
  async #withRetries<T>(request: () => Promise<T>): Promise<T> {
    const startedMs = this.#clock.monotonic()
    for (let delayMs = retryMsMin; ; delayMs = Math.min(2 * delayMs, retryMsMax)) {
      try {
        this.#throwIfEnded()
        return await request()
      } catch (thrown) {
        this.#throwIfEnded()
        if (!isTemporary(thrown) || this.#clock.monotonic() - startedMs > failingMsMax) throw thrown
      }
      await pause(this.#parts.timers, delayMs)
    }
  }

  async #renewBookmark(): Promise<void> {
    const bookmark = await this.#parts.reads.bookmark()
    this.#cursor = { ...this.#cursor, bookmark }
  }

  /**
   * Checks that no delete after the cursor has lost its tombstone, because a scan could not report that delete.
   *
   * Errors: `cursor_expired`; `quorum_unavailable` if too few nodes can tell what they have collected.
   */
  async #checkCursor(): Promise<void> {
    const { reads, cluster } = this.#parts
    await reads.fetchRecords()
    this.#throwIfEnded()
    const { watermark, timeMs } = this.#cursor
    if (!cluster.hasCollectedAfter(this.#bucket, watermark, timeMs)) return
    throw cursorExpired('a delete after its cursor may have been collected')
  }

  /** Throws if the stream was ended, the client has lost its access, or the bucket was restored or dropped. */
  #throwIfEnded(): void {
    const { bucket, client } = this.#request
    this.alarm.check()
    client.checkAccess()
    if (this.#parts.cluster.eraOf(bucket) !== this.#cursor.era)
      throw cursorExpired('the data was restored')
    const generation = this.#parts.cluster.generationOf(bucket)
    if (compareGenerations(generation, this.#cursor.generation) === 0) return
    throw cursorExpired('the bucket was dropped or has a new type')
  }

  #advance(reached: Checkpoint): void {
    this.#cursor = advanceCursor(this.#cursor, reached)
  }

  #encodedCursor(): string {
    return this.#parts.cursors.encode(this.#request, this.#cursor)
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

/** Returns the keys of a page that have changed since the cursor or that the client lacks, in groups that may be read together. */
function wantedGroups(cursor: WatchCursor, { entries }: KeyPage, nowMs: number): string[][] {
  const wanted = entries.filter(({ key, versions }) => {
    const isPresent = isOwed(cursor, key) && liveVersions(versions, nowMs).length > 0
    return isPresent || isAfterCursor(cursor, versions, nowMs)
  })
  const keys = wanted.map(({ key }) => latin1Of(key))
  const hasLarge = wanted.some(({ valueBytes }) => valueBytes > largeValueBytes)
  return hasLarge ? keys.map((key) => [key]) : [keys]
}
