import { equalBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { Timers } from '../../../core/ports.ts'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import { makeObjectKey } from '../../../storage/rows/keys.ts'
import { ReadRounds } from '../../../storage/rows/read-rounds.ts'
import { wholeRow } from '../../../storage/rows/row-loader.ts'
import { Store } from '../../../storage/rows/store.ts'
import { type AppliedWrite, applyWrite } from '../../../storage/versions/apply-write.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { decodeForeignObject, encodeObject } from '../../../storage/versions/object-codec.ts'
import {
  type ConflictMode,
  isLive,
  sameVersions,
  type Versions
} from '../../../storage/versions/version.ts'
import { type Actor, isOfIncarnation } from '../../../storage/versions/version-vector.ts'
import type { PlainWrite } from '../../../storage/versions/write.ts'
import { newRow, withoutTrees } from '../../storage/open-store.ts'
import type { SeededRandom } from '../../support/seeded-random.ts'
import { silentLog } from '../../support/silent-log.ts'
import { dotGeneratorUnder, type Rules } from './mutants.ts'
import { type DiskImage, SimulatedDisk } from './simulated-disk.ts'
import type { TrueHistory, WriteId } from './true-history.ts'

export interface NodeOptions {
  readonly mode: ConflictMode
  readonly rules: Rules
  readonly random: SeededRandom
  readonly history: TrueHistory
}

/** A write that its coordinator has applied. */
export interface Generated extends AppliedWrite {
  readonly id: WriteId
  /** The writes that the writer has seen, including this one. */
  readonly seen: ReadonlySet<WriteId>
  /** Resolves when this node may acknowledge the write. */
  readonly confirmed: Promise<void>
}

/** The one key of a life. */
const key = makeObjectKey(Buffer.alloc(8, 7), Buffer.from('bucket'), Buffer.from('key'))
const damagedValuesMax = 100
/** The context size limit. It is low so that many contexts consist of heads. */
export const entriesMax = 4
const valueRows = Buffer.from('v')

interface Process {
  readonly disk: SimulatedDisk
  readonly store: Store
  readonly tick: Tick
  /** Releases the rows that `load` keeps in memory. */
  release: () => void
}

/** The store's end-of-tick callbacks. While the tick is ending, they run at once. */
interface Tick {
  readonly waiting: (() => void)[]
  isEnding: boolean
}

/** Runs the real store on a simulated disk, with a minimal server around it. */
export class ReplicaNode {
  readonly #options: NodeOptions
  #session: Process
  #oldDisk: DiskImage | null = null
  #cleanDisk: DiskImage | null = null
  #oldRow: Buffer | null = null
  #lastActor: Actor | null = null
  up = true

  private constructor(options: NodeOptions, session: Process) {
    this.#options = options
    this.#session = session
  }

  static async open(options: NodeOptions): Promise<ReplicaNode> {
    return new ReplicaNode(options, await openSession(options, new Map()))
  }

  /** Applies a write whose writer has seen `seen`. Returns null if the row does not know its context. */
  coordinate(write: PlainWrite, seen: ReadonlySet<WriteId>, nowMs: number): Generated | null {
    try {
      return this.#withRow(() => this.#coordinate(write, seen, nowMs))
    } catch (thrown) {
      if (thrown instanceof AnnealError && thrown.code === 'stale') return null
      throw thrown
    }
  }

  #coordinate(write: PlainWrite, seen: ReadonlySet<WriteId>, nowMs: number): Generated {
    const { mode, rules, history } = this.#options
    const { dotGenerator } = this.#session.store
    const last = this.#lastActor
    const { result, durable } = this.#session.store.mutate(key, (row) => {
      const held = row?.versions ?? []
      const lent = dotGeneratorUnder(
        rules,
        dotGenerator,
        isOf(last, dotGenerator.incarnation) ? last : null
      )
      const wide = { siblingsMax: 1000, contextEntriesMax: entriesMax, objectBytesMax: 1e9 }
      const made = applyWrite(key, row, write, lent, {
        mode,
        ...wide,
        nowMs,
        expiryMs: () => nowMs
      })
      const covered = write.coversAllHeld ? held : held.filter((other) => !isLive(other, nowMs))
      const shown = new Set([...seen, ...history.seenIn(covered)])
      const id = history.generated(made.version, new Set(shown), made.versions)
      history.merged(held, [made.version], made.versions)
      return { next: made, result: { ...made, id, seen: shown.add(id) } }
    })
    this.#lastActor = result.localActor
    return { ...result, confirmed: this.#confirmed(durable) }
  }

  /** Merges an object from a peer. Resolves when this node may acknowledge it. */
  receive(object: Uint8Array): Promise<void> {
    return this.#withRow(() => this.#receive(object))
  }

  #receive(object: Uint8Array): Promise<void> {
    const { mode, history } = this.#options
    const { store } = this.#session
    const arrived = decodeForeignObject(object)
    if (store.dotGenerator.hasForgotten(arrived)) store.renewIncarnation('an unknown counter')
    const { durable } = store.mutate(key, (row) => {
      const held = row?.versions ?? []
      const versions = merge(held, arrived, mode)
      history.merged(held, arrived, versions)
      const next = { versions, localActor: row?.localActor ?? null }
      return { next: sameVersions(held, versions) ? null : next, result: null }
    })
    return this.#confirmed(durable)
  }

  /** Reads the row with its values, and drops damaged parts. */
  held(): Versions {
    return this.#withRow(() => this.#held())
  }

  #held(): Versions {
    const { store } = this.#session
    for (let damaged = 0; damaged < damagedValuesMax; damaged++) {
      try {
        const row = store.read(key)
        return row === null ? [] : store.withValues(key, row.versions)
      } catch (thrown) {
        if (!(thrown instanceof DamagedRowError)) throw thrown
        store.mutate(key, (row) => ({
          next: row ?? { versions: [], localActor: null },
          result: null
        }))
      }
    }
    throw new Error('a damaged row does not count as missing')
  }

  /** The encoded row; null if it is empty. */
  message(): Buffer | null {
    const held = this.held()
    return held.length === 0 ? null : encodeObject(held, 'whole')
  }

  /** Deletes the row unless it has changed since `message` was sent. */
  deleteRow(message: Buffer): void {
    const now = this.message()
    if (now === null || !equalBytes(now, message)) return
    const gone = { versions: [], localActor: null }
    this.#withRow(() => this.#session.store.mutate(key, () => ({ next: gone, result: null })))
  }

  /** Ends the tick and writes everything that is staged. */
  async settle(): Promise<void> {
    const { tick, store } = this.#session
    if (tick.waiting.length === 0) return
    while (tick.waiting.length > 0) {
      for (const callback of tick.waiting.splice(0)) callback()
      // Cleanup after damage stages further batches, and `drained` waits for those too.
      tick.isEnding = true
      await store.drained()
      tick.isEnding = false
    }
    await load(this.#session)
  }

  async crash(): Promise<void> {
    const { rules, random } = this.#options
    const { disk, tick, store } = this.#session
    disk.losePower()
    if (random.below(2) === 0) for (const callback of tick.waiting) callback()
    const image = disk.crash(random.below(disk.unsyncedBatches + 1))
    if (rules.afterCrash === 'renew') return this.#reopen(image)
    const { incarnation } = store.dotGenerator
    const use = ({ dotGenerator }: Store) => dotGenerator.generateDot(key, newRow)
    const { counter } = use(store).dot
    await this.#reopen(image, incarnation)
    // The gap on a row that the node does not remember would hide the fault.
    this.#session.store.dotGenerator.rememberedSince = () => 0
    const forgotten = rules.afterCrash === 'rewind' ? 1 + random.below(3) : 0
    for (let used = 0; used < counter - forgotten; used++) use(this.#session.store)
  }

  async restart(): Promise<void> {
    await this.settle()
    const { store, disk, tick } = this.#session
    // The sweep of stray values may have staged a batch since, and `close` waits for it.
    tick.isEnding = true
    for (const callback of tick.waiting.splice(0)) callback()
    await store.close()
    this.#cleanDisk ??= disk.image
    await this.#reopen(disk.image)
  }

  /** Copies the disk while the node runs. */
  copyDisk(): void {
    this.#oldDisk ??= this.#session.disk.image
  }

  /** Restarts the node on the copy. */
  async returnOldDisk(): Promise<void> {
    const image = this.#oldDisk
    this.#oldDisk = null
    if (image !== null) await this.#reopen(image)
  }

  /** As `returnOldDisk`, with a copy that was taken after a clean stop. */
  async returnCleanDisk(): Promise<void> {
    const image = this.#cleanDisk
    this.#cleanDisk = null
    if (image !== null) await this.#reopen(image)
  }

  /** Silently deletes the row from the disk. */
  async forget(): Promise<void> {
    await this.settle()
    await this.#tamper(key.row, () => null)
  }

  /** Silently reverts the row to its state at the previous call. */
  async turnOld(): Promise<void> {
    await this.settle()
    const { disk } = this.#session
    const old = this.#oldRow
    this.#oldRow = disk.image.get(key.id) ?? null
    if (old !== null) await this.#tamper(key.row, () => old)
  }

  /** Flips a bit in the row or in its large values. */
  async damage(): Promise<void> {
    await this.settle()
    const { random } = this.#options
    const flipped = (value: Buffer): Buffer => {
      const at = random.below(value.length)
      value.writeUInt8(value.readUInt8(at) ^ (1 << random.below(8)), at)
      return value
    }
    await this.#tamper(random.below(2) === 0 ? key.row : valueRows, flipped)
  }

  async #tamper(prefix: Buffer, change: (value: Buffer) => Buffer | null): Promise<void> {
    await this.#session.disk.tamper(prefix, change)
    await load(this.#session)
  }

  /** Runs an operation on the rows that `load` keeps. */
  #withRow<T>(use: () => T): T {
    let outcome = (): T => {
      throw new Error('the rows of the key are not in memory')
    }
    void this.#session.store.withRows(key, wholeRow, () => {
      try {
        const result = use()
        outcome = () => result
      } catch (thrown) {
        outcome = () => {
          throw thrown
        }
      }
    })
    return outcome()
  }

  #confirmed(durable: Promise<void>): Promise<void> {
    return this.#options.rules.confirm === 'staged' ? Promise.resolve() : durable
  }

  /** With `kept`, the node draws that incarnation again, against the rules. */
  async #reopen(image: DiskImage, kept?: string): Promise<void> {
    const bytes = () => Buffer.from(kept ?? '', 'latin1')
    const random = kept === undefined ? this.#options.random : { ...this.#options.random, bytes }
    this.#session = await openSession({ ...this.#options, random }, image)
  }
}

async function openSession(options: NodeOptions, image: DiskImage): Promise<Process> {
  const disk = await SimulatedDisk.open(image)
  const tick: Tick = { waiting: [], isEnding: false }
  const timers: Timers = {
    set: () => {
      throw new AnnealError('internal', 'the store sets no timers')
    },
    clear() {},
    atEndOfTick: (callback) => {
      if (tick.isEnding) queueMicrotask(callback)
      else tick.waiting.push(callback)
    }
  }
  const store = await Store.open({
    database: disk,
    rowCacheBytes: 0,
    valueCacheBytes: 0,
    timers,
    readRounds: new ReadRounds({ ...timers, set: () => ({}), atEndOfTick: queueMicrotask }),
    random: options.random,
    log: silentLog,
    pendingBytesMax: Number.MAX_SAFE_INTEGER,
    readsInFlightMax: 1,
    ...withoutTrees,
    events: {
      onUnreadable() {},
      onWrite() {},
      onSystemRowDamage() {},
      onBatch() {},
      onDamage() {},
      onReplace() {},
      onBatchEnd: () => [],
      onIncarnation() {},
      onFailure(error) {
        throw error
      }
    }
  })
  const session = { disk, store, tick, release() {} }
  await load(session)
  return session
}

/** Reads the row and its values from the disk, and keeps them in memory, so that a step of the model need not wait. */
async function load(session: Process): Promise<void> {
  const { store } = session
  session.release()
  session.release = await store.withRows(key, wholeRow, () => store.keepRows(key))
}

function isOf(actor: Actor | null, incarnation: string): boolean {
  return actor !== null && isOfIncarnation(actor, incarnation)
}
