import { toHex } from '../../core/bytes.ts'
import { hash128 } from '../../core/hash.ts'
import { mapById, sumOf } from '../../core/lists.ts'
import { sortedByKey } from '../../core/order.ts'
import { copiesOn, type Placement } from '../../ring/layout.ts'
import { firstFilledFor, sourcesFor } from '../../ring/membership/sources.ts'
import type { Proposal } from '../../ring/membership/transitions.ts'
import { type Ring, targetOf } from '../../ring/ring.ts'
import { dangersOf } from './commit-safety-checks.ts'
import type { MembershipParts } from './membership-parts.ts'
import { reasonsForMoves } from './plan-reasons.ts'
import { type ProgressAnswers, rowsIn } from './progress.ts'
import { setupDangers } from './setup-dangers.ts'
import { plannedSeconds } from './time-left.ts'

/** A partition whose replicas change. */
interface Shift {
  readonly id: number
  readonly before: readonly string[]
  readonly after: readonly string[]
  readonly rows: number
  readonly bytes: number
}

/** Works out what a proposal would move. `planSchema` describes the fields. */
export function describePlan(parts: MembershipParts, proposal: Proposal, answers: ProgressAnswers) {
  const { cluster, config } = parts
  const { ring } = cluster
  const shifts = shiftsOf(ring, proposal, answers)
  const nodes = nodesOf(ring, proposal, shifts, answers)
  const living = nodes.filter(({ id }) => answers.has(id))
  const most = (field: 'rowsIn' | 'rowsOut' | 'bytesIn') =>
    Math.max(0, ...living.map((node) => node[field]))
  const secondsAtCap = most('bytesIn') / config.repair.maxBytesPerSecond
  const seconds = plannedSeconds(shifts.length, most('rowsIn'), most('rowsOut'), secondsAtCap)
  const { members, replicas, steps, dead } = proposal
  const base = cluster.newestLayout?.id ?? ring.epoch
  const { added, notes } = setupDangersOf(parts, proposal, answers)
  const warnings =
    steps.length === 0 ? [] : dangersOf(parts, proposal, nodes, answers).concat(added)
  // The digest covers the dangers, so that force accepts only the ones that the operator has seen. It omits the figures
  // after the colon, which may drift.
  const dangers = warnings.map(gistOf)
  const shown = JSON.stringify([base, steps, dead, members, replicas, dangers])
  return {
    digest: toHex(hash128(Buffer.from(shown))),
    changes: steps,
    removed: dead,
    reasons: reasonsForMoves(ring.inForce.at(-1) ?? proposal, proposal),
    moves: movesOf(ring, proposal, shifts, answers),
    nodes,
    partitions: shifts.map(({ id, before, after }) => ({ id, before, after })),
    etaSeconds: steps.length === 0 ? 0 : seconds,
    warnings,
    notes
  }
}

/** Splits the dangers of the planned layout into those that the change adds, and the notes about those that exist already. */
function setupDangersOf(parts: MembershipParts, proposal: Proposal, answers: ProgressAnswers) {
  const textsFor = (layout: Placement) =>
    setupDangers(parts, layout, (id) => answers.get(id)?.processes).map(
      ({ text, advice }) => `${text}; ${advice}`
    )
  const known = textsFor(targetOf(parts.cluster.ring)).map(gistOf)
  const { added = [], notes = [] } = Object.groupBy(textsFor(proposal), (text) =>
    known.includes(gistOf(text)) ? 'notes' : 'added'
  )
  return { added, notes }
}

function gistOf(danger: string) {
  return danger.split(':')[0]
}

function shiftsOf(ring: Ring, proposal: Proposal, answers: ProgressAnswers): Shift[] {
  const samples = [...answers.values()].map(({ rowBytes }) => rowBytes).filter((size) => size > 0)
  const rowBytes = sumOf(samples, (size) => size / samples.length)
  return proposal.replicas.flatMap((after, id) => {
    const before = ring.inForce.at(-1)?.replicas[id] ?? []
    if (before.length === after.length && before.every((node) => after.includes(node))) return []
    const rows = rowsIn(answers, id)
    return { id, before, after, rows, bytes: Math.round(rows * rowBytes) }
  })
}

function total(shifts: readonly Shift[], field: 'rows' | 'bytes'): number {
  return sumOf(shifts, (shift) => shift[field])
}

const gains = (id: string) => (shift: Shift) =>
  shift.after.includes(id) && !shift.before.includes(id)
const loses = (id: string) => (shift: Shift) =>
  shift.before.includes(id) && !shift.after.includes(id)

function movesOf(
  ring: Ring,
  proposal: Proposal,
  shifts: readonly Shift[],
  answers: ProgressAnswers
) {
  return proposal.members.flatMap((member) => {
    const sourceOf = ({ id }: Shift) => {
      const sources = sourcesFor(ring, id, member)
      return (
        firstFilledFor(ring, proposal, id, member.id) ??
        sources.find((source) => answers.has(source)) ??
        null
      )
    }
    const bySource = Map.groupBy(shifts.filter(gains(member.id)), sourceOf)
    return [...bySource.keys()].sort().map((from) => {
      const moved = bySource.get(from) ?? []
      const sizes = { rows: total(moved, 'rows'), bytes: total(moved, 'bytes') }
      return { from, to: member.id, partitions: moved.length, ...sizes }
    })
  })
}

function nodesOf(
  ring: Ring,
  proposal: Proposal,
  shifts: readonly Shift[],
  answers: ProgressAnswers
) {
  const current = ring.inForce.at(-1) ?? proposal
  const members = mapById([...current.members, ...proposal.members])

  return sortedByKey(members).map(([id, { host, zone }]) => {
    const [gained, lost] = [shifts.filter(gains(id)), shifts.filter(loses(id))]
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
