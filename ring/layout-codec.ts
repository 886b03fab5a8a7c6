import { create } from '@bufbuild/protobuf'
import { asBuffer } from '../core/bytes.ts'
import { DecodeError } from '../core/errors.ts'
import { layoutsMax, membersMax, replicasMax } from '../core/limits.ts'
import { idsOf } from '../core/lists.ts'
import * as schema from '../proto/gen/anneal/peer/v1/records_pb.ts'
import { claimantOf } from './claim/claimant.ts'
import {
  type ChangeStep,
  compareLayouts,
  type Layout,
  layoutStates,
  layoutsSince,
  type Staged,
  setStep
} from './layout.ts'
import { isMemberId, isPlainText, validateClaimant } from './member.ts'
import type { Replication } from './replication.ts'

export function encodeLayout(layout: Layout): schema.Layout {
  const indexes = new Map(layout.members.map(({ id }, index) => [id, index]))
  const ids = layout.replicas.flat()
  const replicas = Buffer.alloc(2 * ids.length)
  for (const [i, id] of ids.entries()) replicas.writeUInt16BE(indexes.get(id) ?? 0, 2 * i)
  return create(schema.LayoutSchema, {
    ...layout,
    steps: layout.steps.map(encodeStep),
    dead: [...layout.dead],
    members: [...layout.members],
    regions: encodeRegions(layout.replication),
    copies: layout.replicas[0]?.length ?? 0,
    replicas
  })
}

/** Decodes and validates the layouts of a message. Errors: DecodeError. */
export function decodeLayouts(wire: readonly schema.Layout[]): readonly Layout[] {
  check(wire.length <= 2 * layoutsMax, 'too many layouts')
  const layouts = wire.map(decodeLayout).sort(compareLayouts)
  check(new Set(idsOf(layouts)).size === layouts.length, 'a layout is listed twice')
  const current = layoutsSince(layouts, 'settled')
  check((current[0]?.state ?? 'settled') === 'settled', 'no layout is settled')
  for (const { replicas } of current) check(replicas.length > 0, 'a layout lacks its replicas')
  return layouts
}

function decodeLayout(wire: schema.Layout): Layout {
  const { number, id, parent, dead, startedMs, finishedMs, rowsMoved, bytesMoved } = wire
  const state = layoutStates.find((known) => known === wire.state)
  check(state !== undefined && wire.regions.length > 0, 'a layout is incomplete')
  check(isPlainText(id) && isPlainText(parent) && dead.every(isMemberId), 'a layout has a bad id')
  const figures = { startedMs, finishedMs, rowsMoved, bytesMoved }
  const isInRange = (figure: number) => Number.isInteger(figure) && figure >= 0 && figure < 8e15
  check(Object.values(figures).every(isInRange), 'a figure of a layout is out of range')
  const members = wire.members.map(claimantOf)
  check(members.length <= membersMax, 'a layout has too many members')
  for (const member of members) validateClaimant(member)
  const replication = decodeRegions(wire.regions, 1)
  const placement = { members, replication, replicas: decodeTable(wire) }
  return { number, id, parent, state, dead, ...figures, ...placement, steps: stepsFrom(wire.steps) }
}

function decodeTable({ replicas, copies, members }: schema.Layout): string[][] {
  if (replicas.length === 0) return []
  const length = replicas.length / (2 * copies)
  check(Number.isInteger(length) && length <= 65536, 'the replicas of a layout are cut short')
  return Array.from({ length }, (_, partition) => {
    const ids = Array.from({ length: copies }, (_, copy) => {
      const member = members[asBuffer(replicas).readUInt16BE(2 * (partition * copies + copy))]
      check(member !== undefined, 'a replica is not a member of its layout')
      return member.id
    })
    check(new Set(ids).size === copies, 'a partition has a replica twice')
    return ids
  })
}

export function encodeStaged(staged: Staged): schema.Staged {
  return create(schema.StagedSchema, { ...staged, steps: staged.steps.map(encodeStep) })
}

/** Decodes and validates the staged steps. Errors: DecodeError. */
export function decodeStaged({ version, writer, steps }: schema.Staged): Staged {
  return { version, writer, steps: stepsFrom(steps) }
}

function stepsFrom(steps: readonly schema.Step[]): ChangeStep[] {
  check(steps.length <= 4 * membersMax, 'a change has too many steps')
  return steps.map(stepFrom)
}

function encodeStep(step: ChangeStep) {
  if (step.action !== 'replicas') return step
  const { action, replicas } = step
  return typeof replicas === 'number'
    ? { action, replicas }
    : { action, regions: encodeRegions(Object.entries(replicas)) }
}

function stepFrom(wire: schema.Step): ChangeStep {
  const { action, node, by, zone = '', region = '', weight = 1, regions, force } = wire
  if (action === 'cancel') return { action }
  if (action === 'replicas') {
    const replicas =
      regions.length === 0
        ? checkCopies(wire.replicas, 1)
        : Object.fromEntries(decodeRegions(regions, 0))
    return { action, replicas }
  }
  validateClaimant({ id: node, host: node, zone, region, weight })
  if (action === 'join' || action === 'leave') return { action, node }
  if (action === 'remove') return force ? { action, node, force } : { action, node }
  if (action === 'replace' && isMemberId(by)) return { action, node, by }
  check(action === 'set', 'a step of a change is unknown')
  return setStep(node, wire)
}

function encodeRegions(regions: Iterable<[string, number]>) {
  return Array.from(regions, ([name, copies]) => ({ name, copies }))
}

/** Decodes and validates the numbers of replicas. Errors: DecodeError. */
function decodeRegions(regions: readonly schema.RegionCopies[], copiesMin: number): Replication {
  for (const { name } of regions) check(isPlainText(name), 'a region has a bad name')
  return new Map(regions.map(({ name, copies }) => [name, checkCopies(copies, copiesMin)]))
}

function checkCopies(copies: number, copiesMin: number): number {
  check(copies >= copiesMin && copies <= replicasMax, `${copies} replicas are out of range`)
  return copies
}

function check(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new DecodeError(problem)
}
