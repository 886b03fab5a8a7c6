import { Ingest } from '../../repair/ingest/ingest.ts'
import { PeerCheck, voteCodes } from '../../repair/ingest/peer-check.ts'
import { openWatermarks } from '../../repair/tombstones/open-watermarks.ts'
import { type HintedDots, RemoteHints } from '../../repair/tombstones/remote-hints.ts'
import { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import { TombstoneCollector } from '../../repair/tombstones/tombstone-collector.ts'
import { encodeWatermark, noWatermark } from '../../repair/tombstones/watermark-vector.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import { makeObjectKey, type ObjectKey } from '../../storage/rows/keys.ts'
import { type Quarantined, QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import { ReadRounds } from '../../storage/rows/read-rounds.ts'
import { Store } from '../../storage/rows/store.ts'
import { storedBucket } from '../../storage/rows/stored-bucket.ts'
import { WatermarkStore } from '../../storage/rows/watermark-store.ts'
import { type AppliedWrite, applyWrite, type Write } from '../../storage/versions/apply-write.ts'
import { decodeDots } from '../../storage/versions/dots-codec.ts'
import {
  type ConflictMode,
  isLive,
  type Version,
  type Versions
} from '../../storage/versions/version.ts'
import {
  type Dot,
  formatDot,
  type Incarnation,
  incarnationOf
} from '../../storage/versions/version-vector.ts'
import { noBallots } from '../repair/no-ballots.ts'
import { standingsOf } from '../repair/open-replica.ts'
import { newRow, noDrops, withoutTrees } from '../storage/open-store.ts'
import type { SeededRandom } from './seeded-random.ts'
import { type DiskImage, SimulatedDisk } from './simulated-disk.ts'

/** The watermark rules that tests can drop. */
export interface ProvingRules {
  readonly checkWatermarkOnIngest: boolean
  readonly peerCheckBeforeQuarantine: boolean
  readonly rowsWholeOrNotAtAll: boolean
  readonly reportBelowOwnHints: boolean
  readonly watermarkNeedsEqualPairs: boolean
  readonly watermarkNeedsSyncedRows: boolean
  readonly collectOnlyBelowWatermark: boolean
}

export const soundProving: ProvingRules = {
  checkWatermarkOnIngest: true,
  peerCheckBeforeQuarantine: true,
  rowsWholeOrNotAtAll: true,
  reportBelowOwnHints: true,
  watermarkNeedsEqualPairs: true,
  watermarkNeedsSyncedRows: true,
  collectOnlyBelowWatermark: true
}

/** The state that the nodes of one life share. */
export interface ProvingLife {
  readonly rules: ProvingRules
  readonly mode: ConflictMode
  readonly durability: 'fsync' | 'os'
  readonly random: SeededRandom
  readonly memberIds: readonly string[]
  readonly replicaIds: readonly string[]
  readonly nodeOf: (id: string) => ProvingNode
  readonly nowMs: () => number
  readonly graceMs: number
  /** Called after an ingest. `union` lists the previously held and the incoming versions. */
  readonly onReceived: (node: ProvingNode, union: Versions, quarantined: readonly Dot[]) => void
}

/** A life has one key in one partition. */
function keyIn({ mode }: ProvingLife): ObjectKey {
  const bucket = storedBucket('bucket', { number: 0, type: mode })
  return makeObjectKey(Buffer.alloc(8, 7), bucket, Buffer.from('key'))
}
export const partition = 0

const silent = { debug() {}, info() {}, warn() {}, error() {} }
const timers = { set: () => ({}), clear() {}, atEndOfTick: queueMicrotask }
const quarantineBytesMax = 1 << 30

/** The parts that a restart replaces. */
interface Process {
  readonly disk: SimulatedDisk
  readonly store: Store
  readonly watermarks: Watermarks
  readonly quarantine: QuarantineStore
  readonly ingest: Ingest
  readonly collection: TombstoneCollector
  readonly gossip: ReportGossip
}

/** Runs the real code on a simulated disk. On a fallback, the row models its hints. */
export class ProvingNode {
  readonly id: string
  readonly #life: ProvingLife
  #session: Process
  #oldDisk: DiskImage | null = null
  up = true

  private constructor(id: string, life: ProvingLife, session: Process) {
    this.id = id
    this.#life = life
    this.#session = session
  }

  static async open(id: string, life: ProvingLife): Promise<ProvingNode> {
    return new ProvingNode(id, life, await openSession(id, life, new Map()))
  }

  get isReplica(): boolean {
    return this.#life.replicaIds.includes(this.id)
  }

  collects(version: Version): boolean {
    return this.watermarks.collectable(partition, version, this.#life.nowMs())
  }

  get watermarks(): Watermarks {
    return this.#session.watermarks
  }

  get ingest(): Ingest {
    return this.#session.ingest
  }

  held(): Versions {
    const { store } = this.#session
    const row = store.read(keyIn(this.#life))
    return row === null ? [] : store.withValues(keyIn(this.#life), row.versions)
  }

  coordinate(write: Write): AppliedWrite {
    const { store } = this.#session
    const rules = {
      mode: this.#life.mode,
      siblingsMax: 1000,
      contextEntriesMax: 4,
      objectBytesMax: 1e9,
      nowMs: this.#life.nowMs(),
      expiryMs: () => this.#life.nowMs()
    }
    return store.mutate(keyIn(this.#life), (row) => {
      const made = applyWrite(keyIn(this.#life), row, write, store.dotGenerator, rules)
      return { next: made, result: made }
    }).result
  }

  async receive(arriving: Versions, sender: ProvingNode | null): Promise<boolean> {
    const { store, ingest } = this.#session
    if (store.dotGenerator.hasForgotten(arriving)) store.renewIncarnation('an unknown counter')
    const before = this.held()
    const outcome = await ingest.receive(keyIn(this.#life), arriving, sender?.id ?? null)
    if (outcome.kind !== 'refused') {
      const dots = outcome.kind === 'quarantined' ? outcome.dots : []
      this.#life.onReceived(this, [...before, ...arriving], dots)
    }
    if (outcome.kind === 'quarantined' && sender?.isReplica === true) {
      await sender.#session.ingest.quarantine(keyIn(this.#life), outcome.dots)
    }
    if (outcome.kind === 'refused' && !this.#life.rules.rowsWholeOrNotAtAll) {
      await this.#receiveParts(arriving, sender)
    }
    return outcome.kind !== 'refused'
  }

  /** Mutant: ingests a refused row version by version. */
  async #receiveParts(arriving: Versions, sender: ProvingNode | null): Promise<void> {
    if (arriving.length < 2) return
    for (const version of arriving) await this.receive([version], sender)
  }

  async settle(): Promise<void> {
    await this.#session.store.drained()
  }

  async sync(): Promise<void> {
    await this.#session.store.drained()
    this.#session.disk.sync()
  }

  get gossip(): ReportGossip {
    return this.#session.gossip
  }

  /** Goes through incarnations that each write to another key. Only some of them get to report. */
  async crashLoop(): Promise<void> {
    const { store } = this.#session
    for (let left = this.#life.random.below(80); left > 0; left--) {
      store.dotGenerator.generateDot(keyIn(this.#life), newRow)
      store.renewIncarnation('a restart')
      if (this.up && left % 16 === 0) await this.gossip.refresh()
    }
    await this.sync()
    await this.crash()
  }

  quarantined(): Promise<readonly Quarantined[]> {
    return this.#session.quarantine.list(1000)
  }

  collect(): Promise<boolean> {
    return this.#session.collection.collectSome(Infinity)
  }

  deleteRow(): void {
    const gone = { versions: [], localActor: null }
    this.#session.store.mutate(keyIn(this.#life), () => ({ next: gone, result: null }))
  }

  async forget(): Promise<void> {
    await this.settle()
    await this.#session.disk.tamper(keyIn(this.#life).row, () => null)
  }

  async crash(): Promise<void> {
    const { disk } = this.#session
    await this.settle()
    await this.#reopen(disk.crash(this.#life.random.below(disk.unsyncedBatches + 1)))
  }

  copyDisk(): void {
    this.#oldDisk ??= this.#session.disk.image
  }

  async returnOldDisk(): Promise<void> {
    const image = this.#oldDisk
    this.#oldDisk = null
    if (image !== null) await this.#reopen(image)
  }

  hinted(): HintedDots {
    const least = new Map<Incarnation, number>()
    if (this.isReplica || !this.#life.rules.reportBelowOwnHints) return new Map()
    for (const { dot } of this.held()) {
      const incarnation = incarnationOf(dot.actor)
      least.set(incarnation, Math.min(dot.counter, least.get(incarnation) ?? dot.counter))
    }
    return new Map([[partition, least]])
  }

  async #reopen(image: DiskImage): Promise<void> {
    this.#session = await openSession(this.id, this.#life, image)
  }
}

async function openSession(id: string, life: ProvingLife, image: DiskImage): Promise<Process> {
  const disk = await SimulatedDisk.open(image)
  const clock = { now: life.nowMs, monotonic: life.nowMs }
  const store = await Store.open({
    database: disk,
    timers,
    readRounds: new ReadRounds(timers),
    random: life.random,
    log: silent,
    durability: life.durability,
    pendingBytesMax: Number.MAX_SAFE_INTEGER,
    readsInFlightMax: 1,
    ...withoutTrees,
    events: {
      onUnreadable() {},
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
  const common = {
    selfId: id,
    store,
    clock,
    timers,
    log: silent,
    partitions: 1,
    graceMs: life.graceMs,
    agreedMs: life.nowMs,
    replicasOf: () => life.replicaIds
  }
  const watermarks = await openWatermarks({
    isChanging: () => false,
    isRingUnknown: () => false,
    ...common,
    store: new WatermarkStore(store, 1),
    regionOf: () => '',
    onInSync() {},
    onWatermark() {},
    onReports() {}
  })
  const quarantine = new QuarantineStore(store, quarantineBytesMax)
  await quarantine.load()
  const ingest = new Ingest({
    ballots: noBallots,
    generations: noDrops,
    ...common,
    watermarks: life.rules.checkWatermarkOnIngest ? watermarks : unwatched(watermarks),
    standings: standingsOf(watermarks),
    quarantine,
    peerCheck: peerCheckOf(id, life, watermarks),
    checkRows: async () => true
  })
  const collection = new TombstoneCollector({
    endDocument: () => Promise.resolve(),
    mayHaveHints: () => false,
    ...common,
    watermarks: life.rules.collectOnlyBelowWatermark
      ? watermarks
      : {
          reports: watermarks.reports,
          flush: () => watermarks.flush(),
          atOrBelow: () => true,
          collectable: (_, dead, nowMs) => !isLive(dead, nowMs)
        },
    isReplica: () => life.replicaIds.includes(id),
    onCollect() {}
  })
  const gossip = gossipOf(id, life, store, watermarks)
  return { disk, store, watermarks, quarantine, ingest, collection, gossip }
}

function gossipOf(
  id: string,
  life: ProvingLife,
  store: Store,
  watermarks: Watermarks
): ReportGossip {
  return new ReportGossip({
    selfId: id,
    dotGenerator: store.dotGenerator,
    watermarks,
    startupGate: { heard() {}, hasHeard: () => true },
    partitions: 1,
    hinted: () => life.nodeOf(id).hinted(),
    remoteHints: new RemoteHints(),
    members: () => ({ others: life.memberIds.filter((other) => other !== id), removed: [] }),
    // Here, only sessions carry watermarks.
    isShared: () => false,
    isUp: (peer) => life.nodeOf(peer).up,
    regionOf: () => '',
    request: async (peer, body) => life.nodeOf(peer).gossip.answer(body, id),
    timers,
    clock: { monotonic: () => 0 },
    random: life.random,
    pollMs: 1000
  })
}

/** Mutant: hides the watermark from ingest. */
function unwatched(watermarks: Watermarks): Watermarks {
  return new Proxy(watermarks, {
    get(target, property) {
      if (property === 'vector') return () => noWatermark
      const member: unknown = Reflect.get(target, property, target)
      return typeof member === 'function' ? member.bind(target) : member
    }
  })
}

function peerCheckOf(id: string, life: ProvingLife, { reports }: Watermarks): PeerCheck {
  const peerCheck = new PeerCheck({
    selfId: id,
    replicasOf: () => life.replicaIds,
    reports,
    request: async (peer, { dots }) => {
      if (!life.nodeOf(peer).up) return null
      const { votes, floor } = await life
        .nodeOf(peer)
        .ingest.witness.votes(keyIn(life), decodeDots(dots))
      const codes = Uint8Array.from(votes, (vote) => voteCodes.indexOf(vote))
      return { votes: codes, watermark: encodeWatermark(floor) }
    }
  })
  if (!life.rules.peerCheckBeforeQuarantine) {
    peerCheck.ask = async (_key, dots) =>
      new Map(dots.map((dot) => [formatDot(dot), 'quarantine' as const]))
  }
  return peerCheck
}
