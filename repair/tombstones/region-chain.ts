import { create, toBinary } from '@bufbuild/protobuf'
import { assert } from '../../core/assert.ts'
import { ownBytes } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { distinct, except } from '../../core/lists.ts'
import { getOrCreate } from '../../core/maps.ts'
import { sortedByKey } from '../../core/order.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import { RegionStatementSchema } from '../../proto/gen/anneal/peer/v1/tombstones_pb.ts'
import { memoize } from './memoize.ts'
import {
  decodeWatermark,
  encodeWatermark,
  joinWatermarks,
  meetWatermarks,
  nameOfWatermark,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { WatermarksOptions } from './watermarks-options.ts'

/** Vectors by the name of a region. */
type ByName = ReadonlyMap<string, WatermarkVector>

/** What one replica tells another about a partition. Both maps are by region. */
export interface RegionStatement {
  /** The sender has every write up to this vector that was stored in the region. */
  readonly gathered: ByName
  /** Every replica of the region has every write up to this vector. */
  readonly complete: ByName
}

interface RegionChainOptions
  extends Pick<WatermarksOptions, 'selfId' | 'replicasOf' | 'countedRegionOf'> {
  /** The counters that this node has proven with each of these peers. Without peers, they are the reported counters. */
  readonly provenWith: (peers: readonly string[], partition: number) => WatermarkVector
}

/**
 * What this node has adopted from the statements of its peers. `gathered` and `complete` are by region. `floors` is by
 * node, and says what each other replica of this region has gathered from all regions.
 */
type Heard = Record<'gathered' | 'complete' | 'floors', Map<string, WatermarkVector>>

/**
 * Derives a watermark from a chain of sessions, so that each pair of regions needs only one session between them.
 *
 * The chain has three links. A replica compares itself with the delegate of its region, the delegates of two regions compare
 * themselves, and the second delegate compares itself with the other replicas of its region. When a session finds two
 * replicas equal, each has every write that the other had gathered before it. See docs/internals/repair.md#regions.
 */
export class RegionChain {
  readonly #options: RegionChainOptions
  readonly #heard = new Map<number, Heard>()
  readonly #statements = new Map<number, RegionStatement>()

  constructor(options: RegionChainOptions) {
    this.#options = options
  }

  /** Whether the partition has several regions, and several replicas in one of them. */
  appliesTo(partition: number): boolean {
    const { replicasOf, countedRegionOf } = this.#options
    const replicas = replicasOf(partition)
    const regions = new Set(replicas.map(countedRegionOf)).size
    return regions > 1 && regions < replicas.length
  }

  /** Returns this node's statement about all regions. */
  statement(partition: number): RegionStatement {
    return getOrCreate(this.#statements, partition, () => this.#derive(partition))
  }

  /** Discards the cached statement. Call it when the result of `provenWith` has changed for the partition. */
  invalidate(partition: number): void {
    this.#statements.delete(partition)
  }

  invalidateAll(): void {
    this.#statements.clear()
  }

  /** Adopts the statement that a peer made before a session. Each vector is capped at `proven`, the counters that the session has proven. */
  adopt(
    partition: number,
    peer: string,
    statement: RegionStatement,
    proven: WatermarkVector
  ): void {
    const { selfId, replicasOf, countedRegionOf } = this.#options
    const heard = getOrCreate(this.#heard, partition, () => ({
      gathered: new Map(),
      complete: new Map(),
      floors: new Map()
    }))
    this.invalidate(partition)
    const raise = (list: keyof Heard, name: string, vector = noWatermark) => {
      const before = heard[list].get(name) ?? noWatermark
      heard[list].set(name, joinWatermarks(before, meetWatermarks(proven, vector)))
    }
    const regions = distinct(replicasOf(partition).map(countedRegionOf))
    for (const region of regions) {
      raise('gathered', region, statement.gathered.get(region))
      raise('complete', region, statement.complete.get(region))
    }
    if (countedRegionOf(peer) !== countedRegionOf(selfId)) return
    const gathered = regions.map((region) => statement.gathered.get(region) ?? noWatermark)
    raise('floors', peer, gathered.reduce(meetWatermarks))
  }

  forget(partition: number): void {
    this.#heard.delete(partition)
    this.invalidate(partition)
  }

  #derive(partition: number): RegionStatement {
    const { selfId, replicasOf, countedRegionOf, provenWith } = this.#options
    const heard = this.#heard.get(partition)
    const byRegion = Map.groupBy(replicasOf(partition), countedRegionOf)
    const gathered = new Map<string, WatermarkVector>()
    const complete = new Map<string, WatermarkVector>()
    for (const [region, ids] of byRegion) {
      const direct = provenWith(except(ids, selfId), partition)
      gathered.set(region, joinWatermarks(direct, heard?.gathered.get(region) ?? noWatermark))
      complete.set(region, heard?.complete.get(region) ?? noWatermark)
    }
    // This node does not adopt a peer's claim that its own region is complete. It takes the minimum of what it has
    // gathered itself and of what each other replica of the region has stated directly.
    const neighbours = except(byRegion.get(countedRegionOf(selfId)) ?? [], selfId)
    const floors = neighbours.map((id) => heard?.floors.get(id) ?? noWatermark)
    complete.set(countedRegionOf(selfId), floors.reduce(meetWatermarks, leastOf(gathered)))
    return { gathered, complete }
  }
}

/** Returns the least counters among the vectors of all regions. */
export function leastOf(vectors: ByName): WatermarkVector {
  assert(vectors.size > 0, 'a partition has a replica in some region')
  return vectors.values().reduce(meetWatermarks)
}

/** Returns the part of a statement that concerns one region. Only this part is sent to other regions. */
export function statementAbout(
  region: string,
  { gathered, complete }: RegionStatement
): RegionStatement {
  const pick = (vectors: ByName) => new Map([...vectors].filter(([name]) => name === region))
  return { gathered: pick(gathered), complete: pick(complete) }
}

/** The most regions, and the most vectors, that a peer's statement may list. */
const statementEntriesMax = 256

/** Returns a string that is equal for equal statements, and cheaper than their encoding. */
export const fingerprintOf = memoize(({ gathered, complete }: RegionStatement): string =>
  [gathered, complete]
    .flatMap((vectors) => sortedByKey(vectors))
    .map(([region, vector]) => `${region} ${nameOfWatermark(vector)}`)
    .join()
)

/** Encodes a statement for a peer. Regions with equal vectors share one copy. */
export function encodeStatement({ gathered, complete }: RegionStatement): Buffer {
  const vectors = new Map<string, Buffer>()
  // Adds the vector to the message unless an equal one is there, and returns its index.
  const addVector = (vector: WatermarkVector) => {
    vectors.set(nameOfWatermark(vector), encodeWatermark(vector))
    return [...vectors.keys()].indexOf(nameOfWatermark(vector))
  }
  const regions = sortedByKey(gathered).map(([name, vector]) => ({
    name,
    gatheredIndex: addVector(vector),
    completeIndex: addVector(complete.get(name) ?? noWatermark)
  }))
  const message = create(RegionStatementSchema, { vectors: [...vectors.values()], regions })
  return ownBytes(toBinary(RegionStatementSchema, message))
}

/** Decodes a peer's statement. `intern` binds a vector to this node's archives. Errors: DecodeError. */
export function decodeStatement(
  content: Uint8Array,
  intern: (vector: WatermarkVector) => WatermarkVector
): RegionStatement {
  const message = decodeMessage(RegionStatementSchema, content)
  checkInput(
    Math.max(message.vectors.length, message.regions.length) <= statementEntriesMax,
    'a statement has too many entries'
  )
  const vectors = message.vectors.map((bytes) => intern(decodeWatermark(bytes)))
  const byRegion = (field: 'gatheredIndex' | 'completeIndex') =>
    new Map(
      message.regions.map((region) => {
        const vector = vectors[region[field]]
        checkInput(vector !== undefined, 'a statement refers to a missing vector')
        return [region.name, vector]
      })
    )
  return { gathered: byRegion('gatheredIndex'), complete: byRegion('completeIndex') }
}
