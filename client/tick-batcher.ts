/** Sends the calls of one event-loop tick as batches. */
import { Answer } from './answer.ts'
import { operationOf, responseOf } from './batch-translation.ts'
import type { CallAttempt } from './call.ts'
import { AnnealClientError } from './client-error.ts'
import type { BatchResultJson } from './results.ts'
import { bytesOf } from './values.ts'

interface Waiting {
  readonly attempt: CallAttempt
  readonly settle: (answer: Answer | Promise<Answer>) => void
}

interface Batch {
  readonly query: string
  readonly first: CallAttempt
  readonly calls: Waiting[]
  readonly operations: string[]
}

/** A node starts this many operations of a batch at once, so the timeout of each runs as that of a single request. */
const operationsMax = 32

/** A browser has no `setImmediate`, and would delay a timer by milliseconds. */
const atEndOfTick: (run: () => void) => void =
  Reflect.get(globalThis, 'setImmediate') ?? ((run) => queueMicrotask(run))

/** Makes one attempt, and rejects with AnnealClientError if there is no response. */
export type SendAttempt = (attempt: CallAttempt) => Promise<Answer>

/**
 * Returns a function that is like `send`, but shares requests. Each call gets the answer or the error that it would have got
 * alone. Failover and `mayBeApplied` are therefore decided for each call, by the code that decides them without batches.
 */
export function batchedByTick(send: SendAttempt): SendAttempt {
  const waiting: Waiting[] = []
  return (attempt) =>
    new Promise((settle) => {
      if (waiting.push({ attempt, settle }) === 1) atEndOfTick(() => flush(send, waiting.splice(0)))
    })
}

function flush(send: SendAttempt, waiting: readonly Waiting[]): void {
  const callsByKey = new Map<string, number>()
  for (const one of waiting) callsByKey.set(keyOf(one), (callsByKey.get(keyOf(one)) ?? 0) + 1)
  // Only a closed connection tells a node that a write was given up, so a batch has one signal.
  const batchesBySignal = new Map<AbortSignal | undefined, Map<string, Batch>>()
  const batches: Batch[] = []
  for (const one of waiting) {
    const { node, call, headers, mayLeaveSilentNode } = one.attempt
    // A batch would run the calls on one key one after the other, and their times would add up.
    const mayShare = waiting.length > 1 && callsByKey.get(keyOf(one)) === 1
    const operation = mayShare ? operationOf(call) : null
    if (operation === null) {
      one.settle(send(one.attempt))
      continue
    }
    const { query, json } = operation
    const open = batchesBySignal.get(call.signal) ?? new Map<string, Batch>()
    // Reads stay apart from writes, so that they never wait for a disk to sync.
    const isRead = call.method === 'GET'
    const kind = [node, isRead, mayLeaveSilentNode, query, ...headers.values()].join(' ')
    let batch = open.get(kind)
    if (batch === undefined || batch.calls.length === operationsMax) {
      batch = { query, first: one.attempt, calls: [], operations: [] }
      batches.push(batch)
      batchesBySignal.set(call.signal, open.set(kind, batch))
    }
    batch.calls.push(one)
    batch.operations.push(json)
  }
  for (const batch of batches) {
    if (batch.calls.length > 1) sendBatch(send, batch)
    else for (const { attempt, settle } of batch.calls) settle(send(attempt))
  }
}

function sendBatch(send: SendAttempt, { query, first, calls, operations }: Batch): void {
  const path = query === '' ? '/kv/batch' : `/kv/batch?${query}`
  const body = bytesOf(`{"ops":[${operations.join()}]}`)
  const headers = new Map([['content-type', 'application/json']])
  const call = { method: 'POST', path, headers, body, signal: first.call.signal } as const
  const deadlineMs = Math.max(...calls.map(({ attempt }) => attempt.deadlineMs))
  const answers = send({ ...first, call, deadlineMs }).then((answer) =>
    splitAnswer(answer, calls.length)
  )
  for (const [index, { attempt, settle }] of calls.entries()) {
    settle(answers.then((all) => all[index] ?? send(attempt), throwCopy))
  }
}

function keyOf({ attempt: { call } }: Waiting): string {
  return `${call.key?.bucket}/${call.key?.name}`
}

/**
 * Returns the answer to each call of a batch. It is null for a call that was not applied and must be sent alone, because
 * the refusal may be due to the batch, or name its fields instead of the call's.
 */
function splitAnswer(answer: Answer, count: number): readonly (Answer | null)[] {
  const { node, status } = answer
  if (status >= 500 || status === 429) return Array(count).fill(answer)
  if (status >= 400) return Array(count).fill(null)
  const { results } = answer.json<{ readonly results: readonly BatchResultJson[] }>('results')
  try {
    if (results.length === count) {
      return results.map((result) =>
        needsOwnRequest(result) ? null : new Answer(node, responseOf(result))
      )
    }
  } catch {
    // The error is thrown below.
  }
  throw answer.unexpected()
}

/** A batch refuses the gets whose values do not fit into its response as `overloaded`. */
function needsOwnRequest({ status, code, stored, applied = false }: BatchResultJson): boolean {
  if (applied !== false) return false
  return status === 400 || status === 413 || (code === 'overloaded' && stored === false)
}

/** Each call needs an error of its own, because `mayBeApplied` is set on it later. */
function throwCopy(thrown: unknown): never {
  if (!(thrown instanceof AnnealClientError)) throw thrown
  throw new AnnealClientError(thrown.node, thrown.problem, thrown.sent, thrown.cause)
}
