import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { ReplicaPlacement, regionName } from './workload/replica-placement.ts'
import { SeededRandom } from './world/seeded-random.ts'
import type { SimClusterOptions } from './world/sim-cluster.ts'

/** Faults that lose synced data. They strike only one node, the victim. */
export const lossyFaults = [
  'none',
  'forget',
  'flip',
  'rot',
  'oldDisk',
  'lostDisk',
  'salvage',
  'shortLog'
] as const
export type LossyFault = (typeof lossyFaults)[number]

/** Mean faults per virtual minute. Zero disables a fault. */
export interface FaultRates {
  readonly crash: number
  readonly restart: number
  readonly cut: number
  readonly split: number
  readonly clog: number
  readonly clockJump: number
  readonly diskError: number
  readonly diskFull: number
  readonly lossy: number
}

/** Repair settings. Short intervals and tight limits provoke edge cases. */
export interface HealingParameters {
  readonly intervalMs: number
  readonly concurrency: number
  readonly bytesPerSecondMax: number
  readonly latencyTargetMs: number
  readonly scrubPeriodMs: number
  readonly hints: boolean
  readonly hintBytesMax: number
  readonly hintAgeMs: number
  /** The fraction of requests that use a strict quorum. */
  readonly strictProbability: number
  readonly graceMs: number
  readonly readRepair: 'off' | 'async' | 'sync'
}

/** All parameters of a life, drawn from the seed unless overridden. Rates are means per virtual minute. */
export interface LifeParameters {
  readonly seed: number
  /** Raised to the number of replicas if lower. */
  readonly nodes: number
  /** The probability that a node beyond the number of replicas is a further process on an earlier node's host. */
  readonly sharedHosts: number
  /** The replication factor of each region. */
  readonly replicas: readonly number[]
  /** Fewer partitions hold more keys each and make a life cheaper. */
  readonly partitions: number
  /** How long faults and clients run. */
  readonly durationMs: number
  /** The number of keys that get most requests at a time. */
  readonly hotKeys: number
  /** The number of other keys. Hot and cold keys take turns. */
  readonly coldKeys: number
  /** The number of further keys, which are written once before the faults and make the partitions large. */
  readonly ballastKeys: number
  readonly clients: number
  /** The mean pause between a client's operations. */
  readonly pauseMs: number
  readonly mode: 'siblings' | 'lww'
  /** Whether keys may be deleted. Keys without deletes are checked more strictly. */
  readonly deletes: boolean
  readonly largeValues: boolean
  /** The fraction of writes with a time to live. */
  readonly expiring: number
  readonly ttlSecondsMax: number
  /** The probability of a burst: several writes to one key in the same millisecond. */
  readonly burstProbability: number
  readonly heartbeatMs: number
  /** A factor that stretches `heartbeatMs` and `healing.intervalMs`. */
  readonly calm: number
  readonly latencyMaxMs: number
  readonly diskMaxMs: number
  /** Small enough to force evictions. Zero exposes disk damage sooner. */
  readonly rowCacheBytes: number
  readonly clockOffsetMaxMs: number
  readonly driftPpmMax: number
  /** Client contexts with more entries contain only the heads. */
  readonly contextEntriesMax: number
  /** A short window lets the tombstones of consistent keys be collected while the faults last. */
  readonly receiptWindowMs: number
  readonly loseProbability: number
  /** The probability that either side of a row stream crashes when the next rows are requested. */
  readonly streamCrashProbability: number
  /** The rate at which the key log of a node is lost, truncated or damaged. */
  readonly keyLogFaultsPerMinute: number
  /** Small enough, in some lives, to cut the log short. */
  readonly keyLogBytesMax: number
  /** The rate of process pauses. */
  readonly pausesPerMinute: number
  /** How often a running node takes a new incarnation. */
  readonly incarnationsPerMinute: number
  /** The rate at which a region is isolated. */
  readonly regionCutsPerMinute: number
  /** One node's limit on cross-region repair traffic, per second. */
  readonly bytesAcrossRegionsMax: number
  /** The probability that a node restarts with different settings. */
  readonly changedSettings: number
  /** The number of r=1 reads sent to a node right after its restart. */
  readonly returnReads: number
  /** The rate of admin requests. */
  readonly operatorsPerMinute: number
  /** The rate of changes to bucket properties. */
  readonly bucketChangesPerMinute: number
  /** The rate of patches of documents. */
  readonly patchesPerMinute: number
  /** The rate of commands on consistent keys. Redis clients add half as many. Zero means that there is no consistent bucket. */
  readonly commandsPerMinute: number
  /** The rate at which two further buckets are dropped. Their types change about as often. */
  readonly dropsPerMinute: number
  /** The rate of writes and deletes in a further bucket, which has a small quota. */
  readonly quotaRequestsPerMinute: number
  /** The types of the further buckets that an operator backs up and restores. */
  readonly restoredTypes: readonly BucketType[]
  /** The number of clients that list the bucket repeatedly. */
  readonly listers: number
  /** The number of clients that watch the bucket, and resume on random nodes. */
  readonly watchers: number
  /** The fraction of writes with a precondition. */
  readonly conditional: number
  /** The fraction of writes that return the resulting object. */
  readonly returning: number
  /** The fraction of reads with a very short timeout. */
  readonly hasty: number
  /** The fraction of writes whose client leaves within a second. */
  readonly leaving: number
  /** The rate at which disks become nearly full. */
  readonly scarcePerMinute: number
  /** The rate of contacts with a second cluster. Zero means that there is none. */
  readonly meetingsPerMinute: number
  /** Whether the other cluster has data of its own, or runs on copied directories. */
  readonly meets: 'cluster' | 'copies'
  /** The rate at which operators change the members. Zero means that there are no spare nodes either. */
  readonly changesPerMinute: number
  /** Nodes that can join. */
  readonly spares: number
  /** Whether spare nodes join by themselves. */
  readonly autoJoin: boolean
  /** Whether the victim dies for good, if the members change and a majority survives it. */
  readonly victimDies: boolean
  /** Whether operators only let the spare nodes join and leave. */
  readonly onlySpares: boolean
  /** Whether operators only replace one member at a time. */
  readonly onlyReplacements: boolean
  /** Whether the spare nodes are a second region, and operators add and retire the two regions. */
  readonly changesRegions: boolean
  /** The probability that a wiped node or a replacement is cloned from a twin before it starts. */
  readonly cloneProbability: number
  readonly lossyFault: LossyFault
  readonly faults: FaultRates
  readonly healing: HealingParameters
}

/** No hint gets this old in a life. */
const lastingHintAgeMs = 600_000

export function drawParameters(seed: number): LifeParameters {
  const random = new SeededRandom(seed).fork('parameters')
  const lossyFault = random.chance(0.5) ? 'none' : random.pick(lossyFaults)
  const nodesAtMost = random.pick([3, 3, 3, 4, 4, 5, 5, 6, 7])
  // A node that lost its disk joins the first cluster it meets.
  const mayMeet = !['oldDisk', 'lostDisk', 'salvage', 'shortLog'].includes(lossyFault)
  return {
    seed,
    nodes: drawNodes(new SeededRandom(seed).fork('nodes'), nodesAtMost),
    sharedHosts: new SeededRandom(seed).fork('hosts').pick([0, 0, 0, 0, 0.5, 1]),
    replicas: drawReplicas(new SeededRandom(seed).fork('replicas')),
    partitions: new SeededRandom(seed).fork('partitions').pick([8, 8, 8, 8, 8, 16]),
    ...drawLoad(new SeededRandom(seed).fork('load')),
    hotKeys: 1 + random.int(4),
    coldKeys: 8 + random.int(32),
    ballastKeys: 0,
    mode: random.chance(0.2) ? 'lww' : 'siblings',
    deletes: random.chance(0.5),
    largeValues: random.chance(0.2),
    expiring: new SeededRandom(seed).fork('expiring').pick([0, 0, 0, 0.1, 0.5]),
    ttlSecondsMax: new SeededRandom(seed).fork('ttl').pick([2, 20, 100]),
    heartbeatMs: random.pick([1000, 2000, 5000]),
    calm: new SeededRandom(seed).fork('calm').pick([1, 2, 4, 4]),
    latencyMaxMs: random.pick([2, 10, 50, 200]),
    diskMaxMs: random.pick([0.5, 5, 50]),
    rowCacheBytes: new SeededRandom(seed).fork('row cache').pick([0, 2048, 16_384]),
    clockOffsetMaxMs: random.pick([0, 0, 0, 100, 100, 60_000]),
    driftPpmMax: random.pick([0, 200]),
    contextEntriesMax: new SeededRandom(seed).fork('contexts').pick([36, 36, 36, 3, 1, 0]),
    receiptWindowMs: new SeededRandom(seed).fork('receipts').pick([1000, 5000, 5000, 60_000]),
    loseProbability: sometimes(random, 0.3, 0.02),
    streamCrashProbability: 0,
    incarnationsPerMinute: seed % 25 === 7 ? 120 : 0,
    ...drawKeyLog(new SeededRandom(seed).fork('key logs')),
    pausesPerMinute: drawPauses(new SeededRandom(seed).fork('pauses')),
    regionCutsPerMinute: new SeededRandom(seed).fork('region cuts').pick([0, 1, 3]),
    bytesAcrossRegionsMax: new SeededRandom(seed).fork('across').pick([4096, 65_536, 16_777_216]),
    changedSettings: new SeededRandom(seed).fork('settings').pick([0, 0, 0, 0, 0, 0.5]),
    returnReads: new SeededRandom(seed).fork('returns').pick([0, 2, 6]),
    operatorsPerMinute: new SeededRandom(seed).fork('operators').pick([0, 0, 0, 2, 6, 20]),
    patchesPerMinute: new SeededRandom(seed).fork('documents').pick([0, 0, 60, 200]),
    commandsPerMinute: new SeededRandom(seed).fork('commands').pick([0, 0, 0, 100, 400, 800]),
    bucketChangesPerMinute: new SeededRandom(seed).fork('buckets').pick([0, 0, 0, 6, 30]),
    dropsPerMinute: new SeededRandom(seed).fork('drops').pick([0, 0, 0, 0, 4, 12]),
    quotaRequestsPerMinute: new SeededRandom(seed).fork('quotas').pick([0, 0, 0, 60, 240]),
    restoredTypes: [],
    listers: new SeededRandom(seed).fork('listers').pick([0, 0, 1, 2]),
    watchers: new SeededRandom(seed).fork('watchers').pick([0, 0, 1, 3]),
    conditional: new SeededRandom(seed).fork('conditional').pick([0, 0, 0.1, 0.5]),
    returning: new SeededRandom(seed).fork('returning').pick([0, 0, 0.1, 0.5]),
    hasty: new SeededRandom(seed).fork('hasty').pick([0, 0, 0, 0.2]),
    leaving: new SeededRandom(seed).fork('leaving').pick([0, 0, 0.05, 0.2]),
    scarcePerMinute: new SeededRandom(seed).fork('scarce').pick([0, 0, 0, 0, 1, 4]),
    meets: new SeededRandom(seed).fork('meets').pick(['cluster', 'copies'] as const),
    meetingsPerMinute: mayMeet ? drawMeetings(new SeededRandom(seed).fork('meetings')) : 0,
    ...drawChanges(new SeededRandom(seed).fork('changes')),
    cloneProbability: new SeededRandom(seed).fork('clones').pick([0, 0.5, 1]),
    lossyFault,
    faults: drawFaults(random, lossyFault),
    healing: drawHealing(new SeededRandom(seed).fork('healing'), nodesAtMost)
  }
}

/** Draws a rate of up to `rate` with the given probability, and zero otherwise. */
function sometimes(random: SeededRandom, probability: number, rate: number): number {
  return random.chance(probability) ? random.between(rate / 4, rate) : 0
}

function drawFaults(random: SeededRandom, lossyFault: LossyFault): FaultRates {
  return {
    crash: sometimes(random, 0.7, 4),
    restart: sometimes(random, 0.4, 2),
    cut: sometimes(random, 0.5, 3),
    split: sometimes(random, 0.3, 1),
    clog: sometimes(random, 0.3, 2),
    clockJump: sometimes(random, 0.6, 8),
    diskError: sometimes(random, 0.2, 1),
    diskFull: sometimes(random, 0.2, 1),
    lossy: lossyFault === 'none' ? 0 : random.between(0.5, 4)
  }
}

const otherReplicas = [
  [1],
  [2],
  [4],
  [5],
  [1, 1],
  [2, 1],
  [2, 2],
  [3, 2],
  [3, 3],
  [1, 1, 1],
  [2, 2, 1]
]

/** Prefers three or four nodes, which expose most bugs at half the cost. */
function drawNodes(random: SeededRandom, atMost: number): number {
  return atMost > 4 && random.chance(0.5) ? Math.ceil(atMost / 2) : atMost
}

/** Prefers three replicas in one region. */
function drawReplicas(random: SeededRandom): readonly number[] {
  return random.chance(0.85) ? [3] : random.pick(otherReplicas)
}

/** Faults interact within a minute or two, so many short lives find more bugs than a few long ones. */
function drawLoad(random: SeededRandom) {
  const durationMs = random.pick([30_000, 30_000, 60_000, 60_000, 60_000, 120_000])
  const clients = 8 + random.int(25)
  // Links and repair become idle only in lives with few requests.
  const requests = random.chance(0.1) ? 100 : random.between(2000, 5000)
  const pauseMs = (clients * durationMs) / requests
  return { durationMs, clients, pauseMs, burstProbability: random.pick([0.02, 0.05, 0.1]) }
}

/** Half of all lives have changes. */
function drawChanges(random: SeededRandom) {
  const hasChanges = random.chance(0.5)
  const perMinute = random.pick([2, 3, 4, 6, 10])
  return {
    changesPerMinute: hasChanges ? perMinute : 0,
    spares: random.pick([1, 1, 2, 2, 3]),
    autoJoin: random.chance(0.2),
    victimDies: random.chance(0.3),
    onlySpares: false,
    onlyReplacements: false,
    changesRegions: false
  }
}

function drawKeyLog(random: SeededRandom) {
  return {
    keyLogFaultsPerMinute: random.pick([0, 0, 4, 20]),
    keyLogBytesMax: random.pick([0, 1024, 16_384, 16_777_216, 16_777_216, 16_777_216])
  }
}

function drawPauses(random: SeededRandom): number {
  return random.chance(0.4) ? random.between(0.5, 3) : 0
}

function drawMeetings(random: SeededRandom): number {
  return random.chance(0.08) ? random.between(1, 6) : 0
}

/** Scales with the cluster size, because sessions between pairs dominate the cost of a life. */
function drawHealing(random: SeededRandom, nodes: number): HealingParameters {
  return {
    intervalMs: Math.round(random.between(2000, 20_000) * (nodes - 2)),
    concurrency: random.pick([1, 2, 4]),
    bytesPerSecondMax: random.pick([4096, 65_536, 16_777_216, 16_777_216]),
    latencyTargetMs: random.pick([50, 1000, 60_000]),
    scrubPeriodMs: random.pick([600_000, 20_000, 2000]),
    hints: random.chance(0.85),
    hintBytesMax: random.pick([2048, 16_384, 1_048_576]),
    hintAgeMs: random.pick([10_000, 60_000, lastingHintAgeMs]),
    strictProbability: random.pick([0, 0.2, 0.2, 1]),
    graceMs: random.pick([0, 1000, 10_000, 60_000]),
    readRepair: random.pick<HealingParameters['readRepair']>(['off', 'async', 'async', 'sync'])
  }
}

const calmHeartbeatMsMax = 10_000
const calmIntervalMsMax = 60_000

/** Applies `calm` to the intervals and resets it to 1. */
export function withCalm(parameters: LifeParameters): LifeParameters {
  const { heartbeatMs, healing, calm } = parameters
  const slower = (ms: number, msMax: number) => Math.max(ms, Math.min(ms * calm, msMax))
  return {
    ...parameters,
    calm: 1,
    heartbeatMs: slower(heartbeatMs, calmHeartbeatMsMax),
    healing: { ...healing, intervalMs: slower(healing.intervalMs, calmIntervalMsMax) }
  }
}

/** Whether hints can expire within the life. */
export function hintsExpire({ healing }: LifeParameters): boolean {
  return healing.hintAgeMs < lastingHintAgeMs
}

/** A clock within this distance of the true time counts as right. */
export const rightClockMs = 100

/** Whether the members are on three or more machines throughout, so that two clocks can outvote one. */
export function hasThreeClocks({ replicas }: LifeParameters): boolean {
  return replicas.reduce((a, b) => a + b) >= 3
}

/** How far each clock is off from the start. Two machines whose clocks never agree would serve no consistent key. */
function clockOffsetMsMaxOf(parameters: LifeParameters): number {
  const { clockOffsetMaxMs } = parameters
  return hasThreeClocks(parameters) ? clockOffsetMaxMs : Math.min(clockOffsetMaxMs, rightClockMs)
}

export function clusterOptionsOf(parameters: LifeParameters): SimClusterOptions {
  const { latencyMaxMs, diskMaxMs } = parameters
  const places = new ReplicaPlacement(parameters.replicas)
  const nodes = Math.max(parameters.nodes, places.total)
  const spares = parameters.changesPerMinute > 0 ? parameters.spares : 0
  return {
    seed: parameters.seed,
    nodes,
    spares,
    spareSettings: parameters.autoJoin ? ['cluster.autoJoin=true'] : [],
    regions: parameters.changesRegions
      ? Array.from({ length: nodes + spares }, (_, i) => regionName(Number(i >= nodes)))
      : places.regionsOf(nodes + spares),
    ...(parameters.sharedHosts > 0 && { hosts: drawHosts(parameters, places, nodes + spares) }),
    partitions: parameters.partitions,
    settings: settingsOf(parameters),
    latencyMs: { minMs: Math.min(0.2, latencyMaxMs / 10), maxMs: latencyMaxMs },
    diskMs: { min: 0.05, max: diskMaxMs },
    readMsMax: diskMaxMs / 4,
    clockOffsetMsMax: clockOffsetMsMaxOf(parameters),
    driftPpmMax: parameters.driftPpmMax,
    contextEntriesMax: parameters.contextEntriesMax,
    receiptWindowMs: parameters.receiptWindowMs
  }
}

/** There is a host for each replica. Regions repeat with the same period, so the processes of a host share a region. */
function drawHosts(
  { seed, sharedHosts }: LifeParameters,
  { total }: ReplicaPlacement,
  length: number
) {
  const random = new SeededRandom(seed).fork('processes')
  return Array.from({ length }, (_, i) => `m${1 + (random.chance(sharedHosts) ? i % total : i)}`)
}

/** Returns the node settings in `--set` syntax. */
function settingsOf(parameters: LifeParameters): string[] {
  const { healing, heartbeatMs, rowCacheBytes } = parameters
  return [
    new ReplicaPlacement(parameters.replicas).setting,
    `repair.maxBytesPerSecondAcrossRegions=${parameters.bytesAcrossRegionsMax}`,
    `cluster.heartbeatMs=${heartbeatMs}`,
    `storage.rowCacheBytes=${rowCacheBytes}`,
    `repair.intervalMs=${healing.intervalMs}`,
    `repair.concurrency=${healing.concurrency}`,
    `repair.maxBytesPerSecond=${healing.bytesPerSecondMax}`,
    `repair.latencyTargetMs=${healing.latencyTargetMs}`,
    `repair.scrubPeriodMs=${healing.scrubPeriodMs}`,
    `repair.maxKeyLogBytes=${parameters.keyLogBytesMax}`,
    `hints.enabled=${healing.hints}`,
    `hints.maxBytesPerTarget=${healing.hintBytesMax}`,
    `hints.maxAgeMs=${healing.hintAgeMs}`,
    `tombstones.graceMs=${healing.graceMs}`,
    `readRepair.mode=${healing.readRepair}`
  ]
}

/** Draws settings that may differ between nodes, in `--set` syntax. */
export function drawSettings(random: SeededRandom, parameters: LifeParameters): string[] {
  const { healing } = parameters
  return [
    `storage.rowCacheBytes=${random.pick([0, 2048, 16_384])}`,
    `hints.enabled=${random.chance(0.5)}`,
    `hints.maxBytesPerTarget=${random.pick([1024, healing.hintBytesMax])}`,
    `tombstones.graceMs=${random.pick([0, 1000, 10_000, 60_000])}`,
    `readRepair.mode=${random.pick(['off', 'async', 'sync'])}`,
    `limits.maxSiblings=${random.pick([1, 4, 64])}`
  ]
}

/** Summarizes the parameters in one line. */
export function describeParameters(parameters: LifeParameters): string {
  const { faults, healing, ...rest } = parameters
  const round = (value: unknown) =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(3)) : value
  const list = (fields: object) =>
    Object.entries(fields)
      .filter(([, value]) => value !== 0)
      .map(([name, value]) => `${name}=${round(value)}`)
      .join(' ')
  return `${list(rest)}; healing: ${list(healing)}; faults a minute: ${list(faults) || 'none'}`
}
