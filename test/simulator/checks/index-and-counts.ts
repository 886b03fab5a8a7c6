import { noBytes } from '../../../core/bytes.ts'
import type { Node } from '../../../server/node/node.ts'
import { indexRowKey } from '../../../storage/rows/key-index.ts'
import { parseObjectKey } from '../../../storage/rows/keys.ts'
import { sameDot } from '../../../storage/versions/version-vector.ts'
import type { SimNode } from '../world/sim-node.ts'
import { versionsInUse } from './disk-inspection.ts'

interface DerivedError {
  readonly invariant: 'index' | 'counts'
  readonly detail: string
}

/** Compares the key index and the bucket counts of a running node with its rows. */
export async function derivedErrors({ id, node, disk }: SimNode): Promise<DerivedError[]> {
  if (node === null) return []
  const counted = await countsOf(node)
  const present = (kind: string) => disk.rowsWritten(kind).filter((row) => disk.look(row))
  const keys = present('o').map((row) => parseObjectKey(Buffer.from(row, 'latin1')))
  const wanted = new Set(keys.map((key) => indexRowKey(key).toString('latin1')))
  const errors: DerivedError[] = []
  for (const entry of wanted.symmetricDifference(new Set(present('i')))) {
    const what = wanted.has(entry) ? 'lacks' : 'has no row for'
    errors.push({ invariant: 'index', detail: `${id} ${what} the entry ${JSON.stringify(entry)}` })
  }
  const sums = new Map<string, [keys: number, bytes: number]>()
  for (const key of keys) {
    const versions = versionsInUse(disk, key.id)
    // The delta of a document deletes the states that it names, and leaves them in the row.
    const deleted = versions.flatMap(({ lifetime }) => lifetime?.deleted ?? [])
    const values = versions.filter(
      ({ tombstone, dot }) => !tombstone && !deleted.some((other) => sameDot(other, dot))
    )
    if (values.length === 0) continue
    const bucket = Buffer.from(key.bucket).toString('latin1')
    const [count, bytes] = sums.get(bucket) ?? [0, 0]
    sums.set(bucket, [count + 1, values.reduce((sum, { size }) => sum + size, bytes)])
  }
  const [found, expected] = [counted, sums].map((map) => JSON.stringify([...map].sort()))
  if (found !== expected)
    errors.push({
      invariant: 'counts',
      detail: `${id} counts ${found}, and its rows have ${expected}`
    })
  return errors
}

async function countsOf({ counts, cluster }: Node): Promise<Map<string, [number, number]>> {
  const partitions = new Set(Array(cluster.ring.partitions).keys())
  const slice = await counts.read({ from: noBytes, to: null }, Infinity, partitions)
  return new Map(
    slice.counts.map(({ bucket, keys, bytes }) => [bucket.toString('latin1'), [keys, bytes]])
  )
}
