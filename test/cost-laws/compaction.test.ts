import assert from 'node:assert/strict'
import { test } from 'node:test'
import { kibi, mebi } from '../../core/limits.ts'
import { areas, SpaceCounters } from '../../storage/leveldb/space-counters.ts'
import { type ReclaimOptions, SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import type { Levels } from '../../storage/rows/database.ts'
import { makeObjectKey, type RowRange } from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { VirtualTime } from '../simulator/world/virtual-time.ts'
import { silentLog } from '../support/silent-log.ts'

const gibi = 1024 * mebi
const minuteMs = 60_000
const hourMs = 60 * minuteMs
const compactedBytesPerMs = 4 * mebi

/** A row that has only a size. It stands for all rows of a part of the ring that change at one moment. */
const rowOf = (length: number) => ({ objectBytes: { length }, versions: [] }) as unknown as Row

/** The real reclaim and its counters, on a model of LevelDB that frees dead bytes only when it is told to. */
class Database {
  readonly time = new VirtualTime()
  readonly pieces: { readonly row: Buffer; live: number; dead: number }[]
  counters = new SpaceCounters()
  rewrittenBytes = 0
  overwrittenBytes = 0
  saved: Buffer | null = null
  #reclaim: SpaceReclaim | null = null

  constructor(bytes: number) {
    this.pieces = Array.from({ length: 8 }, (_, i) => {
      const { row } = makeObjectKey(Buffer.alloc(8, 32 * i), Buffer.from('b'), Buffer.from('k'))
      return { row, live: 0, dead: 0 }
    })
    this.change(0, bytes)
  }

  /** Replaces `removed` bytes by `added` ones, evenly on the ring. */
  change(removed: number, added: number): void {
    const [before = 0, after = 0] = [removed, added].map((bytes) => bytes / this.pieces.length)
    for (const piece of this.pieces) {
      const key = makeObjectKey(piece.row.subarray(1, 9), Buffer.from('b'), Buffer.from('k'))
      this.counters.noteRow(key, before ? rowOf(before) : null, after ? rowOf(after) : null)
      piece.live += after - before
      piece.dead += before
    }
  }

  overwriteSteadily(bytes: number, everyMs: number): void {
    this.change(bytes, bytes)
    this.overwrittenBytes += bytes
    this.time.schedule(() => this.overwriteSteadily(bytes, everyMs), everyMs)
  }

  get deadShare(): number {
    return this.pieces.reduce((sum, { dead }) => sum + dead, 0) / this.#bytesIn(this.pieces)
  }

  start(rateFraction = 1): void {
    const store = {
      written: async () => {},
      changeSystemRows: async ([change]: { content: Buffer }[]) => {
        this.saved = change?.content ?? null
      },
      scanReadableSystemRows: async () => ({ rows: [{ content: this.saved }] })
    }
    this.#reclaim = new SpaceReclaim({
      levels: this.#levels as Levels,
      store: store as unknown as ReclaimOptions['store'],
      counters: this.counters,
      throttle: { isSlowing: false },
      disk: { full: null, spareBytes: async () => Infinity },
      budget: { rateFraction, isBusy: false },
      clock: this.time.clock,
      timers: this.time.timers,
      log: { ...silentLog, warn: (fields) => assert.ifError(fields) }
    })
    this.#reclaim.start()
  }

  async restart(edit = (saved: Buffer) => saved): Promise<void> {
    await this.#reclaim?.stop()
    this.saved &&= edit(this.saved)
    this.counters = new SpaceCounters()
    this.start()
  }

  #bytesIn(pieces: Database['pieces']): number {
    return pieces.reduce((sum, { live, dead }) => sum + live + dead, 0)
  }

  get #levels(): Pick<Levels, 'stats' | 'sizeOf' | 'compact'> {
    const piecesIn = ({ from, to }: RowRange) =>
      this.pieces.filter(({ row }) => from.compare(row) <= 0 && row.compare(to) < 0)
    const stats = () => ({
      levelBytes: [this.#bytesIn(this.pieces)],
      levelZeroTables: 0,
      // A step takes one piece.
      writeBufferBytes: this.#bytesIn(this.pieces) / 12
    })
    return {
      stats: stats as unknown as Levels['stats'],
      sizeOf: async (range) => this.#bytesIn(piecesIn(range)),
      compact: async (range) => {
        const bytes = this.#bytesIn(piecesIn(range))
        this.rewrittenBytes += bytes
        for (const piece of piecesIn(range)) piece.dead = 0
        await new Promise<void>((done) => this.time.schedule(done, bytes / compactedBytesPerMs))
        return true
      }
    }
  }
}

const loads = [
  { bytes: 16 * mebi, each: 16 * kibi, everyMs: 10_000 },
  { bytes: 64 * mebi, each: 2 * mebi, everyMs: 5 * minuteMs },
  { bytes: 256 * mebi, each: mebi, everyMs: 2000 },
  { bytes: 30 * gibi, each: 6 * mebi, everyMs: 2000 },
  { bytes: 2048 * gibi, each: 256 * mebi, everyMs: 2000 }
]

for (const { bytes, each, everyMs } of loads) {
  test(`overwrites of ${each / kibi} KiB in ${everyMs / 1000} s cost at most four times their size in ${bytes / mebi} MiB`, async (t) => {
    const database = new Database(bytes)
    database.start()
    database.overwriteSteadily(each, everyMs)
    await database.time.advance(3 * hourMs)
    const factor = database.rewrittenBytes / database.overwrittenBytes
    t.diagnostic(`rewrote ${factor.toFixed(1)} times the overwritten bytes`)
    assert.ok(factor <= 4, `rewrote ${factor} times the overwritten bytes`)
    assert.ok(database.deadShare < 0.5, `${database.deadShare} is dead`)
  })
}

test('the space of a burst of deletes comes back when it has ended, while overwrites go on', async () => {
  const database = new Database(30 * gibi)
  database.start()
  database.overwriteSteadily(mebi, 2000)
  for (let second = 0; second < 1500; second++) {
    database.change(4 * mebi, 0)
    await database.time.advance(1000)
  }
  assert.equal(database.rewrittenBytes, 0)
  await database.time.advance(10 * minuteMs)
  assert.ok(database.deadShare < 0.02, `${database.deadShare} is dead`)
  assert.ok(database.rewrittenBytes < 32 * gibi, 'one round')
})

test('delivered hints count as freed, like deleted rows', () => {
  const counters = new SpaceCounters()
  counters.noteHint(0, kibi)
  counters.noteHint(kibi, 0)
  assert.equal(counters.freedBytes, kibi)
})

test('the space of delivered hints comes back without a rewrite of the rows beside them', async () => {
  const database = new Database(30 * gibi)
  database.start()
  database.counters.noteHint(3 * gibi, 0)
  await database.time.advance(10 * minuteMs)
  assert.deepEqual([database.counters.deadBytes, database.rewrittenBytes], [0, 0])
})

test('a restart compacts the deletes that were waiting, but not the overwrites', async () => {
  for (const added of [0, 3 * gibi]) {
    const database = new Database(30 * gibi)
    database.start(0)
    database.change(3 * gibi, added)
    await database.time.advance(minuteMs)
    await database.restart()
    await database.time.advance(10 * minuteMs)
    assert.equal(database.deadShare === 0, added === 0)
  }
})

test('after a start from the counters of 0.5.0, all dead rows count as deleted', async () => {
  const database = new Database(30 * gibi)
  database.start(0)
  database.change(3 * gibi, 0)
  await database.time.advance(minuteMs)
  await database.restart((saved) => saved.subarray(0, 8 + 4 * areas.length))
  await database.time.advance(10 * minuteMs)
  assert.equal(database.deadShare, 0)
})
