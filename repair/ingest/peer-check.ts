import { DecodeError } from '../../core/errors.ts'
import type { Outcome } from '../../server/peers/peer-link.ts'
import type { PeerRequests } from '../../server/peers/peer-requests.ts'
import type { ConsultRequest } from '../../server/peers/wire/frames.ts'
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
  type Opinion,
  type Opinions
} from './ingest-rule.ts'

export interface ConsultationOptions {
  readonly selfId: string
  readonly peers: Pick<PeerRequests, 'isUp' | 'request'>
  readonly replicasOf: (key: ObjectKey) => readonly string[]
  readonly timeoutMs: number
  readonly inFlightMax: number
}

/** Wire form of an opinion. */
export const opinionCodes: readonly Opinion[] = ['unknown', 'has', 'lacks', 'unsure', 'damaged']

/** Asks other replicas about versions that came up although all were known to have had them. */
export class Consultation {
  readonly #options: ConsultationOptions
  #inFlight = 0

  constructor(options: ConsultationOptions) {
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
    own: readonly Opinion[] | null = null,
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
        const opinions = answers.map((all) => all[i] ?? 'unknown')
        const senders = ofSender === null ? otherwise : (ofSender[i] ?? 'unknown')
        conclusions.set(formatDot(dot), decide(opinions, senders))
      }
      return conclusions
    } finally {
      this.#inFlight--
    }
  }

  /** What one replica says of each dot, as it says it; null where it does not answer. */
  askOne(id: string, key: ObjectKey, dots: readonly Dot[]): Promise<Opinions | null> {
    const { peers, timeoutMs } = this.#options
    const { bucket } = key
    const body: ConsultRequest = { kind: 'consult', bucket, key: key.key, dots: encodeDots(dots) }
    if (!peers.isUp(id)) return Promise.resolve(null)
    return new Promise((resolve) => {
      peers.request(id, 'small', body, timeoutMs, (outcome) => resolve(heardOf(outcome)))
    })
  }
}

function heardOf(outcome: Outcome): Opinions | null {
  if (outcome.kind !== 'consulted') return null
  try {
    const opinions = Array.from(outcome.opinions, (code) => opinionCodes[code] ?? 'unknown')
    return { opinions, floor: decodeWatermark(outcome.watermark) }
  } catch (thrown) {
    if (thrown instanceof DecodeError) return null
    throw thrown
  }
}

/** Whoever cannot answer for all that the watermark says merely claims to have what it has. */
function weighed({ opinions, floor }: Opinions, watermark: WatermarkVector): readonly Opinion[] {
  const answersForIt = descendsWatermark(floor, watermark)
  const [from, to] = answersForIt ? (['damaged', 'has'] as const) : (['has', 'claims'] as const)
  return opinions.map((opinion) => (opinion === from ? to : opinion))
}

function refuseAll(dots: readonly Dot[]): Conclusions {
  return new Map(dots.map((dot) => [formatDot(dot), 'refuse']))
}
