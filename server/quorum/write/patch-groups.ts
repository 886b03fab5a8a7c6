import type { TimerHandle } from '../../../core/ports.ts'
import type { PatchGroup } from '../../../storage/documents/patch.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { Coordinate, KeyWrite, WriteResult } from './key-write.ts'
import { timedOutBeforeStart } from './write-errors.ts'

/** The longest that a patch waits for the previous version of its document, which may be waiting for a far replica. */
const waitMsMax = 10
const patchesMax = 256

interface Waiting {
  readonly write: KeyWrite
  readonly deadlineMs: number
  readonly result: PromiseWithResolvers<WriteResult>
}

/**
 * Lets concurrent patches of one document share a version. A patch starts at once if no version of its document is
 * being written here. The patches that arrive meanwhile form the next group.
 */
export class PatchGroups {
  readonly #context: CoordinatorContext
  readonly #coordinate: Coordinate
  /** Has an entry while a version is being written. */
  readonly #waiting = new Map<string, Waiting[]>()

  constructor(context: CoordinatorContext, coordinate: Coordinate) {
    this.#context = context
    this.#coordinate = coordinate
  }

  /** Coordinates a write of one patch on this node. Errors: those of the patch, and those of its group's write. */
  write(write: KeyWrite): Promise<WriteResult> {
    const { key, change, w, sloppy, localRegion, timeoutMs } = write
    // A group has the shortest timeout of its members, so only similar timeouts share one.
    const terms = [w, sloppy, localRegion, Math.round(Math.log2(timeoutMs)), change.value === null]
    const id = `${terms.join()} ${Buffer.from(key.row).toString('latin1')}`
    const deadlineMs = this.#context.clock.monotonic() + timeoutMs
    const waiting = { write, deadlineMs, result: Promise.withResolvers<WriteResult>() }
    const queue = this.#waiting.get(id)
    // A patch that needs certain versions may have to fetch them, or fail for lack of them.
    if (change.context.size > 0) void this.#run(write, [waiting])
    else if (queue !== undefined) queue.push(waiting)
    else {
      this.#waiting.set(id, [waiting])
      this.#startNext(id)
    }
    return waiting.result.promise
  }

  #startNext(id: string): void {
    const { timers } = this.#context
    const members = this.#waiting.get(id)?.splice(0, patchesMax) ?? []
    const [first] = members
    if (first === undefined) return void this.#waiting.delete(id)
    let timer: TimerHandle | null = null
    const goOn = () => {
      if (timer === null) return
      timers.clear(timer)
      timer = null
      this.#startNext(id)
    }
    timer = timers.set(goOn, waitMsMax)
    void this.#run(first.write, members).then(goOn)
  }

  async #run(first: KeyWrite, members: readonly Waiting[]): Promise<void> {
    const patchOf = ({ write }: Waiting) => write.change.group?.patches ?? []
    const group: PatchGroup = { patches: members.flatMap(patchOf), refusals: new Map() }
    const least = (of: (member: Waiting) => number) => Math.min(...members.map(of))
    const timeoutMs = Math.ceil(least((one) => one.deadlineMs) - this.#context.clock.monotonic())
    const notAfterMs = least(({ write }) => write.notAfterMs ?? Number.POSITIVE_INFINITY)
    const wantedMs = least(({ write }) => write.wantedMs)
    const change = { ...first.change, group }
    const [outcome] = await Promise.allSettled([
      timeoutMs > 0
        ? this.#coordinate({ ...first, change, timeoutMs, notAfterMs, wantedMs })
        : Promise.reject(timedOutBeforeStart(first.timeoutMs))
    ])
    for (const member of members) {
      const [patch] = patchOf(member)
      const refusal = patch && group.refusals.get(patch)
      if (refusal !== undefined) member.result.reject(refusal)
      else if (outcome.status === 'rejected') member.result.reject(outcome.reason)
      else member.result.resolve(outcome.value)
    }
  }
}
