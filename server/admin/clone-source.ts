import { randomUUID } from 'node:crypto'
import { AnnealError, notReady } from '../../core/errors.ts'
import { sendRound } from '../../storage/leveldb/clone/send-round.ts'
import type { CloneRequest } from '../api/repair-api.ts'
import type { Config } from '../config/schema.ts'
import { directoryFormat } from '../process/directory-format.ts'

interface CloneSourceParts {
  readonly config: Config
  readonly cluster: { readonly id: string | null; readonly featureLevel: number }
  readonly metrics: { readonly cloneBytes: { inc(bytes: number): void } }
}

/** Says why this node must not be the source of a member's clone. */
type Refusal = (receiverId: string) => string | undefined

/** Each round holds some twenty files open. */
const roundsMax = 8

/** Serves the rounds of clones from one opening of the database. It remembers nothing about a receiver between rounds. */
export class CloneSource {
  readonly #parts: CloneSourceParts
  readonly #refusalFor: Refusal
  readonly #opening = randomUUID()
  #rounds = 0

  constructor(parts: CloneSourceParts, refusalFor: Refusal) {
    this.#refusalFor = refusalFor
    this.#parts = parts
  }

  /** See `StorageApi.cloneRound`. */
  async *round({ receiver, format, opening, tables }: CloneRequest): AsyncGenerator<Buffer> {
    const { config, cluster, metrics } = this.#parts
    const { id, data } = config.node
    if (format !== directoryFormat) {
      throw new AnnealError(
        'conflict',
        `${id} writes format ${directoryFormat}, and the release of the command writes format ${format}: run the release of ${id} for the clone`
      )
    }
    const refusal = this.#refusalFor(receiver)
    if (refusal !== undefined) throw notReady(refusal)
    if (this.#rounds === roundsMax)
      throw new AnnealError('overloaded', `${id} is serving ${roundsMax} clones; try again later`)
    const received = new Set(opening === this.#opening ? tables.split(',') : [])
    const source = {
      opening: this.#opening,
      clusterId: cluster.id ?? '',
      featureLevel: cluster.featureLevel
    }
    this.#rounds++
    try {
      for await (const bytes of sendRound(data, source, received)) {
        metrics.cloneBytes.inc(bytes.length)
        yield bytes
      }
    } finally {
      this.#rounds--
    }
  }
}
