import { amount, showSize } from '../../../core/wording.ts'
import type { Finding } from '../schemas.ts'
import { finding } from './finding.ts'

/** One quota of a bucket, in keys or in bytes. */
interface QuotaUse {
  readonly bucket: string
  readonly quota: 'maxKeys' | 'maxBytes'
  readonly used: number
  readonly limit: number
}

/** A bucket is nearly full from this share of a quota on. The alert AnnealBucketNearlyFull uses the same value. */
const nearlyFullShare = 0.9
const namedQuotasMax = 10
const advice = 'delete keys, or raise the quota with `anneal bucket`'

/** Reports the buckets that are full or nearly full. `uses` has the fullest quota first. */
export function quotaFindings(uses: readonly QuotaUse[]): Finding[] {
  const nearlyFull = uses.filter(({ used, limit }) => used >= nearlyFullShare * limit)
  const texts = nearlyFull.slice(0, namedQuotasMax).map(describeUse)
  const unnamed = nearlyFull.length - texts.length
  if (unnamed > 0)
    texts.push(`buckets have reached or nearly reached ${amount(unnamed, 'further quota')}`)
  return texts.map((text) => finding('warning', 'quotas', text, advice))
}

function describeUse({ bucket, quota, used, limit }: QuotaUse): string {
  const show = (size: number) => (quota === 'maxKeys' ? amount(size, 'key') : showSize(size))
  const state = used >= limit ? 'is full, and refuses every write but a delete' : 'is nearly full'
  return `bucket ${JSON.stringify(bucket)} ${state}: it has ${show(used)}, and its quota is ${show(limit)}`
}
