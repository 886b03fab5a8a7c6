import type { Static } from 'typebox'
import { AnnealError, notReady } from '../../core/errors.ts'
import { membersMax } from '../../core/limits.ts'
import { type ChangeStep, setStep } from '../../ring/layout.ts'
import { refuseChange } from '../../ring/membership/region-steps.ts'
import { addSteps, restatesLayout } from '../../ring/membership/steps.ts'
import { type Proposal, propose, proposeCancel } from '../../ring/membership/transitions.ts'
import { countedRegion } from '../../ring/replication.ts'
import { targetOf } from '../../ring/ring.ts'
import { removedNotice } from '../cluster/own-record.ts'
import { ChangeDriver } from './change-driver.ts'
import { lostByRemoval } from './commit-safety-checks.ts'
import { type MembershipParts, reachableNodes } from './membership-parts.ts'
import { movedRecords } from './new-addresses.ts'
import { describePlan } from './plan.ts'
import { askProgress, ownProgress } from './progress.ts'
import { acceptLoss, planRecovery } from './recovery.ts'
import type { stageSchema } from './schemas.ts'
import { describeMembership } from './status.ts'

export type StageRequest = Static<typeof stageSchema>

const gossipTimeoutMs = 2000
const attemptsMax = 3

/**
 * Lets an operator stage, plan, commit and cancel membership changes. Every method but `status` first merges the
 * metadata of the reachable nodes, and rejects with `not_ready` while this node does not know the cluster.
 */
export class MembershipAdmin {
  readonly driver: ChangeDriver
  readonly #parts: MembershipParts

  constructor(parts: MembershipParts) {
    this.#parts = parts
    this.driver = new ChangeDriver(parts)
  }

  /** Reports this node's progress to a peer. */
  progress(wantsSizes: boolean) {
    return ownProgress(this.#parts, wantsSizes)
  }

  /** Describes the members and the staged steps. Unlike `status`, it asks no peer. */
  describe() {
    const { change: _, history: __, ...described } = describeMembership(this.#parts, null)
    return described
  }

  async status() {
    const { cluster } = this.#parts
    for (let attempt = 1; ; attempt++) {
      const { ring } = cluster
      const survey = ring.phase === 'settled' ? null : await this.driver.survey()
      if (cluster.ring === ring || attempt === attemptsMax)
        return describeMembership(this.#parts, survey)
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
      await this.#move(addresses, request.force === true)
      return this.#parts.cluster.metadata.staged.steps
    }
    await this.#prepare()
    const { selfId, cluster } = this.#parts
    for (let attempt = 1; ; attempt++) {
      const steps = addSteps(cluster.metadata.staged.steps, stepsOf(request)).filter(
        (step) => !restatesLayout(step, targetOf(cluster.ring))
      )
      if (steps.length > 2 * membersMax) refuseChange('too many steps are staged')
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

  async discard(): Promise<void> {
    await this.#prepare()
    this.#setStaged([])
    await this.#spread()
  }

  /** Describes what the staged steps would move. Errors: `impossible_change` if they have become impossible. */
  async plan() {
    const answers = await this.#askSizes()
    return describePlan(this.#parts, this.#proposeStaged(), answers)
  }

  /** Announces the planned layout. Errors: `impossible_change`, `plan_changed`, `plan_has_warnings`. */
  async commit({ digest, force = false }: { digest: string; force?: boolean }) {
    const answers = await this.#askSizes()
    const proposal = this.#proposeStaged()
    const { warnings, ...plan } = describePlan(this.#parts, proposal, answers)
    if (plan.digest !== digest) {
      const message =
        'the staged steps, the members or the dangers have changed since that plan: look at the plan again'
      throw new AnnealError('plan_changed', message)
    }
    if (proposal.steps.length === 0) {
      refuseChange('nothing is staged: stage a step such as a join first')
    }
    const { replication } = targetOf(this.#parts.cluster.ring)
    for (const region of proposal.replication.keys()) {
      const isEmpty = proposal.members.every(
        (one) => countedRegion(proposal.replication, one) !== region
      )
      if (isEmpty && !replication.has(region))
        refuseChange(`the new region ${region} would have no node: stage the join of its nodes too`)
    }
    const isForced = force || proposal.steps.some((step) => step.action === 'remove' && step.force)
    if (warnings.length > 0 && !isForced) {
      const message = `the plan has dangers, so the commit needs force: ${warnings.join('; ')}`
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
  async planRecovery() {
    return planRecovery(this.#parts, await this.#askSizes())
  }

  /** Lets the partitions without a majority of intact disks serve again. Errors: `plan_has_warnings`, `quorum_unavailable`. */
  async recover(isConfirmed: boolean) {
    const plan = await this.planRecovery()
    const { partitions, down, warnings } = plan
    if (partitions.length === 0) return plan
    if (!isConfirmed) {
      const message = `the recovery needs ?force=true: ${warnings.join('; ')}`
      throw new AnnealError('plan_has_warnings', message, { warnings })
    }
    await acceptLoss(this.#parts, partitions, down)
    return plan
  }

  /** Announces the members from before the running change. The layout is null if no change runs. */
  async cancel() {
    await this.#prepare()
    const proposal = proposeCancel(this.#parts.cluster.metadata)
    const layout = proposal && this.driver.announce(proposal)
    await this.#spread()
    return { layout }
  }

  /** Records new peer addresses. It does not wait for the peers, because they may be unreachable until it is done. */
  async #move(addresses: ReadonlyMap<string, string>, isForced: boolean): Promise<void> {
    const { selfId, config, cluster, peers, log } = this.#parts
    await this.#gossip()
    this.#checkInCluster()
    const { misplacedNotice } = cluster
    if (misplacedNotice !== null) {
      const advertised = config.node.advertisePeer ?? config.node.peer
      const isOwnMove = addresses.size === 1 && addresses.get(selfId) === advertised
      if (!isOwnMove || !isForced) refuseChange(misplacedNotice)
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
    const { cluster, peers } = this.#parts
    if (steps.length === 0) return { ...targetOf(cluster.ring), steps, dead: [] }
    return propose(cluster.metadata, cluster.ring, steps, peers.isRunning)
  }

  #proposeStaged(): Proposal {
    try {
      return this.#propose(this.#parts.cluster.metadata.staged.steps)
    } catch (thrown) {
      if (!(thrown instanceof AnnealError)) throw thrown
      throw new AnnealError(
        thrown.code,
        `${thrown.message}; \`anneal node discard\` forgets the staged steps`
      )
    }
  }

  #setStaged(steps: readonly ChangeStep[]): void {
    const { selfId: writer, cluster } = this.#parts
    const { metadata } = cluster
    if (steps.length + metadata.staged.steps.length === 0) return
    const version = Math.min(metadata.staged.version + 1, 2 ** 32 - 1)
    cluster.merge({ ...metadata, staged: { version, writer, steps } })
  }

  /**
   * Merges the metadata of the nodes, and asks them for the sizes of their data. It asks again if a running change enters
   * its next ring epoch meanwhile, because some nodes would then seem to be down.
   */
  async #askSizes() {
    await this.#prepare()
    for (let attempt = 1; ; attempt++) {
      const { ring } = this.#parts.cluster
      const reachable = reachableNodes(this.#parts)
      const answers = await askProgress(this.#parts, reachable, true)
      if (answers.size === reachable.length || attempt === attemptsMax) return answers
      await this.#gossip()
      if (this.#parts.cluster.ring === ring && attempt > 1) return answers
    }
  }

  async #prepare(): Promise<void> {
    const { cluster, peers } = this.#parts
    await this.#gossip()
    this.#checkInCluster()
    if (cluster.self === undefined || peers.awaited.length > 0 || peers.isolationReason !== null) {
      throw cannotChange('this node has not found its cluster yet; retry, or use another node')
    }
  }

  #checkInCluster(): void {
    const { id, self } = this.#parts.cluster
    if (id === null) throw cannotChange('this node belongs to no cluster; `anneal init` founds one')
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
    step.action === 'set' && (step.zone ?? step.region ?? step.weight) === undefined
  if (addresses.size === 0 || stepsOf(request).every(isMove)) return addresses
  const problem =
    'a new peer address takes effect at once, and other steps are staged: send them separately'
  refuseChange(problem)
}

function stepsOf(request: StageRequest): ChangeStep[] {
  const { join = [], leave = [], remove = [], replace = {}, set = {}, replicas, force } = request
  const named = [...join, ...leave, ...remove, ...Object.entries(replace).flat()]
  const twice = named.find((id, i) => named.indexOf(id) !== i)
  if (twice !== undefined) {
    refuseChange(`node ${twice} is named twice: give each node one step`)
  }
  return [
    ...join.map((node): ChangeStep => ({ action: 'join', node })),
    ...leave.map((node): ChangeStep => ({ action: 'leave', node })),
    ...remove.map((node): ChangeStep => ({ action: 'remove', node, ...(force && { force }) })),
    ...Object.entries(replace).map(([node, by]): ChangeStep => ({ action: 'replace', node, by })),
    ...Object.entries(set).map(([node, attributes]) => setStep(node, attributes)),
    ...(replicas === undefined ? [] : [{ action: 'replicas', replicas } as const])
  ]
}
