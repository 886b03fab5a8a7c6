import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Ingest, ReceiveOutcome } from '../../repair/ingest/ingest.ts'
import type { Vote } from '../../repair/ingest/ingest-rule.ts'
import { voteCodes } from '../../repair/ingest/peer-check.ts'
import type { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import { encodeWatermark } from '../../repair/tombstones/watermark-vector.ts'
import { decodeDots, encodeDots } from '../../storage/versions/dots-codec.ts'
import type {
  Consulted,
  PeerCheckRequest,
  ReplicateRequest,
  Reported,
  ReportRequest,
  Response
} from '../peers/wire/frames.ts'
import { keyOf } from '../requests/coordinator-context.ts'
import type { LocalReplica } from './local-replica.ts'

export interface IngestServiceOptions {
  readonly local: LocalReplica
  readonly ingest: Ingest
  readonly reports: ReportGossip
}

/** Answers peers that bring an object, ask about one, or tell what has been proven. */
export class IngestService {
  readonly #options: IngestServiceOptions

  constructor(options: IngestServiceOptions) {
    this.#options = options
  }

  /** Errors: throws or rejects with DecodeError, `not_ready` where the object cannot be judged yet, or what the store has. */
  replicate(request: ReplicateRequest, sender: string): Promise<Response> {
    const { local } = this.#options
    const { bucket, key, object, synced } = request
    const received = local.receiveBytes(keyOf(bucket, key), object, sender).then(answerTo)
    return synced ? received.then((answer) => local.sync().then(() => answer)) : received
  }

  /** Errors: rejects with DecodeError. */
  async consult({ bucket, key, dots }: PeerCheckRequest): Promise<Consulted> {
    const { ingest } = this.#options
    const objectKey = keyOf(bucket, key)
    const { votes, floor } = await ingest.votes(objectKey, decodeDots(dots))
    const has = ingest.isOnlyDamaged(objectKey) ? 'damaged' : 'has'
    const codeOf = (vote: Vote) => voteCodes.indexOf(vote === 'has' ? has : vote)
    return {
      kind: 'consulted',
      votes: Uint8Array.from(votes, codeOf),
      watermark: encodeWatermark(floor)
    }
  }

  /** Errors: DecodeError. */
  report(request: ReportRequest, sender: string): Reported {
    return this.#options.reports.answer(request, sender)
  }
}

const taken: Response = { kind: 'acknowledged', quarantined: noBytes }

function answerTo(outcome: ReceiveOutcome): Response {
  if (outcome.kind === 'taken') return taken
  if (outcome.kind === 'refused') throw new AnnealError('not_ready', outcome.reason)
  return { kind: 'acknowledged', quarantined: encodeDots(outcome.dots) }
}
