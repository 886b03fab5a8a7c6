import { latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Trace } from '../../core/trace.ts'
import { pause } from '../../core/waiting.ts'
import type { Count } from '../../storage/counts/count-table.ts'
import { type BucketType, bucketDropped } from '../../storage/rows/stored-bucket.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { ConsistentBucketsApi, CountingReplicas } from '../api/redis-api.ts'
import {
  type Computation,
  type Computed,
  type LackOfRoom,
  unwrittenKey
} from '../atomic/computation.ts'
import { type Grant, hasRole } from '../cluster/access/permissions.ts'
import type { QuotaName } from '../cluster/buckets/bucket-record.ts'
import { bucketOf, databaseBuckets } from '../cluster/buckets/database-buckets.ts'
import { type Command, type CommandReply, type Effect, notApplied } from '../paxos/command.ts'
import { ownRequest, type RequestRecord } from '../process/request-record.ts'

/** A range of names that includes all those buckets. A colon follows the digits in ASCII. */
const databaseNames = { from: Buffer.from('redis-0'), to: Buffer.from('redis-:') }

/**
 * Matches the keys that are stored with an additional byte 0xff. Redis allows the empty key, and a stored key is never
 * empty. The keys that consist only of 0xff get the byte too, so that all keys stay distinct. That byte is not valid UTF-8,
 * so HTTP can name none of these keys.
 */
const escapedKey = /^\xff*$/

export function storedKeyOf(key: string): Buffer {
  return latin1Bytes(escapedKey.test(key) ? `${key}\xff` : key)
}

export function keyOfStored(stored: Buffer): string {
  const key = latin1Of(stored)
  return escapedKey.test(key) ? key.slice(1) : key
}

/** The sender of a command. Only a client that may write creates a database. */
interface Client {
  /** What the token of the client's latest authorised command allows; null before the first. */
  readonly latestGrant: Grant | null
}

export interface KeysPage {
  readonly keys: string[]
  /** Null after the last page. */
  readonly last: Buffer | null
}

interface KeysPageRequest {
  readonly prefix: string
  /** The `last` of the previous page, or null for the first page. */
  readonly after: Buffer | null
  readonly limit: number
  readonly trace: Trace
}

/** What a request does in the bucket of a database. */
interface BucketWork<T> {
  readonly access: 'read' | 'write'
  run(): Promise<T>
  /** Runs instead of `run` if the bucket is missing and the client may not create it. */
  runIfMissing(): Promise<T>
}

/** How long a request waits before it starts again after a flush. */
const retryPauseMs = 1

/**
 * The numbered databases of Redis, each of which is a consistent bucket. Keys are byte strings. The first request of a
 * client that may write creates the bucket.
 */
export class Databases {
  readonly #buckets: ConsistentBucketsApi
  readonly #environment: NodeEnvironment
  readonly #timeoutMs: number
  /** The buckets that this node is creating. */
  readonly #creations = new Map<string, Promise<unknown>>()

  constructor(buckets: ConsistentBucketsApi, environment: NodeEnvironment) {
    this.#buckets = buckets
    this.#environment = environment
    this.#timeoutMs = environment.config.http.defaultTimeoutMs
  }

  /** Returns the generation of a database's bucket, or undefined if the database has yet to be created. */
  generationOf(database: number): number | undefined {
    const bucket = bucketOf(database)
    return this.#exists(bucket) ? this.#buckets.generationOf(bucket) : undefined
  }

  /**
   * Runs a command on a key. With `generation`, it runs only in that one, and has an empty result in any other.
   * Errors: `wrong_type`, and those of `changeBucket` and `CommandRouter.run`.
   */
  run(
    client: Client,
    database: number,
    key: string,
    command: Command,
    request: RequestRecord,
    generation?: number
  ): Promise<CommandReply> {
    const bucket = bucketOf(database)
    return this.#inBucket(client, bucket, request, {
      access: 'write',
      run: () =>
        this.#hasEnded(bucket, generation)
          ? Promise.resolve(this.#replyOf(noBytes))
          : this.#buckets.run(bucket, storedKeyOf(key), command, request),
      runIfMissing: () => this.#readMissing(storedKeyOf(key), command)
    })
  }

  /** Reads and writes several keys at one instant. `generation` is as in `run`. Errors: those of `run` and `ComputedWrite.run`. */
  compute(
    client: Client,
    database: number,
    computation: Computation,
    request: RequestRecord,
    generation?: number
  ): Promise<Pick<Computed, 'result'> | LackOfRoom> {
    const bucket = bucketOf(database)
    return this.#inBucket(client, bucket, request, {
      access: 'write',
      run: () =>
        this.#hasEnded(bucket, generation)
          ? Promise.resolve({ result: noBytes })
          : this.#buckets.compute(bucket, computation, request),
      runIfMissing: async () => {
        const found = computation.keys.map(() => unwrittenKey)
        const computed = await computation.compute(found, Math.floor(this.#environment.clock.now()))
        if ('nexts' in computed) computed.nexts.forEach(refuseFirstWrite)
        return computed
      }
    })
  }

  /** Lists keys in the order of their bytes. Errors: `wrong_type`, and those of `changeBucket` and `Listings.page`. */
  async list(
    client: Client,
    database: number,
    request: KeysPageRequest
  ): Promise<KeysPage & { examined: number }> {
    const { prefix, after, limit, trace } = request
    const bucket = bucketOf(database)
    const record = ownRequest(this.#environment.clock, this.#timeoutMs)
    const { keys, last, examined } = await this.#inBucket(client, bucket, record, {
      access: 'read',
      run: () =>
        this.#buckets.listKeys(bucket, { prefix: latin1Bytes(prefix), after, limit, trace }),
      runIfMissing: async () => ({ keys: [], last: null, examined: 0 })
    })
    return { keys: keys.map(keyOfStored), last, examined }
  }

  /** Returns the counts of the databases that have keys, by their buckets. It needs no majority. */
  async sizes(replicas: CountingReplicas): Promise<ReadonlyMap<string, Count>> {
    const sizes = await this.#buckets.sizes(databaseNames, replicas)
    return new Map(sizes.entries().filter(([bucket]) => this.#exists(bucket)))
  }

  /** Deletes all keys of one database, or of all that exist. Errors: `wrong_type`, and those of `flushBuckets`. */
  async flush(grant: Grant, database: number | 'all'): Promise<void> {
    if (database !== 'all') await this.#create(grant, bucketOf(database))
    await this.#buckets.empty(database === 'all' ? databaseBuckets : [bucketOf(database)])
  }

  /** Notes a write to a database, and returns the quota that the database has reached, or null. */
  noteWrite(database: number): QuotaName | null {
    return this.#buckets.noteWrite(bucketOf(database))
  }

  /** Records the use of a key, for the list of hot keys. */
  observeKey(access: 'read' | 'write', database: number, key: string): void {
    this.#buckets.observeKey(access, bucketOf(database), key, storedKeyOf)
  }

  /**
   * Runs work in a bucket, and creates the bucket first if it is missing and the client may write. After a concurrent
   * flush, a listing starts again, and a command does so only if it was not applied.
   */
  async #inBucket<T>(
    client: Client,
    bucket: string,
    request: RequestRecord,
    work: BucketWork<T>
  ): Promise<T> {
    const { timers } = this.#environment
    for (;;) {
      try {
        if (!this.#exists(bucket) || this.#creations.has(bucket)) {
          const grant = client.latestGrant
          if (grant !== null && hasRole(grant, 'write')) await this.#create(grant, bucket)
          else if (await this.#isMissing(bucket, request)) return await work.runIfMissing()
        }
        return await this.#buckets.acrossGenerations(bucket, work.access, request, () => {
          if (!this.#exists(bucket)) throw notApplied(bucketDropped(bucket))
          return work.run()
        })
      } catch (thrown) {
        if (AnnealError.from(thrown).code !== 'bucket_dropped' || request.deadline.leftMs === 0)
          throw thrown
        await pause(timers, retryPauseMs)
      }
    }
  }

  /**
   * Whether a bucket has yet to be created. It asks the replicas, because this node may not have heard of the bucket.
   * Errors: `wrong_type`, and those of a listing.
   */
  #isMissing(bucket: string, request: RequestRecord): Promise<boolean> {
    return this.#buckets.acrossGenerations(bucket, 'read', request, async () => {
      const type = this.#buckets.typeOf(bucket)
      if (type === 'consistent') return false
      const hasKeys = await this.#buckets.hasKeys(bucket)
      if (hasKeys || type !== 'siblings') throw wrongType(bucket, type)
      return true
    })
  }

  /** Answers a command on this node, as the proposer would for a key that was never written. Errors: `forbidden` for a write. */
  async #readMissing(key: Buffer, { change, argument }: Command): Promise<CommandReply> {
    const { clock } = this.#environment
    const circumstances = {
      key,
      nowMs: Math.floor(clock.now()),
      revision: 0n,
      intent: null,
      newToken: () => 0n
    }
    const { next, result = noBytes } = await change.apply(null, argument, circumstances)
    refuseFirstWrite(next)
    return this.#replyOf(result)
  }

  /** Returns the reply to a command that has reached no proposer. */
  #replyOf(result: Uint8Array): CommandReply {
    return {
      result,
      revision: 0n,
      expiresAtMs: 0,
      hasReceipt: false,
      proposer: this.#environment.nodeId,
      answered: 0,
      asked: 0
    }
  }

  #hasEnded(bucket: string, generation: number | undefined): boolean {
    return generation !== undefined && generation !== this.#buckets.generationOf(bucket)
  }

  #exists(bucket: string): boolean {
    return this.#buckets.typeOf(bucket) === 'consistent'
  }

  /**
   * Creates a bucket unless it exists, and waits for a creation that is under way. Nodes that create a bucket at the same
   * time start the same generation. Errors: `wrong_type`, and those of `changeBucket` and `Tenants.checkNotNew`.
   */
  async #create(grant: Grant, bucket: string): Promise<void> {
    await this.#buckets.checkNotNew(grant, bucket)
    const type = this.#buckets.typeOf(bucket)
    if (type !== 'siblings' && type !== 'consistent') throw wrongType(bucket, type)
    if (type === 'siblings' && !this.#creations.has(bucket)) {
      const creation = this.#buckets
        .makeConsistent(bucket)
        .finally(() => this.#creations.delete(bucket))
      this.#creations.set(bucket, creation)
    }
    try {
      await this.#creations.get(bucket)
    } catch (thrown) {
      const hasOtherKeys = AnnealError.from(thrown).code === 'bucket_not_empty'
      throw hasOtherKeys ? wrongType(bucket, type) : notApplied(thrown)
    }
  }
}

/** The connection may have changed to a read token since it queued a command that writes. */
function refuseFirstWrite(next: Effect['next']): void {
  if (next !== undefined)
    throw new AnnealError('forbidden', 'a read token cannot create a database', { applied: false })
}

function wrongType(bucket: string, type: BucketType): AnnealError {
  const message = `this database is the bucket ${bucket}, which has the type ${type} and not consistent: select another database, or drop the bucket, which deletes its keys`
  return new AnnealError('wrong_type', message, { applied: false })
}
