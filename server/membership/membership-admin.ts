import type { Static } from 'typebox'
import { AnnealError, notReady } from '../../core/errors.ts'
import { membersMax } from '../../core/limits.ts'
import type { ChangeStep, Placement } from '../../ring/layout.ts'
import { refuseChange } from '../../ring/membership/region-steps.ts'
import { addSteps, restatesLayout, stepsOf } from '../../ring/membership/steps.ts'
import { type Proposal, propose, proposeCancel } from '../../ring/membership/transitions.ts'
import { countedRegion } from '../../ring/replication.ts'
import { targetOf } from '../../ring/ring.ts'
import { removedNotice } from '../cluster/own-record.ts'
import type { Progress } from '../peers/requests.ts'
import { ChangeDriver } from './change-driver.ts'
import { lostByRemoval } from './commit-safety-checks.ts'
import { type MembershipParts, reachableNodes } from './membership-parts.ts'
import { movedRecords } from './new-addresses.ts'
import { describePlan, type MembershipPlan } from './plan.ts'
import { type ProgressAnswers, ProgressReports } from './progress.ts'
import { acceptLoss, type LossPlan, planRecovery } from './recovery.ts'
import type { stageSchema } from './schemas.ts'
import {
  describeMembers,
  describeMembership,
  type MembershipReport,
  type MembersOverview
} from './status.ts'

export type StageRequest = Static<typeof stageSchema>

const gossipTimeoutMs = 2000
/** The most attempts at an operation that a concurrent change has overtaken. */
const attemptsMax = 3
/** Each node may have one step about its membership, and one about its attributes. */
const stagedStepsMax = 2 * membersMax
/** The version of the staged steps has 32 bits on the wire. */
const stagedVersionMax = 2 ** 32 - 1

/**
 * Lets an operator stage, plan, commit and cancel membership changes. A method that plans or changes anything first
 * merges the metadata of the reachable nodes, and rejects with `not_ready` while this node does not know the cluster.
 */
export class MembershipAdmin {
  readonly driver: ChangeDriver
  readonly #parts: MembershipParts
  readonly #progress: ProgressReports

  constructor(parts: MembershipParts) {
    const { selfId, cluster, peers, health, clock, random, log, pollMs } = parts
    this.#parts = parts
    this.#progress = new ProgressReports(parts)
    this.driver = new ChangeDriver({
      selfId,
      cluster,
      peers,
      health,
      clock,
      random,
      log,
      pollMs,
      progress: this.#progress,
      warningsOf: (proposal, answers) => describePlan(parts, proposal, answers).warnings
    })
  }

  /** Answers a peer that asks for this node's progress. */
  progress(request: { readonly wantsSizes: boolean }): Promise<Progress> {
    return this.#progress.own(request)
  }

  /** Describes the members and the staged steps. Unlike `status`, it asks no peer. */
  describe(): MembersOverview {
    return describeMembers(this.#parts)
  }

  /** Describes the members and their changes. It asks the nodes about a running change, and again if its phase ends meanwhile. */
  async status(): Promise<MembershipReport> {
    const { cluster } = this.#parts
    for (let attempt = 1; ; attempt++) {
      const { ring } = cluster
      const survey = ring.phase === 'settled' ? null : await this.driver.survey()
      if (cluster.ring === ring || attempt === attemptsMax) {
        return describeMembership(this.#parts, survey)
      }
    }
  }

  /**
   * Adds steps and resolves with all that are staged. Restating an attribute or the number of replicas stages nothing,
   * and withdraws the staged step about it. A new peer address is not staged, but takes effect at once.
   *
   * Errors: `impossible_change` if the steps are impossible.
   */
  async stage(request: StageRequest): Promise<readonly ChangeStep[]> {
    const addresses = addressesIn(request)
    if (addresses.size > 0) {
      await this.#move(addresses, request)
      return this.#parts.cluster.metadata.staged.steps
    }
    await this.#prepare()
    const { selfId, cluster } = this.#parts
    for (let attempt = 1; ; attempt++) {
      const steps = addSteps(cluster.metadata.staged.steps, stepsOf(request)).filter(
        (step) => !restatesLayout(step, targetOf(cluster.ring))
      )
      if (steps.length > stagedStepsMax) refuseChange('too many steps are staged')
      // The proposal is not needed yet. Making it refuses steps that are impossible.
      this.#propose(steps)
      this.#setStaged(steps)
      const { version } = cluster.metadata.staged
      await this.#spread()
      // Another node may have staged its steps at the same moment, and won the merge.
      const { staged } = cluster.metadata
      const hasLost = staged.version === version && staged.writer !== selfId
      if (!hasLost || attempt === attemptsMax) return steps
    }
  }

  /** Forgets all staged steps. */
  async discard(): Promise<void> {
    await this.#prepare()
    this.#setStaged([])
    await this.#spread()
  }

  /** Describes what the staged steps would move. Errors: `impossible_change` if they have become impossible. */
  async plan(): Promise<MembershipPlan> {
    await this.#prepare()
    const answers = await this.#askSizes()
    return describePlan(this.#parts, this.#proposeStaged(), answers)
  }

  /** Announces the planned layout. Errors: `impossible_change`, `plan_changed`, `plan_has_warnings`. */
  async commit({
    digest,
    force = false
  }: {
    digest: string
    force?: boolean
  }): Promise<{ layout: number }> {
    await this.#prepare()
    const answers = await this.#askSizes()
    const proposal = this.#proposeStaged()
    const plan = describePlan(this.#parts, proposal, answers)
    if (plan.digest !== digest) {
      const message =
        'the staged steps, the members or the warnings have changed since that plan: look at the plan again'
      throw new AnnealError('plan_changed', message)
    }
    if (proposal.steps.length === 0) {
      refuseChange('nothing is staged: stage a step such as a join first')
    }
    checkNewRegions(targetOf(this.#parts.cluster.ring), proposal)
    const isForced = force || proposal.steps.some((step) => step.action === 'remove' && step.force)
    const { warnings } = plan
    if (warnings.length > 0 && !isForced) {
      const message = `the plan has warnings, so the commit needs force: ${warnings.join('; ')}`
      throw new AnnealError('plan_has_warnings', message, { warnings })
    }
    const lost = lostByRemoval(this.#parts, proposal, answers)
    const layout = this.driver.announce(proposal)
    this.#setStaged([])
    await this.#spread()
    // The commit has succeeded in any case. If a node misses this, the status asks for `anneal recover`.
    if (lost.length > 0) await acceptLoss(this.#parts, lost, proposal.dead).catch(() => {})
    return { layout }
  }

  /** Describes what `recover` would give up. */
  async planRecovery(): Promise<LossPlan> {
    await this.#prepare()
    return planRecovery(this.#parts, await this.#askSizes())
  }

  /** Lets the partitions without a majority of intact disks serve again. Errors: `plan_has_warnings`, `quorum_unavailable`. */
  async recover({ force }: { readonly force: boolean }): Promise<LossPlan> {
    const plan = await this.planRecovery()
    const { partitions, down, warnings } = plan
    if (partitions.length === 0) return plan
    if (!force) {
      const message = `the recovery needs ?force=true: ${warnings.join('; ')}`
      throw new AnnealError('plan_has_warnings', message, { warnings })
    }
    await acceptLoss(this.#parts, partitions, down)
    return plan
  }

  /** Announces the members from before the running change. The layout is null if no change runs. */
  async cancel(): Promise<{ layout: number | null }> {
    await this.#prepare()
    const proposal = proposeCancel(this.#parts.cluster.metadata)
    const layout = proposal === null ? null : this.driver.announce(proposal)
    await this.#spread()
    return { layout }
  }

  /** Records new peer addresses. It does not wait for the peers, because they may be unreachable until it is done. */
  async #move(addresses: ReadonlyMap<string, string>, { force }: StageRequest): Promise<void> {
    const { selfId, config, cluster, peers, log } = this.#parts
    await this.#gossip()
    this.#checkInCluster()
    const { misplacedNotice } = cluster
    if (misplacedNotice !== null) {
      // This node runs at another address than its record says, so it may be a copy of a member. The only move that it
      // accepts is its own, with force, and that makes it a separate cluster.
      const advertised = config.node.advertisePeer ?? config.node.peer
      const isOwnMove = addresses.size === 1 && addresses.get(selfId) === advertised
      if (!isOwnMove || force !== true) refuseChange(misplacedNotice)
      cluster.separate()
      return this.#spread()
    }
    const moved = movedRecords(cluster.metadata.members, addresses, peers.isRunning)
    for (const record of moved) {
      cluster.putMember(record)
      log.info({ member: record.id, address: record.peer }, 'the member has a new peer address')
    }
    await this.#spread()
  }

  #propose(steps: readonly ChangeStep[]): Proposal {
    const { cluster, health } = this.#parts
    if (steps.length === 0) return { ...targetOf(cluster.ring), steps, dead: [] }
    return propose(cluster.metadata, cluster.ring, steps, health.isOperational)
  }

  #proposeStaged(): Proposal {
    try {
      return this.#propose(this.#parts.cluster.metadata.staged.steps)
    } catch (thrown) {
      if (!(thrown instanceof AnnealError)) throw thrown
      throw new AnnealError(
        thrown.code,
        `${thrown.message}; \`anneal node discard\` clears the staged steps`
      )
    }
  }

  #setStaged(steps: readonly ChangeStep[]): void {
    const { selfId: writer, cluster } = this.#parts
    const { metadata } = cluster
    if (steps.length === 0 && metadata.staged.steps.length === 0) return
    const version = Math.min(metadata.staged.version + 1, stagedVersionMax)
    cluster.merge({ ...metadata, staged: { version, writer, steps } })
  }

  /**
   * Asks the reachable nodes for the sizes of their data. A node in another ring epoch gives no answer and would seem to be
   * down. So if an answer is missing, this gossips and asks again: once in any case, and once more if the ring has changed.
   */
  async #askSizes(): Promise<ProgressAnswers> {
    for (let attempt = 1; ; attempt++) {
      const { ring } = this.#parts.cluster
      const reachable = reachableNodes(this.#parts)
      const answers = await this.#progress.ask(reachable, { wantsSizes: true })
      if (answers.size === reachable.length || attempt === attemptsMax) return answers
      await this.#gossip()
      if (this.#parts.cluster.ring === ring && attempt > 1) return answers
    }
  }

  /** Merges the metadata of the reachable nodes. Errors: `not_ready` if this node may not know the whole cluster. */
  async #prepare(): Promise<void> {
    const { selfId, cluster, peers, health } = this.#parts
    if (health.hangs(selfId)) throw cannotChange('the disk of this node hangs; use another node')
    await this.#gossip()
    this.#checkInCluster()
    if (cluster.self === undefined || peers.awaited.length > 0 || peers.isolationReason !== null) {
      throw cannotChange('this node has not reached its cluster yet; retry, or use another node')
    }
  }

  #checkInCluster(): void {
    const { id, self } = this.#parts.cluster
    if (id === null)
      throw cannotChange('this node belongs to no cluster; run `anneal init` to bootstrap one')
    if (self?.state === 'removed') throw cannotChange(removedNotice)
  }

  /** Resolves once the metadata is on this disk and with the reachable nodes. */
  async #spread(): Promise<void> {
    const { cluster, disk } = this.#parts
    await disk.unlessFull(cluster.table.persisted)
    await this.#gossip()
  }

  async #gossip(): Promise<void> {
    const { peers } = this.#parts
    const gossipWith = (id: string) =>
      new Promise<void>((done) => peers.gossipMetadata(id, gossipTimeoutMs, done))
    await Promise.all(reachableNodes(this.#parts).map(gossipWith))
  }
}

/** Errors: `impossible_change` if the proposal gives replicas to a new region that has no member. */
function checkNewRegions(current: Placement, { replication, members }: Proposal): void {
  for (const region of replication.keys()) {
    const hasMember = members.some((member) => countedRegion(replication, member) === region)
    if (hasMember || current.replication.has(region)) continue
    refuseChange(`the new region ${region} would have no node: stage the join of its nodes too`)
  }
}

function cannotChange(problem: string): AnnealError {
  return notReady(`cannot change the members: ${problem}`)
}

/** The new peer addresses, by node id. Errors: `impossible_change` if the request has steps as well. */
function addressesIn(request: StageRequest): ReadonlyMap<string, string> {
  const attributes = Object.entries(request.set ?? {})
  const addresses = new Map(
    attributes.flatMap(([id, { peer }]) => (peer === undefined ? [] : [[id, peer] as const]))
  )
  const isMove = (step: ChangeStep) =>
    step.action === 'set' &&
    step.zone === undefined &&
    step.region === undefined &&
    step.weight === undefined
  if (addresses.size === 0 || stepsOf(request).every(isMove)) return addresses
  const problem =
    'a new peer address takes effect at once, and other steps are staged: send them separately'
  refuseChange(problem)
}
