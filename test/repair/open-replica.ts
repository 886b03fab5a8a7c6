import { Ingest } from '../../repair/ingest/ingest.ts'
import { PeerCheck, voteCodes } from '../../repair/ingest/peer-check.ts'
import type { PeerCheckVote } from '../../repair/ingest/resurrection-rule.ts'
import { Standings } from '../../repair/standings.ts'
import { IncarnationArchives } from '../../repair/tombstones/incarnation-archives.ts'
import { KnownReports } from '../../repair/tombstones/known-reports.ts'
import { openWatermarks } from '../../repair/tombstones/open-watermarks.ts'
import { encodeWatermark, type WatermarkVector } from '../../repair/tombstones/watermark-vector.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import type { Database } from '../../storage/rows/database.ts'
import { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import type { Store } from '../../storage/rows/store.ts'
import { WatermarkStore } from '../../storage/rows/watermark-store.ts'
import { noDrops, openStore } from '../storage/open-store.ts'
import { silentLog } from '../support/silent-log.ts'
import { noBallots } from './no-ballots.ts'

/** Each peer's vote on any version. A peer without an entry is down. */
type Answers = Map<string, { readonly vote: PeerCheckVote; readonly floor: WatermarkVector }>

/** Replica n1 of one partition, with scripted answers of n2 and n3. */
export interface OpenedReplica {
  readonly store: Store
  readonly watermarks: Watermarks
  readonly quarantine: QuarantineStore
  readonly ingest: Ingest
  readonly clock: { nowMs: number }
  readonly answers: Answers
  readonly asked: string[]
  readonly settle: () => Promise<void>
}

/** The standings of a filled replica that has heard its peers. */
export function standingsOf(watermarks: Watermarks): Standings {
  return new Standings({
    isAllFilled: () => true,
    hadLoss: () => false,
    partitions: 1,
    roleIn: () => 'filled',
    watermarks,
    startupGate: { isClosed: () => false, opened: () => null }
  })
}

export const noReports = () => new KnownReports(new IncarnationArchives(() => {}), () => {})

/** Creates the peer check of n1. It appends each peer that it asks to `asked`. */
export function scriptedPeerCheck(
  replicas: readonly string[],
  answers: Answers,
  asked: string[]
): PeerCheck {
  return new PeerCheck({
    selfId: 'n1',
    replicasOf: () => replicas,
    reports: noReports(),
    request: async (id) => {
      const answer = answers.get(id)
      if (answer === undefined) return null
      asked.push(id)
      const votes = Uint8Array.of(voteCodes.indexOf(answer.vote))
      return { votes, watermark: encodeWatermark(answer.floor) }
    }
  })
}

export async function openReplica(
  database: Database,
  quarantineBytesMax = 1 << 20,
  checkRows: (watermarks: Watermarks) => Promise<boolean> = async () => true,
  scheduleSave: (save: () => void) => void = queueMicrotask
): Promise<OpenedReplica> {
  const opened = await openStore(database, {
    timers: { set: () => ({}), clear() {}, atEndOfTick: queueMicrotask }
  })
  const { store } = opened
  const clock = { nowMs: 1_000_000 }
  const replicas = ['n1', 'n2', 'n3']
  const watermarks = await openWatermarks({
    isChanging: () => false,
    isLiving: () => true,
    isRingUnknown: () => false,
    selfId: 'n1',
    partitions: 1,
    replicasOf: () => replicas,
    store: new WatermarkStore(store, 1),
    timers: { set: () => ({}), clear() {}, atEndOfTick: scheduleSave },
    log: silentLog,
    countedRegionOf: () => '',
    onInSync() {},
    onWatermark() {},
    onReports() {}
  })
  const quarantine = new QuarantineStore(store, quarantineBytesMax)
  await quarantine.load()
  const answers: Answers = new Map()
  const asked: string[] = []
  const peerCheck = scriptedPeerCheck(replicas, answers, asked)
  const ingest = new Ingest({
    ballots: noBallots,
    generations: noDrops,
    selfId: 'n1',
    store,
    clock: { now: () => clock.nowMs, monotonic: () => clock.nowMs },
    agreedMs: () => clock.nowMs,
    graceMs: 0,
    log: silentLog,
    partitions: 1,
    watermarks,
    standings: standingsOf(watermarks),
    voteStandings: standingsOf(watermarks),
    quarantine,
    peerCheck,
    checkRows: () => checkRows(watermarks)
  })
  const settle = () => store.drained()
  return { store, watermarks, quarantine, ingest, clock, answers, asked, settle }
}
