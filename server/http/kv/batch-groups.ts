/** Finds the operations of a batch that need not wait for each other, although they are on one key. */

import { patchOperationsMax } from '../../../core/limits.ts'
import { increaseCount } from '../../../core/maps.ts'
import type { BucketType } from '../../../storage/rows/stored-bucket.ts'
import { requestsPerTick } from '../../gateway/tick-queue.ts'
import type { BatchOperation } from '../schemas/batch.ts'

/** Operations that follow each other on one key. Several are either patches or equal increments. */
export type OperationGroup = readonly [BatchOperation, ...BatchOperation[]]

/** Up to this many patches of one document are written one by one, so that each result shows the effect of its own patch. */
const separatePatchesMax = 100

export interface PlannedGroup {
  readonly members: [BatchOperation, ...BatchOperation[]]
  /** The previous group on the same key, which must end first. */
  readonly after: PlannedGroup | undefined
  /** Resolves when the group has ended. Null until it starts. */
  running: Promise<void> | null
  /** The number of operations on the document in all its patches. */
  changes: number
}

export function idOfKey({ bucket, key }: BatchOperation): string {
  return JSON.stringify([bucket, key])
}

/** Returns the groups in the order of their first operations. Each operation is in one group. */
export function groupOperations(
  operations: readonly BatchOperation[],
  typeOf: (bucket: string) => BucketType
): PlannedGroup[] {
  const groups: PlannedGroup[] = []
  const lastByKey = new Map<string, PlannedGroup>()
  const patches = new Map<string, number>()
  for (const one of operations) if (one.op === 'patch') increaseCount(patches, idOfKey(one))
  for (const operation of operations) {
    const id = idOfKey(operation)
    const last = lastByKey.get(id)
    const staysAlone = operation.op === 'patch' && (patches.get(id) ?? 0) <= separatePatchesMax
    if (last !== undefined && !staysAlone && mayJoin(last, operation, typeOf(operation.bucket))) {
      last.members.push(operation)
      last.changes += changesOf(operation).length
    } else {
      const changes = changesOf(operation).length
      const group: PlannedGroup = { members: [operation], after: last, running: null, changes }
      lastByKey.set(id, group)
      groups.push(group)
    }
  }
  return groups
}

/** Returns one patch that has the effect of all patches of the group. */
export function joinedPatch(patches: OperationGroup): BatchOperation {
  const [first] = patches
  if (patches.length === 1) return first
  const ttl = patches.findLast((patch) => typeof patch.ttl === 'number')?.ttl ?? null
  return { ...first, ops: patches.flatMap(changesOf), ttl }
}

function mayJoin(
  { members, changes }: PlannedGroup,
  next: BatchOperation,
  type: BucketType
): boolean {
  const [first] = members
  if (type === 'crdt') {
    const fits = changes + changesOf(next).length <= patchOperationsMax
    return fits && isPlainPatch(first) && isPlainPatch(next)
  }
  // Equal increments may take effect in any order, because only their results tell them apart.
  const isEqual = first.by === next.by && first.ttl === next.ttl
  return isEqual && members.length < requestsPerTick && [first, next].every(isPlainIncrement)
}

/** A patch with a context or a condition depends on the version before it, so it runs alone. */
function isPlainPatch(operation: BatchOperation): boolean {
  const isUnconditional = !operation.context && hasOnly(operation, ['ops', 'ttl', 'context'])
  return operation.op === 'patch' && isUnconditional && changesOf(operation).length > 0
}

function isPlainIncrement(operation: BatchOperation): boolean {
  return operation.op === 'increment' && hasOnly(operation, ['by', 'ttl'])
}

function hasOnly(operation: BatchOperation, fields: readonly (keyof BatchOperation)[]): boolean {
  const allowed: readonly string[] = ['op', 'bucket', 'key', ...fields]
  return Object.keys(operation).every((field) => allowed.includes(field))
}

function changesOf({ ops }: BatchOperation): unknown[] {
  return Array.isArray(ops) ? ops : []
}
