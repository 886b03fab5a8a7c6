/** The JSON that the page gets from a node, derived from the server's schemas. The client has the other types. */

import type { Static } from 'typebox'
import type { bucketPageSchema } from '../server/http/schemas/buckets.ts'
import type { stagedSchema } from '../server/membership/schemas.ts'
import type { eventSchemas } from './event-schemas.ts'

/** The latest data of every event of `/admin/events`. */
export type ClusterSnapshot = {
  [Name in keyof typeof eventSchemas]: Static<(typeof eventSchemas)[Name]>
}
export type SummaryJson = ClusterSnapshot['summary']
export type NodeJson = ClusterSnapshot['nodes'][number]

export type { SessionsReport } from '../server/api/repair-api.ts'

export type BucketPageJson = Static<typeof bucketPageSchema>
export type StagedJson = Static<typeof stagedSchema>
