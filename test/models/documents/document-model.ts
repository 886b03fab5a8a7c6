/**
 * The specification of documents. A state is the set of operations that a replica has seen, so the join is the union.
 * Each operation remembers the set that it saw, and removes exactly those operations. Nothing is ever summarised.
 */
import type { PatchOperation } from '../../../storage/documents/patch.ts'

export interface Event extends PatchOperation {
  readonly saw: History
  /** Orders concurrent writes to a register. */
  readonly timeMs: number
  readonly writer: string
}

export type History = ReadonlySet<Event>

function isWithin(path: readonly string[], above: readonly string[]): boolean {
  return above.every((name, depth) => path[depth] === name)
}

/** The updates at or below a path that no delete of that path, or of an object above it, has seen. */
function updatesAt(history: History, path: readonly string[]): Event[] {
  const deletes = [...history].filter((one) => one.op === 'delete' && isWithin(path, one.path))
  return [...history].filter(
    (one) =>
      one.op !== 'delete' &&
      one.op !== 'remove' &&
      isWithin(one.path, path) &&
      !deletes.some(({ saw }) => saw.has(one))
  )
}

/** The value of the field at `path`, or undefined if it is absent. */
export function valueAt(history: History, path: readonly string[] = []): unknown {
  const updates = updatesAt(history, path)
  const below = updates.flatMap((one) => one.path.slice(path.length, path.length + 1))
  if (below.length > 0 || path.length === 0) {
    const members = [...new Set(below)].map((name) => [name, valueAt(history, [...path, name])])
    return Object.fromEntries(members.filter(([, value]) => value !== undefined))
  }
  const withOp = (op: PatchOperation['op']) => updates.filter((one) => one.op === op)
  if (withOp('add').length > 0) {
    const removes = [...history].filter((one) => one.op === 'remove')
    const isRemoved = (add: Event) =>
      removes.some(
        (one) =>
          one.path.join() === path.join() && one.argument === add.argument && one.saw.has(add)
      )
    const kept = withOp('add').filter((add) => !isRemoved(add))
    return [...new Set(kept.map(({ argument }) => Number(argument)))].sort()
  }
  if (withOp('increment').length > 0) {
    return withOp('increment').reduce((sum, { argument }) => sum + Number(argument), 0)
  }
  const sets = [...history].filter((one) => one.op === 'set' && one.path.join() === path.join())
  const [latest] = withOp('set')
    .filter((one) => !sets.some(({ saw }) => saw.has(one)))
    .sort((a, b) => b.timeMs - a.timeMs || (a.writer < b.writer ? 1 : -1))
  return latest && Number(latest.argument)
}
