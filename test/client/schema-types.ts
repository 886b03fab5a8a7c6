/**
 * Compares the client's types with the server's schemas. Nothing here runs: `npm run typecheck` fails if they drift apart.
 */
import type { Static, TSchema } from 'typebox'
import type * as client from '../../client/index.ts'
import type * as admin from '../../server/http/schemas/admin.ts'
import type * as backup from '../../server/http/schemas/backup.ts'
import type * as buckets from '../../server/http/schemas/buckets.ts'
import type * as repair from '../../server/http/schemas/repair.ts'
import type * as tokens from '../../server/http/schemas/tokens.ts'
import type * as membership from '../../server/membership/schemas.ts'
import type * as status from '../../server/status/schemas.ts'

/** The paths of the fields that the client declares and the server does not know. */
type UnknownFields<
  Client,
  Server,
  Path extends string = ''
> = Client extends readonly (infer Item)[]
  ? UnknownFields<Item, Extract<Server, readonly unknown[]>[number], `${Path}[]`>
  : Client extends object
    ? {
        [Name in keyof Client & string]-?: string extends Name
          ? never
          : Name extends keyof Server
            ? UnknownFields<Client[Name], NonNullable<Server[Name]>, `${Path}.${Name}`>
            : `${Path}.${Name}`
      }[keyof Client & string]
    : never

type DeepReadonly<T> = T extends object ? { readonly [Name in keyof T]: DeepReadonly<T[Name]> } : T

/** The fields in which two types disagree: those that only the client has, or else a note that `Sent` does not fit. */
type Drift<Unknown, Sent, Received> = [Unknown] extends [never]
  ? [Sent] extends [Received]
    ? never
    : { sent: Sent; doesNotFit: Received }
  : Unknown

/** Every response that the schema allows must fit the client's type. The client may leave fields out. */
type ResponseDrift<Client, Schema extends TSchema> = Drift<
  UnknownFields<Client, Static<Schema>>,
  Static<Schema>,
  Client
>

/** Every request that the client's type allows must fit the schema. */
type RequestDrift<Client, Schema extends TSchema> = Drift<
  UnknownFields<Client, Static<Schema>>,
  Client,
  DeepReadonly<Static<Schema>>
>

type None<Found extends never> = Found

export type Responses = [
  None<ResponseDrift<client.ClusterStatus, typeof admin.statusSchema>>,
  None<ResponseDrift<client.RingStatus, typeof admin.ringSchema>>,
  None<ResponseDrift<client.KeyStatus, typeof admin.inspectionSchema>>,
  None<ResponseDrift<client.RepairStatus, typeof repair.repairSchema>>,
  None<ResponseDrift<client.RepairRunStatus, typeof repair.runSchema>>,
  None<ResponseDrift<client.TreeStatus, typeof repair.treeSchema>>,
  None<ResponseDrift<client.QuarantineEntry, typeof repair.quarantinedSchema>>,
  None<ResponseDrift<client.HintBacklog, typeof repair.hintsSchema.items>>,
  None<ResponseDrift<client.StorageFigures, typeof status.storageSchema>>,
  None<ResponseDrift<client.BackupJob, typeof backup.jobSchema>>,
  None<ResponseDrift<client.BackupListing, typeof backup.listSchema>>,
  None<ResponseDrift<client.MembershipStatus, typeof membership.membershipSchema>>,
  None<ResponseDrift<client.ChangePlan, typeof membership.planSchema>>,
  None<ResponseDrift<client.Recovery, typeof membership.recoverySchema>>,
  None<ResponseDrift<client.Permissions, typeof tokens.ownTokenSchema>>,
  // The schema of a quorum is any string, because the valid names depend on the cluster.
  None<ResponseDrift<Omit<client.BucketSummary, 'r' | 'w'>, typeof buckets.bucketSchema>>
]

export type Requests = [
  None<RequestDrift<client.BucketSummary, typeof buckets.bucketSchema>>,
  None<RequestDrift<client.ChangeRequest, typeof membership.stageSchema>>,
  None<RequestDrift<client.BackupAccess, typeof backup.listBody>>,
  None<
    RequestDrift<Omit<client.BackupRequests['create'], 'unencrypted'>, typeof backup.createBody>
  >,
  None<RequestDrift<client.BackupRequests['verify'], typeof backup.verifyBody>>,
  None<RequestDrift<client.BackupRequests['restore'], typeof backup.restoreBody>>
]

export type TheCheckFindsDrift = [
  // @ts-expect-error The server has no such field.
  None<ResponseDrift<{ partitions: { owner?: string }[] }, typeof admin.ringSchema>>,
  // @ts-expect-error The epoch is a string.
  None<ResponseDrift<{ epoch: number }, typeof admin.ringSchema>>,
  // @ts-expect-error The server takes a list.
  None<RequestDrift<{ join: string }, typeof membership.stageSchema>>
]
