import type { Member } from '../../../ring/member.ts'
import { votingQuorum } from '../../../ring/quorum.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import type { RingOptions } from '../../../ring/ring.ts'
import type {
  ClusterView,
  MemberStatus,
  MemberView,
  NodeFacts,
  NodeFigures
} from '../../../server/status/cluster-view.ts'
import { foundedRing } from '../../ring/arbitraries.ts'

const gibi = 1024 ** 3

/** How a member differs from a sound one. */
export interface FakeNode {
  readonly isDown?: boolean
  readonly member?: Partial<MemberView>
  readonly facts?: Partial<NodeFacts>
  readonly figures?: Partial<NodeFigures>
  readonly answer?: Partial<MemberStatus>
  /** The age of all its verifications; null: never. */
  readonly verifiedSeconds?: number | null
}

/** The view of n1 on the members n1, n2, …. Unless `shape` is given, each replicates all four partitions. */
export function fakeView(
  nodes: readonly FakeNode[],
  more: Partial<ClusterView> = {},
  shape?: RingOptions
): ClusterView {
  const nowMs = Date.now()
  const records = nodes.map(({ member }, i): Member & Partial<MemberView> => {
    const place = {
      http: `127.0.0.1:880${i + 1}`,
      sharedHttp: '',
      peer: `p${i}:1`,
      host: `n${i + 1}`,
      zone: '',
      region: '',
      weight: 1
    }
    return { id: `n${i + 1}`, version: 1, state: 'normal', ...place, ...member }
  })
  const n = new Set(records.filter(({ state }) => state === 'normal').map(({ host }) => host)).size
  const ring =
    more.ring ??
    foundedRing(records, shape ?? { partitions: 4, replication: withoutRegions(Math.max(1, n)) })
  const down = records.filter((_, i) => nodes[i]?.isDown).map(({ id }) => id)
  const answerOf = (
    id: string,
    { facts, figures, answer, verifiedSeconds = 42 }: FakeNode
  ): MemberStatus => ({
    facts: {
      ...{ release: '1.0.0', state: 'ready', unreadiness: '', startedMs: nowMs - 61_000, down },
      ...{ epoch: ring.epoch, diskRefusal: '', quarantined: 0, isDamaged: false, unrepaired: 0 },
      ...{
        settings: [],
        refusals: [],
        strangers: [],
        behind: [],
        unfilled: [],
        unreported: [],
        lacksSeeds: false,
        expectedNodes: 0,
        processes: 1
      },
      ...{
        repairState: 'running',
        repairReason: '',
        isPausedByOperator: false,
        isAboutToStop: false
      },
      ...{ repairIntervalMs: 60_000, tls: [], isChangingSecret: false, needsTokens: false },
      ...facts
    },
    ledger: {
      peers: ring.memberIds
        .filter((peer) => peer !== id && ring.memberIds.includes(id))
        .map((peer) => ({
          ...{ peer, partitions: [0, 1, 2, 3], differsMs: [0, 0, 0, 0], reason: '', missed: [] },
          equalMs: Array(4).fill(verifiedSeconds === null ? 0 : nowMs - verifiedSeconds * 1000)
        }))
    },
    keys: { counts: [5, 5, 5, 5], live: [5, 5, 5, 5] },
    figures: {
      ...{ liveBytes: 1024, deadBytes: 512, compactionDebtBytes: 0, writeAmplification: 2 },
      ...{ nowMs, dataBytes: 2048, diskFreeBytes: 50 * gibi, diskBytes: 100 * gibi, hints: [] },
      diskMinFreeBytes: gibi / 4,
      wallMs: nowMs,
      agreedMs: nowMs,
      entropy: [],
      hotKeys: [],
      measuredKeys: [],
      costlyKeys: [],
      redisRefusals: [],
      ...{
        memoryBytes: gibi,
        openFiles: 90,
        memoryBudgetBytes: 2 ** 31,
        openFilesMax: 65_536,
        cpu: 0,
        requestsPerSecond: 0
      },
      ...figures
    },
    repairs: [],
    clock: { offsetMs: 0, errorMs: 1 },
    ...answer
  })
  const members = records.map((record, i) => {
    const node = nodes[i] ?? {}
    const answer = node.isDown ? null : answerOf(record.id, node)
    return {
      waiting: false,
      isReachable: !node.isDown,
      acceptsWrites: !node.isDown,
      hintsFullFor: [],
      featureLevelMax: node.isDown ? 0 : 1,
      answer,
      ...record
    }
  })
  return {
    ...{ nowMs, ring, members, featureLevel: 1, hasAskedAll: true, hasFallbacks: true },
    ...{ shortage: null, dangers: [], change: null, pastChanges: [], history: [] },
    quorumOf: (_, partition) =>
      shape
        ? votingQuorum(ring, partition)
        : [{ replicas: ring.replicas(partition), needed: (n >> 1) + 1 }],
    ...more
  }
}
