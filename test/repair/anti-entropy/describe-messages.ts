// Renders anti-entropy messages for transcripts. A tree node is written as partition/index, and a dot as node:counter.

import { sum } from '../../../core/lists.ts'
import { RootStatusSchema } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import {
  decodeDeltas,
  decodeRanges,
  decodeRows,
  split
} from '../../../repair/anti-entropy/column-codec.ts'
import type {
  AntiEntropyRequest,
  AntiEntropyResponse
} from '../../../repair/anti-entropy/messages.ts'
import { decodeHeaders, type VersionHeader } from '../../../repair/anti-entropy/row-headers.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'

export function describeRequest(request: AntiEntropyRequest): string[] {
  const { step } = request
  switch (step.case) {
    case 'open':
      return decodeRanges(step.value.partitionRanges).map(
        (partition) => `partition ${partition}: root hash`
      )
    case 'descend':
      return [`hashes below level-1 nodes ${nodes(step.value.nodeDeltas, 16).join(' ')}`]
    case 'compare':
      return nodes(step.value.leafDeltas).map(
        (leaf, i) => `leaf ${leaf}: hashes of ${step.value.rowCounts[i]} row(s)`
      )
    case 'transfer':
      return [
        ...rowsOf(request),
        ...nodes(step.value.leafDeltas).map((leaf) => `wants a row of leaf ${leaf}`)
      ]
    case 'pull':
      return [
        `partition ${request.partitions}, leaves ${step.value.leafFrom} to ${step.value.leafTo - 1}`
      ]
    case 'close':
      return [`equal: ${decodeRanges(step.value.equalRanges).join(' ')}`]
    default:
      return []
  }
}

export function describeResponse(
  response: AntiEntropyResponse,
  { step: asked, partitions }: AntiEntropyRequest
): string[] {
  const { step } = response
  if (step.case === 'open' && asked.case === 'open') {
    const statuses = step.value.statuses.map((status) => RootStatusSchema.value[status]?.localName)
    return decodeRanges(asked.value.partitionRanges).map((p, i) => `partition ${p}: ${statuses[i]}`)
  }
  if (step.case === 'compare' && asked.case === 'compare') {
    const { leafDeltas, rowCounts } = asked.value
    const unmatched = decodeDeltas(step.value.unmatchedDeltas)
    const flags = Array.from({ length: sum(rowCounts) }, (_, i) => Number(unmatched.includes(i)))
    const counts = split(flags, rowCounts).map(sum)
    return decodeHeaders(step.value).map((rows, i) => {
      const held = rows.flatMap(({ versions }) => versions.map(header)).join(', ') || 'nothing'
      return `leaf ${nodes(leafDeltas)[i]}: ${counts[i]} unmatched; n2 has ${held} instead`
    })
  }
  if (step.case === 'descend')
    return [`hashes below level-2 nodes ${nodes(step.value.nodeDeltas, 256).join(' ')}`]
  if (step.case === 'close') return [`proven: ${decodeRanges(step.value.provenRanges).join(' ')}`]
  const hasRoots = step.case === 'transfer' && step.value.roots.length > 0
  return [
    ...rowsOf(response),
    ...(hasRoots ? [`new root hashes: ${partitions.toSorted().join(' ')}`] : [])
  ]
}

export function describeVersions(versions: Versions): string {
  return versions.map((version) => `${version.value ?? 'tombstone'} ${header(version)}`).join(', ')
}

function header({ dot, causalContext }: VersionHeader): string {
  const entries = [[dot.actor, dot.counter] as const, ...causalContext]
  const [own, ...seen] = entries.map(([actor, counter]) => `${actor.slice(0, 2)}:${counter}`)
  return seen.length === 0 ? `[${own}]` : `[${own} after ${seen.join(' ')}]`
}

function rowsOf({ rows }: AntiEntropyRequest | AntiEntropyResponse): string[] {
  return Array.from(
    decodeRows(rows),
    ({ key, object }) => `${key.key} = ${describeVersions(decodeForeignObject(object))}`
  )
}

function nodes(deltas: readonly number[], perTree = 1024): string[] {
  return decodeDeltas(deltas).map((node) => `${Math.floor(node / perTree)}/${node % perTree}`)
}
