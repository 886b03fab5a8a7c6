/** Reads several consistent keys as they were at one instant. The rules are numbered as in docs/internals/atomic.md. */

import { notReady } from '../../core/errors.ts'
import { type CommandReply, notApplied } from '../paxos/command.ts'
import { type AtomicCall, type AttemptTurn, type CallOutcome, proven } from './atomic-call.ts'
import { AtomicTransaction, runStep, type TransactionHost } from './atomic-transaction.ts'
import { substituteFor } from './forward-call.ts'
import { checkCommand } from './steps.ts'

type Revisions = readonly (bigint | undefined)[]

/**
 * Reads all keys of a call, keeps what it has found, and resolves with their revisions. With `passesLocks`, it does not wait for
 * intents. It resolves with null if the caller needs no snapshot any more. If it fails, it must keep nothing, because its other reads may still be on their way.
 */
export type ReadAll = (passesLocks: boolean) => Promise<Revisions | null>

/**
 * Returns the function that makes an attempt. If one succeeds, the latest call of `readAll` has found the snapshot. The first
 * attempt takes no lock. Errors: `not_ready` if the snapshot needs locks and this node is slow.
 */
export function snapshotAttempt(
  host: TransactionHost,
  call: AtomicCall,
  readAll: ReadAll
): (turn: AttemptTurn) => Promise<CallOutcome> {
  const { deadline } = call.request
  return async (turn) => {
    const isSlow = substituteFor(host.context, call) !== null
    if (turn === 'later' && !isSlow) return readUnderLocks(host, call, readAll)
    const first = await readAll(false)
    const outcome = first === null ? proven : await secondPass(host, call, first)
    if (outcome.kind === 'committed' || !isSlow || deadline.leftMs > deadline.timeoutMs * 0.75)
      return outcome
    const message = `node ${host.context.selfId} is slow, and the locks of a snapshot would hold up other clients: use another node`
    throw notApplied(notReady(message))
  }
}

/** Rule 12: keys that still have the revisions of a first pass all had them between the two passes. */
export async function secondPass(
  host: TransactionHost,
  call: AtomicCall,
  first: Revisions
): Promise<CallOutcome> {
  if (first.length <= 1) return proven
  const second = await checkAll(host, call)
  const changed = second.findIndex(({ revision }, i) => revision !== first[i])
  return changed < 0 ? proven : { kind: 'conflict', place: changed }
}

export function checkAll(host: TransactionHost, call: AtomicCall): Promise<CommandReply[]> {
  return Promise.all(
    call.parts.map(({ key, conditions }) => runStep(host, call, key, checkCommand(conditions)))
  )
}

/** The reads travel right behind the locks, so that writers wait one round less. They are repeated if a lock has waited for a write. */
async function readUnderLocks(
  host: TransactionHost,
  call: AtomicCall,
  readAll: ReadAll
): Promise<CallOutcome> {
  using transaction = new AtomicTransaction(host, call)
  let reading: Promise<Revisions | null> = Promise.resolve(null)
  const failure = await transaction.lock('later', () => {
    reading = readAll(true).catch(() => null)
  })
  const early = await reading
  if (failure !== null) return failure
  const isCurrent = transaction.revisions.every((revision, i) => revision === early?.[i])
  if (!isCurrent && (await readAll(true)) === null) return proven
  return await transaction.confirmReads()
}
