import { fullRoundIntervals } from '../../../repair/schedule/round-planner.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { partitionsHeld } from '../../../server/admin/trees-report.ts'
import type { Node } from '../../../server/node/node.ts'
import { isMalformed, parseDueRowKey, parseObjectKey } from '../../../storage/rows/keys.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import type { Version, Versions } from '../../../storage/versions/version.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { diesAtMs, isUnreadable, versionsInUse } from './disk-inspection.ts'
import { derivedErrors } from './index-and-counts.ts'

const pollMs = 1000
const healthyAfterMs = 90_000
const healthyAfterIntervals = 6
const requestMs = 10_000
/** Every pair of replicas holds a session within this many intervals. */
const roundIntervals = 1.5
/** A responder ends its session within this time, even if the last message was lost. */
const responderTimeoutMs = 11_000

export interface HealingCheckOptions {
  readonly cluster: SimCluster
  /** The interval between anti-entropy rounds with one peer. */
  readonly intervalMs: number
  readonly receiptWindowMs: number
}

interface Ended {
  /** Several clocks have jumped, so a value collected as expired may be live again. One more round resolves this. */
  readonly clocksSet: boolean
}

export interface NotHealed {
  readonly invariant: 'convergence' | 'collection' | 'silence' | 'trees' | 'index' | 'counts'
  readonly detail: string
}

/**
 * Checks convergence after faults and clients stop: replicas become equal, hints drain, proven tombstones are
 * collected, and repair stops sending data.
 */
export class HealingCheck {
  readonly #options: HealingCheckOptions

  constructor(options: HealingCheckOptions) {
    this.#options = options
  }

  /** Runs until the cluster has healed, and reports the conditions that were not met in time. */
  async judge({ clocksSet }: Ended): Promise<readonly NotHealed[]> {
    const { cluster, intervalMs } = this.#options
    const limitMs = healthyAfterMs + healthyAfterIntervals * intervalMs
    // Coordinators store hints for unanswered writes up to one request timeout later.
    await cluster.time.advance(requestMs)
    if (clocksSet) await cluster.time.advance(intervalMs * roundIntervals)
    const obstacle = await this.#within(limitMs, () => this.#obstacle())
    if (obstacle !== null) return [{ invariant: 'convergence', detail: obstacle }]
    // Between regions, most pairs prove only in the full round, and a second one passes those proofs on.
    const hasRegions = new Set(cluster.present.map(({ region }) => region)).size > 1
    const proofsMs = hasRegions ? 2 * fullRoundIntervals * intervalMs : 0
    const left = await this.#uncollected(limitMs + proofsMs)
    if (left !== null) return [{ invariant: 'collection', detail: left }]
    const stuck = await this.#within(limitMs, this.#watchRunningSessions())
    if (stuck !== null) return [{ invariant: 'convergence', detail: stuck }]
    await cluster.time.advance(responderTimeoutMs)
    const sent = await this.#listen()
    if (sent !== null) return [{ invariant: 'silence', detail: sent }]
    // Verifying the trees comes second, because it would correct counts that are in doubt.
    return [...(await this.#derivedErrors(limitMs)), ...(await this.#treeErrors())]
  }

  /**
   * Waits until the due tombstones are collected, or describes one that stays. Only a version with receipts gets more time
   * than `limitMs`, because its grace period follows their window.
   */
  async #uncollected(limitMs: number): Promise<string | null> {
    const { cluster, receiptWindowMs } = this.#options
    const endMs = cluster.time.nowMs + limitMs + receiptWindowMs
    const lacksReceipts = ({ acceptance }: Version): boolean => !acceptance?.receipts
    return (
      (await this.#within(limitMs, () => this.#dueTombstone(lacksReceipts))) ??
      (await this.#within(endMs - cluster.time.nowMs, () => this.#dueTombstone(() => true)))
    )
  }

  /** Waits until the key index and the counts of every node equal its rows. */
  async #derivedErrors(limitMs: number): Promise<NotHealed[]> {
    const { cluster } = this.#options
    for (const endMs = cluster.time.nowMs + limitMs; ; await cluster.time.advance(pollMs)) {
      const wrong = (await cluster.settle(Promise.all(cluster.present.map(derivedErrors)))).flat()
      if (wrong.length === 0 || cluster.time.nowMs >= endMs) return wrong
    }
  }

  /** Polls until no obstacle remains and returns null, or describes the obstacle on timeout. */
  async #within(limitMs: number, obstacle: () => string | null): Promise<string | null> {
    const { time } = this.#options.cluster
    const endMs = time.nowMs + limitMs
    for (;;) {
      const found = obstacle()
      if (found === null) return null
      if (time.nowMs >= endMs) return `after ${limitMs} ms without faults ${found}`
      await time.advance(pollMs)
    }
  }

  /**
   * Returns a probe that reports if a currently running session is still running. Sessions count their rows when they
   * end, so the quiescence check must wait for them.
   */
  #watchRunningSessions(): () => string | null {
    const inProgress = () =>
      this.#options.cluster.present.flatMap(({ id, node }) => {
        const { inFlight } = node?.repair.service.outgoing ?? { inFlight: [] }
        return inFlight.map(({ peer, startedAtMs }) => `${id} with ${peer} since ${startedAtMs}`)
      })
    const begun = new Set(inProgress())
    return () => {
      const left = inProgress().find((session) => begun.has(session))
      return left === undefined ? null : `the session of ${left} is still running`
    }
  }

  /** Runs one more round, which must transfer no data. Reports any transfer. */
  async #listen(): Promise<string | null> {
    const { cluster, intervalMs } = this.#options
    const before = this.#sent()
    await cluster.time.advance(intervalMs * roundIntervals)
    const after = this.#sent()
    if (after === before) return null
    return `repair sent data between equal replicas: ${before}, then ${after}`
  }

  async #treeErrors(): Promise<NotHealed[]> {
    const wrong: NotHealed[] = []
    for (const { node } of this.#options.cluster.present) {
      if (node === null) continue
      for (const error of await this.#options.cluster.settle(treeErrors(node)))
        wrong.push({
          invariant: 'trees',
          detail: `a tree of ${node.id} differs from its rows: ${error}`
        })
    }
    return wrong
  }

  #obstacle(): string | null {
    for (const { id, node } of this.#options.cluster.present) {
      if (node === null) return `${id} is down`
      const [backlog] = node.handoff.store.backlog()
      if (backlog !== undefined)
        return `${id} still keeps ${backlog.count} hints for ${backlog.target}`
      const behind = node.replica.standings.partitionsBehind
      if (behind > 0) return `${id} is behind in ${behind} partitions`
      const run = node.repair.service.runs.list().find(({ state }) => state === 'running')
      if (run !== undefined) return `${id} is still running repair ${run.id}: ${run.reason}`
    }
    return this.#difference()
  }

  #difference(): string | null {
    const [first] = this.#options.cluster.present
    const ring = first?.node?.cluster.ring
    if (ring === undefined) return 'there is no ring'
    for (let partition = 0; partition < ring.partitions; partition++) {
      const replicas = this.#options.cluster.present.filter(({ id }) =>
        ring.replicas(partition).includes(id)
      )
      const difference = rowsDiffer(replicas, partition)
      if (difference !== null) return difference
      if (replicas.some(({ node }) => node?.keeper.isReady(partition) !== true)) {
        return `a tree of partition ${partition} is not ready`
      }
    }
    return null
  }

  #dueTombstone(isJudged: (version: Version) => boolean): string | null {
    const { cluster } = this.#options
    const graceMs = Math.max(...cluster.present.map(({ node }) => graceOf(node)))
    for (const { id, node, disk } of cluster.present) {
      if (node === null) return `${id} is down`
      for (const rowId of [...disk.rowsOf('t'), ...disk.rowsOf('x')]) {
        const entry = Buffer.from(rowId, 'latin1')
        if (isMalformed(entry)) continue
        const key = parseDueRowKey(entry).key.id
        for (const version of versionsInUse(disk, key).filter(isJudged)) {
          const diedMs = diesAtMs(version)
          if (diedMs === null) continue
          if (cluster.present.some((other) => ageOf(other, diedMs) < graceMs)) continue
          const partition = partitionOf(
            Buffer.from(key.slice(1, 9), 'latin1'),
            node.cluster.ring.partitions
          )
          const lag = JSON.stringify(node.replica.watermarks.lag.pairsIn(partition))
          return `${id} has not collected a dead version of ${nameOf(key)}: ${lag}`
        }
      }
    }
    return null
  }

  #sent(): string {
    const sums = { rows: 0, hints: 0, quarantined: 0 }
    for (const { node } of this.#options.cluster.present) {
      if (node === null) continue
      for (const { counters } of node.repair.service.totals.byPeer.values()) {
        sums.rows += counters.rowsSent + counters.rowsReceived
      }
      const { counters } = node.handoff.delivery
      sums.hints += counters.delivered + counters.expired + node.handoff.store.counters.stored
      sums.quarantined += node.replica.ingest.counters.resurrections
    }
    return `${sums.rows} rows, ${sums.hints} hints, ${sums.quarantined} to quarantine`
  }
}

/** Returns the leaves that differ from the rows, by partition. Empty if the node stops meanwhile. */
export async function treeErrors(node: Node): Promise<string[]> {
  const wrong: string[] = []
  for (const partition of partitionsHeld(node)) {
    const leaves = await node.keeper.verify(partition)
    if (leaves.length > 0) wrong.push(`partition ${partition}, leaves ${leaves.join(', ')}`)
  }
  return wrong
}

/** Finds the first key on which replicas differ, ignoring collectable tombstones. */
function rowsDiffer(replicas: readonly SimNode[], partition: number): string | null {
  const held = replicas.map((replica) => ({ replica, rows: rowsIn(replica, partition) }))
  const keys = new Set(held.flatMap(({ rows }) => rows))
  for (const key of [...keys].sort()) {
    // A damaged row causes a transfer later, when the scrub finds it.
    const damaged = replicas.find(({ disk }) => isUnreadable(disk, key))
    if (damaged !== undefined) return `${damaged.id} holds a damaged row`
    const contents = held.map(({ replica }) => {
      const versions = versionsInUse(replica.disk, key)
      return contentOf(
        versions.filter((version) => !isCollectableInAllPairs(replicas, partition, version))
      )
    })
    if (new Set(contents).size === 1) continue
    const texts = held.map(
      ({ replica }, i) => `${replica.id} ${contents[i]?.slice(0, 120) || 'nothing'}`
    )
    return `replicas differ in ${nameOf(key)}: ${texts.join('; ')}`
  }
  return null
}

/**
 * Whether sessions treat a dead version as absent: in every pair, one replica knows it is collectable, and neither
 * clock nor grace period forbids that. The excuse is that the version has been dead for the grace period; a value that it
 * superseded still counts as a difference. The watermarks only narrow the excuse, and `falseWatermarks` verifies them.
 */
function isCollectableInAllPairs(
  replicas: readonly SimNode[],
  partition: number,
  version: Version
): boolean {
  const diedMs = diesAtMs(version)
  const graceMs = Math.max(...replicas.map(({ node }) => graceOf(node)))
  if (diedMs === null || replicas.some((replica) => ageOf(replica, diedMs) < graceMs)) return false
  const nowMs = Math.min(...replicas.map(({ node }) => node?.clock.now() ?? 0))
  const unaware = replicas.filter((replica) => {
    const { node } = replica
    if (node?.replica.watermarks.collectable(partition, version, nowMs) !== true) return true
    // A node that has lost a row drops its watermark when the scrub finds the loss.
    return node.trees.keysIn(partition) > rowsIn(replica, partition).length
  })
  return unaware.length <= 1
}

function rowsIn({ disk, node }: SimNode, partition: number): string[] {
  const count = node?.cluster.ring.partitions ?? 1
  return disk
    .rowsWritten('o')
    .filter((id) => partitionOf(Buffer.from(id.slice(1, 9), 'latin1'), count) === partition)
}

function contentOf(versions: Versions): string {
  return versions.length === 0 ? '' : encodeObject(versions, 'row').toHex()
}

function graceOf(node: Node | null): number {
  return node?.config.tombstones.graceMs ?? 0
}

/** Measures by the node's clock, which is available only while the node is up. */
function ageOf({ node }: SimNode, timeMs: number): number {
  return node === null ? Number.NEGATIVE_INFINITY : node.clock.now() - timeMs
}

function nameOf(rowId: string): string {
  return Buffer.from(parseObjectKey(Buffer.from(rowId, 'latin1')).key).toString()
}
