import { latin1Of } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { RequestRecord } from '../process/request-record.ts'
import type { AtomicWrites } from './atomic-writes.ts'
import type { Computation, Computed, LackOfRoom } from './computation.ts'
import { ComputedWrite } from './computed-write.ts'

type Result = Pick<Computed, 'result'> | LackOfRoom

interface Member {
  readonly computation: Computation
  readonly request: RequestRecord
  readonly outcome: PromiseWithResolvers<Result>
}

const membersMax = 64

/**
 * Runs the computations of a node. Those that overwrite the same keys without reading them share a transaction if they have to
 * wait, like the workers that refill a cache. They are concurrent, so they take effect in a row, and only the last values are stored.
 */
export class ComputedWrites {
  readonly #atomic: AtomicWrites
  /** By the bucket and the keys. It has an entry while such a write runs. */
  readonly #waiting = new Map<string, Member[]>()

  constructor(atomic: AtomicWrites) {
    this.#atomic = atomic
  }

  /** `bucket` is a stored bucket. Errors: those of `ComputedWrite.run`. */
  run(bucket: Buffer, computation: Computation, request: RequestRecord): Promise<Result> {
    if (computation.keys.some(({ need }) => need !== 'nothing'))
      return new ComputedWrite(this.#atomic, bucket, computation, request).run()
    const id = JSON.stringify([bucket, ...computation.keys.map(({ name }) => name)].map(latin1Of))
    const member = { computation, request, outcome: Promise.withResolvers<Result>() }
    const queue = this.#waiting.get(id)
    if (queue === undefined) void this.#serve(id, bucket, [member])
    else queue.push(member)
    return member.outcome.promise
  }

  async #serve(id: string, bucket: Buffer, queue: Member[]): Promise<void> {
    this.#waiting.set(id, queue)
    while (queue.length > 0) await this.#runTogether(bucket, queue.splice(0, membersMax))
    this.#waiting.delete(id)
  }

  /** If the shared transaction has had no effect, one member may be the cause, so each then runs by itself. Never rejects. */
  async #runTogether(bucket: Buffer, members: readonly Member[]): Promise<void> {
    const write = (computation: Computation, request: RequestRecord) =>
      new ComputedWrite(this.#atomic, bucket, computation, request).run()
    const [first] = members
    if (first !== undefined && members.length > 1) {
      const results = new Map<Member, Result>()
      const hasLeft = () => members.some(({ request }) => request.hasLeft?.())
      const joined = joinedComputation(first.computation, members, results)
      const outcome = await write(joined, { deadline: first.request.deadline, hasLeft }).catch(
        AnnealError.from
      )
      if (outcome instanceof AnnealError && outcome.details['applied'] !== false)
        return members.forEach((member) => void member.outcome.reject(outcome))
      if ('result' in outcome)
        return results.forEach((result, member) => void member.outcome.resolve(result))
    }
    for (const { computation, request, outcome } of members)
      outcome.resolve(write(computation, request))
    await Promise.allSettled(members.map(({ outcome }) => outcome.promise))
  }
}

/** Computes the members in a row, and stores the result of each in `results`. */
function joinedComputation(
  first: Computation,
  members: readonly Member[],
  results: Map<Member, Result>
): Computation {
  return {
    ...first,
    async compute(found, nowMs) {
      let joined: Computed = { nexts: [], result: new Uint8Array(), restsOnTime: false }
      for (const member of members) {
        const computed = await member.computation.compute(found, nowMs)
        if ('neededBytes' in computed) return computed
        results.set(member, computed)
        joined = { ...computed, restsOnTime: joined.restsOnTime || computed.restsOnTime }
      }
      return joined
    }
  }
}
