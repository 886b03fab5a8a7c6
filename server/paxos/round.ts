/**
 * One round of CASPaxos: read the key from the replicas, apply the commands, have a majority accept the new version, and
 * answer. A key that the proposer remembers needs no read. The term has done the prepare phase for all its rounds. The rules are those of docs/internals/consistent.md.
 */

import { assert } from '../../core/assert.ts'
import { equalBytes, noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import { except } from '../../core/lists.ts'
import { lowerMedian } from '../../core/order.ts'
import { concludeLone } from '../../repair/ingest/resurrection-rule.ts'
import { isVotingMajority } from '../../ring/quorum.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { isLater } from '../../storage/versions/merge.ts'
import {
  checksumOfLarge,
  decodeForeignObject,
  encodeObject,
  isLargeValue
} from '../../storage/versions/object-codec.ts'
import { hasIntent, isDead, type Version } from '../../storage/versions/version.ts'
import { isOfIncarnation } from '../../storage/versions/version-vector.ts'
import type { Hold } from '../process/fair-share.ts'
import { outOfMemory } from '../process/request-memory.ts'
import { readAccepted } from './acceptor.ts'
import {
  type AppliedCommands,
  applyCommands,
  type KeyCommands,
  versionOf
} from './apply-commands.ts'
import type { ChosenVersions } from './chosen-versions.ts'
import { type CommandOutcome, notApplied, outcomeUnknown, readVersion } from './command.ts'
import type { Confirmations } from './confirmations.ts'
import { gatherVotes, type VoteRequest } from './gather-votes.ts'
import type { PaxosContext } from './paxos-context.ts'
import { lacksRoom, namesVersion, sameResult, withheldResult } from './reserved-read.ts'
import { type Submission, unanswered } from './submission.ts'
import type { Term } from './term.ts'
import type { VoteTally } from './vote-tally.ts'

interface Round extends KeyCommands {
  readonly memory: Hold
  readonly chosen: ChosenVersions
  readonly confirmations: Confirmations
}

/** A version of the key, or null if it has no row, and the votes that a majority has granted for it. */
interface VotedVersion {
  readonly version: Version | null
  readonly votes: VoteTally
}

/** The version to which a round applies its commands, and the cluster's time for them. */
interface Basis {
  readonly version: Version | null
  readonly nowMs: number
}

/** The latest version that a read has found, and the version of each other replica. Its time is that of `timeOfVotes`. */
interface RoundRead extends Basis, VotedVersion {
  readonly found: FoundVersions
}

/** The version that each other replica has returned for a read, or null if it has no row. */
type FoundVersions = ReadonlyMap<string, Version | null>

/** A failed round ends its term, so a client's short timeout must not make it fail. */
const votingMsMin = 2000
/** How long a failed round waits for the promises of the other replicas. */
const resignMs = 1000

/** Resolves when every command has its outcome. Never rejects. */
export async function runRound(round: Round): Promise<void> {
  let failure: CommandOutcome = 'declined'
  try {
    await decide(round)
  } catch (thrown) {
    // If this node's disk has failed, another replica can take the commands.
    if (round.context.isRunning(round.context.selfId)) failure = notApplied(thrown)
  }
  await answerUnfinished(round, failure)
}

/** If a step fails, the commands stay unanswered. */
async function decide(round: Round, mayRecall = true): Promise<void> {
  const { term, key } = round

  // 1. Read, unless the term has chosen this node's row (rule 16). A command that has no room for the value gets only its size.
  const latest = await withOwnVersion<Basis | RoundRead | null>(round, (own) => {
    if (!mayGoOn(round)) return null
    const isRemembered = mayRecall && own !== null && round.chosen.has(term, key, own)
    return isRemembered ? recall(round, own) : read(round, own)
  })
  // Null: the term has ended, no command waits, or the replicas could not tell the latest version.
  if (latest === null || !term.lasts()) return

  // 2. Apply. Rule 17: results that rest on the time are computed again with that of the voters.
  const applied = await apply(round, latest)
  const wasRead = 'found' in latest
  if (!wasRead && applied.restsOnTime) return decide(round, false)

  // Rule 16: a round with neither a read nor a write needs a majority's word that no other proposer has taken over.
  if (!wasRead && !applied.hasChanged) {
    const votes = await round.confirmations.confirm(term, key.bucket, round.commands)
    if (votes === null) return decide(round, false)
    return answer(round, applied, { version: latest.version, votes })
  }

  // 3. Accept. No other change of this node's row comes between the checks and the new version.
  const chosen = await withOwnVersion(round, (own) => {
    if (!mayGoOn(round) || areResultsVoid(round, latest.version, applied, own)) return null
    // Rule 3: a round without a write skips the accept phase, unless a later round could still miss the version.
    if (wasRead && !applied.hasChanged && isChosen(round, latest, own)) return latest
    return accept(round, applied, latest.version !== null && hasIntent(latest.version))
  })

  // 4. Answer, unless the round has stopped, its results were void, or no majority has accepted them.
  if (chosen === null) return
  round.chosen.note(term, key, chosen.version)
  answer(round, applied, chosen)
}

/**
 * Takes the proposer's own version and time. The time is not before the version's. Otherwise a clock that is behind would let an
 * old command be repeated after its receipt was collected with a tombstone.
 */
function recall({ context }: Round, own: Version): Basis {
  return { version: own, nowMs: Math.max(Math.floor(context.clock.now()), own.timeMs) }
}

/** Reads the key from every replica within reach (rule 2). Resolves with null unless a majority still honours the ballot. */
async function read(round: Round, own: Version | null): Promise<RoundRead | null> {
  const { context, term } = round
  const { bucket, key } = round.key
  const { ballot } = term
  // A replica that has the same version as this node does not send it.
  const objectHash = own?.contentHash ?? noBytes
  const found = new Map<string, Version | null>()
  const timesMs = new Map<string, number>()
  const votes = await askReplicas(round, {
    body: (starts) => ({ kind: 'readAccepted', bucket, key, ballot, starts, objectHash }),
    ownVote: null,
    isWanted: term.lasts,
    onRow(replica, { same, object, timeMs }) {
      const [theirs = null] = object.length === 0 ? [] : decodeForeignObject(object)
      found.set(replica, same ? own : theirs)
      timesMs.set(replica, timeMs)
    }
  })
  if (votes === null) return null
  const nowMs = timeOfVotes(context.clock.now(), [...timesMs.values()])
  if (nowMs === null) return null
  const version = await latestVersion(context, round.key, own, found, nowMs)
  return version === 'undecided' ? null : { version, votes, found, nowMs }
}

/**
 * Returns the time of a round: the median of the proposer's and those in the votes, and of two the earlier. Each was read after
 * the commands had arrived. If the proposer's clocks leap, it therefore cannot expire a value on its own word (rule 5). Returns
 * null if there are other voters, and none of them knows the time.
 */
function timeOfVotes(ownMs: number, othersMs: readonly number[]): number | null {
  const knownMs = othersMs.filter((timeMs) => timeMs > 0)
  if (othersMs.length > 0 && knownMs.length === 0) return null
  return Math.floor(lowerMedian([ownMs, ...knownMs]) ?? ownMs)
}

/** Applies the commands to the version that was read, and not to this node's row, which may vanish or revert at any time. */
async function apply(round: Round, latest: Basis): Promise<AppliedCommands> {
  const { commands, memory } = round
  for (const command of commands) if (!isInTime(round, command)) command.answer('declined')
  const applied = await applyCommands(round, latest.version, latest.nowMs)
  const { value, intent } = applied.state
  const bytes = (value?.bytes.length ?? 0) + (intent?.bytes.length ?? 0)
  for (const { hasWritten } of applied.results)
    if (!hasWritten) round.context.keyCosts.noteRead(round.key, bytes, Number(value !== null))
  if (hasRoom(round, bytes) || memory.tryReserve(bytes - memory.amount)) return applied
  // The new value must not wait in memory, so it is computed again.
  return makeRoom(round, bytes).then(() => apply(round, latest))
}

/** Stages the new version, and sends it while this node syncs. Resolves with null unless a majority accepts it. */
async function accept(
  round: Round,
  applied: AppliedCommands,
  wasLocked: boolean
): Promise<VotedVersion | null> {
  const { context, term } = round
  const { store, remoteHints } = context
  const { bucket, key } = round.key
  assert(term.ballot > 0 && term.lasts(), 'a version is created only while its term lasts')
  const dot = store.dotGenerator.generateLoneDot()
  const version = versionOf(applied.state, dot, term.ballot, applied.receipts)
  const object = encodeObject([version], 'whole')
  const checksum = checksumOfLarge(object)
  const addsNoValue = applied.hasChanged && !applied.addsValue
  const objectBytes = isLargeValue(version) ? null : object
  const next = { versions: [version], localActor: null, objectBytes }
  store.mutate(round.key, () => ({ next, result: null }))
  term.useRevisions(applied.writes)
  for (const { command, hasWritten } of applied.results) if (hasWritten) command.markProposed()

  // This node's reports must not cover the version while it is on its way.
  remoteHints.beginWrite(version.dot)
  const synced = store.written()
  let votes: VoteTally | null = null
  try {
    votes = await askReplicas(round, {
      body: (starts) => ({
        kind: 'accept',
        bucket,
        key,
        starts,
        object,
        checksum,
        wasLocked,
        addsNoValue
      }),
      ownVote: synced,
      isWanted: term.hasVote
    })
    return votes && { version, votes }
  } finally {
    const endWrite = () => remoteHints.endWrite(version.dot)
    synced.then(endWrite, endWrite)
    // Rule 4: a failed round ends its term, or the next round would take the row for chosen, because it has the term's ballot.
    if (votes === null) term.end()
  }
}

/** Gives each command its result. A `readVersion` gets the chosen version, because the states in between have none. */
function answer(
  round: Round,
  { results, state }: AppliedCommands,
  { version, votes }: VotedVersion
) {
  const proposer = round.context.selfId
  const asked = votes.replicas.length
  const answered = votes.replicas.filter(votes.hasGranted).length
  let object: Uint8Array | null = null
  const resultOfRead = (command: Submission) => {
    if (version === null) return noBytes
    if (namesVersion(command, version)) return sameResult
    object ??= encodeObject([version], 'whole')
    return object
  }
  const ofRead = {
    revision: state.revision,
    expiresAtMs: state.value?.expiresAtMs ?? 0,
    hasReceipt: false
  }
  withholdFrom(round, version)
  for (const own of results) {
    const { command } = own
    const isRead = command.change === readVersion.change && !(own.result instanceof AnnealError)
    if (isRead && command.state === 'answered') continue
    const { revision, expiresAtMs, hasReceipt } = isRead ? ofRead : own
    const result = isRead ? resultOfRead(command) : own.result
    if (result instanceof AnnealError) command.answer(result)
    else command.answer({ result, revision, expiresAtMs, hasReceipt, proposer, answered, asked })
  }
}

/** Sends a request of this round until a majority has granted it, or the last command has timed out. */
function askReplicas(
  round: Round,
  request: Omit<VoteRequest, 'partition' | 'deadlineMs' | 'commands'>
): Promise<VoteTally | null> {
  const { context, term, key } = round
  const commands = unanswered(round.commands)
  const deadlines = commands.map(({ deadlineMs }) => deadlineMs)
  return gatherVotes(context, {
    body: request.body,
    ownVote: request.ownVote,
    onRow: request.onRow,
    partition: term.partition,
    commands,
    deadlineMs: Math.max(context.clock.monotonic() + votingMsMin, ...deadlines),
    // The replicas refuse a dropped bucket for ever. The commands start again in the new generation.
    isWanted: () => request.isWanted() && !context.cluster.generations.isDropped(key.bucket)
  })
}

/**
 * Calls `use` with the proposer's own version of the key, or with null if it has none. The row does not change before the first
 * `await` in `use`. A large value stays on the disk if no unanswered command has room for it. Otherwise the round first waits until it
 * has the memory for the value, and then loads it.
 */
async function withOwnVersion<T>(
  round: Round,
  use: (own: Version | null) => T | Promise<T>
): Promise<T> {
  const { key, commands } = round
  const { store } = round.context
  const isWanted = (own: Version) => unanswered(commands).some((one) => !lacksRoom(one, own))
  const mayLoad = (own: Version) => isWanted(own) && hasRoom(round, own.size)
  const values = ({ versions }: Row) => versions.filter(mayLoad)
  const load = ({ versions: [own] }: Row) =>
    own && mayLoad(own) ? store.withValues(key, [own])[0] : own
  return await store.withRows(key, { row: true, values }, () => {
    const own = readAccepted(store, key, load) ?? null
    if (own !== null && !mayLoad(own) && isWanted(own))
      return makeRoom(round, own.size).then(() => withOwnVersion(round, use))
    withholdFrom(round, own)
    endTermIfOvertaken(round, own)
    return use(own)
  })
}

/**
 * Returns the latest of the versions that a round has read, apart from resurrected ones, and stores it on this node. The result
 * is null if there is no such version. It is `undecided` if the replicas cannot tell whether that version was deleted, or if this
 * node's own row was resurrected.
 */
async function latestVersion(
  context: PaxosContext,
  key: ObjectKey,
  own: Version | null,
  found: FoundVersions,
  nowMs: number
): Promise<Version | null | 'undecided'> {
  const copies = [...found]
    .flatMap(([holder, version]) => (version === null ? [] : { holder, version }))
    .sort((a, b) => Number(isLater(b.version, a.version)) - Number(isLater(a.version, b.version)))
  for (const { holder, version } of copies) {
    if (own !== null && !isLater(version, own)) return own
    const { kind } = await context.local.receive(key, [version], holder)
    if (kind !== 'quarantined') return kind === 'taken' ? version : 'undecided'
  }
  if (own === null || isDead(own, nowMs)) return own
  return (await checkLoneValue(context, key, own, found)) ? own : 'undecided'
}

/**
 * Whether no later round can miss the version that this one has read (rule 3). Equal rows on a majority are not enough, because
 * repair also copies versions that no majority has accepted.
 */
function isChosen(
  { context: { selfId, watermarks }, term }: Round,
  { version, votes, found }: RoundRead,
  own: Version | null
): boolean {
  if (version === null) return true
  const isProven = watermarks.atOrBelow(term.partition, version.dot)
  const agrees = (replica: string) => {
    if (!votes.hasGranted(replica)) return false
    const theirs = replica === selfId ? own : found.get(replica)
    // A replica without a row may have collected the tombstone.
    return theirs
      ? equalBytes(theirs.contentHash, version.contentHash)
      : version.tombstone && !hasIntent(version) && isProven
  }
  const wasAccepted = isProven || version.acceptance?.ballot === term.ballot
  return wasAccepted && agrees(selfId) && votes.isMajority(agrees)
}

/** Rule 9: a value that only the proposer has needs a peer check. Its row may have reverted after the others collected the tombstone. */
async function checkLoneValue(
  { selfId, replicasOf, peerCheck, ingest }: PaxosContext,
  key: ObjectKey,
  { dot, acceptance }: Version,
  found: FoundVersions
): Promise<boolean> {
  const voteOf = async (peer: string) => {
    if (!found.has(peer)) return 'unknown'
    const answer = await peerCheck.askOne(peer, key, [dot], acceptance?.ballot)
    return answer?.votes[0] ?? 'unknown'
  }
  const peers = except(replicasOf(key), selfId)
  const conclusion = concludeLone(await Promise.all(peers.map(voteOf)))
  if (conclusion === 'quarantine') await ingest.quarantine(key, [dot])
  return conclusion === 'take'
}

/** Whether the term lasts, and a command still waits for its answer. */
function mayGoOn({ term, commands }: Round): boolean {
  return term.lasts() && unanswered(commands).length > 0
}

/** After a recovery or the salvage of a sole replica, a row may be ahead of every promise. */
function endTermIfOvertaken({ context, term }: Round, own: Version | null): void {
  if (own === null) return
  const ballot = own.acceptance?.ballot ?? 0
  if (ballot < term.ballot || isOfIncarnation(own.dot.actor, term.incarnation)) return
  context.ballots.raisePromise(term.partition, ballot)
  term.end()
}

/**
 * Whether the results of the commands have become void while the round was waiting. That happens if the proposer's row has
 * received a later version than the round has read, or if a change may no longer be proposed. For example, a command that was
 * declined meanwhile is sent again, and would then take effect twice.
 */
function areResultsVoid(
  round: Round,
  read: Version | null,
  { results }: AppliedCommands,
  own: Version | null
): boolean {
  if (own !== null && (read === null || isLater(own, read))) return true
  const isFenced = round.context.cluster.generations.isFenced(round.key.bucket, 'newWrites')
  const mayPropose = (command: Submission) =>
    command.state === 'waiting' && isInTime(round, command) && !isFenced
  return results.some(({ command, hasWritten }) => hasWritten && !mayPropose(command))
}

/** Whether the command's deadline is ahead, this node knows the cluster's time, and the client has not left. */
function isInTime({ context: { clock } }: Round, { deadlineMs, hasLeft }: Submission): boolean {
  return clock.monotonic() < deadlineMs && clock.isAgreed && !hasLeft?.()
}

/** A command of a few bytes can load or create a value of a mebibyte, so rounds reserve memory for large values. */
function hasRoom({ memory }: Round, bytes: number): boolean {
  return bytes <= Math.max(smallMessageBytesMax, memory.amount)
}

/** Waits until the round has room for a value of this size, and gives up shortly before its last command would time out. Errors: `overloaded`. */
async function makeRoom({ context, commands, memory }: Round, bytes: number): Promise<void> {
  const leftMs = Math.max(...commands.map((one) => one.deadlineMs)) - context.clock.monotonic()
  if (!(await memory.reserve(bytes - memory.amount, Math.ceil(0.9 * leftMs))))
    throw outOfMemory(bytes)
}

/** Answers the commands that a round has left without an answer. Those that it has not proposed get the `failure`. */
async function answerUnfinished(
  { context, term, key, commands }: Round,
  failure: CommandOutcome
): Promise<void> {
  // A version in a dropped generation counts as absent, so its commands may be applied again unless a client has read it.
  const isDropped = context.cluster.generations.isDropped(key.bucket)
  const hasProposed = commands.some(({ state }) => state === 'proposed')
  const mayTakeEffect = hasProposed && (!isDropped || (await mayHaveSuccessor(context, term)))
  for (const command of commands) {
    if (command.state === 'proposed' && mayTakeEffect) {
      const why = 'no majority of the replicas has confirmed the change'
      command.answer(outcomeUnknown('quorum_unavailable', why))
    } else command.answer(isDropped ? 'declined' : failure)
  }
}

/**
 * Whether a later term may have served commands, and so may have shown a version that this term could not confirm. Resolves with
 * false as soon as a majority reports no higher promise. It asks by `resign`, which names no bucket and so still works after a drop.
 */
function mayHaveSuccessor(context: PaxosContext, term: Term): Promise<boolean> {
  const { selfId, ballots, cluster, peers } = context
  const { partition, ballot } = term
  const { ring } = cluster
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const stillPromised = new Set<string>()
  const promiseOf = async (replica: string) => {
    if (replica === selfId) return ballots.rowOf(partition).promise
    const outcome = await peers.ask(replica, 'small', { kind: 'resign', partition }, resignMs)
    return outcome.kind === 'vote' ? outcome.promise : Infinity
  }
  const answers = ring.replicas(partition).map(async (replica) => {
    if ((await promiseOf(replica)) <= ballot) stillPromised.add(replica)
    if (isVotingMajority(ring, partition, (id) => stillPromised.has(id))) resolve(false)
  })
  void Promise.allSettled(answers).then(() => resolve(true))
  return promise
}

/** Answers the reads that have no room for the value of this version with its size. That is only a hint, so it needs no votes. */
function withholdFrom(
  { context: { selfId: proposer }, commands }: Round,
  version: Version | null
): void {
  for (const command of commands) {
    if (version === null || !lacksRoom(command, version)) continue
    const result = withheldResult(version.size)
    command.answer({
      result,
      revision: 0n,
      expiresAtMs: 0,
      hasReceipt: false,
      proposer,
      answered: 0,
      asked: 0
    })
  }
}
