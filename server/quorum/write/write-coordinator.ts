import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import { stampWrite } from '../../../storage/versions/apply-write.ts'
import type { Write } from '../../../storage/versions/write.ts'
import type { RequestOrigin } from '../../peers/peer-server.ts'
import type { Body } from '../../peers/requests.ts'
import type { RequestRecord } from '../../process/request-record.ts'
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
import { type Starter, WriteBatches } from './write-batches.ts'
import { isRefusal, timedOutBeforeStart } from './write-errors.ts'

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
    this.#patches = new PatchGroups(context, async (group, role) => {
      const confirmation = role === 'replica' ? await confirmDocument(context, reads, group) : null
      return this.#takeTurn({ ...group, confirmation }, role, this.#put)
    })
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
    if (write.change.kind === 'patch') return this.#patches.write(write, role)
    return this.#takeTurn(write, role, this.#put)
  }

  readonly #put: Starter<WriteResult> = {
    needsRoom: true,
    start: (turn, router, rules) => startPut(this.#context, turn, router, rules)
  }

  /**
   * Fixes the version of a forwarded write, and stores nothing (docs/internals/requests.md#stamped-writes). Resolves with null
   * for a patch, whose result depends on the row, and on a fallback, which has no row.
   */
  async #stamp(write: KeyWrite): Promise<StampedResult | null> {
    const isFallback = roleFor(this.#context, write.key) === 'fallback'
    if (write.change.kind === 'patch' || isFallback) return null
    return this.#takeTurn(write, 'replica', this.#stamping)
  }

  readonly #stamping: Starter<StampedResult> = {
    needsRoom: false,
    start: ({ write, outcome }, router, rules) => {
      const { store, remoteHints, deadlines } = this.#context
      const { key, change, request } = write
      assert(change.kind === 'put' || change.kind === 'delete', 'a plain write is stamped, once')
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
      outcome.resolve(result)
    }
  }

  /** Joins a batch. If the row only lacks the versions that a shortened context names, it fetches them, and joins another. */
  #takeTurn<T>(write: KeyWrite, role: CoordinatorRole, starter: Starter<T>): Promise<T> {
    const { change } = write
    const outcome = this.#batches.join(write, role, starter)
    // A fallback coordinates only if no replica is reachable, so it cannot fetch the heads.
    if (change.kind === 'stamped' || change.contextExtent !== 'heads' || role !== 'replica')
      return outcome
    return outcome.catch(async (thrown) => {
      if (AnnealError.from(thrown).code !== 'stale') throw thrown
      const change = await fetchHeads(this.#context, this.#reads, write)
      return this.#takeTurn({ ...write, change }, role, starter)
    })
  }
}
