import { assert } from '../../../core/assert.ts'
import { patchOperationsMax } from '../../../core/limits.ts'
import { maxBy } from '../../../core/order.ts'
import { withTimeLimit } from '../../../core/waiting.ts'
import type { PatchGroup } from '../../../storage/documents/patch.ts'
import type { PatchWrite } from '../../../storage/versions/write.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { CoordinatorRole, KeyWrite, WriteResult } from './key-write.ts'

/** How long a patch waits for the previous version of its document, which may be waiting for a far replica. */
const waitMsMax = 10
const patchesMax = 256

type CoordinateAs = (write: KeyWrite, role: CoordinatorRole) => Promise<WriteResult>

interface Waiting {
  readonly write: KeyWrite
  readonly role: CoordinatorRole
  readonly result: PromiseWithResolvers<WriteResult>
}

/**
 * Lets concurrent patches of one document share a version. A patch starts at once if no version of its document is
 * being written here. The patches that arrive meanwhile form the next group.
 */
export class PatchGroups {
  readonly #context: CoordinatorContext
  readonly #coordinate: CoordinateAs
  /** Has an entry while a version is being written. */
  readonly #waiting = new Map<string, Waiting[]>()

  constructor(context: CoordinatorContext, coordinate: CoordinateAs) {
    this.#context = context
    this.#coordinate = coordinate
  }

  /** Coordinates a write of one patch on this node. Errors: those of the patch, and those of its group's write. */
  write(write: KeyWrite, role: CoordinatorRole): Promise<WriteResult> {
    const id = groupKeyOf(write, role)
    const waiting = { write, role, result: Promise.withResolvers<WriteResult>() }
    const queue = this.#waiting.get(id)
    // A patch that needs certain versions may have to fetch them, or fail for lack of them.
    if (patchWriteOf(write).context.size > 0) void this.#run(waiting, [waiting])
    else if (queue !== undefined) queue.push(waiting)
    else void this.#serve(id, [waiting])
    return waiting.result.promise
  }

  async #serve(id: string, queue: Waiting[]): Promise<void> {
    this.#waiting.set(id, queue)
    while (queue[0] !== undefined) {
      const writing = this.#run(queue[0], takeGroup(queue))
      await withTimeLimit(this.#context.deadlines, waitMsMax, writing)
      // The next group would only queue up for its turn. Each small group there costs as much as one large group.
      await Promise.race([writing, this.#context.documentTurns.free])
    }
    this.#waiting.delete(id)
  }

  /** If a client has left when the group would get its version, nothing is stored, and the other members start again without it. */
  async #run({ write: first, role }: Waiting, members: readonly Waiting[]): Promise<void> {
    const group: PatchGroup = { patches: members.flatMap(patchOf), refusals: new Map() }
    const earliest = maxBy(members, ({ write }) => -write.request.deadline.atMs).write.request
    let staying = members
    const hasLeft = () => {
      staying = members.filter(({ write }) => !write.request.hasLeft?.())
      return staying.length < members.length
    }
    const request = { ...earliest, hasLeft }
    const wantedMs = Math.min(...members.map(({ write }) => write.wantedMs))
    const change = { ...patchWriteOf(first), group }
    const writing = this.#coordinate({ ...first, change, request, wantedMs }, role)
    // Each member gets the error below, unless its own patch was refused.
    await writing.catch(() => {})
    const repeated = staying.length < members.length ? staying : []
    for (const member of members.filter((one) => !repeated.includes(one))) {
      const [patch] = patchOf(member)
      const refusal = patch && group.refusals.get(patch)
      if (refusal === undefined) member.result.resolve(writing)
      else member.result.reject(refusal)
    }
    if (repeated[0] !== undefined) await this.#run(repeated[0], repeated)
  }
}

function patchOf({ write }: Waiting) {
  return patchWriteOf(write).group.patches
}

function patchWriteOf({ change }: KeyWrite): PatchWrite {
  assert(change.kind === 'patch', 'only patches form groups')
  return change
}

/** Removes the members of the next group from the queue. A group is applied in one step, so it has no more operations than one patch. */
function takeGroup(queue: Waiting[]): Waiting[] {
  let operations = 0
  const end = queue.findIndex((member, i) => {
    operations += patchOf(member)[0]?.operations.length ?? 0
    return i === patchesMax || operations > patchOperationsMax
  })
  return queue.splice(0, end < 0 ? queue.length : end)
}

/** A group has the earliest deadline of its members, so only patches with a similar time left share one. */
function groupKeyOf(write: KeyWrite, role: CoordinatorRole): string {
  const { key, terms, request } = write
  const { w, sloppy, localRegion } = terms
  const timeoutClass = Math.round(Math.log2(request.deadline.leftMs))
  const isDelete = patchWriteOf(write).deletesDocument
  return [role, w, sloppy, localRegion, timeoutClass, isDelete, key.id].join()
}
