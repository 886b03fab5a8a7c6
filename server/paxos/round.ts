/**
 * One round of CASPaxos: read the key from the replicas, apply the commands, have a majority accept the new version, and
 * answer. The term has done the prepare phase for all its rounds. The rules are those of docs/internals/consistent.md.
 */

import { assert } from '../../core/assert.ts'
import { noBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import {
  decodeForeignObject,
  encodeObject,
  isLargeValue
} from '../../storage/versions/object-codec.ts'
import type { Version } from '../../storage/versions/version.ts'
import { type AppliedCommands, applyCommands, versionOf } from './apply-commands.ts'
import { type CommandOutcome, notApplied, readVersion } from './command.ts'
import { answerUnfinished } from './failed-round.ts'
import { gatherVotes, type VoteRequest } from './gather-votes.ts'
import { isChosen, latestVersion } from './latest-version.ts'
import { withOwnVersion } from './own-version.ts'
import { withholdFrom } from './reserved-read.ts'
import { areResultsVoid, isInTime, mayGoOn } from './round-checks.ts'
import { hasRoom, makeRoom } from './round-memory.ts'
import type { Round, RoundRead, VotedVersion } from './round-state.ts'
import { unanswered } from './submission.ts'
import type { VoteTally } from './vote-tally.ts'

/** A failed round ends its term, so a client's short timeout must not make it fail. */
const votingMsMin = 2000

/** Resolves when every command has its outcome. Never rejects. */
export async function runRound(round: Round): Promise<void> {
  let failure: CommandOutcome = 'declined'
  try {
    await decide(round)
  } catch (thrown) {
    failure = notApplied(thrown)
  }
  await answerUnfinished(round, failure)
}

/** If a step fails, the commands stay unanswered. */
async function decide(round: Round): Promise<void> {
  // 1. Read. A command that has no room for this node's value gets only its size.
  const latest = await withOwnVersion(round, (own) => (mayGoOn(round) ? read(round, own) : null))
  // Null: the term has ended, no command waits, or the replicas could not tell the latest version.
  if (latest === null || !round.term.lasts()) return

  // 2. Apply.
  const applied = await apply(round, latest.version)

  // 3. Accept. No other change of this node's row comes between the checks and the new version.
  const chosen = await withOwnVersion(round, (own) => {
    if (!mayGoOn(round) || areResultsVoid(round, latest.version, applied, own)) return null
    // Rule 3: a round without a write skips the accept phase, unless a later round could still miss the version.
    if (applied.writes === 0 && isChosen(round, latest, own)) return latest
    return accept(round, applied)
  })

  // 4. Answer, unless the round has stopped, its results were void, or no majority has accepted them.
  if (chosen !== null) answer(round, applied, chosen)
}

/** Reads the key from every replica within reach (rule 2). Resolves with null unless a majority still honours the ballot. */
async function read(round: Round, own: Version | null): Promise<RoundRead | null> {
  const { context, term } = round
  const { bucket, key } = round.key
  const { ballot } = term
  // A replica that has the same version as this node does not send it.
  const objectHash = own?.contentHash ?? noBytes
  const found = new Map<string, Version | null>()
  const votes = await askReplicas(round, {
    body: (starts) => ({ kind: 'readAccepted', bucket, key, ballot, starts, objectHash }),
    ownVote: null,
    isWanted: term.lasts,
    onRow(replica, { same, object }) {
      const [theirs = null] = object.length === 0 ? [] : decodeForeignObject(object)
      found.set(replica, same ? own : theirs)
    }
  })
  if (votes === null) return null
  const version = await latestVersion(context, round.key, own, found)
  return version === 'undecided' ? null : { version, votes, found }
}

/** Applies the commands to the version that was read, and not to this node's row, which may vanish or revert at any time. */
async function apply(round: Round, version: Version | null): Promise<AppliedCommands> {
  const { commands, memory } = round
  for (const command of commands) if (!isInTime(round, command)) command.answer('declined')
  const applied = await applyCommands(round, version)
  const bytes = applied.state.value?.bytes.length ?? 0
  if (hasRoom(round, bytes) || memory.tryReserve(bytes - memory.amount)) return applied
  // The new value must not wait in memory, so it is computed again.
  return makeRoom(round, bytes).then(() => apply(round, version))
}

/** Stages the new version, and sends it while this node syncs. Resolves with null unless a majority accepts it. */
async function accept(round: Round, applied: AppliedCommands): Promise<VotedVersion | null> {
  const { context, term } = round
  const { store, remoteHints } = context
  const { bucket, key } = round.key
  assert(term.ballot > 0 && term.lasts(), 'a version is created only while its term lasts')
  const version = versionOf(applied.state, store.dotGenerator.generateLoneDot(), term.ballot)
  const object = encodeObject([version], 'whole')
  const objectBytes = isLargeValue(version) ? null : object
  const next = { versions: [version], localActor: null, objectBytes }
  store.mutate(round.key, () => ({ next, result: null }))
  term.useRevisions(applied.writes)
  for (const { command, hasWritten } of applied.results) if (hasWritten) command.markProposed()

  // This node's reports must not cover the version while it is on its way.
  remoteHints.beginWrite(version.dot)
  const synced = store.sync()
  let votes: VoteTally | null = null
  try {
    votes = await askReplicas(round, {
      body: (starts) => ({ kind: 'accept', bucket, key, starts, object }),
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
  const hasReads = results.some(({ command }) => command.change === readVersion.change)
  const ofRead = {
    result: hasReads && version !== null ? encodeObject([version], 'whole') : noBytes,
    revision: state.revision,
    expiresAtMs: state.value?.expiresAtMs ?? 0
  }
  withholdFrom(round, state.value?.bytes.length ?? 0)
  for (const { command, ...own } of results) {
    const { result, revision, expiresAtMs } = command.change === readVersion.change ? ofRead : own
    if (result instanceof AnnealError) command.answer(result)
    else command.answer({ result, revision, expiresAtMs, proposer, answered, asked })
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
    ...request,
    partition: term.partition,
    commands,
    deadlineMs: Math.max(context.clock.monotonic() + votingMsMin, ...deadlines),
    // The replicas refuse a dropped bucket for ever. The commands start again in the new generation.
    isWanted: () => request.isWanted() && !context.cluster.generations.isDropped(key.bucket)
  })
}
