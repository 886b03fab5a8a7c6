import { ByteWriter } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { deadlinesOf, tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { AtomicPart } from '../../../server/atomic/atomic-writes.ts'
import type { Node } from '../../../server/node/node.ts'
import { hasIntent } from '../../../storage/versions/version.ts'
import { versionsOnDisk } from '../checks/disk-inspection.ts'
import { CommandHistory, consistentBucket } from '../consistent/command-history.ts'
import type { Departures } from '../workload/departures.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { type Transaction, type Values, whyNotSerializable } from './serializability.ts'

/** One atomic write. It checks its keys against their latest reads. */
export interface AtomicCall {
  readonly checks?: readonly string[]
  readonly puts?: readonly string[]
  readonly deletes?: readonly string[]
  readonly ttlSeconds?: number
  readonly timeoutMs?: number
  /** The client gives the call an id. If it has no answer after `afterMs`, it turns to this node, and repeats the call. */
  readonly repeat?: { readonly afterMs: number; readonly through: () => Node | undefined }
  /** Lets the client of a call without a repeat leave. The call must have a write. */
  readonly departures?: Departures | undefined
}

/** A key of atomic writes, for the faults and their excuses. A sweep may run a command on it at any time. */
class AtomicKey extends CommandHistory {
  override get isBusy(): boolean {
    return true
  }
}

/** Sends atomic writes and single commands on a few consistent keys, and records what their clients see. */
export class AtomicHistory {
  readonly keys: readonly CommandHistory[]
  readonly #cluster: SimCluster
  readonly #transactions = new Set<Transaction>()
  /** The latest read of each key. */
  readonly #seen = new Map<string, { readonly value: string; readonly etag: string }>()
  #calls = 0

  constructor(cluster: SimCluster, names: readonly string[]) {
    this.#cluster = cluster
    this.keys = names.map((name) => new AtomicKey(cluster, name, 0))
  }

  /** Resolves with the value, or with the error. A node that crashes never answers. */
  async get(node: Node, key: string, timeoutMs = 3000): Promise<string | AnnealError> {
    const name = `get ${++this.#calls} of ${key}`
    const startMs = this.#note(`${node.id}: ${name}`)
    try {
      const { siblings, etag } = await node.data.get(consistentBucket, key, { timeoutMs })
      const value = String(siblings[0]?.value ?? '')
      const endMs = this.#note(`${name} has found "${value}"`)
      if (this.#isExcused) return value
      this.#seen.set(key, { value, etag })
      this.#transactions.add({ name, startMs, endMs, reads: { [key]: value }, writes: {} })
      return value
    } catch (thrown) {
      return AnnealError.from(thrown)
    }
  }

  /** Reads several keys at one instant. Resolves like `get`. */
  async snapshot(
    node: Node,
    keys: readonly string[],
    timeoutMs = 5000
  ): Promise<Values | AnnealError> {
    const name = `snapshot ${++this.#calls} of ${keys}`
    const startMs = this.#note(`${node.id}: ${name}`)
    try {
      const views = await node.atomic.read(consistentBucket, keys, { timeoutMs })
      const reads = Object.fromEntries(
        keys.map((key, i) => [key, String(views[i]?.siblings[0]?.value ?? '')])
      )
      const endMs = this.#note(`${name} has found ${JSON.stringify(reads)}`)
      if (!this.#isExcused) this.#transactions.add({ name, startMs, endMs, reads, writes: {} })
      return reads
    } catch (thrown) {
      return AnnealError.from(thrown)
    }
  }

  /** Writes one key by an ordinary command. Resolves with null on success, or with the error. */
  put(node: Node, key: string): Promise<AnnealError | null> {
    const value = String(++this.#calls)
    const request = { value: Buffer.from(value), contentType: 'text/plain', meta: [] }
    return this.#record(node, `put ${value}`, {}, { [key]: value }, () =>
      node.data.put(consistentBucket, key, request)
    )
  }

  /** Resolves like `put`. */
  atomic(node: Node, call: AtomicCall): Promise<AnnealError | null> {
    const { checks = [], puts = [], deletes = [], ttlSeconds } = call
    const value = String(++this.#calls)
    const parts = new Map<string, AtomicPart>()
    const reads: Record<string, string> = {}
    const writes: Record<string, string> = {}
    for (const key of checks) {
      const seen = this.#seen.get(key)
      reads[key] = seen?.value ?? ''
      parts.set(key, { conditions: seen?.value ? { ifMatch: seen.etag } : { ifNoneMatch: '*' } })
    }
    for (const key of [...puts, ...deletes]) {
      writes[key] = deletes.includes(key) ? '' : value
      const put = { value: Buffer.from(value), contentType: 'text/plain', ttlSeconds }
      parts.set(key, { ...parts.get(key), write: deletes.includes(key) ? null : put })
    }
    return this.#record(node, `atomic ${value}`, reads, writes, () => this.#send(node, parts, call))
  }

  /** Says what is wrong with the history so far, or returns null. */
  judge(): string | null {
    return whyNotSerializable([...this.#transactions])
  }

  /** Names a key that has an intent on a running replica, or returns null. */
  lockedKey(): string | null {
    for (const { key, name, partition } of this.keys) {
      for (const { id, node, disk } of this.#cluster.nodes) {
        const isReplica = node?.cluster.ring.replicas(partition).includes(id)
        if (isReplica && versionsOnDisk(disk, key.id).some(hasIntent)) return `${name} on ${id}`
      }
    }
    return null
  }

  /** Sends a call as a client does. After a repeat, it discards the first answer, and believes only a failure with a receipt. */
  async #send(node: Node, parts: Map<string, AtomicPart>, call: AtomicCall): Promise<void> {
    const { time, random } = this.#cluster
    const { timeoutMs = 5000, repeat, departures } = call
    const once = (hasLeft?: () => boolean) =>
      node.atomic.write(consistentBucket, parts, { timeoutMs, hasLeft })
    if (repeat === undefined) return departures?.send(node, [...parts.keys()], once) ?? once()
    const id = new ByteWriter().uint48(time.clock.now()).bytes(random.bytes(10)).finish()
    const attempt = ({ atomic }: Node, isFirstAttempt: boolean) =>
      atomic.write(consistentBucket, parts, { timeoutMs, idempotencyKey: { id, isFirstAttempt } })
    const first = attempt(node, true)
    if ((await withTimeLimit(deadlinesOf(time.timers), repeat.afterMs, first)) !== tooLate) return
    const unknown = new AnnealError('timeout', 'the repeat has no receipt', { applied: 'unknown' })
    const next = repeat.through()
    if (next === undefined) throw unknown
    await attempt(next, false).catch((thrown) => {
      throw AnnealError.from(thrown).details['receipt'] ? thrown : unknown
    })
  }

  async #record(
    node: Node,
    name: string,
    reads: Values,
    writes: Values,
    send: () => Promise<unknown>
  ): Promise<AnnealError | null> {
    const startMs = this.#note(`${node.id}: ${name} ${JSON.stringify({ reads, writes })}`)
    const open = { name, startMs, endMs: Infinity, reads, writes }
    this.#transactions.add(open)
    const error = await send().then(() => null, AnnealError.from)
    const endMs = this.#note(`${name}: ${error?.code ?? 'ok'}`)
    if (this.#isExcused || (error !== null && error.details['applied'] !== false)) return error
    this.#transactions.delete(open)
    if (error === null) this.#transactions.add({ ...open, endMs })
    return error
  }

  get #isExcused(): boolean {
    for (const key of this.keys) key.onBusy()
    return this.keys.some(({ isExcused }) => isExcused)
  }

  /** The first key has the timeline of all. */
  #note(text: string): number {
    return this.keys[0]?.note(text) ?? 0
  }
}
