export type {
  AtomicWrite,
  Check,
  CommitOptions,
  CommitResult,
  Transaction,
  TransactionEntry
} from './atomic.ts'
export type {
  BucketOptions,
  Change,
  ConsistentBucket,
  CrdtBucket,
  Entry,
  EntryPage,
  ListEntriesOptions,
  LwwBucket,
  PageOptions,
  PatchedDocument,
  QuorumBucketOptions,
  ResolvedEntry,
  RevisedEntry,
  SiblingsBucket,
  SiblingsBucketOptions,
  Updater,
  WriteOptions
} from './buckets.ts'
export { AnnealClient } from './client.ts'
export { AnnealClientError, type ErrorCode, hasCode, type Problem } from './client-error.ts'
export type { DeletedKeys, DeletePrefixOptions } from './delete-prefix.ts'
export type { EditOptions } from './edit.ts'
export type * from './gen/admin-types.ts'
export type { AnnealClientOptions } from './http-caller.ts'
export type { Lock, LockOptions } from './lock.ts'
export type { PatchOf } from './patch-types.ts'
export { retry } from './retry.ts'
export type { TlsOptions } from './tls.ts'
export { type TokenOption, tokenFromEnvironment } from './token.ts'
export type * from './types.ts'
export {
  deleteKey,
  type Merge,
  type Merged,
  type NoValue,
  type UpdateOptions,
  type UpdateResult,
  unchanged
} from './update.ts'
export type { StandardSchema } from './value-codec.ts'
export type { MirrorOptions, WatchEvent, WatchOptions, WatchPut } from './watch.ts'
