import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError, logIfBug, notReady } from '../../../core/errors.ts'
import { except } from '../../../core/lists.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { Conclusions } from '../../../repair/ingest/resurrection-rule.ts'
import { ReadRepair, type ReadRepairPolicy } from '../../../repair/read-repair.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import { encodeObject, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import {
  type ConflictMode,
  contextOf,
  hashObject,
  isLive,
  latestTimeOf,
  type Versions
} from '../../../storage/versions/version.ts'
import {
  type Dot,
  descends,
  formatDot,
  missingFrom
} from '../../../storage/versions/version-vector.ts'
import { replicaReceiver } from '../../peers/regions/relay-protocol.ts'
import { Cancellation } from '../../peers/requests.ts'
import type { RequestDeadline } from '../../process/request-record.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { QuorumNumbers } from '../quorum.ts'
import type { ClientContext } from '../signed-context.ts'
import type { QuorumRead } from './quorum-read.ts'
import {
  areVersionsDeleted,
  checkSuspects,
  findSuspects,
  type Suspect
} from './resurrection-check.ts'

/** The part of `ReadAttempt` that a reconciliation uses. */
interface Attempt {
  readonly read: {
    readonly key: ObjectKey
    readonly terms: { readonly atLeast: ClientContext | null }
    readonly readRepair: ReadRepair
    readonly purpose: string
  }
  readonly deadline: RequestDeadline
  widen(): Promise<Versions> | null
  whenComplete(): Promise<void>
}

export const repairTimeoutMs = 5000

/**
 * The work of a read whose replicas disagree, or whose client has seen more than they. It keeps resurrected versions out
 * of the result and out of the repair, and sends the merge to the stale replicas.
 */
export class Reconciliation {
  readonly #context: CoordinatorContext
  readonly #attempt: Attempt
  readonly #found: QuorumRead
  readonly #key: ObjectKey
  /** What the peer checks have concluded so far, by dot. */
  #conclusions: Conclusions = new Map()
  /** The last object that was sent, and its receivers. No replica receives it twice. */
  #sent: { readonly hash: Uint8Array; readonly replicas: readonly string[] } | null = null

  constructor(context: CoordinatorContext, attempt: Attempt, found: QuorumRead) {
    this.#context = context
    this.#attempt = attempt
    this.#found = found
    this.#key = attempt.read.key
  }

  /**
   * Turns the merge of the first quorum into the result of the read. `breadth` says whether the read has asked all replicas.
   *
   * Errors: `not_ready`, `timeout`, `stale`, `quorum_unavailable`, and those of `ReadAttempt.widen`.
   */
  async resultOf(merged: Versions, breadth: 'quorum' | 'all'): Promise<Versions> {
    const { terms, purpose, readRepair } = this.#attempt.read
    const versions = await (terms.atLeast === null
      ? this.#withoutResurrected(merged)
      : this.#atLeast(terms.atLeast, merged))
    if (purpose === 'stable') await this.#stabilize(versions)
    else if (readRepair.policy.mode === 'sync') await this.#repairBeforeAnswer(breadth)
    return versions
  }

  /** Sends the merge of all answers so far to the replicas that differ from it. */
  async repair(): Promise<void> {
    const found = this.#found
    const merged = found.merged()
    // A damaged row is repaired even if read repair is off: it cannot answer until it has a copy.
    const isOff = this.#attempt.read.readRepair.policy.mode === 'off'
    const stale = isOff ? found.damaged(merged) : found.stale(merged)
    if (stale.length === 0) return
    const hash = hashObject(merged)
    const served = this.#sent && equalBytes(this.#sent.hash, hash) ? this.#sent.replicas : []
    const targets = stale.filter((replica) => !served.includes(replica))
    if (targets.length === 0) return
    this.#sent = { hash, replicas: stale }
    const spreadable = await this.#spreadable(merged)
    if (spreadable?.length === merged.length) await this.#send(merged, targets)
    else mark('read repair holds back a version that may be deleted')
  }

  /** Asks one replica after another until the merge, without resurrected versions, covers what the client has seen. */
  async #atLeast(seen: ClientContext, merged: Versions): Promise<Versions> {
    const mode = modeOf(this.#key)
    let versions = merged
    for (;;) {
      if (isAtLeast(versions, seen, mode)) versions = await this.#withoutResurrected(versions)
      if (isAtLeast(versions, seen, mode)) return versions
      const wider = this.#attempt.widen()
      if (wider === null) break
      // The answer of another replica can change a conclusion.
      this.#conclusions = new Map()
      versions = await wider
    }
    // All replicas have answered. The versions that the client saw may have been deleted and collected.
    const missing = missingFrom(contextOf(versions), seen.context)
    const unexplained = missing.filter((dot) => this.#conclusionOf(dot) !== 'quarantine')
    if (await this.#byDeadline(areVersionsDeleted(this.#context, this.#key, unexplained)))
      return this.#withoutResurrected(versions)
    const message =
      'no reachable replica is as new as the given Causal-Context: retry, or read without it'
    throw new AnnealError('stale', message)
  }

  /** Returns the merge of the copies without the resurrected versions. Errors: `not_ready`, `timeout`. */
  async #withoutResurrected(merged: Versions): Promise<Versions> {
    let versions = merged
    // Hints that arrive during a check may bring new suspects.
    for (let suspects = this.#suspects(); this.#needsCheck(suspects); suspects = this.#suspects()) {
      mark('a read checks whether a version was deleted')
      await this.#byDeadline(this.#checkWithPeers(suspects))
      if (suspects.some(({ version }) => this.#conclusionOf(version.dot) === 'refuse')) {
        const message =
          'cannot tell whether a version of this key was deleted: a replica is unreachable or not ready; retry later'
        throw notReady(message)
      }
      versions = this.#found.merged(({ dot }) => this.#conclusionOf(dot) !== 'quarantine')
    }
    return versions
  }

  /**
   * Repairs while the client waits, for at most the policy's `waitMs`. A slow replica delays the answer only if the others
   * agree and the read has set out to ask all.
   */
  async #repairBeforeAnswer(breadth: 'quorum' | 'all'): Promise<void> {
    const { read, deadline } = this.#attempt
    const canRepairNow = this.#found.isComplete || this.#found.isDivided
    if (!canRepairNow && breadth === 'quorum') return
    const repair = canRepairNow
      ? this.repair()
      : this.#attempt.whenComplete().then(() => this.repair())
    const waitMs = Math.min(read.readRepair.policy.waitMs, deadline.leftMs)
    await withTimeLimit(this.#context.deadlines, waitMs, repair)
  }

  /** Waits until the replicas that have answered hold the result of the read. Errors: `quorum_unavailable`. */
  async #stabilize(result: Versions): Promise<void> {
    if (!this.#found.isDivided) return
    const spread = async () => {
      const versions = await this.#spreadable(result)
      if (versions === null) return false
      const replicas = this.#found.stale(versions)
      this.#sent = { hash: hashObject(versions), replicas }
      return this.#send(versions, replicas)
    }
    const { leftMs } = this.#attempt.deadline
    if ((await withTimeLimit(this.#context.deadlines, leftMs, spread())) === true) return
    const message = 'a stale replica did not store the latest version of the key; retry'
    throw new AnnealError('quorum_unavailable', message)
  }

  #send(versions: Versions, replicas: readonly string[]): Promise<boolean> {
    return this.#attempt.read.readRepair.repair(this.#key, versions, replicas)
  }

  /**
   * Returns the versions without the resurrected values, or null if the replicas cannot tell. A tombstone may always
   * spread, because a damaged row might get nothing else.
   */
  async #spreadable(versions: Versions): Promise<Versions | null> {
    const suspects = this.#suspects()
    const dots = suspects.flatMap(({ version }) => (version.tombstone ? [] : [version.dot]))
    // A check that fails leaves its dots without a conclusion.
    if (!dots.every((dot) => this.#conclusionOf(dot)))
      await this.#checkWithPeers(suspects).catch((thrown) => logIfBug(this.#context.log, thrown))
    if (dots.some((dot) => (this.#conclusionOf(dot) ?? 'refuse') === 'refuse')) return null
    return versions.filter(
      ({ dot, tombstone }) => tombstone || this.#conclusionOf(dot) !== 'quarantine'
    )
  }

  /** Finds the versions that one node returned and a replica may have deleted. */
  #suspects(): readonly Suspect[] {
    const { selfId, ingest } = this.#context
    if (!this.#found.isDivided) return []
    const copies = this.#found.copies.map(({ replica, answer, isHint }) => {
      const own = replica === selfId ? ingest.watermarkName(this.#key) : noBytes
      const { versions } = answer
      return { replica, versions, watermark: isHint ? noBytes : (answer.watermark ?? own) }
    })
    return findSuspects(this.#context, copies, modeOf(this.#key))
  }

  /**
   * Whether an unchecked suspect can change the result. A suspect tombstone can do so only in an `lww` bucket, where it
   * can beat any value.
   */
  #needsCheck(suspects: readonly Suspect[]): boolean {
    if (suspects.every(({ version }) => this.#conclusionOf(version.dot))) return false
    const affected =
      modeOf(this.#key) === 'siblings'
        ? suspects.map(({ version }) => version)
        : this.#found.copies.flatMap(({ answer }) => answer.versions)
    return affected.some((version) => isLive(version, this.#context.clock.now()))
  }

  async #checkWithPeers(suspects: readonly Suspect[]): Promise<void> {
    const conclusions = await checkSuspects(this.#context, this.#key, suspects)
    this.#conclusions = new Map([...this.#conclusions, ...conclusions])
  }

  #conclusionOf(dot: Dot) {
    return this.#conclusions.get(formatDot(dot))
  }

  async #byDeadline<T>(check: Promise<T>): Promise<T> {
    const { deadline } = this.#attempt
    const result = await withTimeLimit(this.#context.deadlines, deadline.leftMs, check)
    if (result === tooLate) throw missedInCheck(deadline, this.#found.shortfall)
    return result
  }
}

/** In an `lww` bucket the timestamp decides too, because no context records the writes that lost. */
function isAtLeast(versions: Versions, { context, timeMs }: ClientContext, mode: ConflictMode) {
  if (descends(contextOf(versions), context)) return true
  return mode === 'lww' && latestTimeOf(versions) >= timeMs
}

/** The error of a read whose time ran out while a replica checked with its peers. */
export function missedInCheck({ timeoutMs }: RequestDeadline, numbers: QuorumNumbers): AnnealError {
  const message = `the read did not finish within ${timeoutMs} ms: replicas that have just started or that disagree must check with their peers first; retry`
  return new AnnealError('timeout', message, numbers)
}

/** Connects read repair to this node's replica and to its peers. */
export function openReadRepair(context: CoordinatorContext, policy: ReadRepairPolicy): ReadRepair {
  return new ReadRepair(policy, {
    clock: context.clock,
    push: (key, merged, replicas) => pushObject(context, key, merged, replicas),
    onOutcome: (outcome) => context.metrics.countReadRepair(outcome)
  })
}

async function pushObject(
  { selfId, local, relays, memory }: CoordinatorContext,
  objectKey: ObjectKey,
  versions: Versions,
  replicas: readonly string[]
): Promise<boolean[]> {
  const hold = memory.partOf(undefined)
  if (!hold.tryKeep(valueBytesOf(versions))) return replicas.map(() => false)
  const cancellation = new Cancellation()
  hold.waitForClient(() => cancellation.cancel())
  const stored = new Map(replicas.map((id) => [id, Promise.withResolvers<boolean>()]))
  stored.get(selfId)?.resolve(local.tryReceive(objectKey, versions))
  const { bucket, key } = objectKey
  const object = encodeObject(versions, 'whole')
  relays.send(except(replicas, selfId).map(replicaReceiver), {
    write: { kind: 'replicate', bucket, key, object, isHint: false, sender: '' },
    cause: 'read_repair',
    channel: 'bulk',
    timeoutMs: repairTimeoutMs,
    pace: 'prompt',
    cancellation,
    onOutcome: ({ node }, outcome) => {
      if (outcome.kind === 'acknowledged') local.quarantine(objectKey, outcome.quarantined)
      stored.get(node)?.resolve(outcome.kind === 'acknowledged')
    }
  })
  const outcomes = await Promise.all(stored.values().map(({ promise }) => promise))
  hold.release()
  return outcomes
}
