import { compareBytes, noBytes } from '../../../core/bytes.ts'
import { badParameter } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import { type Count, noCount } from '../../../storage/counts/count-table.ts'
import { rowAfter } from '../../../storage/rows/keys.ts'
import { type Grant, hasBucket } from '../../cluster/access/permissions.ts'
import { isDefault } from '../../cluster/buckets/bucket-record.ts'
import type { Node } from '../../node/node.ts'
import { lackingIn } from '../../status/assess/replicas.ts'

/** A page ends once its names have this many bytes. */
const nameBytesMax = 4 * mebi

/** Returns the live keys of one bucket and their bytes. */
export async function sizeOfBucket(node: Node, name: string): Promise<Count> {
  const from = Buffer.from(name)
  const isLacking = lackingIn((await node.overview.collect()).map)
  const { sizes } = await node.requests.bucketSizes({ from, to: rowAfter(from) }, isLacking)
  return sizes.get(name) ?? noCount
}

/**
 * Returns one page of the buckets that have keys or properties and that the grant includes, in the order of their bytes.
 * The cursor is the last name of the page, so it reveals no other bucket. The last page has none. Errors: `bad_parameter`.
 */
export async function listBuckets(node: Node, grant: Grant, limit: number, cursor: string) {
  const after = Buffer.from(cursor, 'base64url')
  if (after.toString('base64url') !== cursor) {
    const message = 'cursor is not from a list of buckets: omit it to start over'
    throw badParameter('cursor', message)
  }
  const isLacking = lackingIn((await node.overview.collect()).map)
  const configured = [...node.cluster.buckets].flatMap(([name, { properties }]) =>
    isDefault(properties) ? [] : [Buffer.from(name)]
  )
  const buckets: [string, Count][] = []
  let [nameBytes, isEstimate] = [0, false]
  for (let from: Buffer | null = after.length === 0 ? noBytes : rowAfter(after); from !== null; ) {
    const first: Buffer = from
    const slice = await node.requests.bucketSizes({ from, to: null }, isLacking)
    const { sizes, next } = slice
    const isInSlice = (name: Buffer) =>
      name.compare(first) >= 0 && (next === null || name.compare(next) < 0)
    const names = new Set([...sizes.keys(), ...configured.filter(isInSlice).map(String)])
    const visible = [...names]
      .filter((name) => hasBucket(grant, name))
      .map((name) => Buffer.from(name))
    isEstimate ||= slice.isEstimate
    for (const name of visible.sort(compareBytes)) {
      if (buckets.length === limit || nameBytes >= nameBytesMax) {
        const last = Buffer.from(buckets.at(-1)?.[0] ?? '')
        return { buckets, cursor: last.toString('base64url'), isEstimate }
      }
      buckets.push([String(name), sizes.get(String(name)) ?? noCount])
      nameBytes += name.length
    }
    from = next
  }
  return { buckets, isEstimate }
}
