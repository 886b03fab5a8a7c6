import { assert } from '../../core/assert.ts'
import { AnnealError } from '../../core/errors.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { decodeObject } from '../../storage/versions/object-codec.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { incarnationLength, makeActor } from '../../storage/versions/version-vector.ts'
import { versionOf } from '../paxos/apply-commands.ts'
import { type Command, type CommandReply, notApplied } from '../paxos/command.ts'
import type { CommandRouter } from '../paxos/command-router.ts'
import { reservedRead, withheldBytesOf } from '../paxos/reserved-read.ts'
import { outOfMemory, transferMs } from '../process/request-memory.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { SetReceipt } from '../quorum/write/set-siblings.ts'
import type {
  IncrementReceipt,
  IncrementRequest,
  KeyService,
  KeyView,
  PutRequest,
  RequestOptions,
  SetRequest,
  StableView,
  TouchRequest,
  WriteReceipt,
  WriteRequest
} from './data-request.ts'
import {
  checkApplied,
  deleteCommand,
  incrementCommand,
  isApplied,
  keyChanges,
  putCommand,
  textOfResult,
  touchCommand
} from './key-changes.ts'

const smallRead = reservedRead(0)
/** A version that is only shown to the client needs no identity. */
const noDot = { actor: makeActor('0'.repeat(incarnationLength), 1), counter: 1 }

/** Serves the keys of consistent buckets. Each request is one command. Errors: those of `CommandRouter.run` and `checkApplied`. */
export class ConsistentKeys implements KeyService {
  readonly #context: CoordinatorContext
  readonly #commands: CommandRouter

  constructor(context: CoordinatorContext, commands: CommandRouter) {
    this.#context = context
    this.#commands = commands
    commands.register(keyChanges)
  }

  async get(_bucket: string, key: ObjectKey, request: RequestOptions): Promise<KeyView> {
    return (await this.#read(key, request)).view
  }

  getStable(key: ObjectKey): Promise<StableView> {
    return this.#read(key, {})
  }

  async put(bucket: string, key: ObjectKey, request: PutRequest): Promise<WriteReceipt> {
    const { value: bytes, contentType, meta, conditions } = request
    const value = { bytes, contentType, meta, expiresAtMs: 0 }
    const reply = await this.#write(
      key,
      putCommand(value, this.#ttlMs(bucket, request), conditions),
      request
    )
    checkApplied(reply.result)
    if (!request.returnObject) return receiptOf(reply)
    const { revision, expiresAtMs } = reply
    const timeMs = Number(textOfResult(reply.result))
    const written = versionOf({ value: { ...value, expiresAtMs }, revision, timeMs }, noDot, 1)
    return receiptOf(reply, viewOf(reply, [written]))
  }

  async delete(_bucket: string, key: ObjectKey, request: WriteRequest): Promise<WriteReceipt> {
    const reply = await this.#write(key, deleteCommand(request.conditions), request)
    checkApplied(reply.result)
    return receiptOf(reply)
  }

  async increment(
    bucket: string,
    key: ObjectKey,
    request: IncrementRequest
  ): Promise<IncrementReceipt> {
    const command = incrementCommand(request.by, this.#ttlMs(bucket, request), request.conditions)
    const reply = await this.#write(key, command, request)
    checkApplied(reply.result)
    return { ...receiptOf(reply), value: BigInt(textOfResult(reply.result)) }
  }

  async touch(bucket: string, key: ObjectKey, request: TouchRequest): Promise<WriteReceipt> {
    const ttlMs = this.#ttlMs(bucket, request)
    // A forgotten parameter must not make a lock or a session permanent.
    if (ttlMs === 0 && request.ttlSeconds === undefined) {
      const message =
        'the bucket has no default ttl, so a touch needs one: give the seconds, or 0 for never'
      throw new AnnealError('bad_parameter', message, { parameter: 'ttl', applied: false })
    }
    const reply = await this.#write(key, touchCommand(ttlMs, request.conditions), request)
    checkApplied(reply.result)
    return receiptOf(reply)
  }

  /** The request has one sibling. A key cannot have a second one, so `add` keeps a present value. */
  async set(bucket: string, key: ObjectKey, request: SetRequest): Promise<SetReceipt> {
    const [sibling] = request.siblings
    assert(sibling !== undefined, 'a set has a sibling')
    const { value: bytes, contentType, meta, expiresAtMs } = sibling
    const command = putCommand(
      { bytes, contentType, meta, expiresAtMs: expiresAtMs ?? 0 },
      expiresAtMs === undefined ? this.#ttlMs(bucket, {}) : 0,
      request.ifPresent === 'replace' ? {} : { ifNoneMatch: '*' }
    )
    const { result } = await this.#write(key, command, request)
    return isApplied(result) ? { outcome: 'written', written: 1 } : { outcome: 'kept', written: 0 }
  }

  async #read(key: ObjectKey, request: RequestOptions): Promise<StableView> {
    const { config, clock } = this.#context
    const { timeoutMs = config.http.defaultTimeoutMs } = request
    const deadlineMs = clock.monotonic() + timeoutMs
    const first = await this.#commands.run(key, smallRead, timeoutMs, request.trace)
    const bytes = withheldBytesOf(first.result)
    const reply = bytes === 0 ? first : await this.#readLarge(key, request, bytes, deadlineMs)
    const versions = reply.result.length === 0 ? [] : decodeObject(reply.result)
    return { view: viewOf(reply, versions), versions, isSloppy: false }
  }

  /** Repeats a read whose value was withheld, once this node has room for it. Errors: also `overloaded`. */
  async #readLarge(
    key: ObjectKey,
    request: RequestOptions,
    size: number,
    deadlineMs: number
  ): Promise<CommandReply> {
    const { clock, memory } = this.#context
    const endMs = deadlineMs + (request.timeoutMs === undefined ? transferMs(size) : 0)
    const leftMs = () => Math.max(0, Math.ceil(endMs - clock.monotonic()))
    const hold = memory.partOf(request.memory)
    try {
      for (let bytes = size; ; ) {
        const hasRoom = await hold.reserve(bytes - hold.amount, leftMs())
        if (!hasRoom || request.caller?.isConnected === false) throw notApplied(outOfMemory(bytes))
        const reply = await this.#commands.run(key, reservedRead(bytes), leftMs(), request.trace)
        const grownBytes = withheldBytesOf(reply.result)
        if (grownBytes === 0) return reply
        // Without a margin, the read would never catch up with a value that keeps growing.
        bytes = Math.ceil(grownBytes * 1.25)
      }
    } finally {
      hold.release()
    }
  }

  async #write(key: ObjectKey, command: Command, request: WriteRequest): Promise<CommandReply> {
    const { config, clock } = this.#context
    const { timeoutMs = config.http.defaultTimeoutMs + transferMs(command.argument.length) } =
      request
    const deadlineMs = clock.monotonic() + timeoutMs
    try {
      await request.stillWanted?.()
    } catch (thrown) {
      throw notApplied(thrown)
    }
    return this.#commands.run(
      key,
      command,
      Math.max(0, Math.ceil(deadlineMs - clock.monotonic())),
      request.trace
    )
  }

  #ttlMs(bucket: string, { ttlSeconds }: TouchRequest): number {
    return Math.ceil(
      1000 * (ttlSeconds ?? this.#context.cluster.propertiesOf(bucket).ttlSeconds ?? 0)
    )
  }
}

/** The proposer has decided whether the value has expired. This node's clock must not decide again. */
function viewOf({ revision, answered, asked }: CommandReply, versions: Versions): KeyView {
  const siblings = versions.filter(({ tombstone }) => !tombstone)
  const state = siblings.length > 0 ? 'found' : versions.length > 0 ? 'deleted' : 'none'
  const etag = state === 'found' ? String(revision) : ''
  return { state, siblings, context: null, etag, revision, answered, asked, hinted: 0 }
}

function receiptOf(reply: CommandReply, view: KeyView | null = null): WriteReceipt {
  const { revision, expiresAtMs, proposer: coordinator, answered, asked } = reply
  return {
    context: '',
    etag: String(revision),
    revision,
    expiresAtMs,
    coordinator,
    answered,
    asked,
    hinted: 0,
    view
  }
}
