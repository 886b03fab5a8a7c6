import { ByteWriter } from '../../../core/bytes.ts'
import { tryDecode } from '../../../core/errors.ts'
import type { DatabaseOperation } from '../../../storage/rows/database.ts'
import { valueFileRowKey } from '../../../storage/rows/keys.ts'
import { decodeSealed, encodeSealed } from '../../../storage/rows/row-codec.ts'
import { Mover } from '../../../storage/values/mover.ts'
import { type OpenedStorage, openWithValueFiles } from '../../../storage/values/open-values.ts'
import { placeIn } from '../../../storage/values/record.ts'
import { silentLog } from '../../support/silent-log.ts'
import { NodeTime } from '../world/node-time.ts'
import { SeededRandom } from '../world/seeded-random.ts'
import { SimDisk } from '../world/sim-disk.ts'
import { VirtualTime } from '../world/virtual-time.ts'

/** What the value files promise. No replica hides a fault here. */
export type ValueInvariant =
  | 'value-kept'
  | 'value-own'
  | 'value-stays-deleted'
  | 'loss-noticed'
  | 'no-false-loss'
  | 'file-number-unique'
  | 'space-returns'

interface Value {
  readonly key: Buffer
  readonly id: string
  readonly bytes: Buffer
  /** It is `open` while a batch changes it, and `lost` once a fault has hit it. */
  state: 'live' | 'deleted' | 'open' | 'lost'
}

const runs = 10
const liveValuesMax = 14
const faults = ['none', 'none', 'cut', 'vanish', 'flip', 'stale', 'count', 'shortLog'] as const

/** One disk with value files and their mover, under a writer, a reader, power cuts and faults. */
export class ValueLife {
  readonly violations: { invariant: ValueInvariant; detail: string }[] = []
  movedBytes = 0
  readonly #random: SeededRandom
  readonly #time = new VirtualTime()
  readonly #disk: SimDisk
  readonly #values: Value[] = []
  #process = new NodeTime(this.#time)
  /** The highest file that an acknowledged row has named. */
  #namedFile = 0
  /** Whether a start must, may or must not report a loss. */
  #loss: 'certain' | 'possible' | 'none' = 'none'
  #isWriting = false
  /** A fault has overwritten a place or a count, so the counts may be wrong for good. */
  #hasWrongCounts = false

  constructor(seed: number) {
    this.#random = new SeededRandom(seed)
    const writeMs = { min: 1, max: this.#random.pick([2, 30]) }
    this.#disk = new SimDisk({ image: new Map(), random: this.#random, writeMs, readMsMax: 2 })
    this.#disk.files.slowReadMs = this.#random.pick([0, 300])
    this.#disk.files.onCreate = (number) =>
      this.#check(number > this.#namedFile, 'file-number-unique', `${number} is used again`)
  }

  async run(): Promise<this> {
    let fault: (typeof faults)[number] = 'none'
    for (let run = 1; run <= runs && this.violations.length === 0; run++) {
      const opened = await this.#settle(this.#start())
      const isFull = this.#random.chance(0.15)
      this.#disk.files.capacityBytes = isFull ? this.#disk.files.usedBytes + 30_000 : Infinity
      // A writer would soon replace the neighbours of a damaged record, before the mover meets them.
      const isQuiet = fault === 'flip'
      this.#isWriting = !isQuiet
      // A full disk fails a batch, and the process ends.
      void this.#write(opened, this.#random.chance(0.2) ? 0 : 0.8).catch(() => {})
      void this.#read(opened)
      await this.#time.advance(this.#random.between(10, 4000))
      if (!isFull && (isQuiet || this.#random.chance(0.3))) await this.#checkSpace(opened)
      this.movedBytes += opened.values.totals.movedBytes
      this.#process.stop()
      this.#disk.crash()
      fault = this.#random.pick(faults)
      this.#strike(fault)
    }
    return this
  }

  async #start(): Promise<OpenedStorage> {
    this.#process = new NodeTime(this.#time)
    const { timers, clock } = this.#process
    const disk = this.#disk
    disk.files.capacityBytes = Infinity
    const rows = await disk.open(timers)
    const opened = await openWithValueFiles(
      rows,
      disk.files.open(timers),
      disk.syncedMark,
      silentLog
    )
    const { isSalvaged, values } = opened
    this.#check(isSalvaged || this.#loss !== 'certain', 'loss-noticed', 'the start has no evidence')
    this.#check(!isSalvaged || this.#loss !== 'none', 'no-false-loss', `${values.table.loss}`)
    this.#loss = 'none'
    opened.onStarted()
    await opened.database.batch([])
    values.followFeatureLevel(Infinity)
    for (const value of this.#values) {
      if (value.state === 'open') value.state = disk.peek(value.id) ? 'live' : 'deleted'
    }
    await Promise.all(this.#values.map((value) => this.#verify(opened, value)))
    const spareBytes = async () => disk.files.capacityBytes - disk.files.usedBytes
    const budget = { rateFraction: 1, isBusy: false }
    new Mover({
      values,
      disk: { full: null, spareBytes },
      budget,
      clock,
      timers,
      log: silentLog
    }).start()
    return opened
  }

  /** Stages the next batch while the previous one is being written, as the store does. */
  async #write({ database, values }: OpenedStorage, putShare: number): Promise<void> {
    let writing = Promise.resolve()
    while (this.#isWriting) {
      const present = this.#present()
      const isCrowded = present.length >= liveValuesMax
      const isKilling = present.length > 0 && (isCrowded || this.#random.chance(0.5))
      const killed = isKilling ? [this.#random.pick(present)] : []
      const added = this.#random.chance(putShare) ? [this.#newValue()] : []
      const operations: DatabaseOperation[] = [
        ...added.map(({ key, bytes }) => values.put(key, bytes)),
        ...killed.map(({ key }) => ({ type: 'del', key }) as const)
      ]
      for (const value of killed) if (value.state === 'live') value.state = 'open'
      await Promise.all([writing, this.#sleep(this.#random.pick([0, 5, 150]))])
      writing = database.batch(operations).then(() => {
        for (const value of killed) value.state = 'deleted'
        for (const value of added) {
          value.state = 'live'
          this.#namedFile = Math.max(this.#namedFile, this.#placeOf(value)?.file ?? 0)
        }
      })
      writing.catch(() => {})
    }
  }

  async #read(opened: OpenedStorage): Promise<void> {
    while (this.#isWriting) {
      await Promise.all([
        this.#sleep(40),
        ...this.#present().map((one) => this.#verify(opened, one))
      ])
    }
  }

  async #verify({ database }: OpenedStorage, value: Value): Promise<void> {
    const before = value.state
    const [row] = await database.getMany([value.key])
    const bytes = row && tryDecode(() => decodeSealed(value.key, row))
    this.#check(!bytes || bytes.equals(value.bytes), 'value-own', `${value.id} has other bytes`)
    if (before !== value.state) return
    if (before === 'live') this.#check(Boolean(bytes), 'value-kept', `${value.id} is unreadable`)
    if (before === 'deleted') this.#check(!row, 'value-stays-deleted', `${value.id} is back`)
  }

  /** Deletes half of the values or all, and lets the mover work. A damaged value would keep its file, so those go too. */
  async #checkSpace({ database }: OpenedStorage): Promise<void> {
    this.#isWriting = false
    await this.#time.advance(2000)
    const share = this.#random.pick([0.5, 1])
    const killed = this.#present().filter(
      (one) => one.state === 'lost' || this.#random.chance(share)
    )
    await this.#settle(database.batch(killed.map(({ key }) => ({ type: 'del', key }))))
    for (const value of killed) value.state = 'deleted'
    await this.#time.advance(700_000)
    const liveBytes = this.#present().reduce(
      (sum, one) => sum + (this.#placeOf(one)?.length ?? 0),
      0
    )
    const { usedBytes, fileBytes } = this.#disk.files
    const detail = `the files have ${usedBytes} bytes for ${liveBytes} live ones`
    if (!this.#hasWrongCounts)
      this.#check(usedBytes <= 1.25 * liveBytes + fileBytes / 32, 'space-returns', detail)
  }

  /** Damages the disk of the stopped process. */
  #strike(fault: (typeof faults)[number]): void {
    const disk = this.#disk
    const stored = this.#values.filter((one) => one.state === 'live' && this.#placeOf(one))
    if (stored.length === 0 || fault === 'none') return
    const [victim, other] = [this.#random.pick(stored), this.#random.pick(stored)]
    const { file, offset, length } = this.#placeOf(victim) ?? { file: 0, offset: 0, length: 1 }
    const at = fault === 'vanish' ? 0 : offset + this.#random.int(this.#random.pick([14, length]))
    const isCounted = disk.peek(valueFileRowKey(file).toString('latin1')) !== undefined
    if (fault === 'cut' || fault === 'vanish') {
      for (const value of this.#values) {
        const place = this.#placeOf(value)
        if (place?.file === file && place.offset + place.length > at) value.state = 'lost'
      }
      disk.files.cut(file, fault === 'cut' ? at : null)
      this.#loss = isCounted && !this.#hasWrongCounts ? 'certain' : 'possible'
    } else if (fault === 'flip') {
      disk.files.flip(file, at)
      victim.state = 'lost'
    } else if (fault === 'stale') {
      disk.overwrite(victim.id, disk.peek(other.id) ?? null)
      victim.state = 'lost'
      this.#hasWrongCounts = true
    } else if (fault === 'count') {
      const key = valueFileRowKey(file)
      const row = new ByteWriter()
        .varint(disk.files.sizes.get(file) ?? 0)
        .varint(0)
        .finish()
      disk.overwrite(key.toString('latin1'), encodeSealed(key, row))
      this.#hasWrongCounts = true
    } else this.#shortenLog()
  }

  /** The rows go back in time, and may name files that are gone. Their values may be lost, but no other value takes their place. */
  #shortenLog(): void {
    const disk = this.#disk
    const before = this.#values.map(({ id }) => disk.peek(id))
    disk.loseBatches(this.#random.int(disk.logLength))
    for (const [i, value] of this.#values.entries()) {
      const row = disk.peek(value.id)
      if (row === undefined) value.state = 'deleted'
      else if (row !== before[i]) value.state = 'lost'
    }
    this.#namedFile = Math.max(0, ...this.#values.map((one) => this.#placeOf(one)?.file ?? 0))
    this.#loss = 'possible'
  }

  #newValue(): Value {
    const id = `v${this.#values.length}`
    const size = 4097 + this.#random.int(this.#random.chance(0.05) ? 80_000 : 1000)
    const bytes = Buffer.alloc(size, this.#random.chance(0.2) ? id : this.#random.bytes(4093))
    const value: Value = { key: Buffer.from(id), id, bytes, state: 'open' }
    this.#values.push(value)
    return value
  }

  #present(): Value[] {
    return this.#values.filter(({ state }) => state === 'live' || state === 'lost')
  }

  #placeOf({ key, id }: Value) {
    return placeIn(key, this.#disk.peek(id))
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#process.timers.set(resolve, ms))
  }

  async #settle<T>(work: Promise<T>): Promise<T> {
    let hasEnded = false
    void Promise.allSettled([work]).then(() => {
      hasEnded = true
    })
    await this.#time.runUntil(() => hasEnded, 600_000)
    return work
  }

  #check(holds: boolean, invariant: ValueInvariant, detail: string): void {
    if (!holds) this.violations.push({ invariant, detail })
  }
}
