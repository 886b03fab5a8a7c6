import { mark } from '../../core/coverage-marks.ts'
import { tryDecode } from '../../core/errors.ts'
import { except } from '../../core/lists.ts'
import type { Plain } from '../../core/protobuf.ts'
import type {
  PeerCheckReply,
  PeerCheck as PeerCheckRequest
} from '../../proto/gen/anneal/peer/v1/replica_pb.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { encodeDots } from '../../storage/versions/dots-codec.ts'
import { type Dot, formatDot } from '../../storage/versions/version-vector.ts'
import type { KnownReports } from '../tombstones/known-reports.ts'
import {
  decodeWatermark,
  descendsWatermark,
  ended,
  type WatermarkVector
} from '../tombstones/watermark-vector.ts'
import type { Conclusions, PeerCheckVote, PeerCheckVotes, Tally } from './resurrection-rule.ts'

interface PeerCheckOptions {
  readonly selfId: string
  readonly reports: KnownReports
  readonly replicasOf: (key: ObjectKey) => readonly string[]
  /** Resolves with null if the peer does not answer. */
  readonly request: (
    peer: string,
    body: Plain<PeerCheckRequest>
  ) => Promise<Plain<PeerCheckReply> | null>
}

interface PeerCheckQuestion {
  readonly key: ObjectKey
  readonly dots: readonly Dot[]
  /** The node that holds the versions, if it is known. The tally gets its vote separately. */
  readonly sender: string | null
  /** A holder's vote counts fully only if its floor covers this watermark. */
  readonly watermark: WatermarkVector
  /** This node's votes, or null if it casts none. They are weighed like a peer's, because this disk may be an old copy too. */
  readonly ownVotes: PeerCheckVotes | null
  readonly tally: Tally
  /** The ballot of the version, or null unless the key is consistent. */
  readonly ballot: number | null
}

/** The votes, indexed by their code on the wire. */
export const voteCodes: readonly PeerCheckVote[] = [
  'unknown',
  'has',
  'lacks',
  'unsure',
  'damaged',
  'unfilled'
]
const inFlightMax = 256

/** Asks the other replicas whether versions were lost on one replica or deleted on all. */
export class PeerCheck {
  readonly #options: PeerCheckOptions
  #inFlight = 0

  constructor(options: PeerCheckOptions) {
    this.#options = options
  }

  /** Whether too many checks are running. `ask` then refuses every version. */
  get isBusy(): boolean {
    return this.#inFlight >= inFlightMax
  }

  /** Collects the votes on each dot, and resolves with what the question's tally concludes from them. */
  async ask(question: PeerCheckQuestion): Promise<Conclusions> {
    const { key, dots, sender, watermark, ownVotes, tally, ballot } = question
    if (this.isBusy) return new Map(dots.map((dot) => [formatDot(dot), 'refuse']))
    const { selfId, replicasOf } = this.#options
    const peers = except(replicasOf(key), selfId)
    const asked = peers.map(async (id) =>
      this.#weigh(await this.askOne(id, key, dots, ballot ?? 0), watermark)
    )
    this.#inFlight++
    const answers = await Promise.all(asked).finally(() => this.#inFlight--)
    if (answers.some((votes) => votes[0] === 'unfilled'))
      mark('an unfilled replica abstains from a peer check')
    const ofSender = answers.find((_, i) => peers[i] === sender)
    const ofOthers = answers.filter((_, i) => peers[i] !== sender)
    if (ownVotes !== null) ofOthers.push(this.#weigh(ownVotes, watermark))
    // A version that the sole replica lacks is in no row, so it comes from an old hint.
    const outsider = peers.length === 0 ? 'lacks' : null
    return new Map(
      dots.map((dot, i) => {
        const voteOf = (votes: readonly PeerCheckVote[], ifUnfilled: PeerCheckVote) =>
          votes[i] === 'unfilled' ? ifUnfilled : (votes[i] ?? 'unknown')
        const others = ofOthers.map((votes) => voteOf(votes, 'unsure'))
        return [formatDot(dot), tally(others, ofSender ? voteOf(ofSender, 'lacks') : outsider)]
      })
    )
  }

  /** Resolves with the unweighed votes of one replica, or null if it gives no valid answer. */
  async askOne(
    id: string,
    { bucket, key }: ObjectKey,
    dots: readonly Dot[],
    ballot = 0
  ): Promise<PeerCheckVotes | null> {
    const { request, reports } = this.#options
    const answer = await request(id, { bucket, key, dots: encodeDots(dots), ballot })
    if (answer === null) return null
    const votes = Array.from(answer.votes, (code) => voteCodes[code] ?? 'unknown')
    return tryDecode(() => ({ votes, floor: decodeWatermark(answer.watermark, reports.archives) }))
  }

  /** Downgrades the votes of a holder whose disk may be an old copy. */
  #weigh(answer: PeerCheckVotes | null, watermark: WatermarkVector): readonly PeerCheckVote[] {
    if (answer === null) return []
    const replace = (from: PeerCheckVote, to: PeerCheckVote) =>
      answer.votes.map((vote) => (vote === from ? to : vote))
    if (descendsWatermark(answer.floor, watermark)) return replace('damaged', 'has')
    // An unknown entry of the floor may be an archive that lists the entries which seem to be missing.
    const { reports } = this.#options
    const isOpaque = [...answer.floor].some(([id, at]) => at === ended && reports.upTo(id) === null)
    if (isOpaque) mark('a floor with an unknown archive shows no old disk')
    return replace('has', isOpaque ? 'unknown' : 'lowFloor')
  }
}
