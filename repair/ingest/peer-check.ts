import { DecodeError } from '../../core/errors.ts'
import type { Outcome } from '../../server/peers/peer-link.ts'
import type { Peers } from '../../server/peers/peers.ts'
import type { PeerCheckRequest } from '../../server/peers/wire/frames.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { encodeDots } from '../../storage/versions/dots-codec.ts'
import { type Dot, formatDot } from '../../storage/versions/version-vector.ts'
import {
  decodeWatermark,
  descendsWatermark,
  type WatermarkVector
} from '../tombstones/watermark-vector.ts'
import {
  type Conclusion,
  type Conclusions,
  conclude,
  type Vote,
  type Votes
} from './ingest-rule.ts'

export interface PeerCheckOptions {
  readonly selfId: string
  readonly peers: Pick<Peers, 'isUp' | 'request'>
  readonly replicasOf: (key: ObjectKey) => readonly string[]
  readonly timeoutMs: number
  readonly inFlightMax: number
}

/** Wire form of an opinion. */
export const voteCodes: readonly Vote[] = ['unknown', 'has', 'lacks', 'unsure', 'damaged']

/** Asks other replicas about versions that came up although all were known to have had them. */
export class PeerCheck {
  readonly #options: PeerCheckOptions
  #inFlight = 0

  constructor(options: PeerCheckOptions) {
    this.#options = options
  }

  /** Whether so many wait for others that nobody is asked now, and everything refused. */
  get isBusy(): boolean {
    return this.#inFlight >= this.#options.inFlightMax
  }

  /**
   * What to make of each dot; see `conclude`. `sender`: where the versions came from, which does not count as one of the
   * others. Whoever has a version must answer for all that `watermark` says: an old copy of a disk has what was deleted
   * since. `own`: what this node says itself, where it is a replica that does not send, and does not know for certain that it
   * lacks what it receives. `decide`: what follows from what they say.
   */
  async ask(
    key: ObjectKey,
    dots: readonly Dot[],
    sender: string | null,
    watermark: WatermarkVector,
    own: readonly Vote[] | null = null,
    decide: typeof conclude = conclude
  ): Promise<Conclusions> {
    const { selfId, replicasOf } = this.#options
    const replicas = replicasOf(key).filter((id) => id !== selfId)
    const others = replicas.filter((id) => id !== sender)
    if (this.isBusy) return refuseAll(dots)
    this.#inFlight++
    try {
      const asks = async (id: string) => {
        const heard = await this.askOne(id, key, dots)
        return heard === null ? [] : weighed(heard, watermark)
      }
      const isSenderAsked = sender !== null && replicas.includes(sender)
      const [heard, ofSender] = await Promise.all([
        Promise.all(others.map(asks)),
        isSenderAsked ? asks(sender) : null
      ])
      const answers = own === null ? heard : [own, ...heard]
      // What the only replica lacks no row has: it comes from an old hint.
      const otherwise = replicas.length === 0 ? 'lacks' : null
      const conclusions = new Map<string, Conclusion>()
      for (const [i, dot] of dots.entries()) {
        const votes = answers.map((all) => all[i] ?? 'unknown')
        const senders = ofSender === null ? otherwise : (ofSender[i] ?? 'unknown')
        conclusions.set(formatDot(dot), decide(votes, senders))
      }
      return conclusions
    } finally {
      this.#inFlight--
    }
  }

  /** What one replica says of each dot, as it says it; null where it does not answer. */
  askOne(id: string, key: ObjectKey, dots: readonly Dot[]): Promise<Votes | null> {
    const { peers, timeoutMs } = this.#options
    const { bucket } = key
    const body: PeerCheckRequest = { kind: 'consult', bucket, key: key.key, dots: encodeDots(dots) }
    if (!peers.isUp(id)) return Promise.resolve(null)
    return new Promise((resolve) => {
      peers.request(id, 'small', body, timeoutMs, (outcome) => resolve(heardOf(outcome)))
    })
  }
}

function heardOf(outcome: Outcome): Votes | null {
  if (outcome.kind !== 'consulted') return null
  try {
    const votes = Array.from(outcome.votes, (code) => voteCodes[code] ?? 'unknown')
    return { votes, floor: decodeWatermark(outcome.watermark) }
  } catch (thrown) {
    if (thrown instanceof DecodeError) return null
    throw thrown
  }
}

/** Whoever cannot answer for all that the watermark says merely claims to have what it has. */
function weighed({ votes, floor }: Votes, watermark: WatermarkVector): readonly Vote[] {
  const answersForIt = descendsWatermark(floor, watermark)
  const [from, to] = answersForIt ? (['damaged', 'has'] as const) : (['has', 'claims'] as const)
  return votes.map((vote) => (vote === from ? to : vote))
}

function refuseAll(dots: readonly Dot[]): Conclusions {
  return new Map(dots.map((dot) => [formatDot(dot), 'refuse']))
}
