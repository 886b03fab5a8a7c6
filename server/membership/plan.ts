import { assert } from '../../core/assert.ts'
import { hash128 } from '../../core/hash.ts'
import { idsOf, mapById, splitBy, sum, sumOf } from '../../core/lists.ts'
import { sortedByKey } from '../../core/order.ts'
import type { ReportOf } from '../../core/report-of.ts'
import { namesThat } from '../../core/wording.ts'
import type { ChangeStep } from '../../ring/layout.ts'
import { copiesOn, type Placement } from '../../ring/layout.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { firstFilledFor, sourcesFor } from '../../ring/membership/sources.ts'
import type { Proposal } from '../../ring/membership/transitions.ts'
import { type Ring, targetOf } from '../../ring/ring.ts'
import { dangersOf } from './commit-safety-checks.ts'
import type { MembershipParts } from './membership-parts.ts'
import { reasonsForMoves } from './plan-reasons.ts'
import { type ProgressAnswers, rowsIn } from './progress.ts'
import type { PlannedNode, planSchema } from './schemas.ts'
import { outgrownExpectedNodes, setupDangers } from './setup-dangers.ts'
import { plannedSeconds } from './time-left.ts'

/** A partition whose replicas change. */
interface Shift {
  readonly id: number
  readonly before: readonly string[]
  readonly after: readonly string[]
  readonly rows: number
  readonly bytes: number
}

/** The parts of a node that a plan reads. */
type PlanParts = Pick<
  MembershipParts,
  'cluster' | 'config' | 'clock' | 'backupTimes' | 'ballotCatchUps'
>

/** What a proposal would move, and its dangers. */
export interface MembershipPlan extends ReportOf<typeof planSchema> {
  readonly changes: readonly ChangeStep[]
}

/** Works out the plan of a proposal from the sizes that the nodes have reported. */
export function describePlan(
  parts: PlanParts,
  proposal: Proposal,
  answers: ProgressAnswers
): MembershipPlan {
  const { cluster, config } = parts
  const { ring } = cluster
  const shifts = shiftsOf(ring, proposal, answers)
  const nodes = nodesOf(ring, proposal, shifts, answers)
  const living = nodes.filter(({ id }) => answers.has(id))
  const most = (field: 'rowsIn' | 'rowsOut' | 'bytesIn') =>
    Math.max(0, ...living.map((node) => node[field]))
  const secondsAtCap = most('bytesIn') / config.repair.maxBytesPerSecond
  const seconds = plannedSeconds(shifts.length, most('rowsIn'), most('rowsOut'), secondsAtCap)
  const { steps, dead } = proposal
  const base = cluster.newestLayout?.id ?? ring.epoch
  const { added, notes } = setupDangersOf(parts, proposal, answers)
  const warnings =
    steps.length === 0 ? [] : dangersOf(parts, proposal, nodes, answers).concat(added)
  return {
    digest: digestOf(base, proposal, warnings),
    changes: steps,
    removed: dead,
    reasons: reasonsForMoves(ring.inForce.at(-1) ?? proposal, proposal),
    moves: movesOf(ring, proposal, shifts, answers),
    nodes,
    partitions: shifts.map(({ id, before, after }) => ({ id, before, after })),
    etaSeconds: steps.length === 0 ? 0 : seconds,
    warnings,
    notes: isTrial(config, proposal, answers)
      ? notes
      : [...notes, ...lostTwins(targetOf(ring), proposal)]
  }
}

/** A member with less data is filled within minutes, so it needs no clone. */
const cloneWorthyBytesMin = 1024 ** 3

/** Whether the members are small and need no backup, as those of the demo. Such a cluster will never need a clone. */
function isTrial(config: PlanParts['config'], after: Placement, answers: ProgressAnswers): boolean {
  if (config.backup.warnIfMissing) return false
  const rows = sum(after.replicas.map((ids, partition) => ids.length * rowsIn(answers, partition)))
  return (rows * meanRowBytes(answers)) / after.members.length < cloneWorthyBytesMin
}

/** Names the members that have no twin after a change, if it takes the twins of any of them. */
function lostTwins(before: Placement, after: Placement): string[] {
  const had = membersWithTwins(before)
  const have = membersWithTwins(after)
  const alone = idsOf(after.members).filter((id) => !have.has(id))
  if (!alone.some((id) => had.has(id))) return []
  const who = namesThat(new HostNames(after.members).hostsOf(alone), 'is', 'are')
  return [
    `${who} left without a twin, which is a member with exactly the same partitions. After the loss of a disk, \`anneal clone\` needs one, and a fill takes several times as long. With three replicas, all members have twins if a region has 3, 6, 9 or another multiple of three equal hosts, in equal zones`
  ]
}

function membersWithTwins({ replicas }: Placement): Set<string> {
  const copies = replicas.flatMap((ids, partition) => ids.map((id) => ({ id, partition })))
  const held = [...Map.groupBy(copies, ({ id }) => id)]
  const alike = splitBy(held, ([, own]) => own.map(({ partition }) => partition).join())
  return new Set(alike.flatMap((group) => (group.length > 1 ? group.map(([id]) => id) : [])))
}

/**
 * Returns the digest by which a commit names the plan that the operator has seen. `base` identifies the layout that the
 * plan starts from. The digest covers the dangers, so that force accepts only the ones that were shown.
 */
function digestOf(base: string, proposal: Proposal, warnings: readonly string[]): string {
  const { members, replicas, steps, dead } = proposal
  const shown = JSON.stringify([base, steps, dead, members, replicas, warnings.map(gistOf)])
  return hash128(Buffer.from(shown)).toHex()
}

/** Splits the dangers of the planned layout into those that the change adds, and the notes, which need no force. */
function setupDangersOf(
  parts: PlanParts,
  proposal: Proposal,
  answers: ProgressAnswers
): Record<'added' | 'notes', string[]> {
  const textOf = ({ text, advice }: Record<'text' | 'advice', string>) => `${text}; ${advice}`
  const textsFor = (layout: Placement) =>
    setupDangers(parts, layout, (id) => answers.get(id)?.processes).map(textOf)
  const known = textsFor(targetOf(parts.cluster.ring)).map(gistOf)
  const { added = [], notes = [] } = Object.groupBy(textsFor(proposal), (text) =>
    known.includes(gistOf(text)) ? 'notes' : 'added'
  )
  const outgrown = outgrownExpectedNodes(proposal, (id) => answers.get(id)?.expectedNodes)
  return { added, notes: [...notes, ...[...outgrown].map(textOf)] }
}

/** Returns the text before the first colon, which identifies a danger. The figures after it may drift. */
function gistOf(danger: string): string {
  const [gist = danger] = danger.split(':')
  return gist
}

/** Each node with data has sampled the size of its rows. The plan uses the mean of those samples. */
function meanRowBytes(answers: ProgressAnswers): number {
  const samples = [...answers.values()].map(({ rowBytes }) => rowBytes).filter((size) => size > 0)
  return samples.length === 0 ? 0 : sum(samples) / samples.length
}

function shiftsOf(ring: Ring, proposal: Proposal, answers: ProgressAnswers): Shift[] {
  const rowBytes = meanRowBytes(answers)
  const shifts: Shift[] = []
  for (const [id, after] of proposal.replicas.entries()) {
    const before = ring.inForce.at(-1)?.replicas[id] ?? []
    if (before.length === after.length && before.every((node) => after.includes(node))) continue
    const rows = rowsIn(answers, id)
    shifts.push({ id, before, after, rows, bytes: Math.round(rows * rowBytes) })
  }
  return shifts
}

function total(shifts: readonly Shift[], field: 'rows' | 'bytes'): number {
  return sumOf(shifts, (shift) => shift[field])
}

function gainedBy(id: string, shifts: readonly Shift[]): Shift[] {
  return shifts.filter(({ before, after }) => after.includes(id) && !before.includes(id))
}

function lostBy(id: string, shifts: readonly Shift[]): Shift[] {
  return shifts.filter(({ before, after }) => before.includes(id) && !after.includes(id))
}

/** Lists, for each receiving node, the partitions that it gets from each source. */
function movesOf(
  ring: Ring,
  proposal: Proposal,
  shifts: readonly Shift[],
  answers: ProgressAnswers
): MembershipPlan['moves'] {
  return proposal.members.flatMap((member) => {
    const sourceOf = ({ id }: Shift) => {
      const sources = sourcesFor(ring, id, member)
      return (
        firstFilledFor(ring, proposal, id, member.id) ??
        sources.find((source) => answers.has(source)) ??
        null
      )
    }
    const bySource = Map.groupBy(gainedBy(member.id, shifts), sourceOf)
    return [...bySource.keys()].sort().map((from) => {
      const moved = bySource.get(from)
      assert(moved !== undefined, 'a source has partitions')
      return {
        from,
        to: member.id,
        partitions: moved.length,
        rows: total(moved, 'rows'),
        bytes: total(moved, 'bytes')
      }
    })
  })
}

function nodesOf(
  ring: Ring,
  proposal: Proposal,
  shifts: readonly Shift[],
  answers: ProgressAnswers
): PlannedNode[] {
  const current = ring.inForce.at(-1) ?? proposal
  const members = mapById([...current.members, ...proposal.members])

  return sortedByKey(members).map(([id, { host, zone }]) => {
    const gained = gainedBy(id, shifts)
    const lost = lostBy(id, shifts)
    return {
      id,
      host,
      zone,
      partitionsBefore: copiesOn(id, current),
      partitionsAfter: copiesOn(id, proposal),
      rowsIn: total(gained, 'rows'),
      bytesIn: total(gained, 'bytes'),
      rowsOut: total(lost, 'rows'),
      bytesOut: total(lost, 'bytes'),
      freeBytes: answers.get(id)?.freeBytes ?? null
    }
  })
}
