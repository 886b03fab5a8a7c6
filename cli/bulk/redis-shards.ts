import { distinct } from '../../core/lists.ts'
import { ascending } from '../../core/order.ts'
import { failedExit } from '../common/exit.ts'
import { RedisSource, type SourceKey } from './redis-source.ts'

/** Reads a Redis server, or all primaries of its cluster, as one source. All methods throw CliExit. */
export class RedisShards {
  readonly #entry: RedisSource
  #shards: RedisSource[] = []
  /** Which primary had which slots at the start. Null without a cluster. */
  #layout: string | null = null

  constructor(url: URL) {
    this.#entry = new RedisSource(url)
  }

  get count(): number {
    return this.#shards.length
  }

  async connect(): Promise<void> {
    await this.#entry.connect()
    const ranges = await this.#entry.shards()
    if (ranges === null) {
      this.#shards = [this.#entry]
      return
    }
    this.#layout = JSON.stringify(ranges)
    this.#shards = distinct(ranges.map(({ url }) => url.href)).map(
      (href) => new RedisSource(new URL(href))
    )
    for (const shard of this.#shards) await shard.connect()
  }

  close(): void {
    for (const source of [this.#entry, ...this.#shards]) source.close()
  }

  async databases(): Promise<number[]> {
    const all = await Promise.all(this.#shards.map((shard) => shard.databases()))
    return distinct(all.flat()).sort(ascending)
  }

  /** Yields each key that exists during the whole scan, at least once. It fails at the end if slots have moved meanwhile. */
  async *keysOf(database: number): AsyncGenerator<SourceKey> {
    for (const shard of this.#shards) yield* shard.keysOf(database)
    if (this.#layout !== null && this.#layout !== JSON.stringify(await this.#entry.shards()))
      throw failedExit(
        'slots of the Redis Cluster have moved meanwhile, so keys may have been missed'
      )
  }

  /** Whether the database of the latest scan has the key. */
  async has(key: Buffer): Promise<boolean> {
    return (await Promise.all(this.#shards.map((shard) => shard.has(key)))).includes(true)
  }
}
