import { AnnealError } from '../../core/errors.ts'
import { findById, idsOf } from '../../core/lists.ts'
import type { Clock, RandomSource } from '../../core/ports.ts'
import type { OutgoingSessions } from './outgoing-sessions.ts'
import { RepairRun, type RepairRunOptions, type RunStatus } from './repair-run.ts'
import { RunExplanation } from './run-explanation.ts'
import type { RepairPeer } from './scheduler.ts'
import { type QueueEntry, waitingForSession } from './session-queue.ts'

/** What the runs need from the node. */
export interface RunPorts {
  readonly keysIn: (partition: number) => number
  /** Asks a peer for its number of keys in each partition. Empty if it does not answer. */
  readonly keysOf: (peer: string) => Promise<readonly number[]>
  /** Called when a run starts and when it ends. */
  readonly onRun: (status: RunStatus) => void
}

interface RepairRunsOptions extends RunPorts {
  readonly clock: Clock
  readonly random: RandomSource
  readonly outgoing: OutgoingSessions
  /** The number of partitions of the ring. */
  readonly partitionCount: () => number
  readonly peers: () => readonly RepairPeer[]
  /** Requests a call of `queued`. */
  readonly wake: () => void
}

export interface RunRequest extends Pick<RepairRunOptions, 'mode' | 'dryRun'> {
  /** Null selects all partitions. */
  readonly partitions: readonly number[] | null
  /** Whether the run records how it descends the trees. */
  readonly explain?: boolean
}

const keptMax = 100
const runningMax = 8
const idBytes = 8
const progressEveryMs = 200

/** Starts, drives and remembers the repair runs of a node. */
export class RepairRuns {
  readonly #options: RepairRunsOptions
  /** Oldest first. */
  readonly #runs = new Map<string, RepairRun>()

  constructor(options: RepairRunsOptions) {
    this.#options = options
  }

  /** Throws `overloaded` if too many runs are in progress. */
  start(request: RunRequest, id?: string): RunStatus {
    if (this.#running.length >= runningMax) {
      throw new AnnealError(
        'overloaded',
        `${runningMax} repairs are in progress on this node; wait for one to end, or cancel one`
      )
    }
    const { clock, random, peers, wake, keysIn, keysOf, onRun } = this.#options
    const wanted = request.partitions && new Set(request.partitions)
    const isWanted = (partition: number) => wanted?.has(partition) ?? true
    const replicas = peers()
      .map((peer) => ({ ...peer, partitions: peer.partitions.filter(isWanted) }))
      .filter(({ partitions }) => partitions.length > 0)
    const run = new RepairRun({
      id: id ?? random.bytes(idBytes).toHex(),
      mode: request.mode,
      dryRun: request.dryRun,
      explanation: request.explain ? new RunExplanation(this.#options.partitionCount()) : null,
      clock,
      random,
      keysIn,
      peers: replicas.filter(({ up }) => up),
      skipped: idsOf(replicas.filter(({ up }) => !up)),
      onEnd: onRun
    })
    this.#runs.set(run.id, run)
    for (const { id, isOver } of this.#runs.values()) {
      if (isOver && this.#runs.size > keptMax) this.#runs.delete(id)
    }
    for (const work of run.unfinished) {
      void keysOf(work.peer).then((keys) => {
        work.keys = keys
      })
    }
    if (!run.isOver) onRun(run.status())
    wake()
    return run.status()
  }

  /** Throws `not_found` for an unknown id. */
  status(id: string): RunStatus {
    const status = this.#get(id).status()
    if (status.state !== 'running' || status.reason !== null) return status
    const { inFlight } = this.#options.outgoing
    const isQueued = inFlight.length > 0 && inFlight.every(({ run }) => run !== id)
    return isQueued ? { ...status, reason: waitingForSession } : status
  }

  /** Newest first. */
  list(): readonly RunStatus[] {
    return [...this.#runs.keys()].map((id) => this.status(id)).reverse()
  }

  /** Cancels the run unless it is over. Throws `not_found` for an unknown id. */
  cancel(id: string): RunStatus {
    this.#get(id).end('cancelled')
    this.#options.outgoing.cancelRun(id, 'the repair was cancelled')
    return this.status(id)
  }

  /** The longest time that may pass between two calls of `queued`, which samples the progress. */
  get sampleEveryMs(): number {
    return this.#running.length === 0 ? Infinity : progressEveryMs
  }

  /** Updates the runs, and returns their entries for the session queue. */
  queued(peers: readonly RepairPeer[]): QueueEntry[] {
    const { outgoing } = this.#options
    const { inFlight } = outgoing
    for (const run of this.#running) {
      for (const work of run.unfinished) {
        const live = inFlight.find(({ peer }) => peer === work.peer)
        if (work.session !== null && live !== undefined) {
          work.session.counters = live.counters
          work.session.progress = live.progress()
        }
        const peer = findById(peers, work.peer)
        work.keepOnly(peer?.partitions ?? [])
        if (peer?.up && peer.hang === null) work.noteUp()
        else work.giveUpIfLongDown(peer?.hang)
        if (peer?.incompatibility) work.giveUp(peer.incompatibility)
      }
      run.update()
    }
    return this.#running.flatMap((run) =>
      run.unfinished.map((work) => ({
        partitions: [...work.remaining],
        peer: work.peer,
        dueMs: work.dueMs,
        reason: 'operator',
        async start(free) {
          const outcome = await outgoing.run(work.start(free), run.id)
          work.ended(outcome, findById(peers, work.peer)?.fullDisks ?? null)
          run.update()
        }
      }))
    )
  }

  get #running(): readonly RepairRun[] {
    return [...this.#runs.values()].filter((run) => !run.isOver)
  }

  #get(id: string): RepairRun {
    const run = this.#runs.get(id)
    if (run !== undefined) return run
    throw new AnnealError(
      'not_found',
      `this node has no repair ${JSON.stringify(id.slice(0, 32))}: it keeps the last ${keptMax} until it restarts`
    )
  }
}
