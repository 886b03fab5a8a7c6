import { AnnealError, notReady, withDetails } from '../../core/errors.ts'
import { distinct } from '../../core/lists.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { deadlinesOf, tooLate, withTimeLimit } from '../../core/waiting.ts'
import { names } from '../../core/wording.ts'
import {
  isDecidingQuorum,
  isFencingQuorum,
  isGlobalFencingQuorum,
  isLearningQuorum,
  type TableQuorum
} from '../../ring/table-quorums.ts'
import { checkBucketLimits } from '../cluster/buckets/bucket-limits.ts'
import {
  type BucketProperties,
  type BucketRecord,
  changedRecord,
  droppedRecord,
  emptiedRecord,
  hasQuota,
  isDefault,
  nextChange,
  type QuotaName,
  quotaNames,
  settingNames,
  withHorizon
} from '../cluster/buckets/bucket-record.ts'
import { isUnusedDatabase } from '../cluster/buckets/database-buckets.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { EncodedRecord } from '../cluster/table/records.ts'
import type { Peers } from '../peers/peers.ts'
import { type Reach, spread } from '../peers/spread-records.ts'
import type { DiskWatch } from '../process/disk-watch.ts'
import { checkQuorumLevel, majorityWaitMsMax } from '../quorum/available-quorum.ts'
import type { Listings } from '../quorum/list/listings.ts'
import type { BucketTransitions } from './bucket-transitions.ts'
import type { DataService } from './data-service.ts'
import type { Quotas } from './quotas.ts'

/** What a node needs to coordinate the change of a bucket. */
interface BucketCoordinator {
  readonly selfId: string
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly config: { readonly http: { readonly defaultTimeoutMs: number } }
  readonly clock: Clock
  readonly timers: Timers
  readonly requests: {
    readonly data: Pick<DataService, 'listInCurrentGeneration'>
    readonly listings: Pick<Listings, 'hasLiveKey'>
    readonly transitions: Pick<BucketTransitions, 'passFence' | 'attempt'>
    readonly quotas: Pick<Quotas, 'measure'>
  }
  readonly lifecycle: { readonly servesData: boolean }
  readonly disk: DiskWatch
}

/** The nodes that a step needs: a majority for settings, a fence for a new generation, and `BucketCall.#learners` for no change. */
type Needed = 'majority' | TableQuorum

/** How long a new generation also waits for the nodes that it does not need, so that a read with `r=1` on them finds no old key. */
const stragglerWaitMs = 1000
/** A call takes several steps, each of which has the default timeout. */
const timeoutsPerCall = 3

/**
 * Sets the named properties of a bucket, and resolves with the record that enough nodes now have on disk. Another type
 * starts a new generation, and is refused if the bucket has a key.
 *
 * Errors: `bucket_not_empty`, and those of `dropBucket`.
 */
export function changeBucket(
  node: BucketCoordinator,
  bucket: string,
  change: Partial<BucketProperties>
): Promise<BucketRecord> {
  const call = new BucketCall(node, bucket)
  return call.run(() => call.change(change))
}

/**
 * Like `changeBucket`, but if the bucket already has these properties, as far as this node knows, it waits for a majority only
 * as the quorum `available` does. So an application that sets them at its start can start during a partition. `onMinority` is
 * called in that case.
 */
export async function ensureProperties(
  node: BucketCoordinator,
  bucket: string,
  change: Partial<BucketProperties>,
  onMinority: () => void
): Promise<BucketRecord> {
  const hasThem = () => hasProperties(node.cluster.bucketRecord(bucket), change)
  if (!hasThem()) return changeBucket(node, bucket, change)
  const call = new BucketCall(node, bucket)
  const changing = call.run(() => call.change(change))
  try {
    const early = await withTimeLimit(deadlinesOf(node.timers), majorityWaitMsMax, changing)
    if (early !== tooLate) return early
  } catch (thrown) {
    const { code } = AnnealError.from(thrown)
    if (code !== 'quorum_unavailable' && code !== 'overloaded') throw thrown
  }
  if (!hasThem()) return changing
  call.end()
  onMinority()
  return node.cluster.bucketRecord(bucket)
}

/** A record in a transition does not count, because the bucket may have been dropped. */
function hasProperties(
  { properties, transition }: BucketRecord,
  change: Partial<BucketProperties>
): boolean {
  const isAsWanted = (name: keyof BucketProperties) =>
    change[name] === undefined || change[name] === (properties[name] ?? null)
  return transition === undefined && isAsWanted('type') && settingNames.every(isAsWanted)
}

/**
 * Drops the keys and properties of a bucket by starting its next generation. Each node deletes its rows in the background.
 *
 * Errors: `not_ready`, `quorum_unavailable`, `overloaded`, `timeout`, `disk_full`, `bad_parameter`. Each has the detail
 * `applied`. If that is `"unknown"`, the call takes effect before the next write with a majority, or never.
 */
export function dropBucket(node: BucketCoordinator, bucket: string): Promise<BucketRecord> {
  const call = new BucketCall(node, bucket)
  return call.run(() => call.drop([]))
}

/** Like `dropBucket`, but the next generation has the same quotas. */
export function dropAllButQuotas(node: BucketCoordinator, bucket: string): Promise<BucketRecord> {
  const call = new BucketCall(node, bucket)
  return call.run(() => call.drop(quotaNames))
}

/** Drops the keys of those buckets that are consistent, and keeps their properties. Errors: as `dropBucket`. */
export async function flushBuckets(
  node: BucketCoordinator,
  buckets: readonly string[]
): Promise<void> {
  const calls = buckets.map((bucket) => new BucketCall(node, bucket))
  // No call may go on after the client has its error.
  const results = await Promise.allSettled(calls.map((call) => call.run(() => call.flush())))
  const failure = results.find((result) => result.status === 'rejected')
  if (failure !== undefined) throw withOutcome(failure.reason, calls)
}

/** One administrative call on one bucket. */
class BucketCall {
  /** The call has proposed or stored a change, which may spread even if the call fails. */
  mayHaveEffect = false
  readonly #node: BucketCoordinator
  readonly #bucket: string
  readonly #startedMs: number
  /** The call proposes nothing after this monotonic time. */
  #deadlineMs: number
  /** The next generation that the call has proposed last. */
  #proposal: BucketRecord | null = null

  constructor(node: BucketCoordinator, bucket: string) {
    this.#node = node
    this.#bucket = bucket
    this.#startedMs = node.clock.monotonic()
    this.#deadlineMs = this.#startedMs + timeoutsPerCall * node.config.http.defaultTimeoutMs
  }

  /** Runs one of `change`, `drop` and `flush`, and resolves with the bucket's record afterwards. */
  async run(work: () => Promise<void>): Promise<BucketRecord> {
    try {
      if (!this.#node.lifecycle.servesData) throw notReady('the node is not ready; retry')
      await work()
      return this.#record
    } catch (thrown) {
      throw withOutcome(thrown, [this])
    } finally {
      this.end()
    }
  }

  /** The work or a transition may outlast the call, and must propose nothing once the client has its answer. */
  end(): void {
    this.#deadlineMs = this.#node.clock.monotonic()
  }

  async change(change: Partial<BucketProperties>): Promise<void> {
    const { cluster, selfId, clock } = this.#node
    const { type, ...settings } = change
    for (const name of ['r', 'w'] as const) checkQuorumLevel(cluster, name, settings[name])
    const hasWantedType = () => type === undefined || type === this.#record.properties.type
    const setting = settingNames.find((name) => settings[name] !== undefined)
    const hasSettings = setting !== undefined
    const startedMs = Math.floor(clock.now())
    const neededNow = (): Needed => {
      if (!hasWantedType()) return this.#fenceOfType
      return hasSettings ? 'majority' : this.#learners
    }
    await this.#catchUp(neededNow())
    // Catching up may have shown that the bucket has another type than this node thought.
    const needed = neededNow()
    const checkEmpty = async (unfenced: readonly string[]) => {
      if (hasWantedType() || !(await this.#hasKeys(unfenced))) return
      const message = `bucket ${JSON.stringify(this.#bucket)} has keys of the type ${this.#record.properties.type}, so it cannot become ${type}: use another bucket, or drop this one first, which deletes its keys`
      throw new AnnealError('bucket_not_empty', message)
    }
    // This first search refuses a bucket that is in use without fencing its writes. The search behind the fence decides.
    await this.#node.requests.data.listInCurrentGeneration(this.#bucket, () => checkEmpty([]))
    // A drop that is already under way may be older than this call, so the settings must not be shown before it.
    if (hasSettings) await this.#passFence()
    await this.#endGenerations(
      hasWantedType,
      () => this.#fenceOfType,
      (record) => changedRecord(record, change, nextChange(record, selfId, startedMs)),
      checkEmpty
    )
    // The change keeps one identity however often it is stored, so it cannot undo a drop or a later change.
    const proposed = setting && this.#proposal?.lastChanges[setting]
    const latest = proposed ?? nextChange(this.#record, selfId, startedMs)
    // The settings are stored in any case, because another call may have given the bucket this type with other settings.
    for (let isStored = false; !isStored;) {
      this.#checkMayWrite()
      const { generation } = this.#record
      cluster.setBucket(this.#bucket, settings, latest)
      this.mayHaveEffect = true
      await this.#publish(needed)
      if (!hasSettings) return
      // A flush or a new type that was under way may have copied the settings from before this call into the next generation.
      await this.#passFence()
      isStored = this.#record.generation === generation
    }
    // A new quota holds for the caller's next write.
    if (hasQuota(this.#record.properties)) await this.#node.requests.quotas.measure()
  }

  async drop(kept: readonly QuotaName[]): Promise<void> {
    const { clock } = this.#node
    const successorOf = (record: BucketRecord) =>
      droppedRecord(record, kept, Math.ceil(clock.now()))
    await this.#catchUp(this.#fenceOfType)
    const { generation } = this.#record
    const needed = this.#fenceOfType
    // Any later generation with the default properties will do, even that of a concurrent drop. Once this call has
    // proposed, any later generation will do: its proposal may have been chosen, and a second drop would delete newer keys.
    const isDone = () =>
      this.#record.generation > generation &&
      (this.mayHaveEffect || isDefault(this.#record.properties))
    await this.#endGenerations(isDone, () => this.#fenceOfType, successorOf)
    await this.#publish(needed)
  }

  /** A consistent key needs a majority of all its replicas, and the type stays. So a region that is out of reach needs no fence. */
  async flush(): Promise<void> {
    await this.#catchUp(isGlobalFencingQuorum)
    const { generation, properties } = this.#record
    if (properties.type !== 'consistent') return
    const isDone = () => this.#record.generation > generation
    await this.#endGenerations(isDone, () => isGlobalFencingQuorum, emptiedRecord)
    await this.#publish(isGlobalFencingQuorum)
  }

  /** The nodes that a drop or a new type must fence. A region that is cut off confirms the type that it knows, and may take writes. */
  get #fenceOfType(): TableQuorum {
    return this.#isUnusedDatabase ? isGlobalFencingQuorum : isFencingQuorum
  }

  /** The nodes that overlap `#fenceOfType`, and so know the type. */
  get #learners(): TableQuorum {
    return this.#isUnusedDatabase ? isDecidingQuorum : isLearningQuorum
  }

  get #isUnusedDatabase(): boolean {
    return isUnusedDatabase(this.#bucket, this.#record.properties.type)
  }

  get #record(): BucketRecord {
    return this.#node.cluster.bucketRecord(this.#bucket)
  }

  get #leftMs(): number {
    return this.#deadlineMs - this.#node.clock.monotonic()
  }

  /**
   * Learns every generation that was chosen before the call. It asks the nodes that the change will need, so a change that
   * cannot succeed fences nothing.
   */
  async #catchUp(until: Needed): Promise<void> {
    await this.#exchange([], until, 0)
    await this.#node.requests.transitions.passFence(this.#bucket, 'reads', this.#leftMs)
  }

  /** Waits until a transition of the bucket is decided. Returns null if there is none. */
  #passFence(): Promise<void> | null {
    return this.#node.requests.transitions.passFence(this.#bucket, 'newWrites', this.#leftMs)
  }

  /** Starts transitions until the record is the wanted one. `check` runs behind the fence, and throws to keep the generation. */
  async #endGenerations(
    isDone: () => boolean,
    fenceNow: () => TableQuorum,
    successorOf: (record: BucketRecord) => BucketRecord,
    check?: (unfenced: readonly string[]) => Promise<void>
  ): Promise<void> {
    const { cluster, disk, clock } = this.#node
    const { transitions } = this.#node.requests
    const next = async (unfenced: readonly string[]) => {
      await check?.(unfenced)
      this.#checkMayWrite()
      this.mayHaveEffect = true
      this.#proposal = withHorizon(successorOf(this.#record), this.#record, Math.ceil(clock.now()))
      return this.#proposal
    }
    // A check can only count on fenced nodes, so it is worth waiting for all of them.
    const stragglersMs = check === undefined ? 0 : stragglerWaitMs
    while (!isDone()) {
      this.#checkMayWrite()
      // The proposal may have been chosen, and then undone. A second one would undo that drop or change of type.
      if (this.#proposal !== null && this.#record.generation > this.#proposal.generation) {
        const message = `bucket ${JSON.stringify(this.#bucket)} was dropped or got another type during this call, perhaps after the call took effect: read its properties, and repeat the call if you still want the change`
        throw new AnnealError('timeout', message)
      }
      checkBucketLimits(cluster.buckets, this.#bucket, successorOf(this.#record))
      const otherTransition = this.#passFence()
      const intent = { fence: fenceNow(), stragglersMs, next }
      if (otherTransition !== null) await otherTransition
      else await disk.unlessFull(transitions.attempt(this.#bucket, intent))
      if (!isDone()) await this.#catchUp(fenceNow())
    }
  }

  /**
   * Throws if the call must not change the bucket any more. After a process pause or a timeout the client may have given up,
   * repeated the call on another node, and written keys that this call would drop. Errors: `disk_full`, `overloaded`, `timeout`.
   */
  #checkMayWrite(): void {
    this.#node.disk.checkRoom()
    if (this.#node.peers.wasPausedSince(this.#startedMs))
      throw new AnnealError('overloaded', `the node was paused: ${this.#outcome}`)
    if (this.#leftMs <= 0)
      throw new AnnealError('timeout', `the nodes did not agree in time: ${this.#outcome}`)
  }

  /**
   * Whether the bucket has a key. It asks all replicas first, because a key that was written with `w=1` may be on only one
   * of them, and falls back to the majorities that may have taken a write. The nodes in `without` do not count: they are not fenced, so they
   * may still complete the majority of a write.
   */
  #hasKeys(without: readonly string[]): Promise<boolean> {
    const { cluster, config, clock, requests } = this.#node
    const timeoutMs = config.http.defaultTimeoutMs
    const endMs = clock.monotonic() + timeoutMs
    const stored = cluster.storedBucketOf(this.#bucket)
    // The values of a committed atomic write may still be in its intents.
    const orIntent = this.#record.properties.type === 'consistent'
    return requests.listings
      .hasLiveKey(
        stored,
        {
          r: 'all',
          sloppy: false,
          timeoutMs: Math.min(timeoutMs, stragglerWaitMs),
          searchMs: timeoutMs,
          without
        },
        orIntent
      )
      .catch(() =>
        requests.listings.hasLiveKey(
          stored,
          {
            r: this.#isUnusedDatabase ? 'quorum' : 'each_quorum',
            sloppy: false,
            timeoutMs,
            searchMs: endMs - clock.monotonic(),
            without
          },
          orIntent
        )
      )
  }

  /** Waits until the bucket's record is on this node's disk, and then sends it to the needed nodes. */
  async #publish(until: Needed): Promise<void> {
    const { table, buckets } = this.#node.cluster
    await this.#node.disk.unlessFull(table.persisted)
    // A second client that asks for the same type must not return before the first one's generation has spread.
    const mayBeNew = until !== 'majority' || this.#record.properties.type !== 'siblings'
    await this.#exchange(
      [buckets.encode(this.#bucket, this.#record)],
      until,
      mayBeNew ? stragglerWaitMs : 0
    )
  }

  /** Sends records to the peers and merges theirs. It starts again if the ring has changed. Errors: `quorum_unavailable`, `overloaded`. */
  async #exchange(
    records: readonly EncodedRecord[],
    until: Needed,
    stragglersMs: number
  ): Promise<void> {
    const { cluster, peers, config } = this.#node
    const { ring } = cluster
    const timeoutMs = config.http.defaultTimeoutMs
    const reach = await spread(this.#node, records, { until, stragglersMs, timeoutMs })
    if (reach.isEnough) return
    if (cluster.ring !== ring) return this.#exchange(records, until, stragglersMs)
    const { asked, needed, answered, mayBeEnough } = reach
    const message = `${this.#describeShortfall(until, reach)}; ${this.#outcome}`
    const code = mayBeEnough || peers.wasPaused ? 'overloaded' : 'quorum_unavailable'
    throw new AnnealError(code, message, { needed, answered, asked })
  }

  /** Says what could not be done, how many nodes were reached, and which ones the step needs. */
  #describeShortfall(until: Needed, { asked, needed, answered, unreached }: Reach): string {
    const { cluster } = this.#node
    const reached = `only ${answered} of ${asked} nodes ${answered === 1 ? 'is' : 'are'} reachable (no answer from ${unreached.join(', ')})`
    if (until === 'majority')
      return `cannot change the bucket's properties: ${reached}, and this needs ${needed}`
    if (until === isDecidingQuorum || until === isLearningQuorum)
      return `cannot set the bucket's type: ${reached}`
    const problem = `cannot set the type of the bucket or drop it: ${reached}`
    if (!isGlobalFencingQuorum(cluster.ring, (id) => !unreached.includes(id)))
      return `${problem}, and this needs a majority of the nodes and of each partition's replicas`
    const regions = names(distinct(unreached.map((id) => cluster.regionOf(id))))
    return `${problem}. This needs every region, because the nodes in ${regions} may still be accepting writes to this bucket`
  }

  /** The end of an error message, which tells the client whether the call may have had an effect. */
  get #outcome(): string {
    return this.mayHaveEffect
      ? 'the change may still spread; retry to be sure'
      : 'the bucket was not changed; retry'
  }
}

/** Adds the detail `applied` to the error of some calls. */
function withOutcome(thrown: unknown, calls: readonly BucketCall[]): AnnealError {
  const mayHaveEffect = calls.some((call) => call.mayHaveEffect)
  return withDetails(thrown, { applied: mayHaveEffect ? 'unknown' : false })
}
