/** The JSON that the page gets from a node, derived from the server's schemas. */

import type { Static } from 'typebox'
import type { inspectionSchema } from '../server/http/schemas/admin.ts'
import type { jobSchema, listSchema } from '../server/http/schemas/backup.ts'
import type { bucketPageSchema } from '../server/http/schemas/buckets.ts'
import type { quarantinedSchema } from '../server/http/schemas/repair.ts'
import type { ownTokenSchema } from '../server/http/schemas/tokens.ts'
import type { planSchema, stagedSchema } from '../server/membership/schemas.ts'
import type { eventSchemas } from './event-schemas.ts'

/** The latest data of every event of `/admin/events`. */
export type ClusterSnapshot = {
  [Name in keyof typeof eventSchemas]: Static<(typeof eventSchemas)[Name]>
}
export type SummaryJson = ClusterSnapshot['summary']
export type NodeJson = ClusterSnapshot['nodes'][number]

export type BackupJobJson = Static<typeof jobSchema>
export type BackupListJson = Static<typeof listSchema>
export type BucketPageJson = Static<typeof bucketPageSchema>
export type InspectionJson = Static<typeof inspectionSchema>
export type OwnTokenJson = Static<typeof ownTokenSchema>
export type PlanJson = Static<typeof planSchema>
export type QuarantinedJson = Static<typeof quarantinedSchema>
export type StagedJson = Static<typeof stagedSchema>
