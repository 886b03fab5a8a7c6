import { assert } from '../../../core/assert.ts'
import { AnnealError, notReady } from '../../../core/errors.ts'
import { sumOf } from '../../../core/lists.ts'
import { getOrCreate } from '../../../core/maps.ts'
import { bucketOf } from '../../cluster/buckets/database-buckets.ts'
import type { Ticket } from '../../gateway/admission-ticket.ts'
import { costOfBytes, slowScriptCost } from '../../gateway/token-rates.ts'
import { notApplied } from '../../paxos/command.ts'
import type { FairShare } from '../../process/fair-share.ts'
import {
  hadSlowScripts,
  listCommand,
  neededReplyBytes,
  repliesOf
} from '../commands/command-list.ts'
import { isScript } from '../commands/table.ts'
import type { Databases } from '../databases.ts'
import { replyTooLarge } from '../error-replies.ts'
import type { RedisLimits } from '../limits.ts'
import { EncodedReply, type Protocol } from '../reply.ts'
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
  /** Null for a command outside a transaction. */
  readonly transaction: { readonly watchedRevision: bigint | undefined } | null
}

/** The reply to each command of a `KeyWork`, or null if the watched key has changed and nothing has run. */
export type KeyReplies = readonly EncodedReply[] | null

interface KeyQueuesOptions {
  readonly session: Session
  readonly replies: ReplyQueue
  readonly databases: Databases
  readonly limits: RedisLimits
  /** The memory of the requests of all clients. */
  readonly clientMemory: FairShare
}

/** A `KeyWork` that has no reply yet. */
interface Job {
  readonly outcome: PromiseWithResolvers<KeyReplies>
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
  /** The most jobs of the next list. It falls when a list stops early, because the jobs that have not run were sent in vain. */
  jobsMax: number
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

/**
 * The most bytes of replies that a list may have without reserving memory. A list with larger replies has no effect, and
 * runs again with a reservation.
 */
const smallReplyBytes = 32 * 1024
const batchBytesMax = 256 * 1024
const batchListsMax = 32
/** The most lists that run at once. Each round holds the value of its key, whose size this node cannot know beforehand. */
const runningListsMax = 64
const scriptWindowMax = 64
const runningBytesMax = 1024 * 1024
const listJobsMax = 512

/**
 * Runs the commands of one connection. Concurrent rounds have no order, so each key has one list of commands in flight,
 * and its later commands wait. The lists that start together pass the gateway as one batch.
 */
export class KeyQueues {
  /** The number of jobs that have no reply yet. */
  length = 0
  readonly #options: KeyQueuesOptions
  readonly #queues = new Map<string, Queue>()
  /** The queues whose next list may start. */
  readonly #ready = new Set<Queue>()
  /**
   * The lists that wait for memory for their replies, by the slot of their first job. Only the lists of the connection's
   * first slot may take the memory, because that reply holds up all others.
   */
  readonly #waitingForMemory = new Map<ReplySlot, List[]>()
  /** The queues that wait for one of the running lists with scripts to end. */
  readonly #waitingForScripts: Queue[] = []
  #runningLists = 0
  #runningScriptLists = 0
  #runningBytes = 0
  /**
   * How many lists with scripts may run at once. It grows while they are quick, and falls to 1 after a slow one. Otherwise
   * a pipeline of endless scripts would fill the node's limit of requests while it waits for the script worker.
   */
  #scriptWindow = 1
  #isStartDue = false

  constructor(options: KeyQueuesOptions) {
    this.#options = options
  }

  /** Runs work after the earlier work on its key. Errors: AnnealError with the detail `applied`. */
  run(work: KeyWork, slot: ReplySlot): Promise<KeyReplies> {
    const { session, databases } = this.#options
    databases.observeKey(work.isReadOnly ? 'read' : 'write', work.database, work.key)
    const id = `${work.database} ${work.key}`
    const queue = this.#queues.get(id) ?? { id, jobs: [], jobsMax: listJobsMax }
    if (queue.jobs.length === 0) {
      this.#queues.set(id, queue)
      this.#ready.add(queue)
      this.wake()
    }
    const job: Job = {
      outcome: Promise.withResolvers(),
      work,
      slot,
      protocol: session.protocol,
      sender: work.commands.some(isScript) ? session.scriptSender : null,
      bytes: sumOf(work.commands, bytesOfWords)
    }
    queue.jobs.push(job)
    this.length++
    return job.outcome.promise
  }

  /** Starts the lists that may run. It waits for the end of the tick, so that the commands that arrived together share a batch. */
  wake(): void {
    const hasWork = this.#ready.size > 0 || this.#waitingForMemory.size > 0
    if (this.#isStartDue || !hasWork) return
    this.#isStartDue = true
    process.nextTick(() => {
      this.#isStartDue = false
      this.#startListWithLargeReplies()
      while (this.#ready.size > 0 && this.#hasRoomForBatch) {
        const lists = this.#takeBatch()
        if (lists.length > 0) void this.#runBatch(lists)
      }
    })
  }

  get #hasRoomForBatch(): boolean {
    return this.#runningLists < runningListsMax && this.#runningBytes < runningBytesMax
  }

  /** Starts one of the lists that wait for memory, if no other list runs and the client reads its replies. */
  #startListWithLargeReplies(): void {
    const { first, isBackedUp } = this.#options.replies
    if (first === undefined || isBackedUp || this.#runningLists > 0) return
    const lists = this.#waitingForMemory.get(first)
    if (lists === undefined) return
    const list = lists.pop()
    assert(list !== undefined, 'a slot is registered only while it has a waiting list')
    if (lists.length === 0) this.#waitingForMemory.delete(first)
    void this.#runBatch([list])
  }

  /** Takes the next list from as many ready queues as fit into one batch. */
  #takeBatch(): List[] {
    const lists: List[] = []
    let bytes = 0
    let scriptLists = this.#runningScriptLists
    for (const queue of this.#ready) {
      const list = nextListOf(queue)
      this.#ready.delete(queue)
      if (list.sender !== null) {
        if (scriptLists >= this.#scriptWindow) {
          this.#waitingForScripts.push(queue)
          continue
        }
        scriptLists++
      }
      lists.push(list)
      bytes += list.bytes
      if (lists.length === batchListsMax || bytes >= batchBytesMax) break
    }
    return lists
  }

  /** Takes lists through the gateway as one request, and runs them. It never rejects. */
  async #runBatch(lists: readonly List[]): Promise<void> {
    const { session, limits } = this.#options
    const bytes = sumOf(lists, reservedBytesOf)
    const isReadOnly = lists.every(isReadOnlyList)
    const ticket = session.ticket(isReadOnly ? 'redisRead' : 'redisWrite')
    const memory = session.memory.part()
    const scriptLists = lists.filter(({ sender }) => sender !== null).length
    this.#runningLists += lists.length
    this.#runningScriptLists += scriptLists
    this.#runningBytes += bytes
    try {
      const starting = ticket.untilStarted()
      if (starting !== null) await starting
      ticket.checkReady()
      // A pipeline is held back instead, because its connection reads no further.
      const overload = this.length === 1 ? ticket.checkQueue() : null
      if (overload !== null)
        throw new AnnealError(overload.code, overload.message, overload.details)
      // After the client has disconnected, its pipeline could otherwise read gigabytes or run scripts for minutes in vain.
      if ((isReadOnly || scriptLists > 0) && session.socket.destroyed)
        throw notReady('the client has disconnected')
      // The wait for memory holds the pipeline back, as an unread socket would. The deadline starts after it.
      if (!(await memory.reserve(bytes, limits.memoryWaitMs))) throw session.memoryShortage()
      await ticket.start(bytes, lists.length)
      if (!isReadOnly) await ticket.stillWanted()
      const statuses = await Promise.all(lists.map((list) => this.#runList(list, ticket)))
      // The metrics count the batch with its worst outcome.
      ticket.finish(Math.max(...statuses))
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
    for (const queue of this.#waitingForScripts.splice(0, room)) this.#ready.add(queue)
    this.wake()
  }

  /** Runs one list on its key, and settles its jobs. Resolves with the outcome as an HTTP status, for the metrics. */
  async #runList(list: List, ticket: Ticket): Promise<number> {
    const { session, databases, limits } = this.#options
    const { work, protocol, slot } = list.first
    ticket.noteBucket(bucketOf(work.database))
    try {
      if (Math.max(list.bytes, slot.replyBytes + list.replyBytesMax) > limits.replyBytesMax)
        throw replyTooLarge(limits.replyBytesMax)
      const commands = list.jobs.flatMap((job) => job.work.commands)
      const command = listCommand(commands, {
        protocol,
        valueBytesMax: limits.valueBytesMax,
        replyBytesMax: list.replyBytesMax,
        sender: list.sender ?? session.scriptSender,
        isTransaction: work.transaction !== null,
        watchedRevision: work.transaction?.watchedRevision,
        reachedQuota: isReadOnlyList(list) ? null : databases.noteWrite(work.database)
      })
      const { result } = await databases.run(session, work.database, work.key, command, ticket)
      if (list.sender !== null) this.#adaptScriptWindow(result)
      ticket.addCost(costOfBytes(result.length) + (hadSlowScripts(result) ? slowScriptCost : 0))
      const neededBytes = neededReplyBytes(result)
      if (neededBytes === null) this.#answer(list, repliesOf(result))
      else this.#repeatWithRoom(list, neededBytes)
      return 200
    } catch (thrown) {
      const error = AnnealError.from(thrown)
      this.#fail(list, error)
      return error.status
    }
  }

  #adaptScriptWindow(result: Uint8Array): void {
    if (hadSlowScripts(result)) this.#scriptWindow = 1
    else this.#scriptWindow = Math.min(scriptWindowMax, this.#scriptWindow + 1)
  }

  /**
   * Repeats a list whose replies were too large. It runs at once if half of the node's memory for clients stays free.
   * Otherwise it waits until its reply is the next one that the client needs.
   */
  #repeatWithRoom(list: List, neededBytes: number): void {
    const { used, rules } = this.#options.clientMemory
    const repeated = { ...list, replyBytesMax: neededBytes + smallReplyBytes }
    if (used + this.#runningBytes + repeated.replyBytesMax < rules.limit / 2)
      void this.#runBatch([repeated])
    else getOrCreate(this.#waitingForMemory, list.first.slot, () => []).push(repeated)
  }

  /** Resolves the jobs that have a reply. A list may have stopped early, and its other jobs then stay in the queue. */
  #answer({ queue, first, jobs }: List, encoded: readonly Buffer[] | null): void {
    const replies = encoded?.map((bytes) => new EncodedReply(bytes)) ?? null
    if (replies === null || first.work.transaction !== null) this.#resolveFirstJob(queue, replies)
    else {
      for (const reply of replies) this.#resolveFirstJob(queue, [reply])
      const hasStoppedEarly = replies.length < jobs.length
      queue.jobsMax = Math.min(listJobsMax, 2 * (hasStoppedEarly ? replies.length : queue.jobsMax))
    }
    if (queue.jobs.length === 0) this.#queues.delete(queue.id)
    else this.#ready.add(queue)
    this.wake()
  }

  #resolveFirstJob(queue: Queue, replies: KeyReplies): void {
    const job = queue.jobs.shift()
    if (job === undefined) return
    this.length--
    for (const { bytes } of replies ?? []) this.#options.replies.grow(job.slot, bytes.length)
    job.outcome.resolve(replies)
  }

  /**
   * Rejects the jobs of a list, and also the later jobs of its key. Otherwise a command whose outcome is unknown could
   * take effect after them.
   */
  #fail({ queue, jobs, sender }: List, error: AnnealError): void {
    if (sender !== null) this.#scriptWindow = 1
    const message = `an earlier command on this key has failed (${error.code}), so this one was not sent; retry`
    const skipped = notReady(message, { applied: false })
    for (const [i, { outcome }] of queue.jobs.entries())
      outcome.reject(i < jobs.length ? error : skipped)
    this.length -= queue.jobs.length
    this.#queues.delete(queue.id)
  }
}

/** Returns the first jobs of a queue that can share a round. A transaction always has a round of its own. */
function nextListOf(queue: Queue): List {
  const [first] = queue.jobs
  assert(first !== undefined, 'a queue has a job')
  const jobs: Job[] = []
  let bytes = 0
  let sender = first.sender
  for (const job of queue.jobs) {
    const hasTransaction = first.work.transaction !== null || job.work.transaction !== null
    if (job !== first && (hasTransaction || bytes + job.bytes > batchBytesMax)) break
    // The scripts of a list share one access token, and the client may have sent another between two scripts.
    sender ??= job.sender
    if (job.sender !== null && job.sender.token !== sender?.token) break
    jobs.push(job)
    bytes += job.bytes
    if (jobs.length >= queue.jobsMax) break
  }
  return { queue, first, jobs, bytes, replyBytesMax: smallReplyBytes, sender }
}

function isReadOnlyList({ jobs }: List): boolean {
  return jobs.every(({ work }) => work.isReadOnly)
}

/** The memory that a list reserves: its commands, and the part of its replies that exceeds `smallReplyBytes`. */
function reservedBytesOf({ bytes, replyBytesMax }: List): number {
  return bytes + replyBytesMax - smallReplyBytes
}
