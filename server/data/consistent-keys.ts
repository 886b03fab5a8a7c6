import { assert } from '../../core/assert.ts'
import { ByteReader, equalBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError, badBody, badParameter } from '../../core/errors.ts'
import { checksum64 } from '../../core/hash.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { revisionIn } from '../../storage/versions/acceptance.ts'
import { decodeObject, isLargeValue } from '../../storage/versions/object-codec.ts'
import type { Meta, Version, Versions } from '../../storage/versions/version.ts'
import { incarnationLength, makeActor } from '../../storage/versions/version-vector.ts'
import { versionOf } from '../paxos/apply-commands.ts'
import { type Command, type CommandReply, findReceipt, notApplied } from '../paxos/command.ts'
import type { CommandRouter } from '../paxos/command-router.ts'
import { comparingRead, reservedRead, sameResult, withheldBytesOf } from '../paxos/reserved-read.ts'
import { readWithRoom } from '../process/read-with-room.ts'
import { outOfMemory, transferMs } from '../process/request-memory.ts'
import type { RequestRecord } from '../process/request-record.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { noReplicas } from '../quorum/quorum.ts'
import type { ReplicaReader } from '../quorum/read/replica-reader.ts'
import type { SetReply } from '../quorum/write/set-siblings.ts'
import { namesOneRevision } from './conditions.ts'
import {
  type IncrementReply,
  type IncrementRequest,
  type KeyService,
  type KeyView,
  keyStateOf,
  type PutRequest,
  type RequestOptions,
  type SetRequest,
  type StableView,
  type Started,
  type TouchRequest,
  type WriteReply,
  type WriteRequest
} from './data-request.ts'
import { keptMetaOf } from './kept-properties.ts'
import {
  checkApplied,
  deleteCommand,
  incrementCommand,
  isApplied,
  keyChanges,
  putCommand,
  replaceCommand,
  textOfResult,
  touchCommand
} from './key-changes.ts'

type ConsistentKeysContext = Pick<CoordinatorContext, 'cluster' | 'memory'>

/** The fields of any write that becomes a command. */
type CommandRequest = WriteRequest & Partial<PutRequest & IncrementRequest>

interface ReadReply extends CommandReply {
  /** This node's copy of the chosen version, in the place of the `result`. */
  readonly own?: Versions
}

/** The dot of a version that is only shown to the client, which never sees dots. */
const noDot = { actor: makeActor('0'.repeat(incarnationLength), 1), counter: 1 }

/** Serves the keys of consistent buckets. Each request is one command. Errors: those of `CommandRouter.run` and `checkApplied`. */
export class ConsistentKeys implements KeyService {
  readonly #context: ConsistentKeysContext
  readonly #commands: CommandRouter
  readonly #reader: ReplicaReader

  constructor(context: ConsistentKeysContext, commands: CommandRouter, reader: ReplicaReader) {
    this.#reader = reader
    this.#context = context
    this.#commands = commands
    commands.register(keyChanges)
  }

  async get(_bucket: string, key: ObjectKey, request: Started<RequestOptions>): Promise<KeyView> {
    return (await this.#read(key, request)).view
  }

  /** Reads one key of a snapshot. With `holdsLock`, the read does not wait for the key's intent, which is the caller's own. */
  async getPart(key: ObjectKey, request: RequestRecord, holdsLock: boolean): Promise<KeyView> {
    return (await this.#read(key, request, holdsLock)).view
  }

  getStable(key: ObjectKey, request: RequestRecord): Promise<StableView> {
    return this.#read(key, request)
  }

  /** The version is one that a listing has found, so it may be that of a write with an unknown outcome. */
  describe(_key: ObjectKey, headers: Versions): KeyView {
    const acceptance = headers[0]?.acceptance
    return viewOf({ revision: acceptance ? revisionIn(acceptance) : 0n, ...noReplicas }, headers)
  }

  async put(bucket: string, key: ObjectKey, request: Started<PutRequest>): Promise<WriteReply> {
    const { value: bytes, contentType, conditions } = request
    const meta = request.keepsMeta ? await this.#keptMeta(key, request) : request.meta
    const value = { bytes, contentType, meta, expiresAtMs: 0 }
    const commandOf = request.keepsExpiry ? replaceCommand : putCommand
    const command = commandOf(value, this.#ttlMs(bucket, request), conditions)
    const reply = await this.#write(key, command, request)
    checkApplied(reply)
    if (!request.returnObject) return writeReplyOf(reply)
    const { revision, expiresAtMs } = reply
    const timeMs = Number(textOfResult(reply.result))
    const written = versionOf({ value: { ...value, expiresAtMs }, revision, timeMs }, noDot, 1)
    return writeReplyOf(reply, viewOf(reply, [written]))
  }

  /** Reads the metadata that a put keeps. A key whose metadata changes afterwards gets another ETag, so the put fails. */
  async #keptMeta(key: ObjectKey, request: Started<PutRequest>): Promise<Meta> {
    if (!namesOneRevision(request.conditions)) {
      const message =
        'in a consistent bucket, keepMeta needs the ETag of the key in If-Match: read the key first'
      throw notApplied(badParameter('keepMeta', message))
    }
    return keptMetaOf((await this.#read(key, request)).view.siblings)
  }

  async delete(
    _bucket: string,
    key: ObjectKey,
    request: Started<WriteRequest>
  ): Promise<WriteReply> {
    if (request.onlySeen)
      throw notApplied(
        badBody(
          'a consistent key has no context, so onlySeen cannot hold: give its ETag in ifMatch'
        )
      )
    const reply = await this.#write(key, deleteCommand(request.conditions), request)
    checkApplied(reply)
    return writeReplyOf(reply)
  }

  async increment(
    bucket: string,
    key: ObjectKey,
    request: Started<IncrementRequest>
  ): Promise<IncrementReply> {
    const command = incrementCommand(request.by, this.#ttlMs(bucket, request), request.conditions)
    const reply = await this.#write(key, command, request)
    checkApplied(reply)
    return { ...writeReplyOf(reply), value: BigInt(textOfResult(reply.result)) }
  }

  async touch(bucket: string, key: ObjectKey, request: Started<TouchRequest>): Promise<WriteReply> {
    const ttlMs = this.#ttlMs(bucket, request)
    // A forgotten parameter must not make a lock or a session permanent.
    const refusal = ttlMs === 0 && request.ttlSeconds === undefined ? missingTtl() : undefined
    const command = touchCommand(ttlMs, request.conditions)
    const reply = await this.#write(key, command, {
      ...request,
      refusal: refusal ?? request.refusal
    })
    checkApplied(reply)
    return writeReplyOf(reply)
  }

  /** Imports one value. A consistent key cannot have siblings, so the mode `add` keeps a value that is present. */
  async set(bucket: string, key: ObjectKey, request: Started<SetRequest>): Promise<SetReply> {
    const [sibling] = request.siblings
    assert(sibling !== undefined, 'a set has a sibling')
    const { value: bytes, contentType, meta, expiresAtMs } = sibling
    const value = { bytes, contentType, meta, expiresAtMs: expiresAtMs ?? 0 }
    // The bucket's TTL applies only to a value that brings no expiry of its own.
    const ttlMs = expiresAtMs === undefined ? this.#ttlMs(bucket, {}) : 0
    const conditions = request.ifPresent === 'replace' ? {} : { ifNoneMatch: '*' }
    const command = putCommand(value, ttlMs, conditions)
    const { result } = await this.#write(key, command, request)
    return isApplied(result) ? { outcome: 'written', written: 1 } : { outcome: 'kept', written: 0 }
  }

  async #read(key: ObjectKey, request: RequestRecord, holdsLock = false): Promise<StableView> {
    const [held] = this.#reader.rowHere(key)?.versions ?? []
    const first: ReadReply =
      held !== undefined && isLargeValue(held)
        ? await this.#compare(key, held, request, holdsLock)
        : await this.#commands.run(key, reservedRead(0, holdsLock), request)
    const withheldBytes = withheldBytesOf(first.result)
    const reply =
      withheldBytes === 0 ? first : await this.#readLarge(key, request, withheldBytes, holdsLock)
    const versions = first.own ?? (reply.result.length === 0 ? [] : decodeObject(reply.result))
    return { view: viewOf(reply, versions), versions, isSloppy: false }
  }

  /** Reads a key of which this node holds a large value. The proposer need not send that value, if it is the chosen one. */
  async #compare(
    key: ObjectKey,
    { contentHash, size }: Version,
    request: RequestRecord,
    holdsLock: boolean
  ): Promise<ReadReply> {
    using hold = this.#context.memory.partOf(request.memory)
    const digest = { objectHash: contentHash, bytes: size }
    const own = await this.#reader.readOwnCopy(key, digest, hold, request.trace)
    // An expired value keeps its hash when this node removes it.
    if (!own?.every(isLargeValue))
      return await this.#commands.run(key, reservedRead(0, holdsLock), request)
    const reply = await this.#commands.run(key, comparingRead(contentHash, holdsLock), request)
    return equalBytes(reply.result, sameResult) ? { ...reply, own } : reply
  }

  /** Repeats a read whose value was withheld, once this node has room for it. Errors: also `overloaded`. */
  async #readLarge(
    key: ObjectKey,
    request: RequestRecord,
    size: number,
    holdsLock: boolean
  ): Promise<CommandReply> {
    const { memory } = this.#context
    const deadline = request.deadline.allowing(transferMs(size))
    const { trace } = request
    using hold = memory.partOf(request.memory)
    const reply = await readWithRoom(hold, size, {
      reserve: async (bytes) =>
        (await hold.reserve(bytes, deadline.leftMs)) && request.caller?.isConnected !== false,
      read: (bytes) => this.#commands.run(key, reservedRead(bytes, holdsLock), { deadline, trace }),
      withheldBytesOf: ({ result }) => withheldBytesOf(result)
    })
    if (reply === null || withheldBytesOf(reply.result) > 0) throw notApplied(outOfMemory(size))
    return reply
  }

  /** Runs a command that writes, unless its client has left. */
  async #write(
    key: ObjectKey,
    { change, argument }: Command,
    request: Started<CommandRequest>
  ): Promise<CommandReply> {
    try {
      await request.stillWanted?.()
    } catch (thrown) {
      throw notApplied(thrown)
    }
    const { idempotencyKey, refusal } = request
    const identity = idempotencyKey && {
      ...idempotencyKey,
      fingerprint: fingerprintOf(change.name, request)
    }
    if (refusal === undefined)
      return this.#commands.run(key, { change, argument, identity }, request)
    if (identity?.isFirstAttempt !== false) throw refusal
    const reply = await this.#commands.run(key, { ...findReceipt, identity }, request)
    if (!reply.hasReceipt) throw refusal
    return reply
  }

  /** Returns the TTL of the request, or else that of the bucket. 0 means that the value never expires. */
  #ttlMs(bucket: string, request: TouchRequest): number {
    const ttlSeconds = request.ttlSeconds ?? this.#context.cluster.propertiesOf(bucket).ttlSeconds
    return Math.ceil(1000 * (ttlSeconds ?? 0))
  }
}

function missingTtl(): AnnealError {
  const message =
    'the bucket has no default ttl, so a touch needs one: give the seconds, or 0 for never'
  return new AnnealError('bad_parameter', message, { parameter: 'ttl', applied: false })
}

/** A checksum of what the client has asked for. The command itself would not do, because it has the bucket's TTL, which may change. */
function fingerprintOf(operation: string, request: CommandRequest): number {
  const { conditions = {}, ttlSeconds, by, contentType, meta, value = noBytes } = request
  const { ifMatch, ifNoneMatch } = conditions
  const fields = [
    operation,
    ifMatch,
    ifNoneMatch,
    // Stored receipts have fingerprints with this unused slot.
    null,
    ttlSeconds,
    by?.toString(),
    contentType,
    meta
  ]
  return new ByteReader(checksum64(Buffer.from(JSON.stringify(fields)), value)).uint32()
}

/** Returns the key as the client sees it. The proposer has decided whether the value has expired, so this node's clock is not consulted. */
function viewOf(
  { revision, answered, asked }: Pick<CommandReply, 'revision' | 'answered' | 'asked'>,
  versions: Versions
): KeyView {
  const siblings = versions.filter(({ tombstone }) => !tombstone)
  const state = revision === 0n ? 'none' : keyStateOf(siblings, versions)
  const etag = state === 'found' ? String(revision) : ''
  return { state, siblings, context: null, etag, revision, answered, asked, hinted: 0 }
}

function writeReplyOf(reply: CommandReply, view: KeyView | null = null): WriteReply {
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
