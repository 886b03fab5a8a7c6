import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { RandomSource } from '../../core/ports.ts'
import type { ObjectKey } from '../rows/keys.ts'
import { RecentDots } from './recent-dots.ts'
import type { ConflictMode, Version, Versions } from './version.ts'
import {
  type Actor,
  type Dot,
  epochOf,
  type Incarnation,
  incarnationLength,
  isOfIncarnation,
  makeActor,
  type VersionVector
} from './version-vector.ts'

/** What a node writes down of itself. */
export interface Identity {
  readonly incarnation: Incarnation
  /** Left by a stop in order, and taken away by the next start. */
  readonly clean: boolean
  /** Incarnations that this data directory has had before; none of them mints any more. */
  readonly ended: readonly Incarnation[]
}

/** A row before a write. */
export interface GeneratedOn {
  /** See `Row`. */
  readonly localActor: Actor | null
  /** All that it knows of. */
  readonly context: VersionVector
  /** The latest time of its versions. */
  readonly timeMs: number
  readonly mode: ConflictMode
}

/** A new dot, and the actor under which this node goes on with the row: see `Row`. */
export interface Generated {
  readonly dot: Dot
  readonly localActor: Actor
}

const format = 1

/**
 * Mints dots. The counter is the node's own, is never read from a record and never goes back; a new incarnation is
 * drawn at every start and whenever the node may have forgotten something it had minted (damage, its own actor seen
 * above its own counter). Otherwise a counter would be used twice, or a version vector would claim what is gone. A stop
 * in order is no exception: the data directory may be an old copy of one that was stopped in order.
 */
export class DotGenerator {
  readonly #random: RandomSource
  #incarnation: Incarnation
  #counter = 0
  #ended: readonly Incarnation[]
  readonly #generated: RecentDots

  /** `last`: what this node had written down of itself; null where there is nothing that can be read. */
  constructor(random: RandomSource, last: Identity | null, generated = new RecentDots()) {
    this.#random = random
    this.#generated = generated
    this.#ended = last === null ? [] : [...last.ended, last.incarnation]
    this.#incarnation = drawIncarnation(random)
  }

  get incarnation(): Incarnation {
    return this.#incarnation
  }

  /** What the present incarnation has minted so far. */
  get counter(): number {
    return this.#counter
  }

  /** The incarnations that this data directory remembers to have had. */
  get ended(): readonly Incarnation[] {
    return this.#ended
  }

  identity(clean: boolean): Identity {
    return { incarnation: this.#incarnation, clean, ended: this.#ended }
  }

  /** Ends the present incarnation. The caller writes the identity with the next batch. */
  renew(): void {
    this.#ended = [...this.#ended, this.#incarnation]
    this.#incarnation = drawIncarnation(this.#random)
    this.#counter = 0
  }

  /**
   * Mints the next dot on a row. `unseen`: the versions that stay beside the new one, as its writer has not seen them.
   *
   * A dot stands for an interval of counters: whoever holds it, and the versions that came with it, knows all that this
   * node has minted on the row from the epoch on. The interval begins after the unseen versions, so that no dot alone
   * claims one of them.
   */
  generateDot(key: ObjectKey, row: GeneratedOn, unseen: Versions = []): Generated {
    const incarnation = this.#incarnation
    const counter = ++this.#counter
    const localActor = this.#actorOn(key, row) ?? makeActor(incarnation, counter)
    let epoch = epochOf(localActor)
    for (const { dot } of unseen) {
      if (dot.counter >= epoch && isOfIncarnation(dot.actor, incarnation)) epoch = dot.counter + 1
    }
    const actor = epoch === epochOf(localActor) ? localActor : makeActor(incarnation, epoch)
    return { dot: { actor, counter }, localActor }
  }

  /**
   * The actor since which this node knows of all that it has minted on the row; null where it may have forgotten something,
   * as on a row that came from elsewhere or was gone in between. A row that does not know of what was minted there last, or
   * of anything later where the latest write wins, has turned into what it was before.
   */
  #actorOn(key: ObjectKey, { localActor, context, timeMs, mode }: GeneratedOn): Actor | null {
    let newest: Actor | null = null
    let counter = 0
    for (const [actor, last] of context) {
      if (last <= counter || !isOfIncarnation(actor, this.#incarnation)) continue
      newest = actor
      counter = last
    }
    const known = mode === 'lww' ? timeMs : counter
    const last = this.#generated.last(key)
    if (newest === null || known < last) return null
    if (localActor !== null && isOfIncarnation(localActor, this.#incarnation)) return localActor
    return last > 0 ? newest : null
  }

  /** What was minted for the row is on it. A dot that no row was given stays unused. */
  noteOnRow(key: ObjectKey, { dot, timeMs }: Version, mode: ConflictMode): void {
    this.#generated.note(key, mode === 'lww' ? timeMs : dot.counter)
  }

  /** Whether a vector speaks of counters of this incarnation that this node does not remember to have used. */
  isAheadOfMe(vector: VersionVector): boolean {
    for (const [actor, counter] of vector) {
      if (counter > this.#counter && isOfIncarnation(actor, this.#incarnation)) return true
    }
    return false
  }

  /** As `isAheadOfMe`, for the dots and pasts of what arrives. */
  hasForgotten(versions: Versions): boolean {
    for (const { dot, causalContext } of versions) {
      if (dot.counter > this.#counter && isOfIncarnation(dot.actor, this.#incarnation)) return true
      if (causalContext.size > 0 && this.isAheadOfMe(causalContext)) return true
    }
    return false
  }
}

function drawIncarnation(random: RandomSource): Incarnation {
  return Buffer.from(random.bytes(incarnationLength)).toString('latin1')
}

export function encodeIdentity(identity: Identity): Buffer {
  const writer = new ByteWriter()
  writer.uint8(format).uint8(identity.clean ? 1 : 0)
  writer.latin1(identity.incarnation).varint(identity.ended.length)
  for (const incarnation of identity.ended) writer.latin1(incarnation)
  return writer.finish()
}

export function decodeIdentity(bytes: Uint8Array): Identity {
  const reader = new ByteReader(bytes)
  const found = reader.uint8()
  if (found !== format) throw new DecodeError(`identity format ${found}, where ${format} is known`)
  const flags = reader.uint8()
  if (flags > 1) throw new DecodeError(`unknown identity flags ${flags}`)
  const incarnation = reader.latin1(incarnationLength)
  const ended: Incarnation[] = []
  for (let left = reader.varint(); left > 0; left--) ended.push(reader.latin1(incarnationLength))
  reader.finish()
  return { incarnation, clean: flags === 1, ended }
}
