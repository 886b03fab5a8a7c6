/// <reference lib="esnext.disposable" preserve="true" />

/** A lock with a lease and a fencing token, in one key of a consistent bucket. */

import { AnnealClientError, hasCode } from './client-error.ts'
import { waitSecondsMax } from './data-calls.ts'
import type { DataClient } from './data-client.ts'
import { checkOptions } from './requests.ts'
import { sleep } from './sleep.ts'
import type { ValueInfo, WriteResult } from './types.ts'
import { toBase64 } from './values.ts'

/** The options of `AnnealClient.lock`. */
export interface LockOptions {
  /** The lock ends by itself after this many seconds, unless it is renewed. At least 1, and at most a week. */
  readonly ttlSeconds: number
  /** How many seconds to wait for a lock that is held, or for a cluster that is unavailable. It may be Infinity. Default: 0. */
  readonly waitSeconds?: number | undefined
  /** The name of the holder. It is the value of the key, so any client can read or watch it. Default: a random text. */
  readonly holder?: string | undefined
  /** Whether the lock renews itself after each third of its lease. It then keeps the process running until it ends. */
  readonly autoRenew?: boolean | undefined
  /** Aborts the attempt to take the lock. It has no effect once the lock is taken. */
  readonly signal?: AbortSignal | undefined
}

/**
 * A lock that this client has taken. Its methods retry transient errors twice. They may be called again after any error,
 * and never affect a later holder. `await using` releases it at the end of the block, and throws `lock_lost` if it was lost before.
 */
export interface Lock extends AsyncDisposable {
  /** The fencing token. Each holder has a greater one than all earlier holders, and keeps it when it renews. */
  readonly token: bigint
  readonly holder: string
  /**
   * Aborts when the lock is lost or released. A lock counts as lost once nine tenths of its lease have passed without a
   * confirmed renewal, so the signal comes before another client can take the lock, even if no node answers.
   */
  readonly signal: AbortSignal
  /** Starts the lease again. Resolves with false if the lock has been lost. */
  renew(): Promise<boolean>
  /** Resolves with false if the lock had already been lost or released. */
  release(): Promise<boolean>
}

export const lockOptions = ['ttlSeconds', 'waitSeconds', 'holder', 'autoRenew', 'signal']
const ttlSecondsMax = 604_800
/** The time to live of a claim, which is the first of the two writes that take a lock. */
const claimSeconds = 5
const leaseIdBytes = 18
const renewalsPerLease = 3
const retryMs = 200
const retriesMin = 2
/** How long a failed attempt to take the lock waits for its release. */
const releaseWaitMs = 1000
/** An automatic renewal may take this part of the lease, and at least `renewalMsMin`. */
const renewalPart = 0.3
const renewalMsMin = 1000
/** The part of a lease that its holder relies on. The rest allows for late timers and for clocks that run at different rates. */
const trustedPart = 0.9

/**
 * Takes and holds a lock. The key has the name of the holder as its value, and a random id in its metadata. The client repeats a
 * write whose answer is lost. If the outcome stays unknown even so, the id lets the lease recognise its key later.
 *
 * Taking needs two writes: a claim that expires soon, and a renewal that gives it the whole lease. No condition can stop a
 * delayed claim that arrives after the caller has given up, so it must not block the lock for long. A delayed renewal names
 * an ETag, and any later write stops it.
 */
export class Lease implements Lock {
  /** `take` sets the token before it hands out the lock. */
  token = 0n
  readonly holder: string
  readonly #keys: DataClient
  readonly #bucket: string
  readonly #key: string
  readonly #options: LockOptions
  readonly #id = toBase64(crypto.getRandomValues(new Uint8Array(leaseIdBytes)))
  readonly #ended = new AbortController()
  /** Whether a claim may have reached the cluster. */
  #hasClaimed = false
  #isReleased = false
  /** The ETag from the latest confirmed renewal. Null until the lock is taken. */
  #etag: string | null = null
  /** When the trusted part of the lease ends, by `performance.now`. Null until the lock is taken. */
  #endMs: number | null = null
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(keys: DataClient, bucket: string, key: string, options: LockOptions) {
    checkOptions(options, ...lockOptions)
    if (!(options.ttlSeconds >= 1 && options.ttlSeconds <= ttlSecondsMax))
      throw AnnealClientError.misused(`a lock needs a ttlSeconds from 1 to ${ttlSecondsMax}`)
    this.#keys = keys
    this.#bucket = bucket
    this.#key = key
    this.#options = options
    this.holder = options.holder ?? this.#id
  }

  get signal(): AbortSignal {
    // The time is checked here too, because the timer cannot fire while the application blocks the event loop.
    if (this.#endMs === null || performance.now() >= this.#endMs) this.#end()
    return this.#ended.signal
  }

  /** Takes the lock. Errors: `lock_held` if another client still holds it after `waitSeconds`. */
  async take(): Promise<Lock> {
    const deadlineMs = performance.now() + (this.#options.waitSeconds ?? 0) * 1000
    try {
      await retrying(() => this.#claim(deadlineMs), deadlineMs)
    } catch (thrown) {
      // The release goes on in the background if it is slow, because an abort must not wait for a node that is silent.
      if (this.#hasClaimed && !hasCode(thrown, 'lock_held'))
        await Promise.race([this.release().catch(() => {}), sleep(releaseWaitMs)])
      throw thrown
    }
    if (this.#options.autoRenew) void this.#keepRenewing()
    return this
  }

  renew(): Promise<boolean> {
    return retrying(() => this.#renewOnce())
  }

  async release(): Promise<boolean> {
    const wasHeld = !this.signal.aborted
    this.#isReleased = true
    this.#end()
    const remove = (ifMatch: string) => this.#keys.delete(this.#bucket, this.#key, { ifMatch })
    const isRemoved = await retrying(() => this.#whileOwn(remove))
    return wasHeld && isRemoved
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const wasReleased = this.#isReleased
    if ((await this.release()) || wasReleased) return
    const detail = `the lock ${this.#bucket}/${this.#key} was lost before the end of its block, so another client may have taken it: use a longer ttlSeconds, or autoRenew`
    throw AnnealClientError.misused(detail, { code: 'lock_lost', title: 'Lock lost' })
  }

  /** Reads the key until it is free, and then takes it. Errors: `lock_held` if another client holds it until the deadline. */
  async #claim(deadlineMs: number): Promise<void> {
    const { signal } = this.#options
    for (;;) {
      const read = await this.#keys.get(this.#bucket, this.#key, { signal })
      // A bucket that is not consistent has no revisions, and refuses the claim.
      const isFree = read.kind !== 'value' || read.revision === undefined
      if (isFree || this.#isOwn(read)) {
        this.#hasClaimed = true
        // If the key is already this lease's own, an earlier attempt has failed after its claim.
        const claim = isFree ? await unlessOvertaken(this.#putClaim()) : read
        if (claim === null) continue
        const taken = await unlessOvertaken(this.#extend(claim.etag, signal))
        if (taken?.revision === undefined) continue
        this.token = taken.revision
        return
      }
      const seconds = Math.min(Math.ceil((deadlineMs - performance.now()) / 1000), waitSecondsMax)
      if (!(seconds > 0)) {
        const detail = `${JSON.stringify(read.text())} holds the lock ${this.#bucket}/${this.#key}: try again later, or pass a longer waitSeconds`
        throw AnnealClientError.misused(detail, { code: 'lock_held', title: 'Lock held' })
      }
      await this.#keys.waitForChange(this.#bucket, this.#key, read.etag, { seconds, signal })
    }
  }

  #putClaim(): Promise<WriteResult> {
    return this.#keys.put(this.#bucket, this.#key, this.holder, {
      ifNoneMatch: '*',
      contentType: 'text/plain',
      meta: { lease: this.#id },
      ttlSeconds: claimSeconds,
      signal: this.#options.signal
    })
  }

  async #keepRenewing(): Promise<void> {
    const ttlMs = this.#options.ttlSeconds * 1000
    const intervalMs = ttlMs / renewalsPerLease
    let pauseMs = intervalMs
    while (!this.signal.aborted) {
      await sleep(pauseMs, this.signal)
      // A silent node must not use up the lease. After an abort, the client prefers another node.
      const limit = AbortSignal.timeout(Math.max(renewalMsMin, Math.ceil(ttlMs * renewalPart)))
      const isRenewed = await this.#renewOnce(limit).catch(() => false)
      pauseMs = isRenewed ? intervalMs : retryMs
    }
  }

  /** Renews the lease, or ends it if the key no longer belongs to it. Returns whether the lock is still held. */
  async #renewOnce(signal?: AbortSignal): Promise<boolean> {
    const extend = (etag: string) => this.#extend(etag, signal)
    if (this.signal.aborted || !(await this.#whileOwn(extend, signal))) this.#end()
    return !this.#ended.signal.aborted
  }

  /**
   * Gives the key the whole lease. Returns null if the key is gone. The lease counts from before the request, because the
   * node may have started it at any time since.
   */
  async #extend(ifMatch: string, signal?: AbortSignal): Promise<WriteResult | null> {
    const { ttlSeconds } = this.#options
    const endMs = performance.now() + ttlSeconds * 1000 * trustedPart
    const written = await this.#keys.touch(this.#bucket, this.#key, { ifMatch, ttlSeconds, signal })
    if (written === null) return null
    if (performance.now() >= endMs) {
      const detail = 'the lease had ended when the node answered; use a longer ttlSeconds'
      throw new AnnealClientError(
        '',
        { code: 'timeout', title: 'Timeout', detail, status: 504 },
        true
      )
    }
    this.#etag = written.etag
    this.#endMs = endMs
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#end(), endMs - performance.now())
    // The timer must not keep Node.js running. In a browser it is a number, and needs no such call.
    const timer: unknown = this.#timer
    if (typeof timer === 'object') (timer as { unref?(): void }).unref?.()
    return written
  }

  /** Writes the key if it still belongs to this lease. Returns whether it has done so. */
  async #whileOwn(
    write: (etag: string) => Promise<WriteResult | null>,
    signal?: AbortSignal
  ): Promise<boolean> {
    for (let etag = this.#etag; ;) {
      if (etag !== null && (await unlessOvertaken(write(etag)))) return true
      // The key has changed or is gone. The change may be a write of this lease whose outcome has stayed unknown.
      const read = await this.#keys.get(this.#bucket, this.#key, { signal })
      if (read.kind !== 'value' || !this.#isOwn(read)) return false
      etag = read.etag
    }
  }

  #isOwn({ meta }: ValueInfo): boolean {
    return meta.get('lease') === this.#id
  }

  #end(): void {
    clearTimeout(this.#timer)
    this.#ended.abort(new Error(`the lock ${this.#bucket}/${this.#key} was lost or released`))
  }
}

/** Repeats an action after transient errors until the deadline, and at least twice. */
async function retrying<T>(action: () => Promise<T>, deadlineMs = performance.now()): Promise<T> {
  for (let retries = 0; ; retries++) {
    try {
      return await action()
    } catch (thrown) {
      const hasTime = retries < retriesMin || performance.now() < deadlineMs
      if (!(thrown instanceof AnnealClientError && thrown.isTransient && hasTime)) throw thrown
    }
    await sleep(retryMs)
  }
}

/** Resolves with null if the condition of the write does not hold. */
function unlessOvertaken<T>(writing: Promise<T>): Promise<T | null> {
  return writing.catch((thrown: unknown) => {
    if (hasCode(thrown, 'precondition_failed')) return null
    throw thrown
  })
}
