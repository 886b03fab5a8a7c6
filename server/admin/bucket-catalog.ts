import { compareBytes, noBytes } from '../../core/bytes.ts'
import { badParameter } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import { type Count, noCount } from '../../storage/counts/count-table.ts'
import type { NameRange } from '../../storage/counts/stored-counts.ts'
import { rowAfter } from '../../storage/rows/keys.ts'
import type { BucketListPage, SizedBucket } from '../api/data-api.ts'
import { type Grant, hasBucket } from '../cluster/access/permissions.ts'
import { isDefault } from '../cluster/buckets/bucket-record.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { BucketSizes, IsLacking } from '../quorum/list/bucket-sizes.ts'
import { lackingIn } from '../status/assess/replicas.ts'
import type { OverviewService } from '../status/overview-service.ts'

interface CatalogParts {
  readonly cluster: ClusterState
  readonly overview: Pick<OverviewService, 'collect'>
  readonly bucketSizes: (names: NameRange, isLacking: IsLacking) => Promise<BucketSizes>
  /** Fetches the gossiped table from a majority, and never rejects. */
  readonly fetchRecords: (timeoutMs: number) => Promise<unknown>
}

/** A page ends once its names have this many bytes. */
const nameBytesMax = 4 * mebi
/** This node may have missed a drop, so it asks its peers first. After this time it shows what it has. */
const catchUpMs = 500

/** Describes the buckets of the cluster: their properties, which every node holds, and their sizes. */
export class BucketCatalog {
  readonly #parts: CatalogParts

  constructor(parts: CatalogParts) {
    this.#parts = parts
  }

  async describe(name: string): Promise<SizedBucket> {
    const { overview, bucketSizes, fetchRecords } = this.#parts
    await fetchRecords(catchUpMs)
    const from = Buffer.from(name)
    const isLacking = lackingIn((await overview.collect()).map)
    const { sizes } = await bucketSizes({ from, to: rowAfter(from) }, isLacking)
    return this.#sized(name, sizes)
  }

  /** Returns one page of buckets. The cursor is the last name of the page, so it reveals no other bucket. Errors: `bad_parameter`. */
  async list(grant: Grant, limit: number, cursor: string | null): Promise<BucketListPage> {
    const { cluster, overview, bucketSizes, fetchRecords } = this.#parts
    await fetchRecords(catchUpMs)
    let from: Buffer | null = cursor === null ? noBytes : rowAfter(nameInCursor(cursor))
    const isLacking = lackingIn((await overview.collect()).map)
    const configured = [...cluster.buckets]
      .filter(([, { properties }]) => !isDefault(properties))
      .map(([name]) => Buffer.from(name))
    const buckets: SizedBucket[] = []
    let nameBytes = 0
    let isEstimate = false
    while (from !== null) {
      const slice: BucketSizes = await bucketSizes({ from, to: null }, isLacking)
      isEstimate ||= slice.isEstimate
      for (const name of visibleNames(from, slice, configured, grant)) {
        const last = buckets.at(-1)
        if (last !== undefined && (buckets.length === limit || nameBytes >= nameBytesMax))
          return { buckets, cursor: Buffer.from(last.name).toString('base64url'), isEstimate }
        buckets.push(this.#sized(String(name), slice.sizes))
        nameBytes += name.length
      }
      from = slice.next
    }
    return { buckets, cursor: null, isEstimate }
  }

  #sized(name: string, sizes: ReadonlyMap<string, Count>): SizedBucket {
    const properties = this.#parts.cluster.propertiesOf(name)
    return { name, properties, size: sizes.get(name) ?? noCount }
  }
}

function nameInCursor(cursor: string): Buffer {
  const name = Buffer.from(cursor, 'base64url')
  if (name.toString('base64url') === cursor) return name
  throw badParameter('cursor', 'cursor is not from a list of buckets: omit it to start over')
}

/** Returns the sorted names of the buckets in a slice that have keys or properties, and that the grant includes. */
function visibleNames(
  from: Buffer,
  { sizes, next }: BucketSizes,
  configured: readonly Buffer[],
  grant: Grant
): Buffer[] {
  const isInSlice = (name: Buffer) =>
    name.compare(from) >= 0 && (next === null || name.compare(next) < 0)
  const names = new Set([...sizes.keys(), ...configured.filter(isInSlice).map(String)])
  return [...names]
    .filter((name) => hasBucket(grant, name))
    .map((name) => Buffer.from(name))
    .sort(compareBytes)
}
