import { mebi } from '../../core/limits.ts'
import { Ingest } from '../../repair/ingest/ingest.ts'
import { PeerCheck } from '../../repair/ingest/peer-check.ts'
import { FilledPartitions } from '../../repair/membership/filled-partitions.ts'
import { Standings } from '../../repair/standings.ts'
import { CollectedDeletes, collectedKind } from '../../repair/tombstones/collected-deletes.ts'
import { openWatermarks } from '../../repair/tombstones/open-watermarks.ts'
import { StartupReadGate } from '../../repair/tombstones/startup-read-gate.ts'
import { WatermarkFacts } from '../../repair/tombstones/watermark-facts.ts'
import { WatermarkAges } from '../../repair/tombstones/watermark-lag.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import { BallotStore } from '../../storage/rows/ballot-store.ts'
import { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import { WatermarkStore } from '../../storage/rows/watermark-store.ts'
import { Ballots } from '../paxos/ballots.ts'
import { LocalReplica } from '../replica/local-replica.ts'
import { enterLayout } from './enter-layout.ts'
import type { NodeCore } from './open-core.ts'

export type Replica = Awaited<ReturnType<typeof openReplica>>

const quarantineBytesMax = 256 * mebi
const peerCheckTimeoutMs = 2000

/** Loads the watermarks and the quarantine, and builds the local replica on them. */
export async function openReplica(core: NodeCore) {
  const { store, clock, cluster, peers } = core
  const replicasOf = (partition: number) => cluster.ring.replicas(partition)
  const isReachable = (id: string) => peers.isUp(id) || peers.awaited.includes(id)
  const startupGate = new StartupReadGate({ ...core, replicasOf, isReachable })
  const watermarkAges = new WatermarkAges(clock)
  const filled = new FilledPartitions(core, cluster.hasChangedMembers)
  const watermarks = await openNodeWatermarks(core, watermarkAges)
  const standings = createStandings(core, filled, watermarks, startupGate)
  watermarks.onProof = () => endLossIfRepaired(core, standings)
  const ballots = await openBallots(core)
  const voteStandings = standings.forVotes((partition) => ballots.hasVoted(partition))
  watermarks.ofPeers.onBehindForVotes = (partition) => ballots.markDamaged(partition)
  watermarks.ofPeers.onBehind = (partition) => {
    if (filled.has(partition)) cluster.standing.setHadLoss(true)
  }
  cluster.beforeNewLayout((...next) => enterLayout(core, { watermarks, filled, ballots }, ...next))
  cluster.onChange(() => watermarks.reevaluate())
  const quarantine = new QuarantineStore(store, quarantineBytesMax)
  await quarantine.load()
  const peerCheck = createPeerCheck(core, watermarks)
  const ingest = new Ingest({
    ...core,
    graceMs: core.config.tombstones.graceMs,
    watermarks,
    ballots,
    quarantine,
    peerCheck,
    standings,
    voteStandings,
    checkRows: (key) => core.keeper.check(key)
  })
  const facts = new WatermarkFacts(watermarks, standings)
  const local = new LocalReplica(core.store, ingest)
  return {
    watermarks,
    ballots,
    startupGate,
    quarantine,
    peerCheck,
    standings,
    filled,
    local,
    ingest,
    facts,
    /** The replica as far as its consistent keys go. */
    forVotes: {
      standings: voteStandings,
      facts: new WatermarkFacts(watermarks, voteStandings, true)
    },
    watermarkAges,
    needsRepair: () => needsRepair(core, standings, ballots),
    collected: new CollectedDeletes(cluster.table.register(collectedKind), clock)
  }
}

/** Whether this node serves no reads, or casts no votes, in some partition until it has caught up. */
function needsRepair(
  { partitions, isReplica }: NodeCore,
  standings: Standings,
  ballots: Ballots
): boolean {
  const abstains = (partition: number) => !ballots.votes(partition) && isReplica(partition)
  return standings.isBehindAnywhere || (ballots.isInUse && Array(partitions).keys().some(abstains))
}

async function openBallots(core: NodeCore): Promise<Ballots> {
  const { cluster } = core
  const store = new BallotStore(core.store)
  const isInUse = () => cluster.generations.hasConsistent
  const onOldDisk = () => cluster.standing.noteOutdated()
  const ballots = new Ballots({ ...core, store, isInUse, onOldDisk }, await store.load())
  if (core.directory.isCopy) ballots.markCopied()
  return ballots
}

function createStandings(
  core: NodeCore,
  filled: FilledPartitions,
  watermarks: Watermarks,
  startupGate: StartupReadGate
) {
  return new Standings({
    hadLoss: () => core.cluster.standing.hadLoss,
    partitions: core.partitions,
    roleIn: filled.roleIn,
    watermarks,
    startupGate,
    isConfirmed: (partition) =>
      core.keeper.isReady(partition) && core.trees.of(partition).unconfirmed.size === 0
  })
}

function endLossIfRepaired({ cluster, partitions, isReplica }: NodeCore, standings: Standings) {
  if (!cluster.standing.hadLoss) return
  for (let partition = 0; partition < partitions; partition++)
    if (isReplica(partition) && standings.mayLackWrites(partition)) return
  cluster.standing.setHadLoss(false)
}

function createPeerCheck(core: NodeCore, { reports }: Watermarks) {
  return new PeerCheck({
    ...core,
    reports,
    async request(peer, fields) {
      const body = { kind: 'peerCheck', ...fields } as const
      const outcome = await core.peers.ask(peer, 'small', body, peerCheckTimeoutMs)
      return outcome.kind === 'peerCheckReply' ? outcome : null
    }
  })
}

function openNodeWatermarks(core: NodeCore, ages: WatermarkAges) {
  const { selfId, store, cluster } = core
  return openWatermarks({
    ...core,
    replicasOf: (partition) => {
      const replicas = cluster.ring.replicas(partition)
      return cluster.ring.pending(partition).includes(selfId) ? [...replicas, selfId] : replicas
    },
    store: new WatermarkStore(store, core.partitions),
    onWatermark: (partition) => ages.reset(partition),
    onInSync: (partition) => core.trees.confirm(partition),
    // Later writes of this incarnation would be taken for resurrected versions.
    onReports: (reports) => {
      const { incarnation, counter } = store.dotGenerator
      if ((reports.upTo(incarnation) ?? 0) <= counter) return
      store.renewIncarnation('a peer reports writes that this node does not remember')
    }
  })
}
