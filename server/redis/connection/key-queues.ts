import { assert } from '../../../core/assert.ts'
import { AnnealError, notReady } from '../../../core/errors.ts'
import { atomicKeysMax } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import type { Computed, LackOfRoom } from '../../atomic/computation.ts'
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
import { type CommandsOnKeys, renameOf, transactionOf } from '../commands/computations.ts'
import { isScript } from '../commands/table.ts'
import type { Databases } from '../databases.ts'
import { replyTooLarge } from '../error-replies.ts'
import type { RedisLimits } from '../limits.ts'
import { EncodedReply, type Protocol } from '../reply.ts'
import type { ScriptSender } from '../scripts/script-job.ts'
import type { Session } from '../session.ts'
import { joinReads } from './joined-reads.ts'
import type { ReplyQueue, ReplySlot } from './reply-queue.ts'
import { bytesOfWords } from './request-parser.ts'

/** One command or one transaction. It takes effect at one instant. */
export interface KeyWork {
  /** `rename` moves the value of the first part to the second. */
  readonly kind: 'command' | 'transaction' | 'rename'
  readonly database: number
  /** One for each key. Only a transaction or a rename has several. */
  readonly parts: readonly CommandsOnKeys[]
  readonly isReadOnly: boolean
  /** The generation of the database at a WATCH. The work does not run in another, because a flush hides that a missing key was set. */
  readonly generation?: number | undefined
}

/** The reply to each command of a `KeyWork` in the order of its parts, or null if the watched key has changed and nothing has run. */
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
  /** One for each key of the work. */
  readonly queues: readonly Queue[]
  readonly slot: ReplySlot
  readonly protocol: Protocol
  /** Null if the work has no script. */
  readonly sender: ScriptSender | null
  readonly bytes: number
  /** See `joinReads`. It falls when a shared snapshot fails. */
  sharedKeysMax: number
}

/** The unfinished jobs of one key, in order. */
interface Queue {
  readonly id: string
  readonly jobs: Job[]
  /** The most jobs of the next list. It falls when a list stops early, because the jobs that have not run were sent in vain. */
  jobsMax: number
}

/** The first jobs of a queue, which run in one round; one job that is the first of several queues; or reads that share a snapshot. */
interface List {
  readonly first: Job
  readonly jobs: readonly Job[]
  readonly queues: readonly Queue[]
  readonly bytes: number
  readonly replyBytesMax: number
  /** The sender of its scripts, or null if it has none. */
  readonly sender: ScriptSender | null
}

/**
 * The most bytes of replies that a list may have for each key without reserving memory. A list with larger replies has no effect, and
 * runs again with a reservation.
 */
const smallReplyBytes = 32 * 1024
const batchBytesMax = 256 * 1024
const batchKeysMax = 32
/** The most keys whose lists run at once. Each round holds the value of its key, whose size this node cannot know beforehand. */
const runningKeysMax = 64
const scriptWindowMax = 64
const runningBytesMax = 1024 * 1024
const listJobsMax = 512

/**
 * Runs the commands of one connection. Concurrent rounds have no order, so each key has one list of commands in flight,
 * and its later commands wait. Work on several keys waits until it is the first on each of them. The lists that start together pass the gateway as one batch.
 */
export class KeyQueues {
  /** The number of keys in the jobs that have no reply yet. */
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
  #runningKeys = 0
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

  /** Runs work after the earlier work on its keys. Errors: AnnealError with the detail `applied`. */
  run(work: KeyWork, slot: ReplySlot): Promise<KeyReplies> {
    const { session, databases } = this.#options
    const queues = work.parts.map(({ key }) => {
      databases.observeKey(work.isReadOnly ? 'read' : 'write', work.database, key)
      const id = `${work.database} ${key}`
      return this.#queues.getOrInsertComputed(id, () => ({ id, jobs: [], jobsMax: listJobsMax }))
    })
    const commands = commandsOf(work)
    const sender = commands.some(isScript) ? session.scriptSender : null
    const isWatched = work.parts.some(({ watchedRevision }) => watchedRevision !== undefined)
    const job: Job = {
      outcome: Promise.withResolvers(),
      work,
      queues,
      slot,
      protocol: session.protocol,
      sender,
      bytes: sumOf(commands, bytesOfWords),
      sharedKeysMax: work.isReadOnly && sender === null && !isWatched ? runningKeysMax : 0
    }
    for (const queue of queues) if (queue.jobs.push(job) === 1) this.#ready.add(queue)
    this.length += queues.length
    this.wake()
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
    return this.#runningKeys < runningKeysMax && this.#runningBytes < runningBytesMax
  }

  /** Starts one of the lists that wait for memory, if no other list runs and the client reads its replies. */
  #startListWithLargeReplies(): void {
    const { first, isBackedUp } = this.#options.replies
    if (first === undefined || isBackedUp || this.#runningKeys > 0) return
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
    let keys = 0
    let scriptLists = this.#runningScriptLists
    for (const queue of this.#ready) {
      const list = nextListOf(queue)
      this.#ready.delete(queue)
      if (list === null) continue
      for (const other of list.queues) this.#ready.delete(other)
      if (list.sender !== null) {
        if (scriptLists >= this.#scriptWindow) {
          this.#waitingForScripts.push(queue)
          continue
        }
        scriptLists++
      }
      lists.push(list)
      bytes += list.bytes
      keys += keyCountOf(list)
      if (keys >= batchKeysMax || bytes >= batchBytesMax) break
    }
    return lists
  }

  /** Takes lists through the gateway as one request, and runs them. It never rejects. */
  async #runBatch(lists: readonly List[]): Promise<void> {
    const { session, limits } = this.#options
    const bytes = sumOf(lists, reservedBytesOf)
    const isReadOnly = lists.every(isReadOnlyList)
    const ticket = session.ticket(isReadOnly ? 'redisRead' : 'redisWrite')
    for (const list of lists) {
      ticket.noteBucket(bucketOf(list.first.work.database))
      ticket.noteBytes(list.bytes)
    }
    const memory = session.memory.part()
    const scriptLists = lists.filter(({ sender }) => sender !== null).length
    const keys = sumOf(lists, keyCountOf)
    this.#runningKeys += keys
    this.#runningScriptLists += scriptLists
    this.#runningBytes += bytes
    try {
      const starting = ticket.untilStarted()
      if (starting !== null) await starting
      ticket.checkReady()
      // A pipeline is held back instead, because its connection reads no further.
      const overload = this.length === keys && lists.length === 1 ? ticket.checkQueue() : null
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
    this.#runningKeys -= keys
    this.#runningScriptLists -= scriptLists
    this.#runningBytes -= bytes
    const room = Math.max(0, this.#scriptWindow - this.#runningScriptLists)
    for (const queue of this.#waitingForScripts.splice(0, room)) this.#ready.add(queue)
    this.wake()
  }

  /** Runs one list, and settles its jobs. Resolves with the outcome as an HTTP status, for the metrics. */
  async #runList(list: List, ticket: Ticket): Promise<number> {
    const { limits } = this.#options
    const { slot } = list.first
    try {
      if (Math.max(list.bytes, slot.replyBytes + list.replyBytesMax) > limits.replyBytesMax)
        throw replyTooLarge(limits.replyBytesMax)
      const outcome = await this.#send(list, ticket)
      if ('neededBytes' in outcome) {
        this.#repeatWithRoom(list, outcome.neededBytes)
        return 200
      }
      const { result } = outcome
      ticket.noteBytes(result.length)
      if (list.sender !== null) this.#adaptScriptWindow(result)
      ticket.addCost(costOfBytes(result.length) + (hadSlowScripts(result) ? slowScriptCost : 0))
      const neededBytes = neededReplyBytes(result)
      if (neededBytes === null) this.#answer(list, repliesOf(result))
      else this.#repeatWithRoom(list, neededBytes)
      return 200
    } catch (thrown) {
      const error = AnnealError.from(thrown)
      if (!isSharedSnapshot(list) || !['conflict', 'value_too_large'].includes(error.code)) {
        this.#fail(list, error)
        return error.status
      }
      // A snapshot of many keys cannot take locks, and the replies of many reads may exceed a limit that each of them keeps.
      const sharedKeysMax = keyCountOf(list) > atomicKeysMax ? atomicKeysMax : 0
      for (const job of list.jobs) job.sharedKeysMax = sharedKeysMax
      for (const queue of list.first.queues) this.#ready.add(queue)
      return 200
    }
  }

  /** Gives a list to the proposer of its key, or to the atomic layer if it has several. */
  #send(list: List, ticket: Ticket): Promise<Pick<Computed, 'result'> | LackOfRoom> {
    const { session, databases, limits } = this.#options
    const { kind, database, parts, generation } = list.first.work
    const [part, other] = parts
    assert(part !== undefined, 'work has a key')
    const options = {
      protocol: list.first.protocol,
      valueBytesMax: limits.valueBytesMax,
      replyBytesMax: list.replyBytesMax,
      sender: list.sender ?? session.scriptSender,
      isTransaction: kind !== 'command',
      watchedRevision: part.watchedRevision,
      reachedQuota: isReadOnlyList(list) ? null : databases.noteWrite(database)
    }
    if (other === undefined) {
      const commands = list.jobs.flatMap(({ work }) => commandsOf(work))
      return databases.run(
        session,
        database,
        part.key,
        listCommand(commands, options),
        ticket,
        generation
      )
    }
    const computation =
      kind === 'rename'
        ? renameOf(part.key, other.key, options)
        : transactionOf(
            list.jobs.flatMap(({ work }) => work.parts),
            options
          )
    return databases.compute(session, database, computation, ticket, generation)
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
    else this.#waitingForMemory.getOrInsertComputed(list.first.slot, () => []).push(repeated)
  }

  /** Resolves the jobs that have a reply. A list may have stopped early, and its other jobs then stay in the queue. */
  #answer({ first, jobs }: List, encoded: readonly Buffer[] | null): void {
    const replies = encoded?.map((bytes) => new EncodedReply(bytes)) ?? null
    if (replies === null) this.#resolve(first, null)
    else if (first.work.kind !== 'command')
      for (const job of jobs)
        this.#resolve(
          job,
          jobs.length === 1 ? replies : replies.splice(0, commandsOf(job.work).length)
        )
    else {
      for (const [i, job] of jobs.slice(0, replies.length).entries())
        this.#resolve(job, replies.slice(i, i + 1))
      const hasStoppedEarly = replies.length < jobs.length
      for (const queue of first.queues)
        queue.jobsMax = Math.min(
          listJobsMax,
          2 * (hasStoppedEarly ? replies.length : queue.jobsMax)
        )
    }
    this.wake()
  }

  #resolve(job: Job, replies: KeyReplies): void {
    this.#remove(job)
    for (const { bytes } of replies ?? []) this.#options.replies.grow(job.slot, bytes.length)
    job.outcome.resolve(replies)
  }

  /**
   * Rejects the jobs of a list, and also the later jobs of its keys. Otherwise a command whose outcome is unknown could
   * take effect after them.
   */
  #fail({ queues, jobs, sender }: List, error: AnnealError): void {
    if (sender !== null) this.#scriptWindow = 1
    const message = `an earlier command on this key has failed (${error.code}), so this one was not sent; retry`
    const skipped = notReady(message, { applied: false })
    for (const job of new Set(queues.flatMap((queue) => queue.jobs))) {
      this.#remove(job)
      job.outcome.reject(jobs.includes(job) ? error : skipped)
    }
  }

  /** Takes a job out of its queues. Where it was the first, the next one may start. */
  #remove(job: Job): void {
    this.length -= job.queues.length
    for (const queue of job.queues) {
      const place = queue.jobs.indexOf(job)
      queue.jobs.splice(place, 1)
      if (queue.jobs.length === 0) {
        this.#queues.delete(queue.id)
        this.#ready.delete(queue)
      } else if (place === 0) this.#ready.add(queue)
    }
  }
}

/**
 * Returns the first jobs of a queue that can share a round. A transaction or a rename runs by itself, unless it only reads. Returns null if
 * it waits for earlier work on another of its keys.
 */
function nextListOf(queue: Queue): List | null {
  const [first] = queue.jobs
  assert(first !== undefined, 'a queue has a job')
  if (first.queues.some(({ jobs }) => jobs[0] !== first)) return null
  if (first.queues.length > 1) {
    const joined = joinReads<Job, Queue>(first, { jobsMax: listJobsMax, bytesMax: batchBytesMax })
    const replyBytesMax = smallReplyBytes * joined.queues.length
    return { first, ...joined, replyBytesMax, sender: first.sender }
  }
  const jobs: Job[] = []
  let bytes = 0
  let sender = first.sender
  for (const job of queue.jobs) {
    const areCommands = first.work.kind === 'command' && job.work.kind === 'command'
    if (job !== first && (!areCommands || bytes + job.bytes > batchBytesMax)) break
    // The scripts of a list share one access token, and the client may have sent another between two scripts.
    sender ??= job.sender
    if (job.sender !== null && job.sender.token !== sender?.token) break
    jobs.push(job)
    bytes += job.bytes
    if (jobs.length >= queue.jobsMax) break
  }
  return { first, jobs, queues: first.queues, bytes, replyBytesMax: smallReplyBytes, sender }
}

function isSharedSnapshot({ jobs, queues }: List): boolean {
  return jobs.length > 1 && queues.length > 1
}

function commandsOf({ parts }: KeyWork): (readonly string[])[] {
  return parts.flatMap(({ commands }) => commands)
}

function keyCountOf({ queues }: List): number {
  return queues.length
}

function isReadOnlyList({ jobs }: List): boolean {
  return jobs.every(({ work }) => work.isReadOnly)
}

/** The memory that a list reserves: its commands, and the part of its replies that exceeds `smallReplyBytes` for each key. */
function reservedBytesOf(list: List): number {
  return list.bytes + list.replyBytesMax - smallReplyBytes * keyCountOf(list)
}
