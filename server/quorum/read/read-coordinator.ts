import { AnnealError } from '../../../core/errors.ts'
import { ReadRepair } from '../../../repair/read-repair.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { encodeObject, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import { Cancellation } from '../../peers/peer-link.ts'
import { replicaReceiver } from '../../peers/regions/relay-protocol.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import {
  ReadOperation,
  type ReadOptions,
  type ReadParts,
  type ReadResult
} from './read-operation.ts'
import { ReplicaReader } from './replica-reader.ts'
import { ResurrectionCheck } from './resurrection-check.ts'

const repairTimeoutMs = 5000

/** Coordinates reads. Any node can, whether or not it is a replica of the key. */
export class ReadCoordinator {
  readonly reader: ReplicaReader
  readonly #context: CoordinatorContext
  readonly #parts: ReadParts

  constructor(context: CoordinatorContext) {
    this.reader = new ReplicaReader(context)
    this.#context = context
    this.#parts = {
      reader: this.reader,
      resurrections: new ResurrectionCheck(context),
      readRepair: createReadRepair(context),
      policy: context.config.readRepair
    }
  }

  /**
   * Reads a key from a quorum. Errors: `quorum_unavailable`, `timeout`, `stale`, `not_ready`, `overloaded`,
   * `bad_parameter`.
   */
  read(key: ObjectKey, options: ReadOptions): Promise<ReadResult> {
    this.#context.peers.noteClient()
    try {
      return new ReadOperation(this.#context, this.#parts, key, options).run()
    } catch (thrown) {
      return Promise.reject(thrown)
    }
  }

  /**
   * Like `read`, but resolves only once the replicas that answered hold the result. If `r` is a majority, no later read
   * with a majority returns less. Errors: as `read`.
   */
  async readStable(key: ObjectKey, options: ReadOptions): Promise<ReadResult> {
    const context = this.#context
    const { reader, resurrections } = this.#parts
    const policy = { mode: 'sync', probability: 0, waitMs: options.timeoutMs } as const
    const copies = { missing: 0 }
    const parts = { reader, resurrections, readRepair: createReadRepair(context, copies), policy }
    context.peers.noteClient()
    const result = await new ReadOperation(context, parts, key, options).run()
    if (copies.missing === 0) return result
    const message = 'a stale replica did not store the latest version of the key; retry'
    throw new AnnealError('quorum_unavailable', message)
  }

  /** Reads the key from all reachable replicas and waits for their repair. Errors: as `read`. */
  async repairKey(key: ObjectKey): Promise<void> {
    const context = this.#context
    const { reader, resurrections } = this.#parts
    const policy = { mode: 'sync', probability: 1, waitMs: repairTimeoutMs } as const
    // The shared ReadRepair would skip this repair while it is busy.
    const readRepair = createReadRepair(context)
    const upIn = (ids: readonly string[] = []) => ids.filter(context.isUp).length
    const { inForce } = context.cluster.ring
    const counts = inForce.map(({ replicas }) => upIn(replicas[context.partitionOf(key)]))
    const r = Math.max(1, Math.min(...counts))
    const options = {
      r,
      timeoutMs: repairTimeoutMs,
      sloppy: false,
      atLeast: null,
      countsDamaged: true
    }
    await new ReadOperation(
      context,
      { reader, resurrections, readRepair, policy },
      key,
      options
    ).run()
  }
}

/** `copies` counts the pushed copies that their replicas have not confirmed. */
function createReadRepair(context: CoordinatorContext, copies = { missing: 0 }): ReadRepair {
  const { selfId, local, relays, metrics, memory } = context
  return new ReadRepair({
    onOutcome: (outcome) => metrics.readRepairs.inc({ outcome }),
    push: (replicas, objectKey, versions, report) => {
      copies.missing += replicas.length
      const hold = memory.partOf(undefined)
      if (!hold.tryKeep(valueBytesOf(versions))) {
        for (const _ of replicas) report(false)
        return
      }
      const cancellation = new Cancellation()
      hold.waitForClient(() => cancellation.cancel())
      let outstanding = replicas.length
      const done = (isStored: boolean) => {
        if (--outstanding === 0) hold.release()
        if (isStored) copies.missing--
        report(isStored)
      }
      if (replicas.includes(selfId)) void local.tryReceive(objectKey, versions).then(done)
      const others = replicas.filter((id) => id !== selfId)
      if (others.length === 0) return
      const { bucket, key } = objectKey
      const object = encodeObject(versions, 'whole')
      relays.send(others.map(replicaReceiver), {
        write: { kind: 'replicate', bucket, key, object, synced: false, sender: '' },
        cause: 'read_repair',
        channel: 'bulk',
        timeoutMs: repairTimeoutMs,
        pace: 'prompt',
        cancellation,
        onOutcome: (_, outcome) => {
          if (outcome.kind === 'acknowledged') local.quarantine(objectKey, outcome.quarantined)
          done(outcome.kind === 'acknowledged')
        }
      })
    }
  })
}
