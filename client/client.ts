import type {
  BackgroundRepair,
  ClusterStatus,
  HintBacklog,
  KeyStatus,
  NodeIdentity,
  QuarantineEntry,
  RepairOptions,
  RepairRunStatus,
  RepairStatus,
  RingStatus,
  TreeStatus
} from './admin-types.ts'
import type { BackupAccess, BackupJob, BackupListing, BackupRequests } from './backup-types.ts'
import { DataClient } from './data-client.ts'
import type { Call } from './http-caller.ts'
import { callLimits, jsonBody, segment, withQuery } from './requests.ts'
import type {
  CreatedToken,
  Permissions,
  Revocation,
  TokenInfo,
  TokenOptions
} from './token-types.ts'
import type { ChangePlan, ChangeRequest, ChangeStep, TopologyStatus } from './topology-types.ts'
import type { BucketProperties, CallOptions, NamedBucket } from './types.ts'

/**
 * A client for one cluster. If a node is unavailable, the client tries the next and keeps using it. It resends a write
 * only if the write was certainly not applied.
 *
 * Every method rejects with AnnealClientError.
 */
export class AnnealClient extends DataClient {
  /** Returns the buckets with non-default properties, sorted by name. */
  async buckets(): Promise<readonly NamedBucket[]> {
    const answer = await this.caller.call({ method: 'GET', path: '/buckets' })
    return answer.json<{ readonly buckets: readonly NamedBucket[] }>('buckets').buckets
  }

  async bucket(bucket: string): Promise<BucketProperties> {
    return this.#bucket({ method: 'GET', path: `/buckets/${segment('bucket', bucket)}` })
  }

  /** Replaces the properties of a bucket and returns them. Omitted properties revert to their defaults. */
  async setBucket(
    bucket: string,
    properties: Partial<BucketProperties>
  ): Promise<BucketProperties> {
    const path = `/buckets/${segment('bucket', bucket)}`
    return this.#bucket({ method: 'PUT', path, ...jsonBody(properties) })
  }

  /** Returns the ids of the node and its cluster, which may be missing from the response of another server. */
  async identify(): Promise<NodeIdentity> {
    const { headers } = await this.caller.call({
      method: 'GET',
      path: '/livez',
      isAccepted: () => true
    })
    return {
      node: headers.get('x-coordinator') ?? null,
      clusterIds: headers.get('x-cluster-id')?.split(',') ?? [],
      epoch: headers.get('x-ring-epoch') ?? null
    }
  }

  /** Describes the answering node and the cluster. With `local`, the node asks no other and omits the overview. */
  async status({ local = false } = {}): Promise<ClusterStatus> {
    const path = local ? '/admin/status?local=true' : '/admin/status'
    const answer = await this.caller.call({ method: 'GET', path })
    return answer.json<ClusterStatus>('node', 'cluster')
  }

  /** Returns the metrics of one node in the Prometheus text format. */
  async metrics(): Promise<string> {
    return (await this.caller.call({ method: 'GET', path: '/metrics' })).text()
  }

  /** Returns what the token of this client allows. */
  async whoami(): Promise<Permissions> {
    const answer = await this.caller.call({ method: 'GET', path: '/admin/whoami' })
    return answer.json<Permissions>('role', 'buckets')
  }

  /** Creates a token. It works on every reachable node when this resolves. */
  async createToken(name: string, options: TokenOptions = {}): Promise<CreatedToken> {
    const body = jsonBody({ name, ...options })
    const answer = await this.caller.call({ method: 'POST', path: '/admin/tokens', ...body })
    return answer.json<CreatedToken>('token', 'unreached')
  }

  /** Returns the tokens without their secrets, and the revoked ones only with `all`. */
  async tokens(
    options: { readonly all?: boolean | undefined } = {}
  ): Promise<readonly TokenInfo[]> {
    const path = withQuery('/admin/tokens', { all: options.all })
    const answer = await this.caller.call({ method: 'GET', path })
    return answer.json<{ readonly tokens: readonly TokenInfo[] }>('tokens').tokens
  }

  /** Revokes the token with this name or id. Every reachable node refuses it when this resolves. */
  async revokeToken(nameOrId: string): Promise<Revocation> {
    const path = `/admin/tokens/${segment('token', nameOrId)}`
    // Repeating a revocation does no harm.
    const answer = await this.caller.call({ method: 'DELETE', path, isRead: true })
    return answer.json<Revocation>('tokens', 'unreached')
  }

  async ring(): Promise<RingStatus> {
    const answer = await this.caller.call({ method: 'GET', path: '/admin/ring' })
    return answer.json<RingStatus>('epoch', 'partitions')
  }

  /** Returns the members, the staged steps, the running change and the history. */
  async topology(): Promise<TopologyStatus> {
    const answer = await this.caller.call({ method: 'GET', path: '/admin/topology' })
    return answer.json<TopologyStatus>('layout', 'members', 'change')
  }

  /** Stages steps of a change of the members, and returns all staged steps. Nothing moves before the commit. */
  async stageChange(request: ChangeRequest): Promise<readonly ChangeStep[]> {
    const path = '/admin/topology/stage'
    const answer = await this.caller.call({ method: 'POST', path, ...jsonBody(request) })
    return answer.json<{ readonly staged: readonly ChangeStep[] }>('staged').staged
  }

  /** Forgets all staged steps. */
  async discardChange(): Promise<void> {
    await this.caller.call({ method: 'DELETE', path: '/admin/topology/stage' })
  }

  async planChange(): Promise<ChangePlan> {
    const answer = await this.caller.call({ method: 'GET', path: '/admin/topology/plan' })
    return answer.json<ChangePlan>('digest', 'changes', 'warnings')
  }

  /**
   * Starts the change that a plan described, and returns the number of its layout. Rejects with `plan_changed` if the
   * digest is outdated, and with `plan_has_warnings` unless `force` accepts them.
   */
  async commitChange(digest: string, options: { force?: boolean } = {}): Promise<number> {
    const body = jsonBody({ digest, force: options.force })
    const answer = await this.caller.call({
      method: 'POST',
      path: '/admin/topology/commit',
      ...body
    })
    return answer.json<{ readonly layout: number }>('layout').layout
  }

  /** Returns to the members before the running change. Returns the number of the new layout; null if no change runs. */
  async cancelChange(): Promise<number | null> {
    const answer = await this.caller.call({ method: 'POST', path: '/admin/topology/cancel' })
    return answer.json<{ readonly layout: number | null }>('layout').layout
  }

  /** Starts a backup, a check or a restore on one node. Only that node knows the job. */
  async startBackupJob<Action extends keyof BackupRequests>(
    action: Action,
    request: BackupRequests[Action]
  ): Promise<BackupJob> {
    const path = action === 'create' ? '/admin/backups' : `/admin/backups/${action}`
    const answer = await this.caller.call({ method: 'POST', path, ...jsonBody(request) })
    return answer.json<BackupJob>('id', 'state')
  }

  async backupJob(id: string): Promise<BackupJob> {
    const path = `/admin/backups/${encodeURIComponent(id)}`
    return (await this.caller.call({ method: 'GET', path })).json<BackupJob>('id', 'state')
  }

  /** The recent jobs of the node, oldest first. */
  async backupJobs(): Promise<readonly BackupJob[]> {
    const answer = await this.caller.call({ method: 'GET', path: '/admin/backups' })
    return answer.json<{ readonly jobs: readonly BackupJob[] }>('jobs').jobs
  }

  /** Asks a job to stop. Its state changes when it has. */
  async cancelBackupJob(id: string): Promise<BackupJob> {
    const path = `/admin/backups/${encodeURIComponent(id)}`
    return (await this.caller.call({ method: 'DELETE', path })).json<BackupJob>('id', 'state')
  }

  async listBackups(access: BackupAccess = {}): Promise<BackupListing> {
    const call = { path: '/admin/backups/list', isRead: true, serverTimeoutMs: 120_000 }
    const answer = await this.caller.call({ method: 'POST', ...call, ...jsonBody(access) })
    return answer.json<BackupListing>('backups', 'problems')
  }

  /** Starts a repair on the node and returns its id. */
  async startRepair(options: RepairOptions = {}): Promise<string> {
    const answer = await this.caller.call({
      method: 'POST',
      path: '/admin/repair',
      ...jsonBody(options)
    })
    return answer.json<{ readonly id: string }>('id').id
  }

  async repairRun(id: string): Promise<RepairRunStatus> {
    const path = `/admin/repair/${encodeURIComponent(id)}`
    const answer = await this.caller.call({ method: 'GET', path })
    return answer.json<RepairRunStatus>('id', 'state', 'partitions')
  }

  /** Cancels a repair. It writes nothing after this call. */
  async cancelRepair(id: string): Promise<RepairRunStatus> {
    const path = `/admin/repair/${encodeURIComponent(id)}`
    const answer = await this.caller.call({ method: 'DELETE', path })
    return answer.json<RepairRunStatus>('id', 'state', 'partitions')
  }

  /** Returns the node's repair state, overall and for each partition. */
  async repair(): Promise<RepairStatus> {
    const answer = await this.caller.call({ method: 'GET', path: '/admin/repair' })
    return answer.json<RepairStatus>('background', 'partitions')
  }

  /** Pauses or resumes the node's background repair. */
  async switchRepair(to: 'pause' | 'resume'): Promise<BackgroundRepair> {
    const answer = await this.caller.call({ method: 'POST', path: `/admin/repair/${to}` })
    return answer.json<BackgroundRepair>('state')
  }

  /** Returns the node's hint backlog for each target. */
  async hints(): Promise<readonly HintBacklog[]> {
    const answer = await this.caller.call({ method: 'GET', path: '/admin/hints' })
    return answer.json<readonly HintBacklog[]>('length')
  }

  /** Returns the resurrected versions in the node's quarantine. */
  async quarantine(): Promise<readonly QuarantineEntry[]> {
    const entries: QuarantineEntry[] = []
    for (;;) {
      const page = { limit: quarantinePage, after: entries.at(-1)?.id }
      const path = withQuery('/admin/quarantine', page)
      const answer = await this.caller.call({ method: 'GET', path })
      const found = answer.json<readonly QuarantineEntry[]>('length')
      entries.push(...found)
      if (found.length < quarantinePage) return entries
    }
  }

  /** Stores a quarantined version again, as a new write. */
  async restoreQuarantined(id: string): Promise<void> {
    const path = `/admin/quarantine/${encodeURIComponent(id)}/restore`
    await this.caller.call({ method: 'POST', path })
  }

  /** Deletes a version from the node's quarantine. */
  async dropQuarantined(id: string): Promise<void> {
    const path = `/admin/quarantine/${encodeURIComponent(id)}`
    await this.caller.call({ method: 'DELETE', path })
  }

  /** Returns the versions of a key on every replica, or with `local` on this node only. */
  async key(bucket: string, key: string, options: { local?: boolean } = {}): Promise<KeyStatus> {
    const segments = `/admin/keys/${segment('bucket', bucket)}/${segment('key', key)}`
    const path = withQuery(segments, { local: options.local })
    const answer = await this.caller.call({ method: 'GET', path })
    return answer.json<KeyStatus>('partition', 'replicas')
  }

  /** Returns the node's Merkle trees. `verify` recomputes them from all rows first, so pass a long `timeoutMs` with it. */
  async trees(
    options: Omit<CallOptions, 'sloppy'> & { verify?: boolean } = {}
  ): Promise<readonly TreeStatus[]> {
    const path = withQuery('/admin/trees', { verify: options.verify })
    const answer = await this.caller.call({ method: 'GET', path, ...callLimits(options) })
    return answer.json<readonly TreeStatus[]>('length')
  }

  async #bucket(call: Call): Promise<BucketProperties> {
    const answer = await this.caller.call(call)
    const { conflict, ttl, r, w } = answer.json<BucketProperties>('conflict', 'ttl', 'r', 'w')
    return { conflict, ttl, r, w }
  }
}

/** The largest page that a node returns. */
const quarantinePage = 1000
