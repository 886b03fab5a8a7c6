import { assert } from '../../../core/assert.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { StagedWrite } from '../../replica/local-replica.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { quorumOf, type ReplicaCounts } from '../quorum.ts'
import type { KeyWrite } from './key-write.ts'
import { missedWriteQuorum } from './missed-quorum.ts'
import { ObjectSender } from './object-sender.ts'
import { type AttemptDecision, ReplicationAttempt } from './replication-attempt.ts'
import type { WriteRoute } from './route-write.ts'

interface Verdict {
  readonly decision: Exclude<AttemptDecision, 'wait'>
  readonly attempt: ReplicationAttempt
  readonly counts: ReplicaCounts
}

/**
 * Replicates one write that its coordinator has staged. The client waits only for the quorum. The replication goes on
 * until every replica has the write or a hint, and starts again if the ring changes.
 */
export class WriteReplication {
  readonly #context: CoordinatorContext
  readonly sender: ObjectSender
  /** The first decision of the current attempt. */
  readonly #verdict = Promise.withResolvers<Verdict>()
  /** Only this attempt counts, because acknowledgements from two ring epochs do not form a quorum. */
  #attempt: ReplicationAttempt

  /** Call this without an `await` after the write was staged. The replication releases `memory` when it ends. */
  constructor(
    context: CoordinatorContext,
    write: KeyWrite,
    route: WriteRoute,
    staged: StagedWrite,
    memory: Hold
  ) {
    this.#context = context
    this.sender = new ObjectSender(context, write, staged, memory)
    this.#attempt = this.#newAttempt(route)
    void this.#run(route, memory)
  }

  /**
   * Waits until W nodes have stored the write. After an error, the write may still take effect.
   *
   * Errors: `timeout`, `quorum_unavailable`, `overloaded`, `disk_full`, `bucket_dropped`.
   */
  async awaitQuorum(): Promise<ReplicaCounts> {
    const { sender } = this
    // Peer requests time out by themselves, but the local disk does not.
    const inTime = await withTimeLimit(
      this.#context.deadlines,
      sender.leftMs,
      this.#verdict.promise
    )
    const { decision, attempt, counts } = inTime === tooLate ? this.#verdictOf('timeout') : inTime
    if (decision === 'acknowledged') {
      sender.noteAnswered()
      return counts
    }
    sender.noteWait(attempt.tally.replicas.filter((id) => !attempt.tally.counts(id)))
    sender.noteAnswered()
    throw missedWriteQuorum(this.#context, sender.write, attempt, decision)
  }

  async #run(route: WriteRoute, memory: Hold): Promise<void> {
    const { remoteHints, cluster } = this.#context
    const { dot } = this.sender.staged.result.version
    assert(route.ring === cluster.ring, 'a write is routed, staged and sent on one ring')
    // While the write may still become a hint, this node's watermark reports stay below its dot.
    remoteHints.beginWrite(dot)
    try {
      await this.#attempt.runFirst(route.role)
    } catch (thrown) {
      // Only a bug gets here. It fails the request if there still is one, and not the node.
      if (this.sender.isAnswered) throw thrown
      this.#verdict.reject(thrown)
    } finally {
      memory.release()
      remoteHints.endWrite(dot)
    }
  }

  /** Replaces the current attempt by one on the current ring, and resolves when that has finished. */
  #restart(): Promise<void> {
    const { cluster, partitionOf } = this.#context
    const { key, w, localRegion } = this.sender.write
    const { ring } = cluster
    const replicas = ring.replicas(partitionOf(key))
    const quorum = quorumOf(this.#context, w, partitionOf(key), localRegion)
    this.#attempt = this.#newAttempt({ ring, replicas, quorum, handoff: null })
    return this.#attempt.runAgain()
  }

  #newAttempt(route: Omit<WriteRoute, 'role'>): ReplicationAttempt {
    const attempt: ReplicationAttempt = new ReplicationAttempt(this.#context, this.sender, route, {
      decide: (decision) => {
        if (attempt === this.#attempt && decision !== 'wait')
          this.#verdict.resolve(this.#verdictOf(decision))
      },
      restart: async () => {
        if (attempt === this.#attempt) await this.#restart()
      }
    })
    return attempt
  }

  #verdictOf(decision: Verdict['decision']): Verdict {
    const attempt = this.#attempt
    const { replicas, acknowledged, hinted } = attempt.tally
    return { decision, attempt, counts: { asked: replicas.length, answered: acknowledged, hinted } }
  }
}
