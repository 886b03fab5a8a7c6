import assert from 'node:assert/strict'
import { ByteWriter, noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { deadlinesOf, tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { Node } from '../../../server/node/node.ts'
import {
  type ChangeFunction,
  type Command,
  type CommandReply,
  outcomeUnknown,
  readVersion
} from '../../../server/paxos/command.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { storedBucket } from '../../../storage/rows/stored-bucket.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import type { FaultEvent } from '../faults/fault-injector.ts'
import type { Departures } from '../workload/departures.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { effectOf, type Operation, whyNotLinearizable } from './linearizability.ts'

export const consistentBucket = 'consistent'

export interface CommandRequest {
  readonly kind: Operation['kind']
  readonly timeoutMs: number
  /** Of a lease. */
  readonly ttlMs?: number
  /** The value is padded with spaces to this size. */
  readonly bytes?: number
  /** The client gives the command an id. If it has no answer after `afterMs`, it turns to this node, and repeats the command. */
  readonly repeat?: { readonly afterMs: number; readonly through: () => Node | undefined }
  /** Lets the client of a command without a repeat leave. The command must write whenever it succeeds. */
  readonly departures?: Departures | undefined
}

const textOf = (bytes: Uint8Array | null = null) => String(Buffer.from(bytes ?? noBytes)).trimEnd()

/** Runs any `Operation` but `get`. Its result is the value that it found, with its revision and its expiry. */
export const simulatedChange: ChangeFunction = {
  name: 'simulated',
  isReadOnly: false,
  apply(current, argument, { nowMs, revision }) {
    const { ttlMs = 0, bytes = 0, ...operation } = JSON.parse(textOf(argument))
    const expiry = current?.expiresAtMs ?? 0
    assert.ok(expiry === 0 || expiry > nowMs, 'a change function gets no expired value')
    const seen = textOf(current?.bytes)
    const result = Buffer.from(`${revision} ${seen} ${expiry}`)
    const value = effectOf(operation, seen)
    if (!value) return value === null ? { result } : { result, next: null }
    const kept = operation.kind === 'append' ? expiry : 0
    const expiresAtMs = operation.kind === 'lease' ? nowMs + ttlMs : kept
    const content = { bytes: Buffer.from(value.padEnd(bytes)), contentType: 'text/plain', meta: [] }
    return { result, next: { ...content, expiresAtMs } }
  }
}

export function createBucket({ cluster }: Node): void {
  cluster.setBucket(consistentBucket, { type: 'consistent', ttlSeconds: null, r: null, w: null })
}

export function knowsBucket({ cluster }: Node): boolean {
  return cluster.generationOf(consistentBucket).type === 'consistent'
}

/** Sends the commands on one consistent key, and records what their clients see. */
export class CommandHistory {
  readonly name: string
  readonly key: ObjectKey
  readonly partition: number
  readonly events: FaultEvent[] = []
  /** The value after the latest answer. A `swap` expects it. */
  lastValue = ''
  /** The expiry of each value that a replica has collected without a tombstone, in a life with several wrong clocks. */
  readonly collectedExpiries = new Set<number>()
  /** Called when a command starts, and before its answer is recorded. */
  onBusy: () => void = () => {}
  readonly #cluster: SimCluster
  readonly #skewMs: number
  readonly #operations: Operation[] = []
  /** By token: when an acknowledged lease must have ended. */
  readonly #leaseEndsMs = new Map<string, number>()
  #lastMs = 0
  #isExcused = false
  /** When the timeout of each command without a result ends. */
  readonly #deadlinesMs = new Map<Operation, number>()

  /** A lease may end up to `skewMs` before or after its true end. */
  constructor(cluster: SimCluster, name: string, skewMs: number) {
    const bucket = storedBucket(consistentBucket, { number: 1, type: 'consistent' })
    this.name = name
    this.key = keyOf(bucket, Buffer.from(name))
    this.partition = partitionOf(this.key.ringPosition, cluster.partitions)
    this.#cluster = cluster
    this.#skewMs = skewMs
  }

  get isExcused(): boolean {
    return this.#isExcused
  }

  /** Whether a proposer may be applying a command. */
  get isBusy(): boolean {
    return this.#deadlinesMs.values().some((ms) => this.#cluster.time.nowMs <= ms)
  }

  /** Resolves with null on success, or with the error. A node that crashes never answers. */
  async run(node: Node, request: CommandRequest): Promise<AnnealError | null> {
    const { kind, timeoutMs, ttlMs = 0, bytes } = request
    const token = `${this.#operations.length + 1},`
    const expected = kind === 'swap' ? this.lastValue : ''
    const startMs = this.note(`${node.id}: ${kind} ${token} ${expected && `if "${expected}"`}`)
    const lastsUntilMs =
      kind === 'lease' ? startMs + ttlMs - this.#skewMs : Number.POSITIVE_INFINITY
    const operation: Operation = {
      kind,
      token,
      expected,
      startMs,
      lastsUntilMs,
      outcome: 'unknown'
    }
    this.#operations.push(operation)
    this.#deadlinesMs.set(operation, startMs + timeoutMs + (request.repeat?.afterMs ?? 0))
    this.onBusy()
    const argument = Buffer.from(JSON.stringify({ kind, token, expected, ttlMs, bytes }))
    const command = kind === 'get' ? readVersion : { change: simulatedChange, argument }
    try {
      this.#record(operation, await this.#send(node, command, request))
      if (kind === 'lease') this.#leaseEndsMs.set(token, this.#lastMs + ttlMs + this.#skewMs)
      return null
    } catch (thrown) {
      const error = AnnealError.from(thrown)
      if (error.details['applied'] === false) operation.outcome = 'not applied'
      this.note(`${token} ${operation.outcome}: ${error.code}`)
      return error
    }
  }

  /** Sends a command as a client does. After a repeat, it discards the first answer, and believes only one with a receipt. */
  async #send(node: Node, command: Command, request: CommandRequest): Promise<CommandReply> {
    const { time, random } = this.#cluster
    const { timeoutMs, repeat, departures } = request
    const attempt = (
      { requests, clock }: Node,
      identity?: Command['identity'],
      hasLeft?: () => boolean
    ) =>
      requests.commands.run(
        this.key,
        { ...command, identity },
        { ...ownRequest(clock, timeoutMs), hasLeft }
      )
    if (departures)
      return departures.send(node, [this.name], (hasLeft) => attempt(node, undefined, hasLeft))
    if (repeat === undefined || command.change.isReadOnly) return attempt(node)
    const id = new ByteWriter().uint48(time.clock.now()).bytes(random.bytes(10)).finish()
    const first = attempt(node, { id, fingerprint: 1, isFirstAttempt: true })
    const answer = await withTimeLimit(deadlinesOf(time.timers), repeat.afterMs, first)
    if (answer !== tooLate) return answer
    const next = repeat.through()
    this.note(`the client repeats a command through ${next?.id}`)
    const reply =
      next && (await attempt(next, { id, fingerprint: 1, isFirstAttempt: false }).catch(() => null))
    if (reply?.hasReceipt) return reply
    throw outcomeUnknown('timeout', 'the repeat has brought no receipt')
  }

  /** A fault has struck that consistent buckets do not promise to survive. Only the answers before it are judged. */
  excuse(why: string): void {
    if (!this.#isExcused) this.note(`later answers are not judged: ${why}`)
    this.#isExcused = true
  }

  /** Says what is wrong with the history so far, or returns null. */
  judge(): string | null {
    const wrong = whyNotLinearizable(this.#operations) ?? this.#overdueLease()
    return wrong && `${this.name} in partition ${this.partition}: ${wrong}`
  }

  /** Returns the time of the event. No two events have the same time, so their order is kept. */
  note(text: string): number {
    this.#lastMs = Math.max(this.#lastMs + 1e-6, this.#cluster.time.nowMs)
    this.events.push({ atMs: this.#lastMs, text })
    return this.#lastMs
  }

  #overdueLease(): string | null {
    for (const { token, startMs, outcome } of this.#operations) {
      const first = typeof outcome === 'string' ? '' : `${outcome.seen.split(',')[0]},`
      const lateMs = startMs - (this.#leaseEndsMs.get(first) ?? startMs)
      if (lateMs > 0) return `${token} has found the lease ${first} ${lateMs} ms after its end`
    }
    return null
  }

  #record(operation: Operation, { result, revision, expiresAtMs, proposer }: CommandReply): void {
    this.onBusy()
    this.#deadlinesMs.delete(operation)
    const [seenRevision = '', seen = '', expiry = expiresAtMs] =
      operation.kind === 'get'
        ? [revision, textOf(result.length === 0 ? null : decodeForeignObject(result)[0]?.value)]
        : textOf(result).split(' ')
    const name = `${revision >> 24n}.${BigInt.asUintN(24, revision)}`
    const endMs = this.note(`${operation.token} found "${seen}" on ${proposer}; revision ${name}`)
    if (this.collectedExpiries.has(Number(expiry)))
      this.excuse('the clock of the proposer is behind the expiry of a collected value')
    this.lastValue = effectOf(operation, seen) ?? seen
    if (!this.#isExcused)
      operation.outcome = { endMs, seen, seenRevision: BigInt(seenRevision), revision }
  }
}
