import type { AnnealClient } from '../../client/index.ts'
import { printable } from './format.ts'

/** Whether a bucket has neither keys nor properties. A bucket need not be created, so this is the only sign of a misspelt name. */
export async function isUnknownBucket(client: AnnealClient, name: string): Promise<boolean> {
  if ((await client.buckets()).some(({ bucket }) => bucket === name)) return false
  // The list comes from counters, which may lack the first keys of a bucket.
  return (await client.keys(name, { limit: 1 }).next()).done === true
}

export function describeUnknownBucket(name: string): string {
  return `there is no bucket ${printable(name)} with keys or properties; \`anneal buckets\` lists the others`
}
