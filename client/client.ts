import { Backoff } from './backoff.ts'
import {
  type BucketOptions,
  ConsistentBucket,
  CrdtBucket,
  type HandleArguments,
  type HandleParts,
  LwwBucket,
  type QuorumBucketOptions,
  SiblingsBucket,
  type SiblingsBucketOptions
} from './buckets.ts'
import type { Call } from './call.ts'
import { AnnealClientError, hasCode } from './client-error.ts'
import { callOptions } from './data-calls.ts'
import { DataClient } from './data-client.ts'
import type {
  BackgroundRepair,
  BackupAccess,
  BackupJob,
  BackupListing,
  BackupRequests,
  ChangePlan,
  ChangeRequest,
  ChangeStep,
  ClusterStatus,
  Compaction,
  ConfigReport,
  CreatedToken,
  HintBacklog,
  KeyStatus,
  MembershipStatus,
  Permissions,
  QuarantineEntry,
  Recovery,
  RepairOptions,
  RepairRunStatus,
  RepairStatus,
  Revocation,
  RingStatus,
  SlowRequestList,
  TokenInfo,
  TokenOptions,
  TreeStatus
} from './gen/admin-types.ts'
import type { NameIfJson } from './json.ts'
import { Lease, type Lock, type LockOptions } from './lock.ts'
import {
  call,
  callLimits,
  checkArgument,
  checkNoMore,
  checkOptions,
  kinds,
  oneOf,
  segment,
  withQuery
} from './requests.ts'
import { markOf } from './results.ts'
import { retryForMsDefault } from './retry.ts'
import type {
  BucketProperties,
  BucketSize,
  BucketSummary,
  CallOptions,
  Marked,
  NodeIdentity
} from './types.ts'
import {
  type Merge,
  type Merged,
  type NoValue,
  runUpdate,
  type UpdateOptions,
  type UpdateResult
} from './update.ts'

/** The largest page of the quarantine that a node returns. */
const quarantinePage = 1000
/** How long a node may take to list the backups of a target. */
const listBackupsMs = 120_000

/**
 * A client for one cluster. If a node is unavailable, the client tries the next, and returns when the node is well again.
 * It resends a write only if the write was certainly not applied, or if a receipt keeps it from being applied twice.
 *
 * Every method rejects with AnnealClientError.
 */
export class AnnealClient extends DataClient {
  /** The latest update of each key. Updates of one key run in order, so that they do not become each other's siblings. */
  readonly #updates = new Map<string, Promise<unknown>>()
  /** By bucket, the type that a handle has set or is setting. */
  readonly #types = new Map<string, { type: BucketProperties['type']; done: Promise<void> }>()
  /** By type and bucket, the check that precedes the first read of a handle. */
  readonly #typeChecks = new Map<string, Promise<boolean>>()
  /** All handles share it, because an application may make a new one for each call. */
  readonly #backoff = new Backoff()

  /** Returns a handle of a bucket in which the writes of a key happen one after the other. It behaves like a single server. */
  consistentBucket<T>(
    ...[name, options = {}]:
      | HandleArguments<T, BucketOptions<T>>
      | [name: NameIfJson<T>, options?: undefined]
  ): ConsistentBucket<T> {
    checkOptions(options, 'schema', 'ttlSeconds')
    return new ConsistentBucket(this.#handleParts(name), options)
  }

  /** Returns a handle of a bucket in which the last write wins. */
  lwwBucket<T>(
    ...[name, options = {}]:
      | HandleArguments<T, QuorumBucketOptions<T>>
      | [name: NameIfJson<T>, options?: undefined]
  ): LwwBucket<T> {
    checkOptions(options, 'schema', 'ttlSeconds', 'r', 'w')
    return new LwwBucket(this.#handleParts(name), options)
  }

  /** Returns a handle of a bucket of documents, whose concurrent changes merge. */
  crdtBucket<T>(
    ...[name, options = {}]:
      | HandleArguments<T, QuorumBucketOptions<T>>
      | [name: NameIfJson<T>, options?: undefined]
  ): CrdtBucket<T> {
    checkOptions(options, 'schema', 'ttlSeconds', 'r', 'w')
    return new CrdtBucket(this.#handleParts(name), options)
  }

  /** Returns a handle of a bucket that keeps all concurrent writes, and merges them with `options.resolve`. */
  siblingsBucket<T>(
    ...[name, options]: HandleArguments<T, SiblingsBucketOptions<T>>
  ): SiblingsBucket<T> {
    checkOptions(options, 'schema', 'ttlSeconds', 'r', 'w', 'resolve')
    return new SiblingsBucket(this.#handleParts(name), options)
  }

  #handleParts(name: string): HandleParts {
    segment('bucket', name)
    const ensureType: HandleParts['ensureType'] = (type, outdated) => {
      const known = this.#types.get(name)
      if (known?.type === type && known.done !== outdated) return known.done
      const done = this.#setType(name, type)
      this.#types.set(name, { type, done })
      // After a failure, the next call tries again.
      done.catch(() => this.#types.delete(name))
      return done
    }
    const isUntyped: HandleParts['isUntyped'] = (type) => this.#isUntyped(name, type)
    const checkType: HandleParts['checkType'] = async (type, mayHaveKeys) => {
      const known = this.#types.get(name)
      if (known?.type === type) return known.done
      const id = `${type} ${name}`
      const earlier = this.#typeChecks.get(id)
      if (earlier !== undefined && !((await earlier) && mayHaveKeys)) return
      const done = isUntyped(type)
      this.#typeChecks.set(id, done)
      done.catch(() => this.#typeChecks.delete(id))
      await done
    }
    const noteType: HandleParts['noteType'] = (type) =>
      this.#types.set(name, { type, done: Promise.resolve() })
    const backoff = this.#backoff
    return {
      client: this,
      caller: this.caller,
      backoff,
      name,
      ensureType,
      noteType,
      isUntyped,
      checkType
    }
  }

  async #isUntyped(bucket: string, type: BucketProperties['type']): Promise<boolean> {
    const present = await this.caller.json<BucketSummary>(call('GET', bucketPath(bucket)), 'type')
    if (present.type === type) return false
    if (present.type === 'siblings' && present.keys === 0) return true
    throw AnnealClientError.wrongType(
      `bucket ${JSON.stringify(bucket)} has the type ${present.type}, not ${type}: read it through ${present.type}Bucket`
    )
  }

  /** A token without the role `admin` can only check the type. */
  async #setType(bucket: string, type: BucketProperties['type']): Promise<void> {
    try {
      const request = call('PATCH', bucketPath(bucket), { type })
      await this.#bucketProperties({ ...request, isSafeToRetry: true })
    } catch (thrown) {
      if (!hasCode(thrown, 'forbidden')) throw thrown
      const present = (await this.bucket(bucket)).type
      if (present === type) return
      throw AnnealClientError.wrongType(
        `bucket ${JSON.stringify(bucket)} has the type ${present}, and this token may not change that: run \`anneal bucket ${bucket} --type ${type}\` with an admin token`
      )
    }
  }

  /**
   * Reads a key, passes its values to `merge`, and writes the result in their place. It retries transient errors for ten
   * seconds, and never applies a change twice. Updates of one key by this client run in order. The key keeps its expiry, its content type
   * and its metadata, unless the options name others. An `lww` or `crdt` bucket refuses the write with `wrong_type`.
   *
   * In a consistent bucket it is a compare-and-set, and starts again if another client was first. If the outcome of its write
   * stays unknown, it throws AnnealClientError with `mayBeApplied`. If other clients are still first after `retryForMs`, the code is `conflict`.
   */
  update(bucket: string, key: string, merge: Merge, options?: UpdateOptions): Promise<UpdateResult>
  /** If `merge` returns `deleteKey` or `unchanged`, the update resolves with null. */
  update(
    bucket: string,
    key: string,
    merge: Merge<Merged | NoValue>,
    options?: UpdateOptions
  ): Promise<UpdateResult | null>
  async update(
    bucket: string,
    key: string,
    merge: Merge<Merged | NoValue>,
    options: UpdateOptions = {}
  ): Promise<UpdateResult | null> {
    const known = [
      'r',
      'w',
      'bucketType',
      'context',
      'contentType',
      'meta',
      'ttlSeconds',
      'ttlSecondsIfNew',
      'retryForMs'
    ] as const
    checkOptions(options, ...known, ...callOptions)
    checkArgument('the merge', merge, kinds.function)
    const deadlineMs = performance.now() + (options.retryForMs ?? retryForMsDefault)
    const id = JSON.stringify([bucket, key])
    const start = () => runUpdate(this, bucket, key, merge, options, deadlineMs)
    const previous = this.#updates.get(id)
    const running = previous === undefined ? start() : previous.then(start, start)
    this.#updates.set(id, running)
    return running.finally(() => {
      if (this.#updates.get(id) === running) this.#updates.delete(id)
    })
  }

  /**
   * Takes a lock in a consistent bucket. It fails with `lock_held` if another client still holds it after `waitSeconds`. It retries
   * transient errors. If it fails or is aborted, it releases what it may have taken. Only if that fails too can the lock
   * stay blocked, for at most one lease or five seconds.
   */
  async lock(bucket: string, key: string, options: LockOptions): Promise<Lock> {
    return new Lease(this, bucket, key, options).take()
  }

  /** Returns the buckets that have keys or properties, in the order of their names' bytes. */
  async buckets(...none: never[]): Promise<readonly BucketSummary[]> {
    checkNoMore('buckets', none)
    type Page = { readonly buckets: readonly BucketSummary[]; readonly cursor?: string }
    const buckets: BucketSummary[] = []
    let cursor: string | undefined
    do {
      const path = withQuery('/buckets', { cursor })
      const page = await this.caller.json<Page>(call('GET', path), 'buckets')
      buckets.push(...page.buckets)
      cursor = page.cursor
    } while (cursor)
    return buckets
  }

  /** Returns the size of a bucket from the cluster's counters. It is exact once the replicas are equal. */
  async bucketSize(bucket: string): Promise<BucketSize> {
    const request = call('GET', bucketPath(bucket))
    const { keys, bytes } = await this.caller.json<BucketSize>(request, 'keys', 'bytes')
    return { keys, bytes }
  }

  /** Returns the properties of a bucket. */
  async bucket(bucket: string): Promise<BucketProperties> {
    return this.#bucketProperties(call('GET', bucketPath(bucket)))
  }

  /**
   * Changes the named properties of a bucket, and returns all of them. Null restores a default. Another `type` fails with
   * `bucket_not_empty` if the bucket has keys. Properties that the bucket already has need no majority, and the result then has the mark.
   */
  async setBucket(
    bucket: string,
    properties: Partial<BucketProperties>
  ): Promise<BucketProperties & Marked> {
    checkArgument('the properties', properties, kinds.object)
    // The result of an earlier call may be passed again.
    const named = { ...properties, minority: undefined }
    return this.#bucketProperties(call('PATCH', bucketPath(bucket), named))
  }

  /** Deletes all keys and properties of a bucket, in a time that does not depend on its size. Needs the role `admin`. */
  async dropBucket(bucket: string, options: Pick<CallOptions, 'signal'> = {}): Promise<void> {
    this.#types.delete(bucket)
    checkOptions(options, 'signal')
    await this.caller.call({
      ...call('DELETE', bucketPath(bucket)),
      signal: options.signal
    })
  }

  /** Returns the ids of the node and its cluster. They are missing if the server is not an Anneal node. */
  async identify(): Promise<NodeIdentity> {
    const { headers } = await this.caller.call({ ...call('GET', '/livez'), isAccepted: () => true })
    return {
      node: headers.get('x-coordinator') ?? null,
      clusterIds: headers.get('x-cluster-id')?.split(',') ?? [],
      epoch: headers.get('x-ring-epoch') ?? null,
      isSharedPort: headers.get('x-shared-port') === 'true'
    }
  }

  /** Describes the answering node and the cluster. With `local`, the node asks no other and omits the overview. */
  async status(options: { local?: boolean } = {}): Promise<ClusterStatus> {
    checkOptions(options, 'local')
    const path = options.local ? '/admin/status?local=true' : '/admin/status'
    return this.caller.json(call('GET', path), 'node', 'cluster')
  }

  /** Returns the metrics of one node in the Prometheus text format. */
  async metrics(): Promise<string> {
    return (await this.caller.call(call('GET', '/metrics'))).text()
  }

  /** Returns what the token of this client allows. */
  async whoami(): Promise<Permissions> {
    return this.caller.json(call('GET', '/admin/whoami'), 'role', 'buckets')
  }

  /** Creates a token. It works on every reachable node when this resolves. */
  async createToken(name: string, options: TokenOptions = {}): Promise<CreatedToken> {
    checkOptions(options, 'role', 'buckets', 'expiresInSeconds', 'requestsPerSecond')
    const request = call('POST', '/admin/tokens', { name, ...options })
    return this.caller.json(request, 'token', 'unreached')
  }

  /** Returns the tokens without their secrets. Revoked tokens are included only with `all`. */
  async tokens(
    options: { readonly all?: boolean | undefined } = {}
  ): Promise<readonly TokenInfo[]> {
    checkOptions(options, 'all')
    const path = withQuery('/admin/tokens', { all: options.all })
    return this.caller.field(call('GET', path), 'tokens')
  }

  /** Revokes the token with this name or id. Every reachable node refuses it when this resolves. */
  async revokeToken(nameOrId: string): Promise<Revocation> {
    const path = `/admin/tokens/${segment('token', nameOrId)}`
    // Repeating a revocation does no harm.
    return this.caller.json({ ...call('DELETE', path), isSafeToRetry: true }, 'tokens', 'unreached')
  }

  /** Returns the partitions of the ring and their replicas. */
  async ring(): Promise<RingStatus> {
    return this.caller.json(call('GET', '/admin/ring'), 'epoch', 'partitions')
  }

  /** Founds a cluster from the empty nodes that have met, and returns their ids. Rejects with `cluster_exists`. */
  async init(): Promise<readonly string[]> {
    return this.caller.field(call('POST', '/admin/init'), 'members')
  }

  /** Returns the members, the staged steps, the running change and the history. */
  async membership(): Promise<MembershipStatus> {
    return this.caller.json(call('GET', '/admin/topology'), 'layout', 'members', 'change')
  }

  /** Stages steps of a membership change, and returns all staged steps. Nothing moves before the commit. */
  async stageChange(request: ChangeRequest): Promise<readonly ChangeStep[]> {
    return this.caller.field(call('POST', '/admin/topology/stage', request), 'staged')
  }

  /** Forgets all staged steps. */
  async discardChange(): Promise<void> {
    await this.caller.call(call('DELETE', '/admin/topology/stage'))
  }

  /** Describes what the staged steps would do. Pass the plan's `digest` to `commitChange`. */
  async planChange(): Promise<ChangePlan> {
    return this.caller.json(call('GET', '/admin/topology/plan'), 'digest', 'changes', 'warnings')
  }

  /**
   * Starts the change that a plan described, and returns the number of its layout. Rejects with `plan_changed` if the
   * digest is outdated, and with `plan_has_warnings` unless `force` accepts them.
   */
  async commitChange(digest: string, options: { force?: boolean } = {}): Promise<number> {
    checkOptions(options, 'force')
    const body = { digest, force: options.force }
    return this.caller.field(call('POST', '/admin/topology/commit', body), 'layout')
  }

  /** Returns to the members before the running change. Returns the number of the new layout; null if no change runs. */
  async cancelChange(): Promise<number | null> {
    return this.caller.field(call('POST', '/admin/topology/cancel'), 'layout')
  }

  /** Starts a backup, a check or a restore on one node. Only that node knows the job. */
  async startBackupJob<Action extends keyof BackupRequests>(
    action: Action,
    request: BackupRequests[Action]
  ): Promise<BackupJob> {
    checkArgument('the action', action, oneOf('create', 'verify', 'restore'))
    const path = action === 'create' ? '/admin/backups' : `/admin/backups/${action}`
    return this.caller.json(call('POST', path, request), 'id', 'state')
  }

  /** Returns the progress or the outcome of a job. Rejects with `not_found` on any node but the one that runs it. */
  async backupJob(id: string): Promise<BackupJob> {
    return this.caller.json(call('GET', `/admin/backups/${segment('id', id)}`), 'id', 'state')
  }

  /** Returns the recent jobs of the node, oldest first. */
  async backupJobs(): Promise<readonly BackupJob[]> {
    return this.caller.field(call('GET', '/admin/backups'), 'jobs')
  }

  /** Asks a job to stop. Its `state` changes once it has stopped. */
  async cancelBackupJob(id: string): Promise<BackupJob> {
    return this.caller.json(call('DELETE', `/admin/backups/${segment('id', id)}`), 'id', 'state')
  }

  /** Lists the backups of a target, by default of the node's `backup.target`. */
  async listBackups(access: BackupAccess = {}): Promise<BackupListing> {
    const list = call('POST', '/admin/backups/list', access)
    return this.caller.json(
      { ...list, isSafeToRetry: true, serverTimeoutMs: listBackupsMs },
      'backups',
      'problems'
    )
  }

  /** Starts a repair on the node and returns its id. */
  async startRepair(options: RepairOptions = {}): Promise<string> {
    return this.caller.field(call('POST', '/admin/repair', options), 'id')
  }

  /** Returns the progress or the outcome of a repair that `startRepair` has started. */
  async repairRun(id: string): Promise<RepairRunStatus> {
    const path = `/admin/repair/${segment('id', id)}`
    return this.caller.json(call('GET', path), 'id', 'state', 'partitions')
  }

  /** Cancels a repair. It writes nothing after this call. */
  async cancelRepair(id: string): Promise<RepairRunStatus> {
    const path = `/admin/repair/${segment('id', id)}`
    return this.caller.json(call('DELETE', path), 'id', 'state', 'partitions')
  }

  /** Returns the node's repair state, overall and for each partition. */
  async repair(): Promise<RepairStatus> {
    return this.caller.json(call('GET', '/admin/repair'), 'background', 'partitions')
  }

  /** Pauses or resumes the node's background repair. */
  async switchRepair(to: 'pause' | 'resume'): Promise<BackgroundRepair> {
    checkArgument('the switch', to, oneOf('pause', 'resume'))
    return this.caller.json(call('POST', `/admin/repair/${to}`), 'state')
  }

  /** Returns the node's hint backlog for each target. */
  async hints(): Promise<readonly HintBacklog[]> {
    return this.caller.list(call('GET', '/admin/hints'))
  }

  /** Returns the recent slow requests of all members, as far as the token may see them. */
  async slowRequests(): Promise<SlowRequestList> {
    return this.caller.json(call('GET', '/admin/slow'), 'requests', 'missing')
  }

  /** Returns what `recover` would give up. */
  async planRecovery(): Promise<Recovery> {
    return this.caller.json(call('GET', '/admin/recover'), 'partitions', 'warnings')
  }

  /** Lets the cluster serve again after a majority has lost its disks. This may lose confirmed writes. */
  async recover(): Promise<Recovery> {
    return this.caller.json(call('POST', '/admin/recover?force=true'), 'partitions', 'warnings')
  }

  /** Returns the settings in force on the node and the source of each, without secrets. */
  async config(): Promise<ConfigReport> {
    return this.caller.json(call('GET', '/admin/config'), 'settings', 'needsRestart')
  }

  /** Makes the node give the space of dead rows back now. `compaction` shows the progress. */
  async compact(): Promise<Compaction> {
    return this.caller.json(call('POST', '/admin/compact'), 'state', 'storage')
  }

  /** Returns the state of the compaction that was requested last on the node. */
  async compaction(): Promise<Compaction> {
    return this.caller.json(call('GET', '/admin/compact'), 'state', 'storage')
  }

  /** Returns the resurrected versions in the node's quarantine. */
  async quarantine(): Promise<readonly QuarantineEntry[]> {
    const entries: QuarantineEntry[] = []
    for (;;) {
      const page = { limit: quarantinePage, after: entries.at(-1)?.id }
      const path = withQuery('/admin/quarantine', page)
      const found = await this.caller.list<QuarantineEntry>(call('GET', path))
      entries.push(...found)
      if (found.length < quarantinePage) return entries
    }
  }

  /** Stores a quarantined version again, as a new write. */
  async restoreQuarantined(id: string): Promise<void> {
    await this.caller.call(call('POST', `/admin/quarantine/${segment('id', id)}/restore`))
  }

  /** Deletes a version from the node's quarantine. */
  async dropQuarantined(id: string): Promise<void> {
    await this.caller.call(call('DELETE', `/admin/quarantine/${segment('id', id)}`))
  }

  /** Returns the versions of a key on every replica, or with `local` on this node only. */
  async key(bucket: string, key: string, options: { local?: boolean } = {}): Promise<KeyStatus> {
    checkOptions(options, 'local')
    const segments = `/admin/keys/${segment('bucket', bucket)}/${segment('key', key)}`
    const path = withQuery(segments, { local: options.local })
    return this.caller.json(call('GET', path), 'partition', 'replicas')
  }

  /** Returns the node's Merkle trees. `verify` recomputes them from all rows first, so pass a long `timeoutMs` with it. */
  async trees(
    options: Pick<CallOptions, 'timeoutMs' | 'signal'> & { verify?: boolean } = {}
  ): Promise<readonly TreeStatus[]> {
    checkOptions(options, 'verify', 'timeoutMs', 'signal')
    const path = withQuery('/admin/trees', { verify: options.verify })
    return this.caller.list({ ...call('GET', path), ...callLimits(options) })
  }

  /** Sends a call on a bucket, and returns only the properties from its answer. */
  async #bucketProperties(request: Call): Promise<BucketProperties & Marked> {
    const answer = await this.caller.call(request)
    const { type, ttl, r, w, maxKeys, maxBytes } = answer.json<BucketProperties>(
      'type',
      'ttl',
      'r',
      'w'
    )
    let properties: BucketProperties = { type, ttl, r, w }
    // A quota that is not set is absent from the result.
    if (maxKeys) properties = { ...properties, maxKeys }
    if (maxBytes) properties = { ...properties, maxBytes }
    return { ...properties, ...markOf(answer.isMinority) }
  }
}

function bucketPath(bucket: string): string {
  return `/buckets/${segment('bucket', bucket)}`
}
