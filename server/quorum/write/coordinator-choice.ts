import { peerBytesPerMsMin } from '../../../core/limits.ts'
import { sum } from '../../../core/lists.ts'
import { increaseCount } from '../../../core/maps.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import { bytesOfWrite } from '../../../storage/versions/write.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { preferredFirst } from '../preferred-replicas.ts'
import { fallbackCandidates, mayFallbackCoordinate } from '../sloppy-quorum.ts'
import { mayCoordinate } from './fitness.ts'
import type { KeyWrite } from './key-write.ts'
import { isRepeatable } from './stamps.ts'

/** The minimum time that a coordinator gets before the write moves on to another. */
const patienceMsMin = 200
/** The minimum time that a coordinator gets if the write has a very short timeout. */
const hastyPatienceMs = 25
const triesPerNodeMax = 1 + epochRetriesMax

/** The replicas that can coordinate the write, as far as this node knows. */
export function healthyReplicas(context: CoordinatorContext, write: KeyWrite): string[] {
  const { peers, selfId, replicasOf } = context
  const kind = kindOfWrite(write.change)
  return replicasOf(write.key).filter((id) =>
    id === selfId ? mayCoordinate(context, write) : peers.accepts(id, kind)
  )
}

/** Decides which node gets a forwarded write next, and how long it may take. */
export class CoordinatorChoice {
  readonly #context: CoordinatorContext
  readonly #write: KeyWrite
  readonly #stamper: string | null
  readonly #tries = new Map<string, number>()

  /** `stamper` is the replica that has stamped the write. It is asked first. */
  constructor(context: CoordinatorContext, write: KeyWrite, stamper: string | null) {
    this.#context = context
    this.#write = write
    this.#stamper = stamper
  }

  /** Lists the possible coordinators, best first: the healthy replicas or, if there are none, fallbacks. */
  candidates(): string[] {
    const context = this.#context
    const write = this.#write
    const { peers, selfId, hints, cluster } = context
    const kind = kindOfWrite(write.change)
    let nodes = healthyReplicas(context, write)
    const isSloppy = write.sloppy && mayFallbackCoordinate(cluster.ring, typeOf(write.key))
    if (nodes.length === 0 && isSloppy && hints !== null && !isRepeatable(write)) {
      const accepts = (id: string) =>
        id === selfId ? context.accepts(kind) : peers.accepts(id, kind)
      nodes = fallbackCandidates(context, context.partitionOf(write.key)).filter(accepts)
    }
    // Each term outweighs all later ones together.
    const costOf = (id: string) =>
      4 * this.#triesOf(id) +
      2 * Number(id !== this.#stamper) +
      Number(id === selfId && !context.store.hasRoom)
    return preferredFirst(context, nodes)
      .filter((id) => this.#triesOf(id) < triesPerNodeMax)
      .sort((a, b) => costOf(a) - costOf(b))
  }

  noteTry(node: string): void {
    increaseCount(this.#tries, node)
  }

  exclude(node: string): void {
    this.#tries.set(node, triesPerNodeMax)
  }

  /**
   * Returns how long to wait for `target`, which is one of `candidates`. That is twice the usual time, and doubles with
   * each try, but always leaves time for another coordinator.
   */
  patienceMs(target: string, candidates: readonly string[], leftMs: number): number {
    const { peers, cluster, slowPeers, selfId } = this.#context
    const tries = sum([...this.#tries.values()])
    const usualMs = Math.max(patienceMsMin, 2 * slowPeers.forwarding.boundMs) * 2 ** (tries - 1)
    const workMs = Math.min(
      usualMs + bytesOfWrite(this.#write.change) / peerBytesPerMsMin,
      leftMs / 3
    )
    // The target's own round trip may be the very thing that is slow.
    const alike = candidates.filter(
      (id) => id !== selfId && cluster.isFar(id) === cluster.isFar(target)
    )
    const roundTripMs = Math.min(...alike.map((id) => peers.roundTripTo(id).boundMs))
    return Math.ceil(Math.min(leftMs, roundTripMs + Math.max(hastyPatienceMs, workMs)))
  }

  #triesOf(node: string): number {
    return this.#tries.get(node) ?? 0
  }
}
