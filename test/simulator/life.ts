import type { Log } from '../../core/ports.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import { bucketOf } from '../../server/cluster/buckets/database-buckets.ts'
import type { Node } from '../../server/node/node.ts'
import { parseHintRowKey } from '../../storage/hints/hint-row.ts'
import { parseObjectKey } from '../../storage/rows/keys.ts'
import { bucketNameOf, typeOf } from '../../storage/rows/stored-bucket.ts'
import type { Version, Versions } from '../../storage/versions/version.ts'
import { listPage } from '../support/list-page.ts'
import { changeThatNeverEnds } from './checks/change-ends.ts'
import { CollectedTombstones } from './checks/collected-tombstones.ts'
import { dotsWithTwoPayloads, orphanedValues } from './checks/disk-check.ts'
import {
  keyNamed,
  versionsOf,
  versionsOfHint,
  writesHandedOver,
  writesOnDisk
} from './checks/disk-inspection.ts'
import { HealingCheck, treeErrors } from './checks/healing-check.ts'
import { watchIngest } from './checks/ingest-check.ts'
import type { KeyHistory, WriteId } from './checks/key-history.ts'
import { LayoutHistory } from './checks/layout-history.ts'
import { membershipErrors, probeRemovedNode } from './checks/membership-check.ts'
import { emptyQuarantine, quarantineKey } from './checks/quarantine-check.ts'
import { brokenPromise } from './checks/request-promises.ts'
import { probeWithOldEpoch, probeWithOldSnapshots } from './checks/stale-peer.ts'
import { WatchCheck } from './checks/watch-check.ts'
import { falseWatermarks, lostWithHint } from './checks/watermark-check.ts'
import { ConsistentClients } from './consistent/consistent-clients.ts'
import { DirectoryCopies } from './faults/directory-copies.ts'
import { FaultInjector } from './faults/fault-injector.ts'
import { OtherCluster } from './faults/other-cluster.ts'
import { timeToleranceMs } from './faults/wrong-clocks.ts'
import {
  clusterOptionsOf,
  describeParameters,
  drawParameters,
  hintsExpire,
  type LifeParameters,
  withCalm
} from './life-parameters.ts'
import { RestoreOperator } from './restore/restore-operator.ts'
import { checkBallast, writeBallast } from './workload/ballast.ts'
import { BucketChanges } from './workload/bucket-changes.ts'
import { BucketDrops, tenantPrefix } from './workload/bucket-drops.ts'
import { Departures } from './workload/departures.ts'
import { Documents } from './workload/documents.ts'
import { MemberChanges } from './workload/member-changes.ts'
import { Operators } from './workload/operators.ts'
import { QuotaClients } from './workload/quota-clients.ts'
import { RedisClients } from './workload/redis-clients.ts'
import { ReplicaPlacement } from './workload/replica-placement.ts'
import { faultlessMs, Workload } from './workload/workload.ts'
import { bucket, idOf } from './workload/written-values.ts'
import { SimCluster } from './world/sim-cluster.ts'
import type { SimNode } from './world/sim-node.ts'

/** A violation of an invariant. */
export interface Violation {
  readonly atMs: number
  readonly invariant: string
  readonly detail: string
  /** The history of the affected key, if there is one. */
  readonly timeline: readonly string[]
}

export interface LifeReport {
  readonly seed: number
  readonly parameters: string
  readonly violations: readonly Violation[]
  readonly virtualMs: number
  readonly operations: number
  readonly acknowledged: number
  readonly failed: number
  readonly faults: number
  /** How often each side of a row stream was crashed on purpose. */
  readonly streamCrashes?: Readonly<Record<'source' | 'receiver', number>>
  /** How many nodes have become clones. */
  readonly clones?: Readonly<Record<'wiped' | 'replacement', number>>
  /** A digest of every message and its time. Equal seeds give equal digests. */
  readonly traceDigest: string
}

const readyLimitMs = 120_000
const operationLimitMs = 60_000
const boundsEveryMs = 5000
const watermarkPollMs = 1000
/** How long watermarks are polled after the last fault. The final check catches later errors. */
const watermarkChecksMs = 60_000
const triesMax = 3
const repairMs = 10_000
const keysOfOtherMax = 5
const pendingBytesMax = 64 * 1024 * 1024
const inFlightMax = 4096

/**
 * Runs one life: clients under faults, then healing, then the final checks. It ends at the first violation of an
 * invariant in `endsAt`, which defaults to all invariants.
 */
export async function live(
  seed: number,
  overrides: Partial<LifeParameters> = {},
  endsAt?: readonly string[]
): Promise<LifeReport> {
  const life = new Life(withCalm({ ...drawParameters(seed), ...overrides }), endsAt)
  await life.run()
  return life.report()
}

/** The last write to a key, and the writes that its client had read. */
interface Settled {
  readonly kind: 'settled'
  readonly id: WriteId
  readonly shown: readonly WriteId[]
}

class Life {
  readonly #parameters: LifeParameters
  readonly #cluster: SimCluster
  readonly #faults: FaultInjector
  readonly #operators: Operators
  readonly #buckets: BucketChanges
  readonly #departures: Departures
  readonly #documents: Documents
  readonly #consistent: ConsistentClients
  readonly #drops: BucketDrops
  readonly #quotas: QuotaClients
  readonly #redis: RedisClients
  readonly #restores: RestoreOperator
  readonly #members: MemberChanges
  readonly #layouts: LayoutHistory
  readonly #workload: Workload
  readonly #healing: HealingCheck
  readonly #watchers: WatchCheck
  readonly #collected: CollectedTombstones
  readonly #other: OtherCluster | DirectoryCopies | null
  readonly #endsAt: readonly string[] | undefined
  /** The first violation of each invariant. */
  readonly #violations: Violation[] = []
  #hasEnded = false

  constructor(parameters: LifeParameters, endsAt: readonly string[] | undefined) {
    this.#endsAt = endsAt
    this.#parameters = parameters
    const options = clusterOptionsOf(parameters)
    this.#cluster = new SimCluster({ ...options, log: this.#watchLog() })
    this.#faults = new FaultInjector(this.#cluster, parameters)
    this.#layouts = new LayoutHistory(this.#cluster, new ReplicaPlacement(parameters.replicas))
    this.#members = new MemberChanges({
      cluster: this.#cluster,
      parameters,
      faults: this.#faults,
      violation: (invariant, detail) => this.#violate(invariant, detail)
    })
    this.#collected = new CollectedTombstones(parameters.mode)
    this.#departures = new Departures(this.#cluster, parameters.leaving, (...what) =>
      this.#violate(...what)
    )
    this.#workload = new Workload({
      departures: this.#departures,
      collected: this.#collected,
      cluster: this.#cluster,
      parameters,
      violation: (invariant, detail, history) => this.#violate(invariant, detail, history),
      copiesLost: () => this.#copiesLost,
      hasDied: () => this.#members.dead !== null,
      layouts: this.#layouts,
      onAcknowledged: (history) => this.#checkCopies(history)
    })
    this.#operators = new Operators({
      cluster: this.#cluster,
      perMinute: parameters.operatorsPerMinute,
      keys: [...this.#workload.histories.keys()],
      // On a full disk, admin requests succeed without being persisted.
      mayForget: () => this.#faults.lostSynced || parameters.faults.diskFull > 0,
      violation: (invariant, detail) => this.#violate(invariant, detail)
    })
    this.#buckets = new BucketChanges({
      cluster: this.#cluster,
      faults: this.#faults,
      perMinute: parameters.bucketChangesPerMinute,
      violation: (invariant, detail) => this.#violate(invariant, detail)
    })
    this.#drops = this.#createDrops()
    this.#quotas = this.#createQuotaClients()
    this.#restores = this.#createRestoreOperator()
    this.#redis = new RedisClients(this.#cluster, parameters, (...what) => this.#violate(...what))
    const Other = parameters.meets === 'copies' ? DirectoryCopies : OtherCluster
    this.#other =
      parameters.meetingsPerMinute === 0
        ? null
        : new Other({
            cluster: this.#cluster,
            options: { ...options, seed: `${parameters.seed}/other` },
            perMinute: parameters.meetingsPerMinute,
            keys: [...this.#workload.histories.keys()].slice(0, keysOfOtherMax),
            note: (text) => this.#faults.note(text)
          })
    this.#healing = new HealingCheck({
      cluster: this.#cluster,
      intervalMs: parameters.healing.intervalMs,
      receiptWindowMs: parameters.receiptWindowMs
    })
    this.#documents = this.#createDocuments()
    this.#watchers = this.#createWatchers()
    this.#consistent = this.#createConsistentClients()
    this.#watchNodes()
  }

  #createDocuments(): Documents {
    return new Documents({
      cluster: this.#cluster,
      departures: this.#departures,
      perMinute: this.#parameters.patchesPerMinute,
      toleranceMs: timeToleranceMs(this.#parameters),
      violation: (invariant, detail) => this.#violate(invariant, detail)
    })
  }

  #createWatchers(): WatchCheck {
    const { histories } = this.#workload
    return new WatchCheck({
      cluster: this.#cluster,
      watchers: this.#parameters.watchers,
      keys: [...histories.keys()],
      hasLostData: () =>
        this.#copiesLost > this.#lossesTolerated || this.#faults.clocks.haveMovedTime,
      violation: (detail, key = '') => this.#violate('watch', detail, histories.get(key))
    })
  }

  #createConsistentClients(): ConsistentClients {
    return new ConsistentClients({
      departures: this.#departures,
      cluster: this.#cluster,
      parameters: this.#parameters,
      faults: this.#faults,
      violation: (invariant, detail, history) => this.#violate(invariant, detail, history)
    })
  }

  #createDrops(): BucketDrops {
    return new BucketDrops({
      cluster: this.#cluster,
      perMinute: this.#parameters.dropsPerMinute,
      faults: this.#faults,
      hasLostMajority: () => this.#copiesGone > this.#lossesTolerated,
      violation: (invariant, detail) => this.#violate(invariant, detail)
    })
  }

  #createQuotaClients(): QuotaClients {
    return new QuotaClients({
      cluster: this.#cluster,
      perMinute: this.#parameters.quotaRequestsPerMinute,
      hasConsistent: this.#parameters.commandsPerMinute > 0,
      hasLostCopy: () => this.#copiesGone > 0,
      violation: (invariant, detail) => this.#violate(invariant, detail)
    })
  }

  #createRestoreOperator(): RestoreOperator {
    return new RestoreOperator({
      cluster: this.#cluster,
      faults: this.#faults,
      types: this.#parameters.restoredTypes,
      toleranceMs: timeToleranceMs(this.#parameters),
      hasLostCopy: () => this.#copiesGone > 0,
      violation: (invariant, detail) => this.#violate(invariant, detail)
    })
  }

  #watchNodes(): void {
    for (const history of this.#workload.histories.values()) {
      const isOneDisk = () => this.#copiesLost === 1 && this.#members.dead === null
      history.lastLossMs = () => (isOneDisk() ? this.#faults.lastLossMs : Number.POSITIVE_INFINITY)
    }
    this.#cluster.onNodeUp = (node) => {
      this.#layouts.follow(node)
      this.#watchIngest(node)
      if (node.node !== null) this.#departures.watch(node.node)
      if (node.node !== null) this.#drops.watch(node.node)
      if (node.node !== null) this.#consistent.watch(node.node)
      if (node.node !== null) this.#restores.watch(node, node.node)
      this.#checkAllCopies()
      this.#checkTrees(node)
      this.#operators.checkReturned(node)
      this.#workload.askReturned(node)
    }
    for (const host of this.#cluster.nodes) {
      const { id, disk } = host
      disk.onHintGone = (row, before) => this.#checkHintGone(id, row, before)
      disk.onTombstoneGone = (...row) => {
        if (this.#mayBeHandedOver(host, row[0], row[1])) return
        if (row[2] === undefined) this.#consistent.noteCollected(row[0], row[1])
        const { nowMs } = this.#cluster.time
        for (const [name, text] of this.#collected.note(nowMs, ...row))
          this.#workload.histories.get(name)?.note(nowMs, text)
      }
    }
  }

  /**
   * Whether a row that has vanished may have gone to other replicas, without being collected. The excuse is the membership
   * change. A node whose watermark covers the row forfeits it, and is held to that claim.
   */
  #mayBeHandedOver(host: SimNode, rowId: string, before: Buffer): boolean {
    const row = Buffer.from(rowId, 'latin1')
    const key = parseObjectKey(row)
    if (!this.#layouts.hasGivenUp(host, key)) return false
    const partition = partitionOf(key.ringPosition, this.#cluster.partitions)
    const isProven = ({ dot }: Version) => host.node?.replica.watermarks.atOrBelow(partition, dot)
    return !versionsOf(row, before).every(isProven)
  }

  async run(): Promise<void> {
    const { time } = this.#cluster
    if (!(await this.#cluster.start(readyLimitMs))) {
      return this.#violate('liveness', 'the cluster did not become ready')
    }
    await this.#setMode()
    const unwritten = await writeBallast(this.#cluster, this.#parameters.ballastKeys)
    if (unwritten !== null) return this.#violate('liveness', unwritten)
    const unready = (await this.#members.prepare(readyLimitMs)) ?? (await this.#other?.start())
    if (unready) return this.#violate('liveness', unready)
    await this.#documents.start()
    await this.#quotas.start()
    await this.#restores.prepare()
    this.#consistent.start()
    await this.#workload.start()
    this.#watchers.start()
    this.#faults.start()
    this.#operators.start()
    this.#restores.start()
    this.#buckets.start()
    this.#drops.start()
    this.#redis.start()
    this.#members.start()
    this.#watchBounds()
    this.#watchWatermarks()
    const faultsEndMs = this.#parameters.durationMs + faultlessMs
    if (await time.runUntil(() => this.#hasEnded, faultsEndMs - time.nowMs)) return
    this.#workload.stop()
    this.#buckets.stop()
    this.#documents.stop()
    this.#consistent.stop()
    this.#drops.stop()
    this.#quotas.stop()
    this.#redis.stop()
    this.#members.stop()
    this.#faults.heal()
    this.#other?.heal()
    if (this.#hasEnded) return
    await this.#liveness()
  }

  report(): LifeReport {
    const { operations, acknowledged, failed } = this.#workload.requests.report
    return {
      seed: this.#parameters.seed,
      parameters: describeParameters(this.#parameters),
      violations: this.#violations,
      virtualMs: this.#cluster.time.nowMs,
      operations,
      acknowledged,
      failed,
      faults: this.#faults.events.length,
      streamCrashes: this.#faults.streamCrashes,
      clones: this.#faults.clones.counts,
      traceDigest: this.#cluster.network.traceDigest
    }
  }

  async #setMode(): Promise<void> {
    if (this.#parameters.mode === 'siblings') return
    const properties = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
    this.#nodes[0]?.cluster.setBucket(bucket, properties)
    const known = () =>
      this.#nodes.every(({ cluster }) => cluster.propertiesOf(bucket).type === 'lww')
    if (!(await this.#cluster.time.runUntil(known, readyLimitMs))) {
      this.#violate('buckets', 'the properties of a bucket did not reach every node')
    }
  }

  /** Checks that after the faults every operation succeeds in bounded time and no acknowledged write is lost. */
  async #liveness(): Promise<void> {
    const { time } = this.#cluster
    if (!(await this.#cluster.untilReady(readyLimitMs))) {
      const reasons = this.#cluster.present.flatMap(({ id, node }) =>
        node?.lifecycle.isReady ? [] : `${id}: ${node?.lifecycle.unreadiness ?? 'not running'}`
      )
      return this.#violate(
        'liveness',
        `not all nodes are ready ${readyLimitMs} ms after the last fault (${reasons.join('; ')})`
      )
    }
    for (const detail of (await this.#other?.judge()) ?? []) this.#violate('clusters', detail)
    await this.#cluster.settle(this.#operators.stop())
    await time.runUntil(() => this.#workload.active === 0, operationLimitMs)
    if (this.#workload.active > 0) this.#violate('liveness', 'an operation never ended')
    const running = await this.#members.finish()
    if (running !== null) return this.#violate('membership', running)
    await this.#consistent.checkRecovery()
    await this.#restores.finish()
    if (this.#hasEnded) return
    this.#watchers.pause()
    await this.#heal()
    if (this.#hasEnded) return
    await this.#watchers.judge()
    if (this.#violations.length === 0) await this.#checkMembership()
    await this.#buckets.check(this.#copiesGone)
    await this.#documents.check(this.#copiesGone)
    await this.#drops.check()
    await this.#restores.check()
    const lost = await checkBallast(this.#cluster, this.#parameters.ballastKeys)
    if (lost !== null) this.#violate('durability', lost)
    this.#checkWatermarks()
    if (this.#violations.length === 0) await this.#operate()
    if (this.#violations.length === 0) await this.#quotas.check()
    const refused = await this.#cluster.settle(probeWithOldEpoch(this.#cluster))
    if (!refused) this.#violate('epoch', 'a node accepted a request despite a ring epoch mismatch')
    const keptTo = await this.#cluster.settle(probeWithOldSnapshots(this.#cluster))
    if (!keptTo)
      this.#violate('snapshots', 'a node accepted an anti-entropy request for a released snapshot')
    await this.#consistent.checkEnd()
    await this.#redis.check()
    this.#checkAllCopies()
    for (const history of this.#workload.histories.values()) {
      if (this.#hasEnded) return
      await this.#checkFinalState(history)
    }
    for (const node of this.#nodes) await this.#listAll(node)
    const disks = this.#cluster.nodes
    for (const detail of dotsWithTwoPayloads(disks)) this.#violate('dots', detail)
    if (this.#faults.tampered === 0)
      for (const detail of orphanedValues(disks)) this.#violate('leak', detail)
    this.#checkBounds(0)
    if (this.#violations.length > 0) return
    const stuck = (await this.#brokenPromise()) ?? (await changeThatNeverEnds(this.#cluster))
    if (stuck !== null) this.#violate(stuck.invariant, stuck.detail)
  }

  /** A damaged disk or a second cluster would be a second fault. */
  async #brokenPromise() {
    const { clockOffsetMaxMs, driftPpmMax, latencyMaxMs, diskMaxMs, faults } = this.#parameters
    if (this.#faults.lostSynced || this.#faults.tampered > 0 || this.#other !== null) return null
    const hasExactClocks = clockOffsetMaxMs === 0 && driftPpmMax === 0 && faults.clockJump === 0
    return brokenPromise(this.#cluster, {
      hasExactClocks,
      isFast: latencyMaxMs <= 10 && diskMaxMs <= 5
    })
  }

  /** Checks that replicas converge and go quiet without client traffic. */
  async #heal(): Promise<void> {
    const wrong = await this.#healing.judge({ clocksSet: this.#faults.clocks.haveMovedTime })
    for (const { invariant, detail } of wrong) this.#violate(invariant, detail)
    if (wrong.length === 0) await this.#checkQuarantine()
  }

  async #checkMembership(): Promise<void> {
    const { dead } = this.#members
    const wrong = dead === null ? [] : await probeRemovedNode(this.#cluster, dead)
    for (const detail of [...wrong, ...(await membershipErrors(this.#cluster))])
      this.#violate('membership', detail)
  }

  /** Checks that a requested repair finds no work and that quarantined values can be restored. */
  async #operate(): Promise<void> {
    const { operatorsPerMinute, durationMs } = this.#parameters
    if (operatorsPerMinute === 0) return
    const cluster = this.#cluster
    await this.#operators.checkNothingToRepair()
    // Wait for the watermark checks to end: a forced quarantine would violate them.
    await cluster.time.run(durationMs + watermarkChecksMs)
    await quarantineKey(cluster, cluster.random.pick([...this.#workload.histories.keys()]))
    const { restored, wrong } = await emptyQuarantine(cluster)
    for (const detail of wrong) this.#violate('operators', detail)
    for (const [node, name, id] of restored)
      this.#workload.requests.writes.restore(node, this.#workload.histories.get(name), id)
  }

  /** Checks that only superseded versions are quarantined, or those whose acknowledged copies were all lost. */
  async #checkQuarantine(): Promise<void> {
    for (const { id, replica } of this.#nodes) {
      const quarantined = await this.#cluster.settle(replica.quarantine.list(100))
      for (const { id: entry, key } of quarantined) {
        if (typeOf(key) === 'consistent') continue
        // The other buckets have no history here, and their own checks find a lost write.
        if (this.#faults.lostSynced && bucketNameOf(key.bucket) !== bucket) continue
        const history = this.#workload.histories.get(Buffer.from(key.key).toString())
        const value =
          (await this.#cluster.settle(replica.quarantine.get(entry)))?.version.value ?? null
        if (value === null || history?.mayBeOverwritten(idOf(value))) continue
        if (history?.mayBeLost(idOf(value), this.#copiesLost)) continue
        this.#violate('quarantine', `${id} quarantined a version that was not superseded`, history)
      }
    }
  }

  #watchIngest({ node }: SimNode): void {
    if (node === null) return
    watchIngest(node, {
      mode: this.#parameters.mode,
      tampered: () => this.#faults.tampered,
      violation: (key, detail) => {
        // Other buckets may have another type.
        if (bucketNameOf(key.bucket) !== bucket) return
        const name = Buffer.from(key.key).toString()
        this.#violate('whole', detail, this.#workload.histories.get(name))
      }
    })
  }

  /** A node corrects a wrong Merkle tree by itself, so only its log shows that it had one. */
  #watchLog(): Log {
    const ignore = () => {}
    const error: Log['error'] = (fields, message) => {
      if (message.startsWith('the database is damaged') && !this.#faults.lostSynced)
        this.#violate('evidence', `a node takes a torn log for damage: ${JSON.stringify(fields)}`)
      if (!message.startsWith('rows do not match the Merkle tree') || !this.#areDisksSound) return
      this.#violate('trees', `a node with a sound disk logged ${JSON.stringify(fields)} ${message}`)
    }
    return { debug: ignore, info: ignore, warn: ignore, error }
  }

  get #areDisksSound(): boolean {
    const { faults, scarcePerMinute } = this.#parameters
    const mayFail = faults.diskError > 0 || faults.diskFull > 0 || scarcePerMinute > 0
    return !mayFail && !this.#faults.lostSynced
  }

  /** Checks that the Merkle trees match the rows after a start. */
  #checkTrees({ id, node, lives }: SimNode): void {
    if (node === null || (this.#faults.tampered > 0 && id === this.#faults.victim.id)) return
    void treeErrors(node).then(
      ([wrong]) => {
        const isSame = this.#cluster.nodes.some((other) => other.id === id && other.lives === lives)
        if (wrong === undefined || !isSame) return
        this.#violate('trees', `after a start a tree of ${id} differs from its rows: ${wrong}`)
      },
      () => {}
    )
  }

  /** Reads the key from all replicas, resolves it with one write, and expects that write on every node. */
  async #checkFinalState(history: KeyHistory): Promise<void> {
    for (let tries = 1; tries <= triesMax; tries++) {
      const reader = this.#cluster.random.pick(this.#nodes)
      const settled = await this.#settleKey(reader, history)
      if (settled.kind === 'settled') return this.#seeOnAll(history, settled)
      if (tries === triesMax) this.#violate('liveness', settled.what, history)
      // Allow time to repair a damaged replica and to announce that a disk has space again.
      await this.#cluster.time.advance(repairMs)
    }
  }

  async #settleKey(
    reader: Node,
    history: KeyHistory
  ): Promise<Settled | { kind: 'failed'; what: string }> {
    const cluster = this.#cluster
    const { requests } = this.#workload
    const shown = await cluster.settle(requests.read(reader, history, 'all', 0), operationLimitMs)
    if (shown === null) {
      return { kind: 'failed', what: 'a read from all replicas failed after the faults' }
    }
    for (const detail of history.judgeEnd(shown.ids, this.#copiesGone)) {
      this.#violate('survival', detail, history)
    }
    const seen = history.closure(shown.ids)
    const record = requests.writes.begin(reader, history, 'put', seen, false)
    const put = requests.put(reader, history, record, shown.context, 'all')
    const isWritten = await cluster.settle(put)
    if (isWritten) return { kind: 'settled', id: record.id, shown: shown.ids }
    return { kind: 'failed', what: 'a write to all replicas failed after the faults' }
  }

  async #seeOnAll(history: KeyHistory, { id, shown }: Settled): Promise<void> {
    // A value expired by the reader's clock was not superseded, so another node may still return it.
    const wasHidden = (other: WriteId) => !shown.includes(other) && history.mayBeExpired(other)
    for (const node of this.#nodes) {
      const seen = await this.#cluster.settle(this.#workload.requests.read(node, history, 1, 0))
      const left = seen?.ids.filter((other) => !wasHidden(other)) ?? []
      if (left.length === 1 && left[0] === id) continue
      const shows = seen?.ids.join(', ') || 'nothing'
      const detail = `${node.id} shows ${shows} after write ${id} reached all replicas`
      this.#violate('convergence', detail, history)
    }
  }

  /** Checks that a listing has all keys, which all have a value by now. */
  async #listAll(node: Node): Promise<void> {
    const names = [...this.#workload.histories.keys()]
    const how = { limit: names.length + 1, r: 1, sloppy: false, timeoutMs: operationLimitMs }
    const listing = listPage(node, bucket, how).catch(() => ({ keys: [] }))
    const { keys } = await this.#cluster.settle(listing, operationLimitMs)
    if (keys.join() === names.toSorted().join()) return
    this.#violate('listing', `${node.id} lists ${keys.join(' ') || 'nothing'} at the end`)
  }

  // Only the victim can lose acknowledged writes.
  get #copiesLost(): number {
    return this.#faults.lostSynced ? 1 : 0
  }

  /** Also counts a dead victim. It takes its copies with it, but it cannot mislead a read. */
  get #copiesGone(): number {
    return Math.max(this.#copiesLost, this.#members.dead === null ? 0 : 1)
  }

  /** The loss of one disk is harmless only if every key has had three replicas at all times. */
  get #lossesTolerated(): number {
    return Math.min(...this.#parameters.replicas, this.#layouts.fewestReplicas) >= 3 ? 1 : 0
  }

  get #living(): SimNode[] {
    return this.#cluster.nodes.filter((host) => host !== this.#members.dead)
  }

  #checkAllCopies(): void {
    for (const history of this.#workload.histories.values()) this.#checkCopies(history)
  }

  /** Checks that acknowledged writes would survive a power failure on enough disks. */
  #checkCopies(history: KeyHistory): void {
    const key = keyNamed(history.name, this.#parameters.mode)
    const rows = this.#living.map(({ disk }) => writesOnDisk(disk, key))
    const hints = this.#layouts.hasChanged
      ? this.#living.map((host) => writesHandedOver(host, key))
      : []
    const disks = [...rows, ...hints.filter(({ length }) => length > 0)]
    for (const detail of history.judgeCopies(disks, this.#copiesGone)) {
      this.#violate('copies', detail, history)
    }
  }

  /** Checks that a deleted hint is safe elsewhere, unless a disk has lost data. */
  #checkHintGone(id: string, row: Buffer, bytes: Buffer): void {
    if (this.#faults.lostSynced) return
    const { key } = parseHintRowKey(row)
    // A drop or a flush discards hints. The clients of those buckets find a lost write.
    const name = bucketNameOf(key.bucket)
    if (name.startsWith(tenantPrefix) || name === bucketOf(0)) return
    const history = this.#workload.histories.get(Buffer.from(key.key).toString())
    if (history !== undefined && name === bucket) {
      // The disk has yet to apply the rest of the batch.
      const gone = versionsOfHint(row, bytes)
      this.#cluster.time.schedule(() => this.#checkWatermarks([history], gone), 0)
    }
    for (const detail of lostWithHint(
      this.#cluster.nodes,
      { keeper: id, row, bytes },
      { hintsExpire: hintsExpire(this.#parameters), layouts: this.#layouts }
    )) {
      this.#violate('hints', `at ${id} ${detail}`, history)
    }
  }

  #watchBounds(): void {
    this.#cluster.time.schedule(() => {
      this.#checkBounds(inFlightMax)
      if (this.#cluster.time.nowMs < this.#parameters.durationMs) this.#watchBounds()
    }, boundsEveryMs)
  }

  #watchWatermarks(): void {
    this.#cluster.time.schedule(() => {
      this.#checkWatermarks()
      this.#checkNoNodeIsBehind()
      if (this.#cluster.time.nowMs < this.#parameters.durationMs + watermarkChecksMs)
        this.#watchWatermarks()
    }, watermarkPollMs)
  }

  /** Checks that versions below a watermark are on all replicas, unless a disk has lost data. */
  #checkWatermarks(histories = [...this.#workload.histories.values()], gone: Versions = []): void {
    if (this.#faults.lostSynced) return
    for (const history of histories) {
      const key = keyNamed(history.name, this.#parameters.mode)
      const isSuperseded = (version: Version) =>
        this.#collected.mayHaveSuperseded(history.name, version)
      const mode = this.#parameters.mode
      const layouts = this.#layouts
      for (const detail of falseWatermarks(
        this.#living,
        key,
        { mode, isSuperseded, layouts },
        gone
      )) {
        this.#violate('watermarks', detail, history)
      }
    }
  }

  /** Checks that no intact node considers itself behind its peers' proofs, even after interrupted sessions. */
  #checkNoNodeIsBehind(): void {
    if (this.#faults.lostSynced || this.#faults.tampered > 0) return
    for (const { id, replica, cluster } of this.#nodes) {
      for (let partition = 0; partition < cluster.ring.partitions; partition++) {
        if (!replica.watermarks.ofPeers.isBehind(partition) || !replica.filled.has(partition))
          continue
        this.#violate('behind', `${id} mistakes its disk for an old copy in partition ${partition}`)
        return
      }
    }
  }

  #checkBounds(inFlight: number): void {
    const { concurrency, hintBytesMax } = this.#parameters.healing
    for (const { id, peers, store, repair, handoff } of this.#nodes) {
      const { service } = repair
      // The catch-ups for votes have a limit of their own, so that they never wait for a fill.
      const incoming = Map.groupBy(service.incoming.inProgress, ({ scope }) => scope).values()
      if ([service.outgoing.inFlight, ...incoming].some(({ length }) => length > concurrency))
        this.#violate('bounds', `${id} exceeds its limit of anti-entropy sessions`)
      for (const { target, bytes } of handoff.store.backlog()) {
        // A hint for the node itself replaces a row of the same size.
        if (bytes > hintBytesMax && target !== id)
          this.#violate('bounds', `${id} keeps ${bytes} bytes of hints for ${target}`)
      }
      const idle = inFlight === 0 ? this.#cluster.nodes.length * 4 : inFlight
      if (peers.inFlight > idle)
        this.#violate('bounds', `${id} has ${peers.inFlight} requests in flight`)
      if (store.pendingBytes > pendingBytesMax)
        this.#violate('bounds', `${id} holds ${store.pendingBytes} unwritten bytes`)
    }
  }

  get #nodes(): Node[] {
    return this.#cluster.nodes.flatMap(({ node }) => (node === null ? [] : [node]))
  }

  #violate(invariant: string, detail: string, history?: Pick<KeyHistory, 'events'>): void {
    if (this.#violations.some((earlier) => earlier.invariant === invariant)) return
    this.#hasEnded ||= this.#endsAt?.includes(invariant) ?? true
    const atMs = this.#cluster.time.nowMs
    this.#violations.push({
      atMs,
      invariant,
      detail,
      timeline:
        history || this.#layouts.hasChanged || invariant === 'restores'
          ? this.#timelineOf(history)
          : []
    })
  }

  /** Merges the key's events with the faults, by time. */
  #timelineOf(history: Pick<KeyHistory, 'events'> | undefined): string[] {
    return [
      ...(history?.events ?? []),
      ...[...this.#faults.events, ...this.#operators.events, ...this.#layouts.events].map(
        ({ atMs, text }) => ({
          atMs,
          text: `-- ${text}`
        })
      )
    ]
      .sort((a, b) => a.atMs - b.atMs)
      .map(({ atMs, text }) => `${(atMs / 1000).toFixed(3).padStart(9)} s  ${text}`)
  }
}
