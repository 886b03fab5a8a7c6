import { assert } from '../../../core/assert.ts'
import { AnnealError, notReady } from '../../../core/errors.ts'
import { sumOf } from '../../../core/lists.ts'
import { getOrCreate } from '../../../core/maps.ts'
import { overloaded, type Ticket } from '../../gateway/admission-ticket.ts'
import { notApplied } from '../../paxos/command.ts'
import {
  hadSlowScripts,
  listCommand,
  neededReplyBytes,
  repliesOf
} from '../commands/command-list.ts'
import { isScript } from '../commands/table.ts'
import { bucketOf, storedKeyOf } from '../databases.ts'
import { replyTooLarge } from '../error-replies.ts'
import type { Protocol } from '../reply.ts'
import type { ScriptSender } from '../scripts/script-job.ts'
import type { Session } from '../session.ts'
import type { ReplyQueue, ReplySlot } from './reply-queue.ts'
import { bytesOfWords } from './request-parser.ts'

/** One command on a key, or the commands of a transaction on that key. */
export interface KeyWork {
  readonly database: number
  readonly key: string
  readonly commands: readonly (readonly string[])[]
  readonly isReadOnly: boolean
  readonly transaction: { readonly watchedRevision: bigint | undefined } | null
}

interface Job extends PromiseWithResolvers<Buffer[] | null> {
  readonly work: KeyWork
  readonly slot: ReplySlot
  readonly protocol: Protocol
  /** Null if the work has no script. */
  readonly sender: ScriptSender | null
  readonly bytes: number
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
  /** The sender of its scripts, or null if it has none. */
  readonly sender: ScriptSender | null
}

/** A list with larger replies has no effect, and runs again once memory is reserved for them. */
const smallReplyBytes = 32 * 1024
const batchBytesMax = 256 * 1024
const batchListsMax = 32
/** The round of each list holds the value of its key, whose size this node cannot know beforehand. */
const runningListsMax = 64
const scriptWindowMax = 64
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
  readonly #large = new Map<ReplySlot | undefined, List[]>()
  /** The queues that wait for one of the running lists with scripts to end. */
  readonly #heldScripts: Queue[] = []
  #runningLists = 0
  #runningScriptLists = 0
  /**
   * How many lists with scripts may run at once. It grows while they are quick, and falls to 1 after a slow one. Otherwise
   * a pipeline of endless scripts would fill the node's limit of requests while it waits for the script worker.
   */
  #scriptWindow = 1
  #runningBytes = 0
  #isStartDue = false

  constructor(session: Session, replies: ReplyQueue) {
    this.#session = session
    this.#replies = replies
  }

  /** Resolves with the encoded replies, or with null if the watched key has changed. Errors: AnnealError with `applied`. */
  run(work: KeyWork, slot: ReplySlot): Promise<Buffer[] | null> {
    const { hotKeys } = this.#session.server.node.overview
    hotKeys.observe(bucketOf(work.database), work.key, work.isReadOnly, storedKeyOf)
    const id = `${work.database} ${work.key}`
    const bytes = sumOf(work.commands, bytesOfWords)
    const queue = this.#queues.get(id) ?? { id, jobs: [] }
    if (queue.jobs.length === 0) {
      this.#queues.set(id, queue)
      this.#ready.add(queue)
      this.wake()
    }
    this.length++
    const { protocol } = this.#session
    const sender = work.commands.some(isScript) ? this.#session.scriptSender : null
    const job = { work, slot, protocol, sender, bytes, ...Promise.withResolvers<Buffer[] | null>() }
    queue.jobs.push(job)
    return job.promise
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
    let scriptLists = this.#runningScriptLists
    for (const queue of this.#ready) {
      const list = listOf(queue)
      this.#ready.delete(queue)
      if (list.sender !== null && ++scriptLists > this.#scriptWindow) {
        this.#heldScripts.push(queue)
        continue
      }
      bytes += list.bytes
      if (lists.push(list) === batchListsMax || bytes >= batchBytesMax) break
    }
    return lists
  }

  async #runBatch(lists: readonly List[]): Promise<void> {
    const session = this.#session
    const bytes = sumOf(lists, (list) => list.bytes + list.replyBytesMax - smallReplyBytes)
    const isReadOnly = lists.every(({ jobs }) => jobs.every(({ work }) => work.isReadOnly))
    const ticket = session.ticket(isReadOnly ? 'redisRead' : 'redisWrite')
    const memory = session.memory.part()
    const scriptLists = lists.filter(({ sender }) => sender !== null).length
    this.#runningLists += lists.length
    this.#runningScriptLists += scriptLists
    this.#runningBytes += bytes
    try {
      ticket.checkReady()
      // A closed connection no longer slows its commands down, and they could read gigabytes or run for minutes in vain.
      if ((isReadOnly || scriptLists > 0) && session.socket.destroyed)
        throw notReady('the client has disconnected')
      await ticket.start(bytes, lists.length)
      const { gateway, node } = session.server
      if (!(await memory.reserve(bytes, node.config.http.requestTimeoutMs / 2)))
        throw overloaded(`requests hold ${gateway.memory.used} bytes`)
      if (!isReadOnly) await ticket.checkStillWanted()
      ticket.finish(
        Math.max(...(await Promise.all(lists.map((list) => this.#runList(list, ticket)))))
      )
    } catch (thrown) {
      const error = notApplied(thrown)
      for (const list of lists) this.#fail(list, error)
      ticket.finish(error.status)
    }
    memory.release()
    this.#runningLists -= lists.length
    this.#runningScriptLists -= scriptLists
    this.#runningBytes -= bytes
    const room = Math.max(0, this.#scriptWindow - this.#runningScriptLists)
    for (const queue of this.#heldScripts.splice(0, room)) this.#ready.add(queue)
    this.wake()
  }

  /** Resolves with the outcome as an HTTP status, for the metrics. */
  async #runList(list: List, ticket: Ticket): Promise<number> {
    const { node, gateway, limits, databases } = this.#session.server
    const { work, protocol, slot } = list.first
    ticket.noteBucket(bucketOf(work.database))
    try {
      if (Math.max(list.bytes, slot.replyBytes + list.replyBytesMax) > limits.replyBytesMax)
        throw replyTooLarge(limits.replyBytesMax)
      const isWrite = list.jobs.some((job) => !job.work.isReadOnly)
      const reached = isWrite ? node.requests.quotas.reached(bucketOf(work.database)) : null
      const command = listCommand(
        list.jobs.flatMap((job) => job.work.commands),
        {
          protocol,
          valueBytesMax: node.config.limits.maxValueBytes,
          replyBytesMax: list.replyBytesMax,
          sender: list.sender ?? this.#session.scriptSender,
          isTransaction: work.transaction !== null,
          watchedRevision: work.transaction?.watchedRevision,
          reachedQuota: reached ? await reached : undefined
        }
      )
      const { result } = await databases.run(
        this.#session,
        work.database,
        work.key,
        command,
        ticket
      )
      if (list.sender !== null)
        this.#scriptWindow = hadSlowScripts(result)
          ? 1
          : Math.min(scriptWindowMax, this.#scriptWindow + 1)
      const neededBytes = neededReplyBytes(result)
      if (neededBytes === null) this.#answer(list, repliesOf(result))
      else {
        const large = { ...list, replyBytesMax: neededBytes + smallReplyBytes }
        const { used, rules } = gateway.memory
        if (used + this.#runningBytes + large.replyBytesMax < rules.limit / 2)
          void this.#runBatch([large])
        else getOrCreate(this.#large, slot, () => []).push(large)
      }
      return 200
    } catch (thrown) {
      const error = AnnealError.from(thrown)
      this.#fail(list, error)
      return error.status
    }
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
  #fail({ queue, jobs, sender }: List, error: AnnealError): void {
    if (sender !== null) this.#scriptWindow = 1
    const message = `an earlier command on this key has failed (${error.code}), so this one was not sent; retry`
    const skipped = notReady(message, { applied: false })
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
  let sender = first.sender
  for (const job of queue.jobs) {
    const isAlone = first.work.transaction !== null || job.work.transaction !== null
    if (job !== first && (isAlone || bytes + job.bytes > batchBytesMax)) break
    // The client may have sent another access token between two scripts.
    sender ??= job.sender
    if (job.sender !== null && job.sender.token !== sender?.token) break
    bytes += job.bytes
    if (jobs.push(job) === listJobsMax) break
  }
  return { queue, first, jobs, bytes, replyBytesMax: smallReplyBytes, sender }
}
