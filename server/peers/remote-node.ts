import type { Channel } from '../../core/ports.ts'
import type { PeerClock } from './peer-clock.ts'
import type { PeerLink } from './peer-link.ts'
import { ToldHints } from './reported-hints.ts'
import type { NodeCondition } from './wire/frames.ts'

/** What is taken for true of a node that has just been reached. */
const unheard: NodeCondition = {
  acceptsWrites: true,
  fullDisk: null,
  behind: false,
  hints: [],
  stopping: false
}

/** The two links to one node, and what it has told of itself. */
export class PeerLinks {
  readonly small: PeerLink
  readonly bulk: PeerLink
  /** What the node has told last. */
  condition = unheard
  hints = new ToldHints()
  /** Whether this node has been told of the cluster by the other one since it was reached, or has tried to. */
  hasExchanged = false
  /** Of its cluster document, as it has told last; empty before that. */
  metadataDigest = ''
  /** Null before the node was reached. */
  clock: PeerClock | null = null
  /** An attempt to reach the node has failed, or a link was lost. */
  #hasFailed = false
  #refusal: string | null = null
  /** Whether the attempt that is under way, or was last, ended in a refusal. */
  #isRefused = false

  constructor(create: (channel: Channel) => PeerLink) {
    this.small = create('small')
    this.bulk = create('bulk')
  }

  get isReady(): boolean {
    return this.small.isReady && this.bulk.isReady
  }

  /** By a name that has several nodes behind it. */
  get leadToTwoNodes(): boolean {
    return this.small.peerId !== this.bulk.peerId
  }

  get hasFailed(): boolean {
    return this.#hasFailed
  }

  /** Neither reached nor missed so far. */
  get isUndecided(): boolean {
    return !this.#hasFailed && !this.isReady
  }

  /** Why the two do not take each other for nodes of one cluster; null where the last attempt ended in another way. */
  get refusal(): string | null {
    return this.#refusal
  }

  /** Requests that wait for a response. */
  get inFlight(): number {
    return this.small.inFlight + this.bulk.inFlight
  }

  dialing(): void {
    this.#isRefused = false
  }

  refused(detail: string): void {
    this.#refusal = detail
    this.#isRefused = true
  }

  /** Both are ready: whoever is there now has told nothing yet. */
  reached(clock: PeerClock): void {
    this.condition = unheard
    this.hints = new ToldHints()
    this.hasExchanged = false
    this.metadataDigest = ''
    this.clock = clock
    this.#refusal = null
  }

  lost(): void {
    this.#hasFailed = true
    if (!this.#isRefused) this.#refusal = null
  }

  /** Ends connections that are of no use, and dials again as late as after many failures. */
  giveUp(reason: string): void {
    this.small.giveUp(reason)
    this.bulk.giveUp(reason)
  }

  /** Hangs up for good. */
  close(reason: string): void {
    this.small.close(reason)
    this.bulk.close(reason)
  }
}
