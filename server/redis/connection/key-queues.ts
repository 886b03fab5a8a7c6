import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { overloaded } from '../../gateway/admission-ticket.ts'
import { type Command, notApplied } from '../../paxos/command.ts'
import { systemTimers } from '../../process/system-ports.ts'
import { listCommand, repliesOf } from '../commands/command-list.ts'
import { neededReplyBytes, withReplyLimit } from '../commands/reply-limit.ts'
import { bucketOf, storedKeyOf } from '../databases.ts'
import { replyTooLarge } from '../error-replies.ts'
import type { Protocol } from '../reply.ts'
import { inTurn, type Turn, turnOf } from '../scripts/script-turns.ts'
import type { Session } from '../session.ts'
import type { ReplyQueue, Slot } from './reply-queue.ts'
import { bytesOfWords } from './request-parser.ts'
import { ScriptPace } from './script-pace.ts'

/** One command on a key, or the commands of a transaction on that key. */
export interface KeyWork {
  readonly database: number
  readonly key: string
  readonly commands: readonly (readonly string[])[]
  readonly isReadOnly: boolean
  readonly transaction: { readonly watchedRevision: bigint | undefined } | null
}

interface Job {
  readonly work: KeyWork
  readonly slot: Slot
  readonly protocol: Protocol
  readonly bytes: number
  readonly resolve: (replies: Buffer[] | null) => void
  readonly reject: (error: AnnealError) => void
}

/** The unfinished jobs of one key, in order. */
interface Queue {
  readonly id: string
  readonly jobs: Job[]
}

/** The first jobs of a queue, which run in one round. */
interface List {
  readonly queue: Queue
  readonly first: Job
  readonly jobs: readonly Job[]
  readonly bytes: number
  readonly replyBytesMax: number
  readonly hasScripts: boolean
}

/** A list with larger replies has no effect, and runs again once memory is reserved for them. */
const smallReplyBytes = 32 * 1024
const batchBytesMax = 256 * 1024
const batchListsMax = 64
const runningListsMax = 256
const listJobsMax = 512

/**
 * Runs the commands of one connection. Concurrent rounds have no order, so each key has one list of commands in flight,
 * and its later commands wait. The lists that start together pass the gateway as one batch.
 */
export class KeyQueues {
  /** The jobs that have no reply yet. */
  length = 0
  readonly #session: Session
  readonly #replies: ReplyQueue
  readonly #queues = new Map<string, Queue>()
  readonly #ready = new Set<Queue>()
  /** The lists that wait for memory. Only the first reply of the connection may take it, because it holds up all others. */
  readonly #large = new Map<Slot | undefined, List[]>()
  readonly #pace = new ScriptPace<Queue>((held) => {
    for (const queue of held) this.#ready.add(queue)
    this.wake()
  })
  #runningLists = 0
  #runningBytes = 0
  #isStartDue = false

  constructor(session: Session, replies: ReplyQueue) {
    this.#session = session
    this.#replies = replies
  }

  /** Resolves with the encoded replies, or with null if the watched key has changed. Errors: AnnealError with `applied`. */
  run(work: KeyWork, slot: Slot): Promise<Buffer[] | null> {
    const { hotKeys } = this.#session.server.node.overview
    hotKeys.observe(bucketOf(work.database), work.key, work.isReadOnly, storedKeyOf)
    const id = `${work.database} ${work.key}`
    const bytes = work.commands.reduce((sum, words) => sum + bytesOfWords(words), 0)
    const queue = this.#queues.get(id) ?? { id, jobs: [] }
    if (queue.jobs.length === 0) {
      this.#queues.set(id, queue)
      this.#ready.add(queue)
      this.wake()
    }
    this.length++
    const { protocol } = this.#session
    return new Promise((resolve, reject) =>
      queue.jobs.push({ work, slot, protocol, bytes, resolve, reject })
    )
  }

  /** Starts the lists that may run, after the caller has added all commands that it has. */
  wake(): void {
    if (this.#isStartDue || this.#ready.size + this.#large.size === 0) return
    this.#isStartDue = true
    process.nextTick(() => {
      this.#isStartDue = false
      this.#startLarge()
      while (
        this.#ready.size > 0 &&
        this.#runningLists < runningListsMax &&
        this.#runningBytes < 4 * batchBytesMax
      ) {
        const lists = this.#nextBatch()
        if (lists.length > 0) void this.#runBatch(lists)
      }
    })
  }

  #startLarge(): void {
    const { first, isBackedUp } = this.#replies
    const lists = this.#large.get(first)
    if (lists === undefined || isBackedUp || this.#runningLists > 0) return
    void this.#runBatch(lists.splice(-1))
    if (lists.length === 0) this.#large.delete(first)
  }

  #nextBatch(): List[] {
    const lists: List[] = []
    let bytes = 0
    for (const queue of this.#ready) {
      const list = listOf(queue)
      this.#ready.delete(queue)
      if (list.hasScripts && !this.#pace.admit(queue)) continue
      bytes += list.bytes
      if (lists.push(list) === batchListsMax || bytes >= batchBytesMax) break
    }
    return lists
  }

  async #runBatch(lists: readonly List[]): Promise<void> {
    const session = this.#session
    const bytes = lists.reduce(
      (sum, list) => sum + list.bytes + list.replyBytesMax - smallReplyBytes,
      0
    )
    const isReadOnly = lists.every(({ jobs }) => jobs.every(({ work }) => work.isReadOnly))
    const ticket = session.ticket(isReadOnly ? 'redisRead' : 'redisWrite')
    const memory = session.memory.part()
    this.#runningLists += lists.length
    this.#runningBytes += bytes
    try {
      ticket.checkReady()
      // A closed connection no longer slows its commands down, and they could read gigabytes or run for minutes in vain.
      if ((isReadOnly || this.#pace.isSlowed) && session.socket.destroyed)
        throw new AnnealError('not_ready', 'the client has disconnected')
      await ticket.start(bytes, lists.length)
      const { gateway, node } = session.server
      if (
        !memory.tryReserve(bytes) &&
        !(await memory.reserve(bytes, node.config.http.requestTimeoutMs / 2))
      )
        throw overloaded(`requests hold ${gateway.memory.used} bytes`)
      if (!isReadOnly) await ticket.checkStillWanted()
      ticket.finish(Math.max(...(await Promise.all(lists.map((list) => this.#runList(list))))))
    } catch (thrown) {
      const error = notApplied(thrown)
      for (const list of lists) this.#fail(list, error)
      ticket.finish(error.status)
    }
    memory.release()
    this.#runningLists -= lists.length
    this.#runningBytes -= bytes
    this.wake()
  }

  /** Resolves with the outcome as an HTTP status, for the metrics. */
  async #runList(list: List): Promise<number> {
    const { node, limits } = this.#session.server
    const { work, protocol, slot } = list.first
    try {
      if (Math.max(list.bytes, slot.replyBytes + list.replyBytesMax) > limits.replyBytesMax)
        throw replyTooLarge(limits.replyBytesMax)
      const command = listCommand(
        list.jobs.flatMap((job) => job.work.commands),
        {
          protocol,
          valueBytesMax: node.config.limits.maxValueBytes,
          isTransaction: work.transaction !== null,
          watchedRevision: work.transaction?.watchedRevision
        }
      )
      const { outcome, restMs } = await this.#send(
        list,
        withReplyLimit(command, list.replyBytesMax)
      )
      if (outcome === null) {
        this.#postpone(list, restMs)
        return 200
      }
      const neededBytes = neededReplyBytes(outcome)
      if (neededBytes === null) this.#answer(list, repliesOf(outcome))
      else this.#retryLarge({ ...list, replyBytesMax: neededBytes + smallReplyBytes })
      return 200
    } catch (thrown) {
      const error = AnnealError.from(thrown)
      this.#fail(list, error)
      return error.status
    }
  }

  async #send({ first: { work }, hasScripts }: List, command: Command): Promise<Turn<Uint8Array>> {
    const { databases } = this.#session.server
    const reply = await databases.run(
      this.#session,
      work.database,
      work.key,
      hasScripts ? inTurn(command) : command
    )
    if (!hasScripts) return { outcome: reply.result, restMs: 0 }
    const turn = turnOf(reply.result)
    this.#pace.finish(turn.restMs)
    return turn
  }

  /** A list keeps the size of its replies. Otherwise a long script would spend each of its turns on finding that size again. */
  #postpone(list: List, restMs: number): void {
    if (list.replyBytesMax === smallReplyBytes) this.#ready.add(list.queue)
    else
      systemTimers.set(() => {
        this.#retryLarge(list)
        this.wake()
      }, restMs)
  }

  #retryLarge(list: List): void {
    const { first, replyBytesMax } = list
    const { used, rules } = this.#session.server.gateway.memory
    if (used + this.#runningBytes + replyBytesMax < rules.limit / 2)
      return void this.#runBatch([list])
    const waiting = this.#large.get(first.slot) ?? []
    this.#large.set(first.slot, waiting)
    waiting.push(list)
  }

  #answer({ queue, first }: List, replies: Buffer[] | null): void {
    const byJob =
      replies === null || first.work.transaction !== null ? [replies] : replies.map((one) => [one])
    for (const [i, { slot, resolve }] of queue.jobs.splice(0, byJob.length).entries()) {
      for (const { length } of byJob[i] ?? []) this.#replies.grow(slot, length)
      resolve(byJob[i] ?? null)
    }
    this.length -= byJob.length
    if (queue.jobs.length === 0) this.#queues.delete(queue.id)
    else this.#ready.add(queue)
    this.wake()
  }

  /** The waiting commands of the key fail too. A command whose outcome is unknown could otherwise take effect after them. */
  #fail({ queue, jobs, hasScripts }: List, error: AnnealError): void {
    if (hasScripts) this.#pace.finish(0)
    const message = `an earlier command on this key has failed (${error.code}), so this one was not sent; retry`
    const skipped = new AnnealError('not_ready', message, { applied: false })
    for (const [i, { reject }] of queue.jobs.entries()) reject(i < jobs.length ? error : skipped)
    this.length -= queue.jobs.length
    this.#queues.delete(queue.id)
  }
}

function listOf(queue: Queue): List {
  const [first] = queue.jobs
  assert(first !== undefined, 'a queue has a job')
  const jobs: Job[] = []
  let bytes = 0
  for (const job of queue.jobs) {
    const isAlone = first.work.transaction !== null || job.work.transaction !== null
    if (job !== first && (isAlone || bytes + job.bytes > batchBytesMax)) break
    bytes += job.bytes
    if (jobs.push(job) === listJobsMax) break
  }
  const hasScripts = jobs.some(({ work }) =>
    work.commands.some(([name]) => name?.startsWith('eval'))
  )
  return { queue, first, jobs, bytes, replyBytesMax: smallReplyBytes, hasScripts }
}
