import { noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { Trace } from '../../../core/trace.ts'
import type { ReadRepair } from '../../../repair/read-repair.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import type { Body } from '../../peers/codec/frames.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { epochRetriesMax } from '../coordinator-context.ts'
import { mergeMetadataWith } from '../peer-outcome.ts'
import { parseQuorum } from '../quorum.ts'
import { mergeAtLeast } from './at-least.ts'
import { chooseReader, forwardRead } from './forward-read.ts'
import type { KeyRead, KeyReadOptions, KeyReadResult } from './key-read.ts'
import { openReadRepair, repairTimeoutMs } from './open-read-repair.ts'
import { QuorumRead } from './quorum-read.ts'
import { EpochMismatch, type ReadAttempt, ReadDeadline } from './read-attempt.ts'
import { ReadPlan } from './read-plan.ts'
import { ReplicaReader } from './replica-reader.ts'
import { ResurrectionFilter } from './resurrection-filter.ts'
import { StaleReplicas } from './stale-replicas.ts'

/** Coordinates reads, as in section 4.5 of the Dynamo paper. A node that is no replica forwards a read if it can. */
export class ReadCoordinator {
  readonly reader: ReplicaReader
  readonly #context: CoordinatorContext
  readonly #readRepair: ReadRepair

  constructor(context: CoordinatorContext) {
    this.reader = new ReplicaReader(context)
    this.#context = context
    this.#readRepair = openReadRepair(context, context.config.readRepair)
  }

  /**
   * Reads a key from a quorum. Errors: `quorum_unavailable`, `timeout`, `stale`, `not_ready`, `overloaded`,
   * `bad_parameter`.
   */
  async read(key: ObjectKey, options: KeyReadOptions): Promise<KeyReadResult> {
    const context = this.#context
    const read = { ...options, key }
    const deadline = new ReadDeadline(context.clock, read)
    context.peers.noteClient()
    const reader = read.atLeast === null && chooseReader(context, key)
    const forwarded = reader && (await forwardRead(context, reader, read))
    return forwarded || this.#run(read, this.#readRepair, deadline)
  }

  /** Coordinates a read for a peer. Errors: as `read`; `overloaded` also for a large object. */
  async answerForwarded(
    request: Body<'coordinateRead'>,
    trace?: Trace
  ): Promise<Body<'readCoordinated'>> {
    const key = keyOf(request.bucket, request.key)
    const r = parseQuorum(request.readQuorum)
    const read = { ...request, key, r, atLeast: null, isForwarded: true, trace }
    this.#context.peers.noteClient()
    const { versions, ...counts } = await this.#run(read, this.#readRepair)
    const object = versions.length === 0 ? noBytes : encodeObject(versions, 'whole')
    return { ...counts, kind: 'readCoordinated', object }
  }

  /** A get, from the preference list to read repair. */
  async #get(attempt: ReadAttempt, readRepair: ReadRepair): Promise<KeyReadResult> {
    const context = this.#context
    const { key, r, sloppy, atLeast, isStable } = attempt.read

    // 1. Take the replicas from the key's preference list, and a fallback for each replica that is down.
    const plan = new ReadPlan(context, key, r, sloppy)
    const quorumRead = new QuorumRead(context, this.reader, attempt, plan)
    const resurrections = new ResurrectionFilter(context, attempt, quorumRead.tally)
    const stale = new StaleReplicas(context, key, quorumRead, resurrections, readRepair)
    try {
      // 2. Ask R replicas. Some reads ask all of them, in order to find the stale ones.
      quorumRead.start(stale.asksAll)

      // 3. Wait for R answers, and merge their versions.
      const merged = await quorumRead.awaitQuorum()

      // 4. Leave out the versions that were deleted and have come back from an old disk.
      const versions =
        atLeast === null
          ? await resurrections.filter(merged)
          : await mergeAtLeast(atLeast, merged, quorumRead, resurrections)

      // 5. Answer.
      const { asked, answered, hinted, isSloppy } = quorumRead.tally
      if (isStable) await stale.stabilize(versions)
      else if (readRepair.policy.mode === 'sync') await stale.repairBeforeAnswer()
      return { versions, asked, answered, hinted, isSloppy }
    } finally {
      // 6. Read repair, also after a failure: wait for the remaining answers, and send the merged object to the stale replicas.
      quorumRead.close()
      void stale.repairAfterAllReplies()
    }
  }

  /**
   * Like `read`, but resolves only once the replicas that answered hold the result. If `r` is a majority, no later read
   * with a majority returns less. Errors: as `read`.
   */
  readStable(key: ObjectKey, options: KeyReadOptions): Promise<KeyReadResult> {
    const policy = { mode: 'sync', probability: 0, waitMs: options.timeoutMs } as const
    this.#context.peers.noteClient()
    return this.#run({ ...options, key, isStable: true }, openReadRepair(this.#context, policy))
  }

  /** Reads the key from all reachable replicas and waits for their repair. Errors: as `read`. */
  async repairKey(key: ObjectKey): Promise<void> {
    const { cluster, isRunning, partitionOf } = this.#context
    const upByLayout = cluster.ring.inForce.map(
      ({ replicas }) => replicas[partitionOf(key)]?.filter(isRunning).length ?? 0
    )
    const r = Math.max(1, Math.min(...upByLayout))
    // The shared read repair would skip this repair while it is busy.
    const readRepair = openReadRepair(this.#context, {
      mode: 'sync',
      probability: 1,
      waitMs: repairTimeoutMs
    })
    await this.#run(
      { key, r, timeoutMs: repairTimeoutMs, sloppy: false, atLeast: null, countsDamaged: true },
      readRepair
    )
  }

  /** Runs a read. After an `EpochMismatch`, it merges cluster metadata with that node and reads again on the newer ring. */
  async #run(
    read: KeyRead,
    readRepair: ReadRepair,
    deadline = new ReadDeadline(this.#context.clock, read)
  ): Promise<KeyReadResult> {
    const { cluster } = this.#context
    for (let restarts = 0; ; restarts++) {
      const { ring } = cluster
      try {
        return await this.#get({ read, deadline, isLast: restarts === epochRetriesMax }, readRepair)
      } catch (thrown) {
        if (!(thrown instanceof EpochMismatch)) throw AnnealError.from(thrown)
        if (cluster.ring === ring)
          await mergeMetadataWith(this.#context, thrown.node, deadline.leftMs)
      }
    }
  }
}
