import { latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { getOrCreate } from '../../core/maps.ts'
import type { Trace } from '../../core/trace.ts'
import { pause } from '../../core/waiting.ts'
import type { Count } from '../../storage/counts/count-table.ts'
import { keysAfter, keysWithPrefix } from '../../storage/rows/key-index.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { bucketDropped } from '../../storage/rows/stored-bucket.ts'
import { changeBucket, emptyBuckets } from '../data/change-bucket.ts'
import type { Node } from '../node/node.ts'
import { type Command, type CommandReply, notApplied } from '../paxos/command.ts'
import { transferMs } from '../process/request-memory.ts'
import { lackingIn } from '../status/assess/replicas.ts'

export const databaseCount = 16
export const databaseBuckets = Array.from({ length: databaseCount }, (_, database) =>
  bucketOf(database)
)
/** A range of names that includes all those buckets. A colon follows the digits in ASCII. */
const databaseNames = { from: Buffer.from('redis-0'), to: Buffer.from('redis-:') }

export function bucketOf(database: number): string {
  return `redis-${database}`
}

/**
 * A stored key is never empty, so a key that has no other bytes than 0xff, or none at all, is stored with one more.
 * That byte is not valid UTF-8, so HTTP can name none of these keys.
 */
const escapedKey = /^\xff*$/

export function storedKeyOf(key: string): Buffer {
  return latin1Bytes(escapedKey.test(key) ? `${key}\xff` : key)
}

function keyOfStored(stored: Buffer): string {
  const key = latin1Of(stored)
  return escapedKey.test(key) ? key.slice(1) : key
}

interface Client {
  readonly mayWrite: boolean
}

export interface KeysPage {
  readonly keys: string[]
  /** Null after the last page. */
  readonly last: Buffer | null
}

/** The consistent buckets behind the numbered databases. Keys are byte strings. Any use by a client that may write creates a missing bucket. */
export class Databases {
  readonly #node: Node
  readonly #creations = new Map<string, Promise<unknown>>()

  constructor(node: Node) {
    this.#node = node
  }

  /** Errors: `wrong_type`, and those of `changeBucket` and `CommandRouter.run`. */
  run(
    client: Client,
    database: number,
    key: string,
    command: Command,
    trace?: Trace
  ): Promise<CommandReply> {
    const { requests, config } = this.#node
    const timeoutMs = config.http.defaultTimeoutMs + transferMs(command.argument.length)
    return this.#inBucket(client, database, 'write', (bucket) =>
      bucket === null
        ? this.#readMissing(storedKeyOf(key), command)
        : requests.commands.run(keyOf(bucket, storedKeyOf(key)), command, timeoutMs, trace)
    )
  }

  /**
   * Lists keys in the order of their bytes. `after` is the `last` of the previous page.
   * Errors: `wrong_type`, and those of `Listings.page`.
   */
  async list(
    client: Client,
    database: number,
    prefix: string,
    after: Buffer | null,
    limit: number,
    trace: Trace
  ): Promise<KeysPage> {
    const { requests, config } = this.#node
    const { entries, last } = await this.#inBucket(client, database, 'read', async (bucket) => {
      if (bucket === null) return { entries: [], last: null }
      const whole = keysWithPrefix(bucket, latin1Bytes(prefix))
      const range =
        after === null || after.compare(whole.start) < 0 ? whole : keysAfter(whole, after)
      return requests.listings.page({
        range,
        limit,
        trace,
        withDead: false,
        r: 'quorum',
        sloppy: false,
        timeoutMs: config.http.defaultTimeoutMs
      })
    })
    return { keys: entries.map(({ key }) => keyOfStored(key)), last }
  }

  /**
   * Returns the counts of the databases that have keys, by their buckets. It needs no majority. To avoid the replicas that
   * lack writes, it must collect the status of all members, which takes seconds while one of them is frozen.
   */
  async sizes(avoidsLacking: boolean): Promise<ReadonlyMap<string, Count>> {
    const { overview, requests } = this.#node
    const isLacking = avoidsLacking ? lackingIn((await overview.collect()).map) : () => false
    const { sizes } = await requests.bucketSizes(databaseNames, isLacking)
    return new Map(sizes.entries().filter(([bucket]) => this.#exists(bucket)))
  }

  /** Deletes all keys of one database, or of all that exist. Errors: `wrong_type`, and those of `emptyBuckets`. */
  async flush(database: number | 'all'): Promise<void> {
    if (database !== 'all') await this.#create(bucketOf(database))
    await emptyBuckets(
      this.#node,
      database === 'all' ? databaseBuckets : [bucketOf(database)],
      'consistent'
    )
  }

  /**
   * Runs `work` on the stored bucket, and creates the bucket first if it is missing. A client that may only read
   * creates nothing, and `work` then gets null. After a concurrent flush, a listing starts again, and a command does so
   * only if it was not applied.
   */
  async #inBucket<T>(
    client: Client,
    database: number,
    access: 'read' | 'write',
    work: (stored: Buffer | null) => Promise<T>
  ): Promise<T> {
    const { data, clock, config } = this.#node
    const bucket = bucketOf(database)
    const deadlineMs = clock.monotonic() + config.http.defaultTimeoutMs
    for (;;) {
      try {
        if (!this.#exists(bucket) || this.#creations.has(bucket)) {
          if (client.mayWrite) await this.#create(bucket)
          else if (await this.#isMissing(bucket)) return await work(null)
        }
        return await data.acrossGenerations(bucket, access, {}, () => {
          if (!this.#exists(bucket)) throw notApplied(bucketDropped(bucket))
          return work(data.checkBucket(bucket))
        })
      } catch (thrown) {
        if (AnnealError.from(thrown).code !== 'bucket_dropped' || clock.monotonic() > deadlineMs)
          throw thrown
        await pause(this.#node.timers, 1)
      }
    }
  }

  /** Asks the replicas, because this node may not have heard of the bucket. Errors: `wrong_type`, and those of a listing. */
  #isMissing(bucket: string): Promise<boolean> {
    const { data, cluster, requests, config } = this.#node
    const options = { r: 'quorum', sloppy: false, timeoutMs: config.http.defaultTimeoutMs } as const
    return data.listInCurrentGeneration(bucket, async () => {
      const { type } = cluster.propertiesOf(bucket)
      if (type === 'consistent') return false
      const hasKeys = await requests.listings.hasLiveKey(data.checkBucket(bucket), options)
      if (hasKeys || type !== 'siblings') throw wrongType(bucket, type)
      return true
    })
  }

  /** Runs a command that only reads on a key of a missing bucket. */
  async #readMissing(key: Buffer, { change, argument }: Command): Promise<CommandReply> {
    const { id: proposer, clock } = this.#node
    const circumstances = { key, nowMs: Math.floor(clock.now()), revision: 0n, modifiedMs: 0 }
    const { next, result = noBytes } = await change.apply(null, argument, circumstances)
    // The connection may have changed to a read token since it queued the command.
    if (next !== undefined)
      throw new AnnealError('forbidden', 'a read token cannot create a database', {
        applied: false
      })
    return { result, revision: 0n, expiresAtMs: 0, proposer, answered: 0, asked: 0 }
  }

  #exists(bucket: string): boolean {
    return this.#node.cluster.propertiesOf(bucket).type === 'consistent'
  }

  /** Nodes that create a bucket at the same time start the same generation. */
  async #create(bucket: string): Promise<void> {
    const { type } = this.#node.cluster.propertiesOf(bucket)
    if (type !== 'siblings' && type !== 'consistent') throw wrongType(bucket, type)
    if (type === 'siblings')
      void getOrCreate(this.#creations, bucket, () =>
        changeBucket(this.#node, bucket, { type: 'consistent' }).finally(() =>
          this.#creations.delete(bucket)
        )
      )
    await this.#creations.get(bucket)?.catch((thrown: unknown) => {
      throw AnnealError.from(thrown).code === 'bucket_not_empty'
        ? wrongType(bucket, type)
        : notApplied(thrown)
    })
  }
}

function wrongType(bucket: string, type: string): AnnealError {
  const message = `this database is the bucket ${bucket}, which has the type ${type} and not consistent: select another database, or drop the bucket, which deletes its keys`
  return new AnnealError('wrong_type', message, { applied: false })
}
