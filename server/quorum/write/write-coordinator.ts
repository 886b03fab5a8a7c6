import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { modeOf, typeOf } from '../../../storage/rows/stored-bucket.ts'
import { stampWrite, type WriteRules } from '../../../storage/versions/apply-write.ts'
import type { Write } from '../../../storage/versions/write.ts'
import type { RequestOrigin } from '../../peers/peer-server.ts'
import type { Body } from '../../peers/requests.ts'
import type { RequestDeadline, RequestRecord } from '../../process/request-record.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { confirmDocument } from './confirm-document.ts'
import { fetchHeads } from './fetch-heads.ts'
import { forwardWrite } from './forwarding.ts'
import { acceptForwarded, encodeCoordinated, encodeStamped } from './forwarding-protocol.ts'
import {
  type CoordinatorRole,
  type KeyWrite,
  mayCoordinate,
  roleFor,
  type StampedResult,
  type WriteResult,
  type WriteTerms
} from './key-write.ts'
import { PatchGroups } from './patch-groups.ts'
import { startPut } from './start-put.ts'
import { type BatchRouter, WriteBatches, WriteRoom } from './write-batches.ts'
import { isRefusal, notStored, timedOutBeforeStart } from './write-errors.ts'

const attemptsMax = 2

/**
 * Coordinates writes, as in sections 4.5 and 4.6 of the Dynamo paper. A delete is a write of a tombstone.
 *
 * 1. A replica of the key coordinates the write. Any other node, or a replica whose disk is too slow, forwards it.
 * 2. At the end of the tick, the writes that share their replicas get one route (`WriteBatches`).
 * 3. Each creates its version, merges it into its row, and queues the row for the disk (`startPut`).
 * 4. Its `QuorumWrite` sends the merged object to the other replicas, and as a hint to the fallbacks. The link sends the
 *    objects of a batch in one frame.
 * 5. The client has its answer when W nodes have stored the write. The replicas that fail after that get their hints later.
 */
export class WriteCoordinator {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #batches: WriteBatches
  readonly #patches: PatchGroups

  constructor(context: CoordinatorContext, reads: ReadCoordinator) {
    this.#context = context
    this.#reads = reads
    this.#batches = new WriteBatches(context)
    this.#patches = new PatchGroups(context, (group, role) => this.#put(group, role))
  }

  /**
   * Writes a key to a quorum. Errors: `quorum_unavailable`, `timeout`, `stale`, `too_many_siblings`, `overloaded`,
   * `bad_parameter`, `disk_full`.
   */
  async write(
    key: ObjectKey,
    change: Write,
    terms: WriteTerms,
    request: RequestRecord
  ): Promise<WriteResult> {
    const context = this.#context
    const { peers, standings, deadlines } = context
    const { deadline } = request
    assert(typeOf(key) !== 'consistent', 'only its proposer writes a consistent key')
    peers.noteClient()
    const startup = terms.returnObject ? standings.startupWait(key, null) : null
    if (startup !== null && (await withTimeLimit(deadlines, deadline.leftMs, startup)) === tooLate)
      throw timedOutBeforeStart(deadline.timeoutMs)

    for (let attempt = 1; ; attempt++) {
      const wanted = request.stillWanted?.() ?? deadline.startedMs
      const wantedMs = typeof wanted === 'number' ? wanted : await wanted
      const write = { key, change, terms, request, wantedMs }
      const couldCoordinate = this.#canCoordinate(write)
      try {
        return await (couldCoordinate
          ? this.#coordinate(write)
          : forwardWrite(context, write, this.#here))
      } catch (thrown) {
        // A write that has stored nothing gets a second attempt if a process pause has delayed it, or if this node has become
        // unable to coordinate it. Its client is usually still waiting, which the next attempt checks again.
        if (attempt === attemptsMax || !isRefusal(thrown) || deadline.leftMs === 0) throw thrown
        const wasDelayed = AnnealError.from(thrown).code === 'overloaded'
        const hasBecomeUnable = couldCoordinate && !this.#canCoordinate(write)
        if (!wasDelayed && !hasBecomeUnable) throw thrown
      }
    }
  }

  /** Answers the first step of a write that a peer forwards. Errors: as `write`; DecodeError. */
  async stampForPeer(request: Body<'stamp'>, origin: RequestOrigin): Promise<Body<'stamped'>> {
    return encodeStamped(await this.#stamp(acceptForwarded(this.#context, request, origin)))
  }

  /** Coordinates a write that a peer has forwarded. It is never forwarded again. Errors: as `write`; DecodeError. */
  async writeForPeer(
    request: Body<'coordinate'>,
    origin: RequestOrigin
  ): Promise<Body<'coordinated'>> {
    return encodeCoordinated(
      await this.#coordinate(acceptForwarded(this.#context, request, origin))
    )
  }

  /** The two steps of a forwarded write, for the case that this node is its best coordinator after all. */
  readonly #here = {
    stamp: (write: KeyWrite) => this.#stamp(write),
    coordinate: (write: KeyWrite) => this.#coordinate(write)
  }

  /** Whether this node is a replica, may coordinate the write, and has a disk that keeps up. */
  #canCoordinate(write: KeyWrite): boolean {
    const context = this.#context
    const isReplica = roleFor(context, write.key) === 'replica'
    return isReplica && context.store.hasRoom && mayCoordinate(context, write)
  }

  /** Carries out a write on this node. The concurrent patches of a document share one put. */
  #coordinate(write: KeyWrite): Promise<WriteResult> {
    const role = roleFor(this.#context, write.key)
    return write.change.kind === 'patch' ? this.#patches.write(write, role) : this.#put(write, role)
  }

  /** A put on its coordinator. A plain one takes one turn in a batch, and then waits for its quorum. */
  async #put(given: KeyWrite, role: CoordinatorRole): Promise<WriteResult> {
    const context = this.#context
    const isPatch = given.change.kind === 'patch'
    const confirmation =
      isPatch && role === 'replica' ? await confirmDocument(context, this.#reads, given) : null
    let write = given
    let room = new WriteRoom(context, write)
    const start = (router: BatchRouter, rules: Required<WriteRules>) =>
      startPut(context, { write, router, rules, confirmation, memory: room.memory })
    const join = () => this.#batches.join({ write, role, room, start })

    let started: ReturnType<typeof start> | 'lacks room' = 'lacks room'
    while (started === 'lacks room') {
      try {
        started = await context.documentTurns.run(isPatch ? room.objectBytes : 0, join)
        if (started === 'lacks room') await room.wait(write.request.deadline.leftMs)
      } catch (thrown) {
        // The read of the heads may need the memory that the write has reserved.
        room.memory.release()
        write = await this.#withHeads(write, role, thrown)
        room = new WriteRoom(context, write)
      }
    }
    const { timeMs, acknowledged } = started
    const result = await acknowledged
    if (isDecidedByTime(write) && context.clock.now() === Math.floor(timeMs))
      await outlastTimestamp(context, timeMs, write.request.deadline)
    return result
  }

  /**
   * Fixes the version of a forwarded write, and stores nothing (docs/internals/requests.md#stamped-writes). Resolves with null
   * for a patch, whose result depends on the row, and on a fallback, which has no row.
   */
  async #stamp(write: KeyWrite): Promise<StampedResult | null> {
    const { store, remoteHints, deadlines } = this.#context
    const { key, change, request } = write
    assert(change.kind !== 'stamped', 'a write is stamped once')
    if (change.kind === 'patch' || roleFor(this.#context, key) === 'fallback') return null
    const start = (router: BatchRouter, rules: WriteRules): StampedResult => {
      // This refuses a write whose quorum is out of reach.
      router.routeOf(write)
      const { result } = store.mutate(key, (row) => ({
        next: null,
        result: stampWrite(key, row, change, store.dotGenerator, rules)
      }))
      // This node's reports stay below the stamp for as long as the write may arrive.
      const { dot } = result.version
      const expiry = deadlines.deadline(() => remoteHints.endWrite(dot), request.deadline.leftMs)
      remoteHints.beginWrite(dot, expiry)
      return result
    }
    try {
      const stamped = await this.#batches.join({ write, role: 'replica', room: null, start })
      assert(stamped !== 'lacks room', 'a stamp needs no room')
      return stamped
    } catch (thrown) {
      return this.#stamp(await this.#withHeads(write, 'replica', thrown))
    }
  }

  /**
   * Handles the error of a write that has not started. If the row only lacks the versions that a shortened context names, it
   * fetches them, and returns the write for another turn. Otherwise it throws the error.
   */
  async #withHeads(write: KeyWrite, role: CoordinatorRole, thrown: unknown): Promise<KeyWrite> {
    const { change } = write
    const error = AnnealError.from(thrown)
    // After a refusal of a stamped write, its sender must still consider the other attempts.
    if (error.code === 'overloaded' || change.kind === 'stamped') throw notStored(error)
    // A fallback coordinates only if no replica is reachable, so it cannot fetch the heads.
    if (error.code !== 'stale' || change.contextExtent !== 'heads' || role !== 'replica')
      throw error
    return { ...write, change: await fetchHeads(this.#context, this.#reads, write) }
  }
}

/** Whether timestamps decide the conflicts of a write. */
function isDecidedByTime({ key, change }: KeyWrite): boolean {
  if (change.kind !== 'patch') return modeOf(key) === 'lww'
  return change.group.patches.some(({ operations }) => operations.some(({ op }) => op === 'set'))
}

/**
 * Waits until the clock has passed the timestamp of a write. The client's next write may go through a node that has not seen
 * this one, and it wins only with a later reading of the clock.
 */
async function outlastTimestamp(
  { clock, deadlines }: CoordinatorContext,
  timeMs: number,
  deadline: RequestDeadline
): Promise<void> {
  while (clock.now() === Math.floor(timeMs) && deadline.leftMs > 0)
    await new Promise<void>((resolve) => deadlines.deadline(resolve, 1))
}
