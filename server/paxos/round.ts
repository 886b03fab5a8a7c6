import { equalBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Trace } from '../../core/trace.ts'
import { isVotingMajority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { bucketDropped, bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import { isLater } from '../../storage/versions/merge.ts'
import {
  checkForeignContent,
  decodeForeignObject,
  encodeObject,
  isLargeValue,
  valueBytesOf
} from '../../storage/versions/object-codec.ts'
import { timeMsMax } from '../../storage/versions/timestamp.ts'
import type { Version } from '../../storage/versions/version.ts'
import { isOfIncarnation } from '../../storage/versions/version-vector.ts'
import { checkValueSize } from '../quorum/write/value-limits.ts'
import { readAccepted } from './acceptor.ts'
import { type Applied, applyCommands, versionOf } from './apply-commands.ts'
import {
  type Command,
  type CommandOutcome,
  notApplied,
  outcomeUnknown,
  readVersion,
  type Value
} from './command.ts'
import { gatherVotes, type Motion } from './gather-votes.ts'
import { type FoundVersions, latestVersion } from './latest-version.ts'
import type { PaxosContext } from './paxos-context.ts'
import { lacksRoom, withheldResult } from './reserved-read.ts'
import { mayHaveSuccessor } from './successor.ts'
import type { Term } from './term.ts'
import type { VoteTally } from './vote-tally.ts'

/** A command at its proposer. */
export interface Submission extends Command {
  /** Monotonic. The command is not applied after this time. */
  readonly deadlineMs: number
  /** `proposed`: its change is part of a version, so it must never be declined or applied again. */
  state: 'waiting' | 'proposed' | 'answered'
  readonly trace?: Trace | undefined
  /** Only the first call counts. */
  answer(outcome: CommandOutcome): void
}

/** A failed round ends its term, so a client's short timeout must not make it fail. */
const votingMsMin = 2000
/** After this time a round declines its remaining commands, so that slow change functions do not make all of them late. */
const applyingMsMax = 500

/** Applies the waiting commands of one key, and answers them. The rules are those of docs/internals/consistent.md. */
export class Round {
  readonly #context: PaxosContext
  readonly #term: Term
  readonly #key: ObjectKey
  #commands: readonly Submission[]

  constructor(context: PaxosContext, term: Term, key: ObjectKey, commands: readonly Submission[]) {
    this.#context = context
    this.#term = term
    this.#key = key
    this.#commands = commands
  }

  /** Resolves when every command has its outcome. Never rejects. */
  async run(): Promise<void> {
    let otherwise: CommandOutcome = 'declined'
    try {
      await this.#withVersion((held) => this.#read(held))
    } catch (thrown) {
      otherwise = notApplied(thrown)
    }
    // A version in a dropped generation counts as absent, so its commands may be applied again unless a client has read it.
    const isDropped = this.#context.cluster.generations.isDropped(this.#key.bucket)
    const isProposed = isDropped && this.#commands.some(({ state }) => state === 'proposed')
    const mayBeRead = isProposed && (await mayHaveSuccessor(this.#context, this.#term))
    for (const command of this.#commands) {
      if (isDropped && !(mayBeRead && command.state === 'proposed')) command.answer('declined')
      else if (command.state !== 'proposed') command.answer(otherwise)
      else
        command.answer(
          outcomeUnknown(
            'quorum_unavailable',
            'no majority of the replicas has confirmed the change'
          )
        )
    }
  }

  /** Calls `use` with this node's version, unless the term has ended. No other change of the row comes in between. */
  #withVersion(use: (held: Version | null) => Promise<void> | void): Promise<void> | void {
    const { store, ballots } = this.#context
    const [key, term] = [this.#key, this.#term]
    const values = ({ versions }: Row) =>
      this.#commands.every((one) => lacksRoom(one, valueBytesOf(versions))) ? [] : versions
    return store.withRows(key, { row: true, values }, () => {
      const load = (row: Row) => {
        this.#commands = this.#commands.filter(
          (one) => !this.#withholds(one, valueBytesOf(row.versions))
        )
        return store.withValues(key, values(row))[0]
      }
      const held = readAccepted(store, key, load) ?? null
      if (this.#commands.length === 0) return undefined
      const ballot = held?.acceptance?.ballot ?? 0
      // After a recovery or the salvage of a sole replica, a row may be ahead of every promise.
      if (
        held !== null &&
        ballot >= term.ballot &&
        !isOfIncarnation(held.dot.actor, term.incarnation)
      ) {
        ballots.raisePromise(term.partition, ballot)
        term.state = 'ended'
      }
      return term.lasts() ? use(held) : undefined
    })
  }

  /** Answers a read that has no room for the value with its size. That is only a hint, so it needs no votes. */
  #withholds(command: Submission, bytes: number): boolean {
    if (!lacksRoom(command, bytes)) return false
    const [result, proposer] = [withheldResult(bytes), this.#context.selfId]
    command.answer({ result, revision: 0n, expiresAtMs: 0, proposer, answered: 0, asked: 0 })
    return true
  }

  /** Rule 2. The commands are applied to a version in memory, because this node's row may vanish or revert at any time. */
  async #read(own: Version | null): Promise<void> {
    const { ballot, lasts } = this.#term
    const { bucket, key } = this.#key
    const objectHash = own?.contentHash ?? noBytes
    const found = new Map<string, Version | null>()
    const votes = await this.#gather({
      request: (starts) => ({ kind: 'readAccepted', bucket, key, ballot, starts, objectHash }),
      ownVote: null,
      isWanted: lasts,
      onRow: (replica, { same, object }) => {
        const [theirs = null] = object.length === 0 ? [] : decodeForeignObject(object)
        found.set(replica, same ? own : theirs)
      }
    })
    if (votes === null) return
    const latest = await latestVersion(this.#context, this.#key, own, found)
    if (latest === 'undecided' || !lasts()) return
    const applied = await this.#apply(latest)
    await this.#withVersion((held) => {
      // The row has changed since the read, so the commands start again.
      if (held !== null && (latest === null || isLater(held, latest))) return undefined
      if (!applied.steps.every((step) => !step.hasWritten || this.#mayPropose(step.command)))
        return undefined
      found.set(this.#context.selfId, held)
      if (applied.writes > 0 || !this.#isChosen(latest, found, votes)) return this.#write(applied)
      const isShown =
        latest !== null && this.#commands.some(({ change }) => change === readVersion.change)
      return this.#answer(applied, votes, isShown ? encodeObject([latest], 'whole') : noBytes)
    })
  }

  /** Rule 3. Repair copies versions that no majority has accepted, so equal rows alone prove nothing. */
  #isChosen(latest: Version | null, found: FoundVersions, votes: VoteTally): boolean {
    const { selfId, watermarks } = this.#context
    const { partition, ballot } = this.#term
    if (latest === null) return true
    const isProven = watermarks.atOrBelow(partition, latest.dot)
    const agrees = (replica: string) => {
      const theirs = found.get(replica)
      if (!votes.hasGranted(replica)) return false
      // A replica without a row may have collected the tombstone.
      return theirs
        ? equalBytes(theirs.contentHash, latest.contentHash)
        : latest.tombstone && isProven
    }
    const wasAccepted = isProven || latest.acceptance?.ballot === ballot
    return wasAccepted && agrees(selfId) && votes.isMajority(agrees)
  }

  /**
   * Whether a command's change may still be proposed after the wait for the change functions. A command that was declined
   * meanwhile is sent again, and would then take effect twice.
   */
  #mayPropose({ state, deadlineMs }: Submission): boolean {
    const { clock, cluster } = this.#context
    return (
      state === 'waiting' &&
      clock.monotonic() < deadlineMs &&
      clock.isAgreed &&
      !cluster.generations.isFenced(this.#key.bucket, 'newWrites')
    )
  }

  #apply(held: Version | null): Promise<Applied<Submission>> {
    const { clock } = this.#context
    const { ballot, writes: writesBefore } = this.#term
    const monotonicMs = clock.monotonic()
    for (const command of this.#commands)
      if (monotonicMs >= command.deadlineMs || !clock.isAgreed) command.answer('declined')
    this.#commands = this.#commands.filter(({ state }) => state === 'waiting')
    const nowMs = clock.now()
    const admit = (next: Value | null) => this.#admit(next)
    return applyCommands(held, this.#commands, {
      key: this.#key.key,
      nowMs,
      ballot,
      writesBefore,
      admit,
      hasTime: () => clock.monotonic() < monotonicMs + applyingMsMax
    })
  }

  /** Refuses a write that the replicas would refuse, while its outcome is still known. */
  #admit(next: Value | null): void {
    const { selfId, config, cluster, peers, accepts } = this.#context
    const { bucket } = this.#key
    if (cluster.generations.isFenced(bucket, 'newWrites')) throw bucketDropped(bucketNameOf(bucket))
    const kind = next === null ? 'delete' : 'value'
    const hasRoom = (id: string) =>
      id === selfId || peers.fullDisk(id) === null || peers.accepts(id, kind)
    if (!accepts(kind) || !isVotingMajority(cluster.ring, this.#term.partition, hasRoom)) {
      throw new AnnealError(
        'disk_full',
        "the disks of the key's replicas are full: delete keys, or add space"
      )
    }
    if (next === null) return
    checkValueSize({ value: next.bytes, contentType: next.contentType }, config.limits)
    checkForeignContent(next)
    if (!Number.isInteger(next.expiresAtMs) || next.expiresAtMs > timeMsMax) {
      throw new AnnealError('bad_parameter', `the expiry ${next.expiresAtMs} is out of range`)
    }
  }

  /** Stages the version before its first `await`, and sends it while this node syncs. */
  async #write(applied: Applied<Submission>): Promise<void> {
    const { store, remoteHints } = this.#context
    const term = this.#term
    const { bucket, key } = this.#key
    const version = versionOf(applied.state, store.dotGenerator.generateLoneDot(), term.ballot)
    const object = encodeObject([version], 'whole')
    const next = {
      versions: [version],
      localActor: null,
      objectBytes: isLargeValue(version) ? null : object
    }
    store.mutate(this.#key, () => ({ next, result: null }))
    term.writes += applied.writes
    for (const { command, hasWritten } of applied.steps) {
      if (hasWritten) command.state = 'proposed'
    }
    remoteHints.beginWrite(version.dot)
    const synced = store.sync()
    const votes = await this.#gather({
      request: (starts) => ({ kind: 'accept', bucket, key, starts, object }),
      ownVote: synced,
      isWanted: term.hasVote
    })
    const endWrite = () => remoteHints.endWrite(version.dot)
    synced.then(endWrite, endWrite)
    // Rule 4: the row has the term's ballot now, and the next round of this term would take it for chosen.
    if (votes === null) term.state = 'ended'
    else this.#answer(applied, votes, object)
  }

  #gather(
    motion: Omit<Motion, 'partition' | 'deadlineMs' | 'commands'>
  ): Promise<VoteTally | null> {
    const term = this.#term
    const { generations } = this.#context.cluster
    const sentMs = this.#context.clock.monotonic()
    const deadlineMs = this.#commands.reduce(
      (latest, one) => Math.max(latest, one.deadlineMs),
      sentMs + votingMsMin
    )
    return gatherVotes(this.#context, {
      ...motion,
      // The replicas refuse a dropped bucket for ever. The request starts again in the new generation.
      isWanted: () => motion.isWanted() && !generations.isDropped(this.#key.bucket),
      partition: term.partition,
      commands: this.#commands,
      deadlineMs
    })
  }

  /** A `readVersion` takes effect at the end of the round, because the states in between have no version. */
  #answer(
    { steps, state }: Applied<Submission>,
    { replicas, hasGranted }: VoteTally,
    object: Uint8Array
  ): void {
    const proposer = this.#context.selfId
    const [answered, asked] = [replicas.filter(hasGranted).length, replicas.length]
    const last = {
      result: object,
      revision: state.revision,
      expiresAtMs: state.value?.expiresAtMs ?? 0
    }
    for (const step of steps) {
      const { command } = step
      if (this.#withholds(command, state.value?.bytes.length ?? 0)) continue
      const { result, revision, expiresAtMs } = command.change === readVersion.change ? last : step
      command.answer(
        result instanceof AnnealError
          ? result
          : { result, revision, expiresAtMs, proposer, answered, asked }
      )
    }
  }
}
