/** Orders the attempts to decide one transition. */
export interface TransitionBallot {
  /** Round 0 only announces the transition, and proposes nothing. */
  readonly round: number
  /** Random, so that no two attempts share a ballot, even after the loss of a disk. */
  readonly nonce: string
  readonly node: string
}

/**
 * An undecided attempt to end the generation of a bucket. It is the state of an acceptor in single-decree Paxos, and both
 * fields merge by their maximum. See docs/internals/generations.md#transitions.
 */
export interface Transition<Outcome> {
  readonly promise: TransitionBallot
  readonly proposal?: { readonly ballot: TransitionBallot; readonly outcome: Outcome }
}

/**
 * What a node holds back until a transition is decided. Each step of the transition adds the next fence.
 *
 * - `newWrites`: it starts no write, so the writes in flight can finish.
 * - `confirmations`: it confirms no write of another node.
 * - `reads`: it answers no read, because the next generation may have begun.
 */
export type Fence = 'newWrites' | 'confirmations' | 'reads'

export function hasFence(transition: Transition<unknown> | undefined, fence: Fence): boolean {
  if (transition === undefined) return false
  if (fence === 'reads') return transition.proposal !== undefined
  return fence === 'newWrites' || transition.promise.round > 0
}

export function mergeTransitions<Outcome>(
  a: Transition<Outcome>,
  b: Transition<Outcome>
): Transition<Outcome> {
  const { promise } = isAbove(b.promise, a.promise) ? b : a
  const { proposal } = isAbove(b.proposal?.ballot, a.proposal?.ballot) ? b : a
  return { promise, ...(proposal && { proposal }) }
}

function isAbove(a: TransitionBallot | undefined, b: TransitionBallot | undefined): boolean {
  if (a === undefined || b === undefined) return a !== undefined
  return a.round === b.round ? a.nonce > b.nonce : a.round > b.round
}
