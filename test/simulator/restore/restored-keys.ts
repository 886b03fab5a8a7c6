import type { Node } from '../../../server/node/node.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import type { BucketType } from '../../../storage/rows/stored-bucket.ts'

/** The saved value of every key. In a `crdt` bucket, a value is the number in a counter. */
export const savedValue = 100
const strict = { r: 'quorum', w: 'quorum', sloppy: false } as const

/** Replaces the value of a key. In a `crdt` bucket, it adds the value to the counter. */
export async function writeValue(
  { data, cluster }: Node,
  bucket: string,
  key: string,
  value: number,
  w: 'quorum' | 'all' = 'quorum'
): Promise<unknown> {
  const type: BucketType = cluster.propertiesOf(bucket).type
  if (type === 'crdt') {
    const operations = parseOperations([{ op: 'increment', path: '/n', by: value }])
    return data.patch(bucket, key, { ...strict, w, operations })
  }
  const seen = type === 'siblings' ? (await data.get(bucket, key, strict)).context : null
  const content = {
    value: Buffer.from(JSON.stringify({ n: value })),
    contentType: 'application/json',
    meta: []
  }
  return data.put(bucket, key, { ...strict, w, ...content, context: seen ?? undefined })
}

export function deleteValue({ data }: Node, bucket: string, key: string): Promise<unknown> {
  return data.delete(bucket, key, strict)
}

/** Reads the distinct values of a key. */
export async function readValues(
  { data }: Node,
  bucket: string,
  key: string,
  r: 'quorum' | 'all' = 'all'
): Promise<number[]> {
  const { siblings } = await data.get(bucket, key, { ...strict, r })
  const values = siblings.map(({ value }): number => JSON.parse(String(Buffer.from(value ?? []))).n)
  return [...new Set(values)].sort((a, b) => a - b)
}
