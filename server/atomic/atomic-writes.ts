/**
 * Checks and writes several keys of one consistent bucket at one instant. It is a layer above the commands on one key, as
 * Percolator (Peng and Dabek, 2010) is above Bigtable. The rules are numbered as in docs/internals/atomic.md.
 */

import { assert } from '../../core/assert.ts'
import { ByteReader, compareBytes } from '../../core/bytes.ts'
import { AnnealError, badBody } from '../../core/errors.ts'
import { checksum64 } from '../../core/hash.ts'
import { keyText } from '../../core/key-text.ts'
import { atomicKeysMax, atomicValueBytesMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { type Conditions, namesOneRevision } from '../data/conditions.ts'
import type { ConsistentKeys } from '../data/consistent-keys.ts'
import type { KeyView, Started, WriteRequest } from '../data/data-request.ts'
import type { DataService } from '../data/data-service.ts'
import type { Requests } from '../data/open-requests.ts'
import { findReceipt, notApplied } from '../paxos/command.ts'
import type { CommandRouter } from '../paxos/command-router.ts'
import { checkArrival } from '../paxos/late-arrival.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'
import type { Body } from '../peers/requests.ts'
import { checkPut } from '../quorum/write/value-limits.ts'
import {
  type AtomicCall,
  type AttemptTurn,
  type CallOutcome,
  hasWrites,
  type KeyPart,
  type KeyPut,
  patienceOf,
  proven
} from './atomic-call.ts'
import { AtomicTransaction, decide, runStep, type TransactionHost } from './atomic-transaction.ts'
import { answerOfOutcome, forwardCall, forwardedCallOf, substituteFor } from './forward-call.ts'
import { IntentResolver } from './intent-resolver.ts'
import { KeyLines } from './key-lines.ts'
import { OpenAttempts } from './open-attempts.ts'
import { checkAll, type ReadAll, secondPass, snapshotAttempt } from './snapshot.ts'
import {
  atomicSteps,
  type CommitFailure,
  checkCommand,
  decisionOf,
  failCommand,
  holds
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
  /** See `KeyPart`. It needs one ETag in `ifMatch`. */
  readonly keepsExpiry?: boolean | undefined
  readonly meta?: KeyPut['meta']
}

/** A part that still has the TTL as the client has given it. */
type GivenPart = KeyPart & AtomicPart

type Attempt = (turn: AttemptTurn) => Promise<CallOutcome>

/** Coordinates the atomic writes and the snapshots that this node's clients send. */
export class AtomicWrites implements TransactionHost {
  /** Since the node started. A call may meet several conflicts, and commit all the same. */
  readonly counters = { commits: 0, unmet: 0, conflicts: 0 }
  readonly attempts: OpenAttempts
  readonly resolver: IntentResolver
  readonly context: PaxosContext
  readonly commands: CommandRouter
  readonly #data: DataService
  readonly #keys: ConsistentKeys
  readonly #lines: KeyLines

  constructor(
    context: PaxosContext,
    { commands, data, consistentKeys }: Pick<Requests, 'commands' | 'data' | 'consistentKeys'>
  ) {
    this.#data = data
    this.#keys = consistentKeys
    this.context = context
    this.commands = commands
    this.#lines = new KeyLines(context.deadlines)
    this.attempts = new OpenAttempts(context)
    this.resolver = new IntentResolver(context, commands, this.attempts)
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
    for (const put of puts) checkPut(put, this.context.config.limits)
    const timed = this.#data.timed(options, bytes)
    // Rule 11: the keys name one generation of the bucket, and so does every step.
    await this.#data.writeKeys(bucket, [...parts.keys()], timed, puts.length > 0, (keys, request) =>
      this.#run(
        keys.map((key, i) => this.#partOf(bucket, key, given[i] ?? {})),
        request
      )
    )
  }

  /**
   * Resolves with the keys as they were at one instant, in the order of `names`, which is not empty.
   *
   * Errors: `conflict`, with the detail `key`; `not_ready` if it needs locks and this node is slow; those of `write` and `DataService.get`.
   */
  read(bucket: string, names: readonly string[], options: WriteRequest): Promise<KeyView[]> {
    assert(names.length <= atomicKeysMax, 'the route has checked the number of keys')
    return this.#data.writeKeys(
      bucket,
      names,
      this.#data.timed(options),
      false,
      async (keys, request) => {
        const parts = [...new Map(keys.map((key) => [key.id, { key }])).values()]
        const call = callOf(parts, request)
        let views = new Map<string, KeyView>()
        const readAll: ReadAll = async (passesLocks) => {
          const read = async ({ key }: KeyPart) =>
            [key.id, await this.#keys.getPart(key, request, passesLocks)] as const
          views = new Map(await Promise.all(call.parts.map(read)))
          return [...views.values()].map(({ revision }) => revision)
        }
        const outcome = await this.untilNoConflict(call, snapshotAttempt(this, call, readAll))
        if (outcome.kind !== 'committed') throw errorOf(call, outcome)
        return keys.flatMap((key) => views.get(key.id) ?? [])
      }
    )
  }

  /** Runs the call of a slow peer. Errors: DecodeError; those of `CommandRouter.run`. */
  async answerForwarded(request: Body<'transact'>): Promise<Body<'transacted'>> {
    checkArrival(this.context, request.arriveByMs)
    return answerOfOutcome(await this.#coordinate(forwardedCallOf(this.context, request)))
  }

  async #run(parts: GivenPart[], request: Started<WriteRequest>): Promise<void> {
    const call = callOf(parts, request)
    try {
      await request.stillWanted?.()
    } catch (thrown) {
      throw notApplied(thrown)
    }
    // A forwarded call can only keep or remove metadata.
    const setsMeta = parts.some(({ write }) => write?.meta?.length)
    const mayForward = request.refusal === undefined && !request.hasLeft?.() && !setsMeta
    const peer = mayForward ? substituteFor(this.context, call) : null
    const forwarded = peer === null ? null : await forwardCall(this.context, peer, call)
    const outcome = forwarded ?? (await this.#coordinate(call, request.refusal))
    if (outcome.kind !== 'committed') throw errorOf(call, outcome)
  }

  /** See `WriteRequest.refusal`. */
  async #coordinate(call: AtomicCall, refusal?: AnnealError): Promise<CallOutcome> {
    let outcome = await this.#earlierOutcome(call)
    if (outcome === null && refusal !== undefined) throw refusal
    outcome ??= await (hasWrites(call.parts)
      ? this.#commitInTurn(await this.#withKeptExpiries(call))
      : this.untilNoConflict(call, (turn) =>
          turn === 'later' ? this.#lockAndDecide(call, turn) : this.#verify(call)
        ))
    // Rule 5: the first attempt may still be on its way, and must not commit after its repeat has reported a failure.
    if (
      outcome.kind !== 'committed' &&
      !outcome.hasReceipt &&
      call.identity?.isFirstAttempt === false
    )
      outcome = await decide(this, call, failCommand(outcome))
    if (outcome.kind === 'unmet') this.counters.unmet++
    return outcome
  }

  /** Returns the outcome that an earlier attempt has left on the anchor, or null. */
  async #earlierOutcome({ anchor, identity, request }: AtomicCall): Promise<CallOutcome | null> {
    if (identity?.isFirstAttempt !== false) return null
    const reply = await this.commands.run(anchor.key, { ...findReceipt, identity }, request)
    return reply.hasReceipt ? { ...decisionOf(reply), hasReceipt: true } : null
  }

  /** Makes attempts until half of the call's patience is over. Between two of them, the call holds no lock. */
  async untilNoConflict(call: AtomicCall, attempt: Attempt): Promise<CallOutcome> {
    const patience = patienceOf(call)
    for (let turn: AttemptTurn = 'first'; ; turn = 'later') {
      const outcome = await attempt(turn)
      if (outcome.kind !== 'conflict') return outcome
      this.counters.conflicts++
      // The first attempt of a snapshot may have waited long without taking its place in any line.
      const hasHadTurn = turn === 'later' || hasWrites(call.parts) || call.patience !== undefined
      const isLate = hasHadTurn && patience.leftMs < patience.timeoutMs / 2
      const isOver = isLate || call.request.hasLeft?.()
      if (outcome.hasReceipt || isOver) return outcome
      // The transaction that was in the way has probably made the check fail. A read finds that out without a lock.
      const { key, conditions } = call.parts[outcome.place] ?? call.anchor
      if (conditions && !holds(await runStep(this, call, key, checkCommand(conditions))))
        return { kind: 'unmet', place: outcome.place }
    }
  }

  /** Reads the expiries that the call keeps. A key whose expiry changes afterwards gets another ETag, so its lock fails. */
  async #withKeptExpiries(call: AtomicCall): Promise<AtomicCall> {
    if (!call.parts.some(({ write }) => write?.keepsExpiry)) return call
    const parts = await Promise.all(
      call.parts.map(async (part) => {
        if (!part.write?.keepsExpiry) return part
        const { expiresAtMs } = await runStep(this, call, part.key, checkCommand(part.conditions))
        return { ...part, write: { ...part.write, ttlMs: 0, expiresAtMs } }
      })
    )
    return { ...call, anchor: parts[0] ?? call.anchor, parts }
  }

  #commitInTurn(call: AtomicCall): Promise<CallOutcome> {
    return this.inTurn(call, (turn) => this.#lockAndDecide(call, turn))
  }

  /** Locks the keys of a call, and commits its writes. If it has none, the locks prove its checks. */
  async #lockAndDecide(call: AtomicCall, turn: AttemptTurn): Promise<CallOutcome> {
    using transaction = new AtomicTransaction(this, call)
    const failure = await transaction.lock(turn)
    if (failure !== null) return failure
    return await (hasWrites(call.parts) ? transaction.commit() : transaction.confirmReads())
  }

  /** Like `untilNoConflict`, after the earlier calls of this node that write the same keys. */
  async inTurn(call: AtomicCall, attempt: Attempt): Promise<CallOutcome> {
    const entered: string[] = []
    const waiter = { deadline: patienceOf(call), caller: call.request.caller }
    try {
      for (const [place, { key, conditions }] of call.parts.entries()) {
        // Calls that name a key's ETag form no long line, because one commit makes them all fail.
        if (namesOneRevision(conditions)) continue
        const turn = this.#lines.enter(key.id, waiter)
        if (turn !== true && !(await turn)) return { kind: 'conflict', place }
        entered.push(key.id)
      }
      return await this.untilNoConflict(call, attempt)
    } finally {
      for (const id of entered) this.#lines.leave(id)
    }
  }

  /**
   * Proves the checks of a call that writes nothing, without a lock. Revisions only grow, so a key that still has the ETag which
   * the client has read has had it since the call began. Any other check needs the same revisions in a second pass.
   */
  async #verify(call: AtomicCall): Promise<CallOutcome> {
    const first = await checkAll(this, call)
    const unmet = first.findIndex((reply) => !holds(reply))
    if (unmet >= 0) return { kind: 'unmet', place: unmet }
    const namesEtags = call.parts.every(({ conditions }) => namesOneRevision(conditions))
    const revisions = first.map(({ revision }) => revision)
    return namesEtags ? proven : secondPass(this, call, revisions)
  }

  #partOf(bucket: string, key: ObjectKey, { conditions, write }: AtomicPart): GivenPart {
    if (!write) return { key, conditions, write }
    if (write.keepsExpiry && !namesOneRevision(conditions))
      throw badBody('a put with keepTtl needs the ETag of its key in ifMatch: read the key first')
    const ttlSeconds = write.ttlSeconds ?? this.context.cluster.propertiesOf(bucket).ttlSeconds
    return { key, conditions, write: { ...write, ttlMs: Math.ceil(1000 * (ttlSeconds ?? 0)) } }
  }
}

function callOf(given: readonly GivenPart[], request: Started<WriteRequest>): AtomicCall {
  const parts = given.toSorted((a, b) => compareBytes(a.key.key, b.key.key))
  const [anchor] = parts
  assert(anchor !== undefined, 'an atomic call has a key')
  const { idempotencyKey } = request
  const identity =
    idempotencyKey && hasWrites(parts)
      ? { ...idempotencyKey, fingerprint: fingerprintOf(parts) }
      : undefined
  return { anchor, parts, identity, request }
}

/** A checksum of what the client has asked for, which shows that an id was used for another call. */
function fingerprintOf(parts: readonly GivenPart[]): number {
  const fields = parts.map(({ key, conditions, write }) => [
    keyText(key.key),
    conditions?.ifMatch,
    conditions?.ifNoneMatch,
    write ? [write.value.length, write.contentType, write.ttlSeconds] : String(write),
    ...(write?.keepsExpiry ? ['keepTtl'] : []),
    ...(write?.meta ? [write.meta] : [])
  ])
  const values = parts.flatMap(({ write }) => (write ? [write.value] : []))
  return new ByteReader(checksum64(Buffer.from(JSON.stringify(fields)), ...values)).uint32()
}

function errorOf(
  call: AtomicCall,
  failure: CommitFailure & { readonly hasReceipt?: boolean }
): AnnealError {
  const key = keyText((call.parts[failure.place] ?? call.anchor).key.key)
  const details = { key, applied: false, ...(failure.hasReceipt && { receipt: true }) }
  if (failure.kind === 'unmet') {
    const message = `the check of the key ${JSON.stringify(key)} has failed, so nothing was written: read the keys again`
    return new AnnealError('precondition_failed', message, details)
  }
  const advice = hasWrites(call.parts)
    ? ', so nothing was written: make the call again, with a new Idempotency-Key if it had one'
    : ': make the call again, or give it a longer timeout'
  const message = `other requests kept the key ${JSON.stringify(key)} too busy for this call${advice}`
  return new AnnealError('conflict', message, details)
}
