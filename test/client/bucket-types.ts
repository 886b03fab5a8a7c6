/**
 * Compares the client's type of a bucket with the server's schema. The type is not generated, because the schema allows
 * any string as a quorum. Nothing here runs: `npm run typecheck` fails if the two drift apart.
 */
import type { Static } from 'typebox'
import type { BucketSummary } from '../../client/index.ts'
import type { bucketSchema } from '../../server/http/schemas/buckets.ts'

type ServerBucket = Static<typeof bucketSchema>
type Fits<Sent extends Received, Received> = Sent

export type Checks = [
  Fits<keyof BucketSummary, keyof ServerBucket>,
  Fits<BucketSummary, ServerBucket>,
  Fits<Omit<ServerBucket, 'r' | 'w'>, Omit<BucketSummary, 'r' | 'w'>>
]
