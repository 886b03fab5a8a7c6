import type { Clock, Log, Timers } from '../../core/ports.ts'
import { Ingest } from '../../repair/ingest/ingest.ts'
import { PeerCheck } from '../../repair/ingest/peer-check.ts'
import { openWatermarks } from '../../repair/tombstones/open-watermarks.ts'
import { PeerClocks } from '../../repair/tombstones/peer-clocks.ts'
import { FirstHearing } from '../../repair/tombstones/startup-read-gate.ts'
import { WatermarkFacts } from '../../repair/tombstones/watermark-facts.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import type { Ring } from '../../ring/ring.ts'
import { partitionOf } from '../../ring/token.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import type { Store } from '../../storage/rows/store.ts'
import { WatermarkStore } from '../../storage/rows/watermark-store.ts'
import type { ConflictMode } from '../../storage/versions/version.ts'
import type { Peers } from '../peers/peers.ts'

export interface IngestParts {
  readonly selfId: string
  readonly store: Store
  readonly clock: Clock
  readonly timers: Timers
  readonly log: Log
  /** See `IngestOptions`. */
  readonly graceMs: number
  readonly ring: () => Ring
  readonly peers: Pick<Peers, 'isUp' | 'request'>
  /** Up, or not tried yet. */
  readonly isReachable: (id: string) => boolean
  readonly modeOf: (key: ObjectKey) => ConflictMode
  readonly checkRows: (key: ObjectKey) => Promise<boolean>
  /** The watermarks of these partitions have changed. */
  readonly onWatermarks: (partitions: readonly number[]) => void
  /** See `WatermarksOptions`. */
  readonly onLevel: (partition: number) => void
}

/** What decides about everything that arrives, with what it knows brought back from disk. */
export interface OpenedIngest {
  readonly clocks: PeerClocks
  /** By the earliest clock of the partition's replicas; 0 before all of them have told. */
  readonly nowMsOf: (partition: number) => number
  /** By which clock what a key holds has expired for writers: as `nowMsOf`, by the replicas that have told. */
  readonly expiryMsOf: (key: ObjectKey) => number
  readonly ingest: Ingest
  readonly peerCheck: PeerCheck
  readonly watermarks: Watermarks
  readonly hearing: FirstHearing
  readonly facts: WatermarkFacts
  readonly quarantine: QuarantineStore
}

const mebi = 1024 * 1024
const quarantineBytesMax = 256 * mebi
const peerCheckTimeoutMs = 2000
const peerChecksInFlightMax = 256

export async function openIngest(parts: IngestParts): Promise<OpenedIngest> {
  const {
    selfId,
    store,
    clock,
    timers,
    log,
    ring,
    peers,
    modeOf,
    checkRows,
    onWatermarks,
    onLevel
  } = parts
  const { partitions } = ring()
  const replicasOf = (partition: number) => ring().replicas(partition)
  const { isReachable } = parts
  const hearing = new FirstHearing({ selfId, replicasOf, isReachable, timers })
  const watermarks = await openWatermarks({
    selfId,
    partitions,
    replicasOf,
    store: new WatermarkStore(store, partitions),
    timers,
    log,
    onWatermarks,
    onLevel,
    // What it mints from then on would be taken for written and deleted long ago.
    onReports: (reports) => {
      const { incarnation, counter } = store.dotGenerator
      if ((reports.get(incarnation)?.upTo ?? 0) <= counter) return
      store.renewIncarnation('a peer reports writes of this node that it does not remember')
    }
  })
  const quarantine = new QuarantineStore(store, quarantineBytesMax)
  await quarantine.load()
  const peerCheck = new PeerCheck({
    selfId,
    peers,
    replicasOf: (key) => replicasOf(partitionOf(key.token, partitions)),
    timeoutMs: peerCheckTimeoutMs,
    inFlightMax: peerChecksInFlightMax
  })
  const clocks = new PeerClocks(clock)
  const othersOf = (partition: number) => replicasOf(partition).filter((id) => id !== selfId)
  const nowMsOf = (partition: number) => clocks.earliestOf(othersOf(partition))
  const expiryMsOf = ({ token }: ObjectKey) =>
    clocks.earliestHeard(othersOf(partitionOf(token, partitions)))
  const ingest = new Ingest({
    selfId,
    store,
    clock,
    nowMsOf,
    graceMs: parts.graceMs,
    log,
    partitions,
    watermarks,
    hearing,
    quarantine,
    peerCheck,
    modeOf,
    checkRows
  })
  const facts = new WatermarkFacts(watermarks)
  const told = { clocks, nowMsOf, expiryMsOf }
  return { ingest, peerCheck, watermarks, hearing, facts, quarantine, ...told }
}
