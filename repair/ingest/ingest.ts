import { asBuffer, noBytes } from '../../core/bytes.ts'
import type { Clock, Log } from '../../core/ports.ts'
import { partitionOf } from '../../ring/token.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import {
  type Change,
  DamagedRowError,
  type Mutation,
  type NewRow,
  type Store
} from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import { merge } from '../../storage/versions/merge.ts'
import { isLargeValue } from '../../storage/versions/object-codec.ts'
import { type ConflictMode, sameVersions, type Versions } from '../../storage/versions/version.ts'
import { compareDots, type Dot, formatDot } from '../../storage/versions/version-vector.ts'
import type { FirstHearing } from '../tombstones/startup-read-gate.ts'
import { nameOfWatermark, type WatermarkVector } from '../tombstones/watermark-vector.ts'
import type { Watermarks } from '../tombstones/watermarks.ts'
import {
  type Arrival,
  type Conclusions,
  conclude,
  concludeInDoubt,
  decideIngest,
  noConclusions,
  type Votes,
  voteOn
} from './ingest-rule.ts'
import type { PeerCheck } from './peer-check.ts'

/** What became of an object that arrived. It is taken whole, but for what was set aside, or not at all. */
export type ReceiveOutcome =
  | { readonly kind: 'taken' }
  | { readonly kind: 'quarantined'; readonly dots: readonly Dot[] }
  | { readonly kind: 'refused'; readonly reason: string }

export interface IngestCounters {
  /** Versions that came up again and were set aside, here or at the sender: the resurrection alarm. */
  resurrections: number
  peerChecks: number
  /** Versions that had been lost here and were taken again. */
  regained: number
  refused: number
}

export interface IngestOptions {
  readonly selfId: string
  readonly store: Store
  readonly clock: Clock
  /** By which clock versions of a partition have expired, as the collection has it. */
  readonly nowMsOf: (partition: number) => number
  /** For how long what is dead is kept whatever is proven. */
  readonly graceMs: number
  readonly log: Log
  readonly partitions: number
  readonly watermarks: Watermarks
  readonly hearing: FirstHearing
  readonly quarantine: QuarantineStore
  readonly peerCheck: PeerCheck
  readonly modeOf: (key: ObjectKey) => ConflictMode
  /**
   * Holds the rows around the key against what the hash tree says; damage makes the watermark forget the partition. Resolves
   * with whether the tree could know of all rows that there should be.
   */
  readonly checkRows?: (key: ObjectKey) => Promise<boolean>
}

const taken: ReceiveOutcome = { kind: 'taken' }
const peerChecksMax = 3
const reason = 'all other replicas knew it, and none of them holds it any more'
const undecided =
  'a version in it was once known to all replicas and is not held here, and not all of them can be asked now whether it was deleted; try again later'
const full =
  'a version in it has to be set aside and the quarantine is full: restore or drop what is there (anneal quarantine)'

const unwanted = 'the exchange that brought it was ended'
const always = () => true

/** Takes in what arrives from elsewhere, unless it may be a ghost: see `decideIngest`. */
export class Ingest {
  readonly #options: IngestOptions
  readonly counters: IngestCounters = {
    resurrections: 0,
    peerChecks: 0,
    regained: 0,
    refused: 0
  }

  constructor(options: IngestOptions) {
    this.#options = options
  }

  /**
   * Resolves once what was taken or set aside is durable, and at once where the object was refused. `sender` is the node
   * that holds the object; null where it is nobody's any more. `bytes` are those that the object came in, if any.
   *
   * Errors: throws or rejects with `overloaded`, or what the store has failed with.
   */
  receive(
    key: ObjectKey,
    arriving: Versions,
    sender: string | null,
    bytes: Uint8Array | null = null
  ): Promise<ReceiveOutcome> {
    const watermark = this.#watermarkOf(key)
    const { result, durable } = this.#merge(key, { versions: arriving, bytes }, watermark)
    if (result.kind === 'take') return durable.then(isTaken)
    return this.#consult(key, arriving, sender, result.suspects, watermark)
  }

  /**
   * As `receive`, but it answers as soon as the object is judged and staged, at once where nothing is suspicious;
   * `Store.sync` says when that is durable. For rows by the thousand. What `isWanted` no longer wants when others have
   * been asked about it is refused.
   */
  take(
    key: ObjectKey,
    arriving: Versions,
    sender: string,
    bytes: Uint8Array,
    isWanted: () => boolean
  ): ReceiveOutcome | Promise<ReceiveOutcome> {
    const watermark = this.#watermarkOf(key)
    const { result } = this.#merge(key, { versions: arriving, bytes }, watermark)
    if (result.kind === 'take') return taken
    return this.#consult(key, arriving, sender, result.suspects, watermark, isWanted)
  }

  /**
   * Whether this node's data directory is older than what its peers have proven, or may be, since some of them have not
   * been heard yet: then it answers no reads.
   */
  isBehind(key: ObjectKey, asking: string | null = null): boolean {
    return this.#isBehind(partitionOf(key.token, this.#options.partitions), asking)
  }

  /** Whether rows of the partition were found damaged, and nothing says that the disk is an old copy. */
  isOnlyDamaged(key: ObjectKey): boolean {
    return this.#isInDoubt(key) && !this.isBehind(key)
  }

  /** What reads of the key wait for: see `FirstHearing.settled`. */
  hearing(key: ObjectKey, asking: string | null = null): Promise<void> | null {
    const { hearing, partitions } = this.#options
    return hearing.settled(partitionOf(key.token, partitions), asking)
  }

  /** Whether this node may answer for all of the partition, once it knows: see `isBehind`. */
  async answersFor(partition: number, asking: string | null): Promise<boolean> {
    await this.#options.hearing.settled(partition, asking)
    return !this.#isBehind(partition, asking)
  }

  #isBehind(partition: number, asking: string | null): boolean {
    const { watermarks, hearing } = this.#options
    return watermarks.isBehind(partition) || hearing.isDue(partition, asking)
  }

  /** 8 bytes that name the watermark of the key's partition; empty where there is none. */
  watermarkName(key: ObjectKey): Uint8Array {
    const { watermarks, partitions } = this.#options
    const watermark = watermarks.vector(partitionOf(key.token, partitions))
    return watermark.size === 0 ? noBytes : Buffer.from(nameOfWatermark(watermark), 'hex')
  }

  /**
   * What this replica says of versions that another one asks about, and what it can answer for. Before it speaks against
   * the other copies it makes sure that it has not lost its own behind its back.
   */
  async votes(key: ObjectKey, dots: readonly Dot[]): Promise<Votes> {
    const said = this.#votesNow(key, dots)
    const { checkRows } = this.#options
    if (checkRows === undefined || !said.votes.includes('lacks')) return said
    let isSure: boolean
    try {
      isSure = await checkRows(key)
    } catch {
      return { ...said, votes: dots.map(() => 'unknown') }
    }
    const checked = this.#votesNow(key, dots)
    if (isSure) return checked
    const votes = checked.votes.map((one) => (one === 'lacks' ? 'unsure' : one))
    return { ...checked, votes }
  }

  #votesNow(key: ObjectKey, dots: readonly Dot[]): Votes {
    const { store, watermarks, partitions, modeOf } = this.#options
    const partition = partitionOf(key.token, partitions)
    const floor = watermarks.floor(partition)
    const watermark = watermarks.vector(partition)
    try {
      const held = store.read(key)?.versions ?? []
      const behind = this.#isBehind(partition, null)
      const mode = modeOf(key)
      return { floor, votes: dots.map((dot) => voteOn(dot, held, watermark, behind, mode)) }
    } catch (thrown) {
      // Whoever cannot read its row knows neither what it has nor what it lacks.
      if (!(thrown instanceof DamagedRowError)) throw thrown
      return { floor, votes: dots.map(() => 'unknown') }
    }
  }

  /** All other replicas knew that these versions of this node are gone: they leave the row for the quarantine. */
  setAside(key: ObjectKey, dots: readonly Dot[]): Promise<void> {
    const { selfId, store, quarantine } = this.#options
    const isNamed = ({ dot }: { readonly dot: Dot }) =>
      dots.some((other) => compareDots(dot, other) === 0)
    const remove = (current: Row | null): { next: NewRow | null; result: Versions } => {
      const gone = current?.versions.filter(isNamed) ?? []
      if (current === null || gone.length === 0 || !quarantine.fits(key, gone)) {
        return { next: null, result: [] }
      }
      const whole = store.withValues(key, gone)
      const versions = current.versions.filter((version) => !isNamed(version))
      return { next: { versions, localActor: null }, result: whole }
    }
    return store.mutate(key, remove, ({ result }) => this.#quarantine(key, result, selfId)).durable
  }

  async #consult(
    key: ObjectKey,
    arriving: Versions,
    sender: string | null,
    doubtful: Versions,
    askedAt: WatermarkVector,
    isWanted: () => boolean = always
  ): Promise<ReceiveOutcome> {
    const { peerCheck } = this.#options
    let suspects = doubtful
    let watermark = askedAt
    let isUnsure = false
    for (let round = 0; round < peerChecksMax && !peerCheck.isBusy; round++) {
      this.counters.peerChecks++
      const dots = suspects.map(({ dot }) => dot)
      const inDoubt = this.#isInDoubt(key)
      const decide = inDoubt ? concludeInDoubt : conclude
      const own = isUnsure ? dots.map(() => 'unsure' as const) : null
      const answers = await peerCheck.ask(key, dots, sender, watermark, own, decide)
      const isAgainst = [...answers.values()].some((conclusion) => conclusion !== 'take')
      if (isAgainst && !inDoubt && !isUnsure) {
        const isSure = await this.#checkRows(key)
        if (isSure === null) return this.#refuse(undecided)
        isUnsure = !isSure
        if (isUnsure) continue
      }
      if (!isWanted()) return this.#refuse(unwanted)
      const isCurrent = watermark === this.#watermarkOf(key) && inDoubt === this.#isInDoubt(key)
      watermark = this.#watermarkOf(key)
      // What somebody held when he answered may have been overwritten and proven gone since the watermark was another.
      const conclusions = isCurrent ? answers : noConclusions
      const arrived = { versions: arriving, bytes: null }
      const { result, durable } = this.#merge(key, arrived, watermark, conclusions, sender)
      if (result.kind === 'refuse') return this.#refuse(result.isFull ? full : undecided)
      if (result.kind === 'consult') suspects = result.suspects
      else {
        await durable
        return this.#concluded(result.quarantined, conclusions)
      }
    }
    return this.#refuse(undecided)
  }

  /**
   * Rows around the key may have gone behind the back of this node, which is in doubt once it finds that out. Then it takes
   * what it has lost, where it would refuse every write of the key until all others can be asked, or let go of the last copy.
   * Null where the rows cannot be read; otherwise as `checkRows`.
   */
  async #checkRows(key: ObjectKey): Promise<boolean | null> {
    try {
      return (await this.#options.checkRows?.(key)) ?? true
    } catch {
      return null
    }
  }

  #concluded(quarantined: Versions, conclusions: Conclusions): ReceiveOutcome {
    for (const conclusion of conclusions.values()) {
      if (conclusion === 'take') this.counters.regained++
    }
    if (quarantined.length === 0) return taken
    return { kind: 'quarantined', dots: quarantined.map(({ dot }) => dot) }
  }

  #refuse(reason: string): ReceiveOutcome {
    this.counters.refused++
    return { kind: 'refused', reason }
  }

  /** One mutation: judges by what is held now, and merges what may be taken. */
  #merge(
    key: ObjectKey,
    arriving: Arriving,
    watermark: WatermarkVector,
    conclusions: Conclusions = noConclusions,
    sender: string | null = null
  ): Mutation<Judged> {
    const { store, modeOf, partitions, nowMsOf, graceMs } = this.#options
    const mode = modeOf(key)
    // Hardly anything is dead, and for nothing else it matters what time it is.
    const mayBeDead = arriving.versions.some((one) => one.tombstone || one.expiresAtMs > 0)
    const nowMs = mayBeDead ? nowMsOf(partitionOf(key.token, partitions)) : 0
    const rules = { mode, watermark, nowMs, graceMs, inDoubt: this.#isInDoubt(key) }
    const change = (current: Row | null): Change<Judged> => {
      const held = current?.versions ?? []
      const judged = decideIngest(held, arriving.versions, rules, conclusions)
      if (judged.kind !== 'take') return { next: null, result: judged }
      if (!this.#fits(key, judged.quarantined)) {
        return {
          next: null,
          result: { kind: 'refuse', suspects: judged.quarantined, isFull: true }
        }
      }
      const versions = merge(held, judged.versions, mode)
      if (current !== null && sameVersions(versions, held)) return { next: null, result: judged }
      const objectBytes = bytesOf(versions, arriving)
      const localActor = current?.localActor ?? null
      return { next: { versions, localActor, objectBytes }, result: judged }
    }
    if (conclusions.size === 0) return store.mutate(key, change)
    return store.mutate(key, change, ({ result }) =>
      result.kind === 'take' ? this.#quarantine(key, result.quarantined, sender ?? '') : []
    )
  }

  #fits(key: ObjectKey, versions: Versions): boolean {
    return versions.length === 0 || this.#options.quarantine.fits(key, versions)
  }

  /** What is there already came up once more, as where its sender has no room to set it aside: that is no new alarm. */
  #quarantine(key: ObjectKey, versions: Versions, from: string): SystemRowChange[] {
    if (versions.length === 0) return []
    const { clock, log, quarantine } = this.#options
    const sinceMs = clock.now()
    const entries = versions.map((version) => ({ key, version, reason, from, sinceMs }))
    const changes = quarantine.add(entries)
    if (changes.length === 0) return changes
    this.counters.resurrections += changes.length
    log.warn(
      {
        bucket: String(key.bucket),
        key: String(key.key),
        from,
        dots: versions.map(({ dot }) => formatDot(dot))
      },
      'a version came up again that all other replicas had done away with, as from an old disk; it is in quarantine: see `anneal quarantine`'
    )
    return changes
  }

  /**
   * What arrives is held against it: what has reached all replicas, as far as this node knows, or, where it has found rows
   * damaged, as far as it knew.
   */
  #watermarkOf(key: ObjectKey): WatermarkVector {
    const { watermarks, partitions } = this.#options
    const partition = partitionOf(key.token, partitions)
    return watermarks.doubt(partition) ?? watermarks.vector(partition)
  }

  #isInDoubt(key: ObjectKey): boolean {
    const { watermarks, partitions } = this.#options
    return watermarks.doubt(partitionOf(key.token, partitions)) !== null
  }
}

interface Arriving {
  readonly versions: Versions
  /** `encodeObject(versions, 'whole')`; null where they are not at hand. */
  readonly bytes: Uint8Array | null
}

/** What arrived is all that is held from now on, nearly always: then its bytes are those of the row. */
function bytesOf(versions: Versions, { versions: arriving, bytes }: Arriving): Buffer | null {
  if (bytes === null || versions.length !== arriving.length) return null
  const isSame = versions.every((version, i) => version === arriving[i] && !isLargeValue(version))
  return isSame ? asBuffer(bytes) : null
}

type Judged = Arrival & { readonly isFull?: boolean }

const isTaken = (): ReceiveOutcome => taken
