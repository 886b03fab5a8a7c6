import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Write } from '../../../storage/versions/apply-write.ts'
import type { CoordinateRequest, Response } from '../../peers/codec/frames.ts'
import type { Hold } from '../../process/fair-share.ts'
import { keyOf } from '../../replica/object-key.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { ForwardedWrite } from './forwarded-write.ts'
import { acceptForwarded, toResponse } from './forwarding-protocol.ts'
import { isFit, LocalWrite, type Role } from './local-write.ts'
import type { WriteOptions, WriteResult } from './replicate-and-hint.ts'

/**
 * Routes a write to its coordinator. A replica of the key coordinates it itself: `LocalWrite` stages it, and
 * `WriteOperation` replicates the merged object. Any other node, or a replica whose disk is too slow, forwards it.
 */
export class WriteCoordinator {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  /** Unfinished writes that peers have forwarded to this node. */
  readonly #forwarded = new Set<Promise<unknown>>()

  constructor(context: CoordinatorContext, reads: ReadCoordinator) {
    this.#context = context
    this.#reads = reads
  }

  /**
   * Errors: `quorum_unavailable`, `timeout`, `stale`, `too_many_siblings`, `overloaded`,
   * `bad_parameter`, `disk_full`.
   */
  write(key: ObjectKey, write: Write, options: WriteOptions): Promise<WriteResult> {
    this.#context.peers.noteClient()
    const startup = options.returnObject ? this.#context.standings.startupWait(key, null) : null
    if (startup === null) return this.#route(key, write, options)
    return startup.then(() => this.#route(key, write, options))
  }

  /** Coordinates a write for a peer. Errors: as `write`; DecodeError. */
  async answerForwarded(request: CoordinateRequest, memory: Hold): Promise<Response> {
    const key = keyOf(request.bucket, request.key)
    const { write, options, asFallback } = acceptForwarded(this.#context, key, request)
    const writing = this.#coordinate(
      key,
      write,
      { ...options, memory },
      { asFallback, forward: null }
    )
    this.#forwarded.add(writing)
    try {
      return toResponse(await writing)
    } finally {
      this.#forwarded.delete(writing)
    }
  }

  /** Resolves when the writes that peers have forwarded so far are finished. */
  async drainForwarded(): Promise<void> {
    await Promise.allSettled(this.#forwarded)
  }

  #route(key: ObjectKey, write: Write, options: WriteOptions): Promise<WriteResult> {
    const context = this.#context
    const forward = (left: WriteOptions) => {
      const here = (attempt: Write, rest: WriteOptions) => {
        const asFallback = !context.replicasOf(key).includes(context.selfId)
        return this.#coordinate(key, attempt, rest, { asFallback, forward: null })
      }
      return new ForwardedWrite(context, key, write, left, here).run()
    }
    if (!isFit(context, key, write, options, false)) return forward(options)
    return this.#coordinate(key, write, options, { asFallback: false, forward })
  }

  #coordinate(key: ObjectKey, write: Write, options: WriteOptions, role: Role) {
    return new LocalWrite(this.#context, this.#reads, key, write, options, role).run()
  }
}
