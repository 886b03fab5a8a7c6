import { latin1Of } from '../../../core/bytes.ts'
import { withDetails } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

/** Sends a write. `hasLeft` is undefined if its client stays. */
export type SendWrite<T> = (hasLeft: (() => boolean) | undefined) => Promise<T>

/** A write whose client is about to leave. */
interface Leaving {
  readonly node: Node
  readonly keys: readonly string[]
  mayHaveStarted: boolean
}

/** A client leaves after a random part of one of these times. */
const patiencesMs = [1, 10, 100, 1000]
/** The requests with which a node hands a write to another, which cannot see the client. A request for a stamp is not among them. */
const handovers: readonly string[] = ['coordinate', 'propose', 'transact']

/**
 * Lets clients leave while their writes are under way, and checks that a write which had not started by then never takes effect.
 * A write may have started once its node has changed its own copy of one of the keys, or has handed a write of one to a peer.
 * The check observes those steps itself, so it does not depend on when the node asks for the client.
 */
export class Departures {
  readonly #cluster: SimCluster
  readonly #share: number
  readonly #violation: (invariant: string, detail: string) => void
  readonly #random: SeededRandom
  readonly #leaving = new Set<Leaving>()

  constructor(
    cluster: SimCluster,
    share: number,
    violation: (invariant: string, detail: string) => void
  ) {
    this.#cluster = cluster
    this.#share = share
    this.#violation = violation
    this.#random = cluster.random.fork('departures')
  }

  /** Call it when a node has started. */
  watch(node: Node): void {
    if (this.#share === 0) return
    const { store, peers } = node
    const mutate = store.mutate.bind(store)
    store.mutate = (key, ...rest) => {
      this.#noteStart(node, key.key)
      return mutate(key, ...rest)
    }
    const request = peers.request.bind(peers)
    peers.request = (to, channel, body, ...rest) => {
      if (handovers.includes(body.kind)) this.#noteStart(node, 'key' in body ? body.key : null)
      request(to, channel, body, ...rest)
    }
    const hints = node.handoff.local
    if (hints === null) return
    const applyWrite = hints.applyWrite.bind(hints)
    hints.applyWrite = (key, ...rest) => {
      this.#noteStart(node, key.key)
      return applyWrite(key, ...rest)
    }
  }

  /**
   * Sends a write that changes at least one of `keys` if it succeeds. If its client has left before the start, its error says
   * that it has had no effect, so that the history of the key checks that no read ever shows it.
   */
  send<T>(node: Node, keys: readonly string[], write: SendWrite<T>): Promise<T> {
    return this.#random.chance(this.#share)
      ? this.#sendAndLeave(node, keys, write)
      : write(undefined)
  }

  async #sendAndLeave<T>(node: Node, keys: readonly string[], write: SendWrite<T>): Promise<T> {
    const leaving: Leaving = { node, keys, mayHaveStarted: false }
    this.#leaving.add(leaving)
    const patienceMs = this.#random.between(0, this.#random.pick(patiencesMs))
    this.#cluster.time.schedule(() => this.#leaving.delete(leaving), patienceMs)
    const hasLeft = () => !this.#leaving.has(leaving)
    const isAbandoned = () => hasLeft() && !leaving.mayHaveStarted
    const reply = await write(hasLeft).catch((thrown: unknown) => {
      throw isAbandoned() ? withDetails(thrown, { stored: false, applied: false }) : thrown
    })
    if (isAbandoned())
      this.#violation(
        'abandoned',
        `${node.id} started a write of ${keys} after its client had left`
      )
    return reply
  }

  /** A null key stands for any. */
  #noteStart(node: Node, key: Uint8Array | null): void {
    for (const one of this.#leaving)
      if (one.node === node && (key === null || one.keys.includes(latin1Of(key))))
        one.mayHaveStarted = true
  }
}
