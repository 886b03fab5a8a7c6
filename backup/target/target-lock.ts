import type { TimerHandle } from '../../core/ports.ts'
import type { Job } from '../job.ts'
import { backupFailed, type Target } from './target.ts'

export interface LockOptions {
  /** Distinguishes this node from those of other clusters. */
  readonly clusterId: string
  readonly nodeId: string
  readonly job: Pick<Job, 'ports' | 'sleep'>
  readonly onWait: (nodeId: string) => void
  /** A lock that is not renewed for this long is broken. */
  readonly staleMs?: number
}

const defaultStaleMs = 15_000
const renewalsUntilStale = 6
const pollsUntilStale = 30
/** The name of a lock file consists of the node, the cluster, the run and the number of the renewal. */
const namePattern = /^([\w.-]+)_([0-9a-f]{8})_([0-9a-f]{16})_\d+$/

/** The runs of this process that hold a lock or ask for one. */
const liveRuns = new Set<string>()

/**
 * Lets one run at a time change a target. It needs no conditional write, and no clock for its safety.
 *
 * A run writes a file and then lists the folder; it holds the lock if it sees no other file. To renew, it writes the
 * next file and checks that the previous one is still there. So either a run that breaks the lock sees the new file, or
 * the holder sees that the old one is gone.
 */
export class TargetLock {
  readonly #target: Target
  readonly #options: LockOptions
  readonly #staleMs: number
  readonly #cluster: string
  readonly #run: string
  #renewals = 0
  #timer: TimerHandle | null = null
  /** The renewal in progress. It stays rejected once the lock is lost. */
  #renewing: Promise<void> = Promise.resolve()

  private constructor(target: Target, options: LockOptions) {
    this.#target = target
    this.#options = options
    this.#run = options.job.ports.random.bytes(8).toHex()
    this.#staleMs = options.staleMs ?? defaultStaleMs
    this.#cluster = options.clusterId.slice(0, 8).padEnd(8, '0')
  }

  /** Waits for the lock, runs `work`, and releases the lock. */
  static async hold<T>(
    target: Target,
    options: LockOptions,
    work: (lock: TargetLock) => Promise<T>
  ): Promise<T> {
    const lock = new TargetLock(target, options)
    liveRuns.add(lock.#run)
    try {
      await lock.#acquire()
      lock.#renewLater()
      return await work(lock)
    } finally {
      await lock.#release()
    }
  }

  /** Proves that the lock has been held without a break. Errors: `backup_failed`. */
  confirm(): Promise<void> {
    this.#renewing = this.#renewing.then(() => this.#renew())
    return this.#renewing
  }

  get #name(): string {
    return `${this.#options.nodeId}_${this.#cluster}_${this.#run}_${this.#renewals}`
  }

  async #acquire(): Promise<void> {
    const { job, onWait } = this.#options
    const { clock, random } = job.ports
    let seenSince = new Map<string, number>()
    for (;;) {
      const nowMs = clock.monotonic()
      const others = await this.#others()
      seenSince = new Map(others.map((name) => [name, seenSince.get(name) ?? nowMs]))
      const live: string[] = []
      for (const [name, sinceMs] of seenSince) {
        if (nowMs - sinceMs < this.#staleMs && !this.#isFromEarlierProcess(name)) live.push(name)
        else await this.#target.remove(`locks/${name}`)
      }
      const [holder] = live
      if (holder !== undefined) onWait(namePattern.exec(holder)?.[1] ?? '')
      else if (await this.#tryToTake()) return
      await job.sleep((this.#staleMs / pollsUntilStale) * (0.5 + random.fraction()))
    }
  }

  async #tryToTake(): Promise<boolean> {
    this.#renewals++
    await this.#target.write(`locks/${this.#name}`)
    if ((await this.#others()).length === 0) return true
    await this.#target.remove(`locks/${this.#name}`)
    return false
  }

  async #others(): Promise<string[]> {
    const names = [...(await this.#target.list('locks')).keys()]
    return names.filter((name) => namePattern.test(name) && name !== this.#name)
  }

  #isFromEarlierProcess(name: string): boolean {
    const [, node, cluster, run = ''] = namePattern.exec(name) ?? []
    return node === this.#options.nodeId && cluster === this.#cluster && !liveRuns.has(run)
  }

  #renewLater(): void {
    const again = () => liveRuns.has(this.#run) && this.#renewLater()
    // The run learns of a failure at its next `confirm`.
    const renew = () => void this.confirm().then(again, () => {})
    this.#timer = this.#options.job.ports.timers.set(renew, this.#staleMs / renewalsUntilStale)
  }

  async #renew(): Promise<void> {
    const previous = this.#name
    this.#renewals++
    try {
      await this.#target.write(`locks/${this.#name}`)
      if ((await this.#target.list('locks')).has(previous)) return
    } finally {
      await this.#target.remove(`locks/${previous}`)
    }
    throw backupFailed(
      `the lock in ${this.#target.name} is gone: the target has vanished, or this run stalled and another one has taken over; run the command again`
    )
  }

  /** Releases the lock. If its file cannot be deleted, the lock goes stale. */
  async #release(): Promise<void> {
    liveRuns.delete(this.#run)
    this.#options.job.ports.timers.clear(this.#timer)
    await this.#renewing.catch(() => {})
    if (this.#renewals > 0) await this.#target.remove(`locks/${this.#name}`).catch(() => {})
  }
}
