// Renders anti-entropy messages for transcripts. A tree node is written as partition/index, and a dot as node:counter.

import { sum } from '../../../core/lists.ts'
import {
  type InitiatorMessage,
  type ResponderMessage,
  RootStatusSchema
} from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import {
  decodeDeltas,
  decodeHeaders,
  decodeRanges,
  split,
  type VersionHeader
} from '../../../repair/anti-entropy/column-codec.ts'
import type { ShippedRow } from '../../../repair/anti-entropy/session-ports.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'

export function describeRequest({ step }: InitiatorMessage): string[] {
  switch (step.case) {
    case 'roots':
      return decodeRanges(step.value.partitionRanges).map(
        (partition) => `partition ${partition}: root hash`
      )
    case 'descent':
      return [`hashes below level-1 nodes ${nodes(step.value.nodeDeltas, 16).join(' ')}`]
    case 'leaves':
      return nodes(step.value.leafDeltas).map(
        (leaf, i) => `leaf ${leaf}: hashes of ${step.value.rowCounts[i]} row(s)`
      )
    case 'rows':
      return nodes(step.value.leafDeltas).map((leaf) => `wants a row of leaf ${leaf}`)
    case 'fill':
      return [
        `partition ${step.value.partition}, leaves ${step.value.leafFrom} to ${step.value.leafTo - 1}`
      ]
    case 'proof':
      return [`equal: ${decodeRanges(step.value.equalRanges).join(' ')}`]
    default:
      return []
  }
}

export function describeResponse(
  { step }: ResponderMessage,
  { step: asked }: InitiatorMessage
): string[] {
  if (step.case === 'roots' && asked.case === 'roots') {
    const statuses = step.value.statuses.map((status) => RootStatusSchema.value[status]?.localName)
    return decodeRanges(asked.value.partitionRanges).map((p, i) => `partition ${p}: ${statuses[i]}`)
  }
  if (step.case === 'leaves' && asked.case === 'leaves') {
    const { leafDeltas, rowCounts } = asked.value
    const unmatched = decodeDeltas(step.value.unmatchedDeltas)
    const flags = Array.from({ length: sum(rowCounts) }, (_, i) => Number(unmatched.includes(i)))
    const counts = split(flags, rowCounts).map(sum)
    return decodeHeaders(step.value).map((rows, i) => {
      const held = rows.flatMap(({ versions }) => versions.map(header)).join(', ') || 'nothing'
      return `leaf ${nodes(leafDeltas)[i]}: ${counts[i]} unmatched; n2 has ${held} instead`
    })
  }
  if (step.case === 'descent')
    return [`hashes below level-2 nodes ${nodes(step.value.nodeDeltas, 256).join(' ')}`]
  if (step.case === 'proof') return [`proven: ${decodeRanges(step.value.provenRanges).join(' ')}`]
  const roots =
    step.case === 'rows' && asked.case === 'rows' ? decodeRanges(asked.value.rootRanges) : []
  return roots.length > 0 ? [`new root hashes: ${roots.join(' ')}`] : []
}

export function describeVersions(versions: Versions): string {
  return versions.map((version) => `${version.value ?? 'tombstone'} ${header(version)}`).join(', ')
}

function header({ dot, causalContext }: VersionHeader): string {
  const entries = [[dot.actor, dot.counter] as const, ...causalContext]
  const [own, ...seen] = entries.map(([actor, counter]) => `${actor.slice(0, 2)}:${counter}`)
  return seen.length === 0 ? `[${own}]` : `[${own} after ${seen.join(' ')}]`
}

export function describeRows(rows: readonly ShippedRow[]): string[] {
  return rows.map(
    ({ key, object }) => `${key.key} = ${describeVersions(decodeForeignObject(object))}`
  )
}

function nodes(deltas: readonly number[], perTree = 1024): string[] {
  return decodeDeltas(deltas).map((node) => `${Math.floor(node / perTree)}/${node % perTree}`)
}
