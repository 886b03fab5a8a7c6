import { assert } from '../../../core/assert.ts'
import { checkInput } from '../../../core/errors.ts'
import type { Trace } from '../../../core/trace.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import type { CoordinateRequest, Response } from '../../peers/codec/frames.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { type CoordinatorRole, isFit, roleFor } from './fitness.ts'
import { forwardWrite, stampAndStore } from './forward-write.ts'
import { acceptForwarded, toResponse } from './forwarding-protocol.ts'
import type { Coordinate, KeyWrite, WriteResult } from './key-write.ts'
import { outlastTimestamp } from './outlast-timestamp.ts'
import { PatchGroups } from './patch-groups.ts'
import { routeWrite } from './route-write.ts'
import { stageWrite } from './stage-write.ts'
import { StampWitness } from './stamp-witness.ts'
import { issueStamp } from './stamps.ts'
import { isRefusal, timedOutBeforeStart } from './write-errors.ts'
import { WritePreparation } from './write-preparation.ts'
import { WriteReplication } from './write-replication.ts'

/** Coordinates writes, as in sections 4.5 and 4.6 of the Dynamo paper. A delete is a write of a tombstone. */
export class WriteCoordinator {
  readonly witness: StampWitness
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #patches: PatchGroups
  /** Unfinished writes that peers have forwarded to this node. */
  readonly #forwarded = new Set<Promise<unknown>>()

  constructor(context: CoordinatorContext, reads: ReadCoordinator) {
    this.witness = new StampWitness(context)
    this.#context = context
    this.#reads = reads
    this.#patches = new PatchGroups(context, (group, role) => this.#put(group, role))
  }

  /**
   * Writes a key to a quorum. Errors: `quorum_unavailable`, `timeout`, `stale`, `too_many_siblings`, `overloaded`,
   * `bad_parameter`, `disk_full`.
   */
  async write(request: KeyWrite): Promise<WriteResult> {
    const context = this.#context
    const { peers, standings, clock, deadlines } = context
    assert(typeOf(request.key) !== 'consistent', 'only its proposer writes a consistent key')
    peers.noteClient()
    const deadlineMs = clock.monotonic() + request.timeoutMs
    const leftMs = () => Math.ceil(deadlineMs - clock.monotonic())
    let write = request
    const startup = write.returnObject ? standings.startupWait(write.key, null) : null
    if (startup !== null) {
      const isLate = (await withTimeLimit(deadlines, request.timeoutMs, startup)) === tooLate
      write = { ...request, timeoutMs: leftMs() }
      if (isLate || write.timeoutMs <= 0) throw timedOutBeforeStart(request.timeoutMs)
    }

    // 1. A replica of the key coordinates the write. Any other node, or a replica whose disk is too slow, forwards it.
    if (write.readHere || !isFit(context, write, 'replica'))
      return forwardWrite(context, write, this.#coordinate)
    try {
      return await this.#coordinate(write)
    } catch (thrown) {
      // This node may have become unfit while the write waited. Another can take over if nothing was stored.
      const timeoutMs = leftMs()
      if (!isRefusal(thrown) || timeoutMs <= 0 || isFit(context, write, 'replica')) throw thrown
      return forwardWrite(context, { ...write, timeoutMs }, this.#coordinate)
    }
  }

  /** Carries out a write on this node. The concurrent patches of a document share one put. */
  readonly #coordinate: Coordinate = (write) => {
    const role = roleFor(this.#context, write.key)
    if (write.change.kind === 'patch') return this.#patches.write(write, role)
    if (!write.onlyStamp) return this.#put(write, role)
    const preparation = new WritePreparation(this.#context, this.#reads, write, role)
    return preparation.whenReady((ready) => issueStamp(this.#context, ready))
  }

  /** A put on its coordinator, from the new version to the hints. */
  async #put(request: KeyWrite, role: CoordinatorRole): Promise<WriteResult> {
    const context = this.#context

    // 2. Wait until the key's row is in memory. An `await` in the callback would let two writes start from the same row.
    const preparation = new WritePreparation(context, this.#reads, request, role)
    const replication = await preparation.whenReady((write, memory) => {
      // 3. Take the replicas from the key's preference list, and a fallback for each replica that is down.
      const route = routeWrite(context, write)

      // 4. Create the new version, merge it into the row, and queue the row for the disk.
      const staged = stageWrite(context, write, route)

      // 5. Send the merged object to the other replicas, and as a hint to the fallbacks.
      return new WriteReplication(context, write, route, staged, memory)
    })

    // 6. Wait until W nodes have stored it. The replicas that fail after that get their hints in the background.
    const counts = await replication.awaitQuorum()

    // 7. Answer.
    const {
      version,
      versions,
      headsOnly,
      contextTimeMs,
      context: seen
    } = replication.sender.staged.result
    await outlastTimestamp(context, request, version.timeMs, replication.sender.deadlineMs)
    return {
      ...counts,
      context: seen,
      headsOnly,
      contextTimeMs,
      contentHash: version.contentHash,
      expiresAtMs: version.expiresAtMs,
      coordinator: context.selfId,
      versions: request.returnObject ? versions : null
    }
  }

  /** Coordinates a write for a peer. It is never forwarded again. Errors: as `write`; DecodeError. */
  async answerForwarded(
    request: CoordinateRequest,
    memory: Hold,
    trace?: Trace
  ): Promise<Response> {
    checkInput(typeOf(request) !== 'consistent', 'a forwarded write of a consistent key')
    const write = acceptForwarded(this.#context, request, memory, trace)
    const writing = write.witness
      ? stampAndStore(this.#context, write, write.witness, this.#coordinate)
      : this.#coordinate(write)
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
}
