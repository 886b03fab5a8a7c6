import { assert } from '../../core/assert.ts'
import { asBuffer, noBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { Clock, Log } from '../../core/ports.ts'
import { unlessDamaged } from '../../storage/rows/damage.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { rowOnly } from '../../storage/rows/row-loader.ts'
import type { Change, Mutation } from '../../storage/rows/store-options.ts'
import { bucketNameOf, modeOf, typeOf } from '../../storage/rows/stored-bucket.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import { merge } from '../../storage/versions/merge.ts'
import { isLargeValue } from '../../storage/versions/object-codec.ts'
import {
  hasDot,
  isLive,
  sameVersions,
  type Version,
  type Versions
} from '../../storage/versions/version.ts'
import { type Dot, formatDot, includesDot } from '../../storage/versions/version-vector.ts'
import { nameOfWatermark, type WatermarkVector } from '../tombstones/watermark-vector.ts'
import type { PeerCheck } from './peer-check.ts'
import {
  type Conclusions,
  conclude,
  concludeAccepted,
  concludeInDoubt,
  decideIngest,
  type IngestDecision,
  noConclusions
} from './resurrection-rule.ts'
import { Witness, type WitnessOptions } from './witness.ts'

/** The outcome of an ingest. An object is either taken whole, apart from quarantined versions, or refused. */
export type ReceiveOutcome =
  | { readonly kind: 'taken' }
  | { readonly kind: 'quarantined'; readonly dots: readonly Dot[] }
  | { readonly kind: 'refused'; readonly reason: string }

/** The outcome of an object that needs a peer check is a promise. */
export type PendingOutcome = ReceiveOutcome | Promise<ReceiveOutcome>

interface IngestOptions extends WitnessOptions {
  readonly selfId: string
  readonly clock: Clock
  /** The cluster's time, or 0 while it is unconfirmed. */
  readonly agreedMs: () => number
  readonly graceMs: number
  readonly log: Log
  readonly quarantine: QuarantineStore
  readonly peerCheck: PeerCheck
}

const taken: ReceiveOutcome = { kind: 'taken' }
const peerChecksMax = 3
const quarantineReason = 'all other replicas have deleted or superseded this version'
const refusals = {
  undecided:
    'cannot tell whether this version was deleted: a replica is unreachable or not yet repaired; retry',
  notReplica: 'this node is no longer a replica of the key; retry',
  unknownGeneration: "this node has not heard of the bucket's generation; retry",
  sessionEnded: 'the anti-entropy session has ended',
  quarantineFull:
    'cannot store a resurrected version: the quarantine is full; restore or drop entries with `anneal quarantine`'
}

/** Merges objects from peers into the store, and quarantines resurrected versions. */
export class Ingest {
  readonly witness: Witness
  readonly #options: IngestOptions
  /** `regained` counts versions that were lost here and taken again. */
  readonly counters = { resurrections: 0, peerChecks: 0, regained: 0, refused: 0 }

  constructor(options: IngestOptions) {
    this.#options = options
    this.witness = new Witness(options)
  }

  /**
   * Ingests an object and resolves when the result is durable. `sender` is its holder, if any, and
   * `bytes` its encoding. The row must be loaded. Errors: throws or rejects with `overloaded` or the store's failure.
   */
  receive(
    key: ObjectKey,
    arriving: Versions,
    sender: string | null,
    bytes: Uint8Array | null = null
  ): Promise<ReceiveOutcome> {
    if (!this.#options.standings.may('store', key))
      return Promise.resolve(this.#refuse('notReplica'))
    const watermark = this.#watermarkOf(key)
    const incoming = { versions: arriving, bytes, sender, isOutsideSession: true }
    const { result, durable } = this.#merge(key, incoming, watermark)
    if (result.kind === 'take') return durable.then(() => taken)
    assert(result.kind === 'askPeers', 'only a peer check refuses an object')
    return this.#askPeers(key, incoming, result.suspects, watermark)
  }

  /**
   * Like `receive`, for bulk repair: returns once the object is staged, so the caller must sync.
   * Refuses the object if `isWanted` is false after a peer check.
   */
  take(
    key: ObjectKey,
    arriving: Versions,
    sender: string,
    bytes: Uint8Array,
    isWanted: () => boolean
  ): PendingOutcome {
    if (this.#options.generations.isUnknown(key.bucket)) return this.#refuse('unknownGeneration')
    const watermark = this.#watermarkOf(key)
    const incoming = { versions: arriving, bytes, sender, isOutsideSession: false }
    const { result } = this.#merge(key, incoming, watermark)
    if (result.kind === 'take') return taken
    assert(result.kind === 'askPeers', 'only a peer check refuses an object')
    return this.#askPeers(key, incoming, result.suspects, watermark, isWanted)
  }

  /** The 8-byte name of the key's watermark; empty if there is none. */
  watermarkName(key: ObjectKey): Uint8Array {
    const watermark = this.#options.watermarks.vector(this.witness.partitionOf(key))
    return watermark.size === 0 ? noBytes : Buffer.from(nameOfWatermark(watermark), 'hex')
  }

  /** Moves versions that a peer found to be resurrected from the row to the quarantine. */
  quarantine(key: ObjectKey, dots: readonly Dot[]): Promise<void> {
    const { selfId, store, quarantine } = this.#options
    const isNamed = ({ dot }: Version) => includesDot(dots, dot)
    const remove = (current: Row | null): Change<Versions> => {
      const isDropped = this.#options.generations.isDropped(key.bucket)
      const gone = isDropped ? [] : (current?.versions.filter(isNamed) ?? [])
      if (current === null || gone.length === 0 || !quarantine.fits(key, gone)) {
        return { next: null, result: [] }
      }
      const whole = store.withValues(key, gone)
      if (typeOf(key) === 'consistent')
        this.#options.ballots.markDamaged(this.witness.partitionOf(key))
      const versions = current.versions.filter((version) => !isNamed(version))
      return { next: { versions, localActor: null }, result: whole }
    }
    const move = () =>
      store.mutate(key, remove, ({ result }) => this.#quarantineRows(key, result, selfId)).durable
    return store.withRows(key, { row: true, values: (row) => row.versions.filter(isNamed) }, move)
  }

  /**
   * Runs a peer check on the suspects, and merges the object by its conclusions. The check is repeated if the
   * watermark or the row has changed meanwhile.
   */
  async #askPeers(
    key: ObjectKey,
    incoming: Incoming,
    firstSuspects: Versions,
    firstWatermark: WatermarkVector,
    isWanted = () => true
  ): Promise<ReceiveOutcome> {
    const { peerCheck, store, clock } = this.#options
    const ballot = ballotOf(key, incoming.versions)
    // Whether a live value arrives for a key without a row. The row must be loaded.
    const mayBeCollected =
      ballot > 0 &&
      unlessDamaged(() => store.read(key)) === null &&
      firstSuspects.some((version) => isLive(version, clock.now()))
    let suspects = firstSuspects
    let watermark = firstWatermark
    let isUnsure = false
    for (let round = 0; round < peerChecksMax && !peerCheck.isBusy; round++) {
      assert(suspects.length > 0, 'a peer check has a suspect')
      this.counters.peerChecks++
      const dots = suspects.map(({ dot }) => dot)
      const inDoubt = this.#isInDoubt(key)
      const plainRule = inDoubt ? concludeInDoubt : conclude
      const decide = ballot > 0 ? concludeAccepted(inDoubt, mayBeCollected) : plainRule
      const own = isUnsure ? dots.map(() => 'unsure' as const) : null
      const answers = await peerCheck.ask(
        key,
        dots,
        incoming.sender,
        watermark,
        own,
        decide,
        ballot
      )
      const isAgainst = answers.values().some((conclusion) => conclusion !== 'take')
      if (isAgainst && !inDoubt && !isUnsure) {
        // If this node silently lost the row, it must take the version, which may be the last copy.
        const leaf = await this.witness.checkLeaf(key)
        if (leaf === 'unreadable') return this.#refuse('undecided')
        isUnsure = leaf === 'unconfirmed'
        if (isUnsure) continue
      }
      const merged = await store.withRows(key, rowOnly, () => {
        if (!isWanted()) return 'sessionEnded'
        if (!this.#options.standings.may('store', key)) return 'notReplica'
        const isCurrent = watermark === this.#watermarkOf(key) && inDoubt === this.#isInDoubt(key)
        watermark = this.#watermarkOf(key)
        // If the watermark has risen, a version that a voter held may have been deleted since.
        const conclusions = isCurrent ? answers : noConclusions
        const { result, durable } = this.#merge(key, incoming, watermark, conclusions)
        return { result, durable, conclusions }
      })
      if (typeof merged === 'string') return this.#refuse(merged)
      const { result, durable, conclusions } = merged
      if (result.kind === 'take') {
        await durable
        this.counters.regained += [...conclusions.values()].filter((one) => one === 'take').length
        if (result.quarantined.length === 0) return taken
        return { kind: 'quarantined', dots: result.quarantined.map(({ dot }) => dot) }
      }
      if (result.kind === 'refuse')
        return this.#refuse(result.isFull ? 'quarantineFull' : 'undecided')
      suspects = result.suspects
    }
    return this.#refuse('undecided')
  }

  #refuse(why: keyof typeof refusals): ReceiveOutcome {
    this.counters.refused++
    return { kind: 'refused', reason: refusals[why] }
  }

  /** Decides and merges in one mutation, so that the row cannot change in between. */
  #merge(
    key: ObjectKey,
    arriving: Incoming,
    watermark: WatermarkVector,
    conclusions: Conclusions = noConclusions
  ): Mutation<Judged> {
    const { store, quarantine, agreedMs, graceMs, generations, watermarks, ballots } = this.#options
    const mode = modeOf(key)
    const nowMs = agreedMs()
    const ballot = ballotOf(key, arriving.versions)
    const isBelowLowBound = this.witness.isBelowLowBound(key, ballot)
    const rules = {
      mode,
      watermark,
      nowMs,
      graceMs,
      inDoubt: this.#isInDoubt(key),
      isBelowLowBound
    }
    const change = (current: Row | null): Change<Judged> => {
      if (generations.isDropped(key.bucket)) return { next: null, result: discarded }
      const held = current?.versions ?? []
      const judged = decideIngest(held, arriving.versions, rules, conclusions)
      if (judged.kind !== 'take') return { next: null, result: judged }
      const suspects = judged.quarantined
      if (suspects.length > 0 && !quarantine.fits(key, suspects)) {
        return { next: null, result: { kind: 'refuse', suspects, isFull: true } }
      }
      const versions = merge(held, judged.versions, mode)
      if (current !== null && sameVersions(versions, held)) return { next: null, result: judged }
      // Two sessions may run in a partition, one of them for votes, and neither sees what the other brings.
      if (arriving.isOutsideSession || ballot > 0) {
        for (const { dot } of versions)
          if (!hasDot(held, dot)) watermarks.noteUnchecked(this.witness.partitionOf(key), dot)
      }
      if (ballot > 0) ballots.noteVersion(this.witness.partitionOf(key), ballot, arriving.sender)
      const objectBytes = bytesOf(versions, arriving)
      const localActor = current?.localActor ?? null
      return { next: { versions, localActor, objectBytes }, result: judged }
    }
    return store.mutate(key, change, ({ result }) =>
      result.kind === 'take'
        ? this.#quarantineRows(key, result.quarantined, arriving.sender ?? '')
        : []
    )
  }

  /** Returns the rows that put versions into the quarantine. A version that is already there raises no second alarm. */
  #quarantineRows(key: ObjectKey, versions: Versions, from: string): SystemRowChange[] {
    if (versions.length === 0) return []
    const { clock, log, quarantine } = this.#options
    const sinceMs = clock.now()
    const entries = versions.map((version) => ({
      key,
      version,
      reason: quarantineReason,
      from,
      sinceMs
    }))
    const changes = quarantine.add(entries)
    if (changes.length === 0) return changes
    this.counters.resurrections += changes.length
    const dots = versions.map(({ dot }) => formatDot(dot))
    log.warn(
      { bucket: bucketNameOf(key.bucket), key: String(key.key), from, dots },
      'quarantined a resurrected version, possibly from an old disk; see `anneal quarantine`'
    )
    return changes
  }

  #watermarkOf(key: ObjectKey): WatermarkVector {
    const partition = this.witness.partitionOf(key)
    const { watermarks } = this.#options
    const vector = watermarks.doubt(partition) ?? watermarks.vector(partition)
    return typeOf(key) === 'consistent' ? watermarks.withVotes(partition, vector) : vector
  }

  #isInDoubt(key: ObjectKey): boolean {
    return this.#options.watermarks.doubt(this.witness.partitionOf(key)) !== null
  }
}

interface Incoming {
  readonly versions: Versions
  /** `encodeObject(versions, 'whole')`, if available. */
  readonly bytes: Uint8Array | null
  readonly sender: string | null
  readonly isOutsideSession: boolean
}

/** The ballot of an object in a consistent bucket, and otherwise 0. Errors: DecodeError if the object does not suit its bucket. */
function ballotOf(key: ObjectKey, versions: Versions): number {
  const ballot = versions[0]?.acceptance?.ballot ?? 0
  if (versions.length === 0 || ballot > 0 === (typeOf(key) === 'consistent')) return ballot
  throw new DecodeError(
    'a version has a ballot only in a consistent bucket, and must have one there'
  )
}

/**
 * Reuses the incoming bytes for the row if the merge yields exactly the incoming versions. Otherwise it returns
 * null.
 */
function bytesOf(versions: Versions, { versions: arriving, bytes }: Incoming): Buffer | null {
  if (bytes === null || versions.length !== arriving.length) return null
  const isSame = versions.every((version, i) => version === arriving[i] && !isLargeValue(version))
  return isSame ? asBuffer(bytes) : null
}

/** `isFull`: the object is refused because the quarantine has no room. */
type Judged = IngestDecision & { readonly isFull?: boolean }

/** An object of an earlier generation counts as taken, so that its sender does not offer it again. */
const discarded: Judged = { kind: 'take', versions: [], quarantined: [] }
