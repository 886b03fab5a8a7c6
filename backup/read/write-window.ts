import { mebi } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import { type BackupJobContext, pace } from '../job-context.ts'
import type { BackedUpKey } from './backup-reader.ts'

interface Group {
  readonly keys: BackedUpKey[]
  bytes: number
}

/** The writes of a group start in one tick, so they share a message to each replica, a lookup and a commit. */
const groupKeysMax = 64
const groupBytesMax = 128 * 1024
const keysInFlightMax = 512
/** A client's request queues behind the writes in flight, so there are fewer while the node has clients. */
const keysInFlightMaxIfBusy = 128
const bytesInFlightMax = 4 * mebi

/** Keeps a bounded number of a restore's writes in flight, while the reader decodes the next keys. */
export class WriteWindow {
  readonly #options: BackupJobContext
  readonly #write: (key: BackedUpKey) => Promise<void>
  /** Oldest first. The promises never reject. */
  readonly #inFlight: (Group & { readonly done: Promise<unknown> })[] = []
  readonly #failures: unknown[] = []

  constructor(options: BackupJobContext, write: (key: BackedUpKey) => Promise<void>) {
    this.#options = options
    this.#write = write
  }

  /** Resolves when the writes of all these keys have started. Errors: the first error of any write. */
  async add(keys: readonly BackedUpKey[]): Promise<void> {
    for (const group of groupsOf(keys)) {
      await pace(this.#options, group.bytes)
      while (this.#inFlight.length > 0 && !this.#hasRoomFor(group))
        await this.#inFlight.shift()?.done
      this.#options.job.signal.throwIfAborted()
      if (this.#failures.length > 0) throw this.#failures[0]
      const writes = group.keys.map((key) =>
        this.#write(key).catch((thrown: unknown) => this.#failures.push(thrown))
      )
      this.#inFlight.push({ ...group, done: Promise.all(writes) })
    }
  }

  /** Waits for all writes in flight. Errors: as `add`. */
  async drain(): Promise<void> {
    while (this.#inFlight.length > 0) await this.#inFlight.shift()?.done
    if (this.#failures.length > 0) throw this.#failures[0]
  }

  #hasRoomFor(next: Group): boolean {
    const keysMax = this.#options.courtesy.isBusy() ? keysInFlightMaxIfBusy : keysInFlightMax
    const groups = [next, ...this.#inFlight]
    return (
      sumOf(groups, ({ keys }) => keys.length) <= keysMax &&
      sumOf(groups, ({ bytes }) => bytes) <= bytesInFlightMax
    )
  }
}

function* groupsOf(keys: readonly BackedUpKey[]): Generator<Group> {
  let group: Group = { keys: [], bytes: 0 }
  for (const key of keys) {
    group.keys.push(key)
    group.bytes += key.key.length + valueBytesOf(key.versions)
    if (group.keys.length < groupKeysMax && group.bytes < groupBytesMax) continue
    yield group
    group = { keys: [], bytes: 0 }
  }
  if (group.keys.length > 0) yield group
}
