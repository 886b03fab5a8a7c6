/**
 * Checks and writes several keys of one consistent bucket at one instant. It is a layer above the commands on one key, as
 * Percolator (Peng and Dabek, 2010) is above Bigtable. The rules are numbered as in docs/internals/atomic.md.
 */

import { assert } from '../../core/assert.ts'
import { ByteReader, compareBytes } from '../../core/bytes.ts'
import { AnnealError, badBody, withDetails } from '../../core/errors.ts'
import { checksum64 } from '../../core/hash.ts'
import { keyText } from '../../core/key-text.ts'
import { atomicKeysMax, atomicValueBytesMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { backoffMs, pause } from '../../core/waiting.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Conditions } from '../data/conditions.ts'
import type { Started, WriteRequest } from '../data/data-request.ts'
import type { DataService } from '../data/data-service.ts'
import type { Requests } from '../data/open-requests.ts'
import {
  type Command,
  type CommandIdentity,
  type CommandReply,
  findReceipt,
  notApplied
} from '../paxos/command.ts'
import type { CommandRouter } from '../paxos/command-router.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import { checkContentType, checkValueSize } from '../quorum/write/value-limits.ts'
import { IntentResolver } from './intent-resolver.ts'
import {
  atomicSteps,
  type CommitFailure,
  checkCommand,
  commitCommand,
  type Decision,
  decisionOf,
  failCommand,
  holds,
  lockCommand,
  lockOutcomeOf,
  noToken
} from './steps.ts'

/** What an atomic write checks and does on one of its keys. */
export interface AtomicPart {
  readonly conditions?: Conditions | undefined
  /** The new value, null for a delete, and undefined for a key that is only checked. */
  readonly write?: AtomicPut | null | undefined
}

interface AtomicPut {
  readonly value: Uint8Array
  readonly contentType: string
  /** 0 means never. Defaults to the bucket's TTL. */
  readonly ttlSeconds?: number | undefined
}

type KeyPart = AtomicPart & { readonly key: ObjectKey }

/** One call of a client. Its parts are in the order of their keys, so the first is the anchor. */
interface Call {
  readonly bucket: string
  readonly anchor: KeyPart
  readonly parts: readonly KeyPart[]
  readonly identity: CommandIdentity | undefined
  readonly request: Started<WriteRequest>
}

/** A decision with a receipt holds for all attempts of the call. */
type Outcome = Decision & { readonly hasReceipt?: boolean }

/** After a conflict, a call starts again this often, unless half of its time is over. */
const attemptsMax = 8
const rivalry = { minMs: 4, maxMs: 100 }
const attemptBytes = 16
const oneEtag = /^"?\d+"?$/

/** Coordinates the atomic writes that this node's clients send. */
export class AtomicWrites {
  /** Since the node started. A call may meet several conflicts, and commit all the same. */
  readonly counters = { commits: 0, unmet: 0, conflicts: 0 }
  readonly resolver: IntentResolver
  readonly #context: PaxosContext
  readonly #commands: CommandRouter
  readonly #data: DataService

  constructor(context: PaxosContext, { commands, data }: Pick<Requests, 'commands' | 'data'>) {
    this.#data = data
    this.#context = context
    this.#commands = commands
    this.resolver = new IntentResolver(context, commands)
    commands.register(atomicSteps)
    commands.intents = this.resolver
  }

  /**
   * Resolves once all checks have held and all writes have taken effect. `parts` is by key, and not empty.
   *
   * Errors: `precondition_failed` and `conflict`, with the detail `key`; `bad_body` and `value_too_large` beyond the limits; those of
   * `DataService.writeKeys` and `CommandRouter.run`.
   */
  async write(
    bucket: string,
    parts: ReadonlyMap<string, AtomicPart>,
    options: WriteRequest
  ): Promise<void> {
    const given = [...parts.values()]
    const puts = given.flatMap(({ write }) => write ?? [])
    const bytes = sumOf(puts, ({ value }) => value.length)
    if (parts.size > atomicKeysMax)
      throw badBody(
        `an atomic write has ${parts.size} keys, and the limit is ${atomicKeysMax}: use fewer`
      )
    if (bytes > atomicValueBytesMax) {
      const message = `the values of an atomic write have ${bytes} bytes together, and the limit is ${atomicValueBytesMax}: store the large ones under keys of their own first`
      throw new AnnealError('value_too_large', message)
    }
    for (const put of puts) {
      checkValueSize(put, this.#context.config.limits)
      checkContentType(put.contentType)
    }
    const timed = this.#data.timed(options, bytes)
    // Rule 11: the keys name one generation of the bucket, and so does every step.
    await this.#data.writeKeys(bucket, [...parts.keys()], timed, puts.length > 0, (keys, request) =>
      this.#run(
        bucket,
        keys.map((key, i) => ({ ...given[i], key })),
        request
      )
    )
  }

  async #run(bucket: string, given: KeyPart[], request: Started<WriteRequest>): Promise<void> {
    const parts = given.toSorted((a, b) => compareBytes(a.key.key, b.key.key))
    const [anchor] = parts
    assert(anchor !== undefined, 'an atomic write has a key')
    const writes = parts.some(({ write }) => write !== undefined)
    const { idempotencyKey } = request
    const identity =
      idempotencyKey && writes
        ? { ...idempotencyKey, fingerprint: fingerprintOf(parts) }
        : undefined
    const call = { bucket, anchor, parts, identity, request }
    try {
      await request.stillWanted?.()
    } catch (thrown) {
      throw notApplied(thrown)
    }
    let outcome = await this.#earlierOutcome(call)
    if (outcome === null && request.refusal !== undefined) throw request.refusal
    outcome ??= await this.#untilNoConflict(call, writes ? this.#attempt : this.#verify)
    // Rule 5: the first attempt may still be on its way, and must not commit after its repeat has reported a failure.
    if (outcome.kind !== 'committed' && !outcome.hasReceipt && identity?.isFirstAttempt === false)
      outcome = await this.#decide(call, failCommand(outcome))
    if (outcome.kind === 'unmet') this.counters.unmet++
    if (outcome.kind !== 'committed') throw errorOf(call, outcome)
  }

  /** Returns the outcome that an earlier attempt has left on the anchor, or null. */
  async #earlierOutcome({ anchor, identity, request }: Call): Promise<Outcome | null> {
    if (identity?.isFirstAttempt !== false) return null
    const reply = await this.#commands.run(anchor.key, { ...findReceipt, identity }, request)
    return reply.hasReceipt ? { ...decisionOf(reply), hasReceipt: true } : null
  }

  /** Makes attempts. Between two of them, the call holds no lock, and waits for the transaction that was in its way. */
  async #untilNoConflict(call: Call, attempt: (call: Call) => Promise<Outcome>): Promise<Outcome> {
    const { timers, random } = this.#context
    const { deadline } = call.request
    for (let attempts = 1; ; attempts++) {
      const outcome = await attempt(call)
      if (outcome.kind !== 'conflict') return outcome
      this.counters.conflicts++
      const isLate = deadline.leftMs < deadline.timeoutMs / 2
      if (outcome.hasReceipt || attempts === attemptsMax || isLate) return outcome
      await pause(timers, backoffMs(attempts, rivalry, random))
      const { key, conditions } = call.parts[outcome.place] ?? call.anchor
      if (holds(await this.#step(call, key, checkCommand(conditions)))) continue
      return { kind: 'unmet', place: outcome.place }
    }
  }

  /** Locks the anchor, then the other keys, and commits. The keys are released in the background. */
  readonly #attempt = async (call: Call): Promise<Outcome> => {
    const { anchor, parts } = call
    const attempt = this.#context.random.bytes(attemptBytes)
    const others = parts.slice(1)
    const names = others.map(({ key }) => key.key)
    const lock = async (
      { key, conditions, write }: KeyPart,
      place: number,
      transaction: bigint
    ) => {
      const next = write && {
        bytes: write.value,
        contentType: write.contentType,
        meta: [],
        expiresAtMs: 0
      }
      const intent = {
        attempt,
        anchor: anchor.key.key,
        transaction,
        others: place === 0 ? names : [],
        next
      }
      const command = lockCommand(intent, conditions, this.#ttlMs(call.bucket, write))
      return lockOutcomeOf(await this.#step(call, key, command), place)
    }
    // Rule 1.
    const token = await lock(anchor, 0, noToken)
    if (typeof token !== 'bigint') return token
    let committed: bigint[] | null = null
    try {
      // Rule 2: a key that is only checked is locked too.
      const locks = await Promise.all(others.map((part, i) => lock(part, i + 1, token)))
      const failures = locks.filter((one) => typeof one !== 'bigint')
      const failure = failures.find(({ kind }) => kind === 'unmet') ?? failures[0]
      if (failure !== undefined) return failure
      const tokens = locks.filter((one) => typeof one === 'bigint')
      const outcome = await this.#decide(call, commitCommand(token, tokens), token)
      if (outcome.kind === 'committed' && outcome.isOwn) {
        committed = tokens
        this.counters.commits++
      }
      return outcome
    } finally {
      void this.resolver.finish({ anchor: anchor.key, token }, names, committed)
    }
  }

  /**
   * Proves the checks of a call that writes nothing, without a lock. Revisions only grow, so a key that still has the ETag which
   * the client has read has had it since the call began. Any other check needs the same revisions in a second pass.
   */
  readonly #verify = async (call: Call): Promise<Outcome> => {
    const pass = () =>
      Promise.all(
        call.parts.map(({ key, conditions }) => this.#step(call, key, checkCommand(conditions)))
      )
    const first = await pass()
    const unmet = first.findIndex((reply) => !holds(reply))
    if (unmet >= 0) return { kind: 'unmet', place: unmet }
    const namesEtags = call.parts.every(({ conditions }) => oneEtag.test(conditions?.ifMatch ?? ''))
    const second = namesEtags || first.length === 1 ? first : await pass()
    const changed = second.findIndex(({ revision }, i) => revision !== first[i]?.revision)
    return changed < 0 ? { kind: 'committed', isOwn: true } : { kind: 'conflict', place: changed }
  }

  /** Runs the one command that has the call's identity, and so finds or leaves its receipt. */
  async #decide(call: Call, command: Command, token?: bigint): Promise<Outcome> {
    const { anchor, identity, request } = call
    const reply = await this.#commands.run(anchor.key, { ...command, identity }, request)
    return { ...decisionOf(reply, token), hasReceipt: reply.hasReceipt }
  }

  /** Runs a step before the decision. However it fails, this attempt has no effect. */
  #step({ request }: Call, key: ObjectKey, command: Command): Promise<CommandReply> {
    return this.#commands.run(key, command, request).catch((thrown) => {
      const error = AnnealError.from(thrown)
      if (error.details['applied'] !== 'unknown')
        throw withDetails(error, { key: keyText(key.key) })
      const message = `the key ${JSON.stringify(keyText(key.key))} could not be locked in time, so nothing was written: retry, and run \`anneal status\` if this persists`
      throw notApplied(new AnnealError(error.code, message))
    })
  }

  #ttlMs(bucket: string, write: AtomicPart['write']): number {
    if (!write) return 0
    const ttlSeconds = write.ttlSeconds ?? this.#context.cluster.propertiesOf(bucket).ttlSeconds
    return Math.ceil(1000 * (ttlSeconds ?? 0))
  }
}

/** A checksum of what the client has asked for, which shows that an id was used for another call. */
function fingerprintOf(parts: readonly KeyPart[]): number {
  const fields = parts.map(({ key, conditions, write }) => [
    keyText(key.key),
    conditions?.ifMatch,
    conditions?.ifNoneMatch,
    write ? [write.value.length, write.contentType, write.ttlSeconds] : String(write)
  ])
  const values = parts.flatMap(({ write }) => (write ? [write.value] : []))
  return new ByteReader(checksum64(Buffer.from(JSON.stringify(fields)), ...values)).uint32()
}

function errorOf(
  call: Call,
  failure: CommitFailure & { readonly hasReceipt?: boolean }
): AnnealError {
  const key = keyText((call.parts[failure.place] ?? call.anchor).key.key)
  const details = { key, applied: false, ...(failure.hasReceipt && { receipt: true }) }
  if (failure.kind === 'unmet') {
    const message = `the check of the key ${JSON.stringify(key)} has failed, so nothing was written: read the keys again`
    return new AnnealError('precondition_failed', message, details)
  }
  const message = `the write conflicted with another transaction on the key ${JSON.stringify(key)}, so nothing was written: make the call again, with a new Idempotency-Key if it had one`
  return new AnnealError('conflict', message, details)
}
