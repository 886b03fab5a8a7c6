import { assert } from '../../../core/assert.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import type { Trace } from '../../../core/trace.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import type { CoordinateRequest, Response } from '../../peers/codec/frames.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { forwardWrite } from './forwarded-write.ts'
import { acceptForwarded, toResponse } from './forwarding-protocol.ts'
import type { Coordinate, KeyWrite, WriteResult } from './key-write.ts'
import { isFit, LocalWrite } from './local-write.ts'
import { PatchGroups } from './patch-groups.ts'

/**
 * Routes a write to its coordinator. A replica of the key coordinates it itself: `LocalWrite` stages it, and
 * `ReplicatedWrite` replicates the merged object. Any other node, or a replica whose disk is too slow, forwards it.
 */
export class WriteCoordinator {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #groups: PatchGroups
  /** Unfinished writes that peers have forwarded to this node. */
  readonly #forwarded = new Set<Promise<unknown>>()

  constructor(context: CoordinatorContext, reads: ReadCoordinator) {
    this.#context = context
    this.#reads = reads
    this.#groups = new PatchGroups(context, this.#coordinateAlone)
  }

  /**
   * Errors: `quorum_unavailable`, `timeout`, `stale`, `too_many_siblings`, `overloaded`,
   * `bad_parameter`, `disk_full`.
   */
  write(write: KeyWrite): Promise<WriteResult> {
    const { peers, standings } = this.#context
    assert(typeOf(write.key) !== 'consistent', 'only its proposer writes a consistent key')
    peers.noteClient()
    const startup = write.returnObject ? standings.startupWait(write.key, null) : null
    if (startup === null) return this.#coordinateOrForward(write)
    return startup.then(() => this.#coordinateOrForward(write))
  }

  /** Coordinates a write for a peer. Errors: as `write`; DecodeError. */
  async answerForwarded(
    request: CoordinateRequest,
    memory: Hold,
    trace?: Trace
  ): Promise<Response> {
    if (typeOf(request) === 'consistent')
      throw new DecodeError('a forwarded write of a consistent key')
    const writing = this.#coordinate(acceptForwarded(this.#context, request, memory, trace))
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

  #coordinateOrForward(write: KeyWrite): Promise<WriteResult> {
    if (!isFit(this.#context, write, false)) return this.#forward(write)
    if (write.change.group === undefined) {
      return new LocalWrite(this.#context, this.#reads, write, this.#forward).run()
    }
    // A group cannot be forwarded, so each of its patches goes on by itself if this node has become unfit.
    const deadlineMs = this.#context.clock.monotonic() + write.timeoutMs
    return this.#groups.write(write).catch((thrown: unknown) => {
      const isRefusal = AnnealError.from(thrown).details['stored'] === false
      if (!isRefusal || isFit(this.#context, write, false)) throw thrown
      return this.#forward({ ...write, timeoutMs: deadlineMs - this.#context.clock.monotonic() })
    })
  }

  readonly #forward: Coordinate = (write) => forwardWrite(this.#context, write, this.#coordinate)

  /** Coordinates a write that has been forwarded already, and is refused if this node becomes unfit. */
  readonly #coordinate: Coordinate = (write) =>
    write.change.group === undefined ? this.#coordinateAlone(write) : this.#groups.write(write)

  readonly #coordinateAlone: Coordinate = (write) =>
    new LocalWrite(this.#context, this.#reads, write, null).run()
}
