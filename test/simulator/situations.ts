import type { LifeParameters } from './life-parameters.ts'

/** Biases the drawn parameters towards a rare condition. Each export of this file is a name for `--situation`. */
export type Situation = (drawn: LifeParameters) => Partial<LifeParameters>

const mebi = 1_048_576

/** Rare conditions need long, busy lives. The node counts below assume three replicas. */
const longAndBusy = {
  durationMs: 120_000,
  calm: 1,
  heartbeatMs: 1000,
  replicas: [3],
  sharedHosts: 0,
  changedSettings: 0,
  changesPerMinute: 0,
  commandsPerMinute: 0,
  quotaRequestsPerMinute: 0,
  watchers: 0
}

const noFaults = {
  crash: 0,
  restart: 0,
  cut: 0,
  split: 0,
  clog: 0,
  clockJump: 0,
  diskError: 0,
  diskFull: 0,
  lossy: 0
}

/** A short life of three nodes without faults, whose clients send every kind of request. It is cheap to run. */
export const everyRequest: Situation = ({ healing }) => ({
  ...longAndBusy,
  durationMs: 10_000,
  nodes: 3,
  partitions: 8,
  clients: 8,
  pauseMs: 150,
  hotKeys: 2,
  coldKeys: 10,
  mode: 'siblings',
  deletes: true,
  largeValues: true,
  expiring: 0,
  conditional: 0.2,
  listers: 2,
  latencyMaxMs: 10,
  diskMaxMs: 5,
  rowCacheBytes: 0,
  contextEntriesMax: 36,
  loseProbability: 0,
  meetingsPerMinute: 0,
  operatorsPerMinute: 0,
  incarnationsPerMinute: 0,
  pausesPerMinute: 0,
  scarcePerMinute: 0,
  lossyFault: 'none',
  faults: noFaults,
  healing: { ...healing, intervalMs: 5000, bytesPerSecondMax: 16 * mebi, scrubPeriodMs: 600_000 }
})

/** Like `everyRequest`, with so many splits that the quorum `available` often has no majority. */
export const manySplits: Situation = (drawn) => ({
  ...everyRequest(drawn),
  durationMs: 30_000,
  coldKeys: 60,
  faults: { ...noFaults, split: 12 }
})

/** The drawn life, in which the clients of many writes leave. */
export const leavingClients: Situation = () => ({ leaving: 0.3 })

/** Like `everyRequest`, with forwarded writes, patches and commands, many of whose clients leave. */
export const abandonedWrites: Situation = (drawn) => ({
  ...everyRequest(drawn),
  nodes: 4,
  listers: 0,
  patchesPerMinute: 600,
  commandsPerMinute: 1000,
  leaving: 0.5
})

/** Like `everyRequest`, with so many Redis commands that they overlap. */
export const redisCommands: Situation = (drawn) => ({
  ...everyRequest(drawn),
  clients: 1,
  listers: 0,
  latencyMaxMs: 100,
  commandsPerMinute: 3000
})

/** Like `everyRequest`, with tombstones that are still there at the final checks. */
export const lastingTombstones: Situation = (drawn) => {
  const life = { ...drawn, ...everyRequest(drawn) }
  return { ...life, coldKeys: 40, healing: { ...life.healing, graceMs: 3_600_000 } }
}

/** Like `everyRequest`, with watchers that stay away while their keys are deleted and the tombstones are collected. */
export const absentWatchers: Situation = (drawn) => {
  const life = { ...drawn, ...everyRequest(drawn) }
  return {
    ...life,
    durationMs: 40_000,
    clients: 2,
    coldKeys: 60,
    largeValues: false,
    listers: 0,
    watchers: 6,
    healing: { ...life.healing, intervalMs: 1000, graceMs: 0 }
  }
}

/** Like `absentWatchers`, but the tombstones are still there when the watchers return. */
export const returningWatchers: Situation = (drawn) => {
  const life = { ...drawn, ...absentWatchers(drawn) }
  return { ...life, healing: { ...life.healing, graceMs: 3_600_000 } }
}

/** Like `everyRequest`, while messages are lost, links are cut and nodes crash. Only anti-entropy repairs replicas. */
export const shortOutages: Situation = (drawn) => {
  const life = { ...drawn, ...everyRequest(drawn) }
  return {
    ...life,
    durationMs: 20_000,
    clients: 16,
    pauseMs: 300,
    loseProbability: 0.02,
    faults: { ...noFaults, crash: 6, cut: 12 },
    healing: { ...life.healing, hints: false, readRepair: 'off' }
  }
}

/** Two clients leave many keys deleted, while others list the bucket and nodes restart. */
export const deletedKeys: Situation = (drawn) => {
  const life = { ...drawn, ...everyRequest(drawn) }
  return {
    ...life,
    durationMs: 20_000,
    clients: 2,
    pauseMs: 30,
    hotKeys: 20,
    coldKeys: 40,
    burstProbability: 0,
    largeValues: false,
    listers: 8,
    faults: { ...noFaults, restart: 6 },
    healing: { ...life.healing, graceMs: 60_000 }
  }
}

/** Like `deletedKeys`, on more nodes than replicas. Their answers to a listing then have more keys together than a page. */
export const scatteredKeys: Situation = (drawn) => ({ ...deletedKeys(drawn), nodes: 6 })

/** Like `everyRequest`, while bits flip in the rows of one node. */
export const flippedRows: Situation = (drawn) => ({
  ...everyRequest(drawn),
  largeValues: false,
  lossyFault: 'flip',
  faults: { ...noFaults, lossy: 300 }
})

/** Like `shortOutages`, with little room for hints. */
export const fullHints: Situation = (drawn) => {
  const life = { ...drawn, ...shortOutages(drawn) }
  const healing = { ...life.healing, hints: true, hintBytesMax: 2048, strictProbability: 0 }
  return { ...life, nodes: 4, healing }
}

/** Node outages build up long-lived hints, with no other faults. */
export const manyHints: Situation = ({ faults, healing }) => ({
  ...longAndBusy,
  nodes: 5,
  clients: 4,
  pauseMs: 1000,
  lossyFault: 'none',
  faults: { ...faults, crash: 6, restart: 2, diskError: 0, diskFull: 0, lossy: 0 },
  healing: {
    ...healing,
    intervalMs: 5000,
    hints: true,
    hintBytesMax: mebi,
    hintAgeMs: 600_000,
    strictProbability: 0
  }
})

/** Power cuts, while hints are delivered and expire. */
export const powerCuts: Situation = (drawn) => {
  const life = { ...drawn, ...manyHints(drawn) }
  return {
    ...life,
    healing: { ...life.healing, hintAgeMs: 10_000 }
  }
}

/** Like `manyHints`, with few keys and a slow network, so that hints change during delivery. */
export const hintsThatChange: Situation = (drawn) => {
  const life = { ...drawn, ...manyHints(drawn) }
  return {
    ...life,
    hotKeys: 1,
    coldKeys: 0,
    clients: 5,
    pauseMs: 300,
    latencyMaxMs: 200,
    faults: { ...life.faults, cut: 4, clog: 4 },
    healing: { ...life.healing, intervalMs: 60_000, readRepair: 'off' }
  }
}

/** Hints expire before their targets are back. */
export const hintsThatExpire: Situation = (drawn) => {
  const life = { ...drawn, ...manyHints(drawn) }
  return { ...life, healing: { ...life.healing, intervalMs: 60_000, hintAgeMs: 10_000 } }
}

/** Network splits leave large hints that drain slowly while anti-entropy continues. */
export const slowHints: Situation = (drawn) => {
  const life = { ...drawn, ...manyHints(drawn) }
  return {
    ...life,
    nodes: 4,
    hotKeys: 2,
    coldKeys: 4,
    mode: 'siblings',
    largeValues: true,
    latencyMaxMs: Math.min(life.latencyMaxMs, 10),
    diskMaxMs: Math.min(life.diskMaxMs, 5),
    heartbeatMs: 1000,
    pausesPerMinute: 0,
    faults: { ...life.faults, crash: 0, restart: 0, cut: 0, clog: 0, split: 5 },
    healing: { ...life.healing, intervalMs: 3000, bytesPerSecondMax: 3000, readRepair: 'off' }
  }
}

/**
 * Like `slowHints`, with crashes: the replica that has a write fails, and the others are read before their hints
 * arrive.
 */
export const returningReplicas: Situation = (drawn) => {
  const life = { ...drawn, ...slowHints(drawn) }
  return {
    ...life,
    nodes: drawn.seed % 2 === 0 ? 4 : 5,
    clients: 5,
    pauseMs: 500,
    listers: 1,
    returnReads: 6,
    deletes: true,
    pausesPerMinute: 2,
    faults: { ...life.faults, crash: 8, cut: 4, split: 4 }
  }
}

/**
 * Like `slowHints`, but a node loses its disk and returns without reaching all peers. A hint may be the last copy of a
 * write.
 */
export const slowHintsAndLostDisks: Situation = (drawn) => {
  const life = { ...drawn, ...slowHints(drawn) }
  return {
    ...life,
    clients: 5,
    pauseMs: 500,
    lossyFault: 'lostDisk',
    faults: { ...life.faults, cut: 12, lossy: 8 }
  }
}

/** Like `slowHints`, but hinted values are deleted before delivery, and tombstones are collected early. */
export const slowHintsOfDeleted: Situation = (drawn) => {
  const life = { ...drawn, ...slowHints(drawn) }
  return { ...life, deletes: true, healing: { ...life.healing, graceMs: 0 } }
}

/** Nodes restart from old disks that hold values since deleted and collected, and are read at once. */
export const oldDisks: Situation = (drawn) => {
  const life = { ...drawn, ...deletedKeys(drawn) }
  return {
    ...life,
    durationMs: 90_000,
    pauseMs: 150,
    listers: 0,
    returnReads: 100,
    lossyFault: 'oldDisk',
    faults: { ...noFaults, lossy: 4 },
    healing: { ...life.healing, intervalMs: 2000, graceMs: 0 }
  }
}

/** Like `oldDisks`, with salvaged databases. */
export const salvagedDisks: Situation = (drawn) => ({ ...oldDisks(drawn), lossyFault: 'salvage' })

/** A node loses rows of hot keys, and repair is slow to restore them. */
export const forgottenRows: Situation = ({ faults, healing }) => ({
  ...longAndBusy,
  durationMs: 30_000,
  nodes: 3,
  hotKeys: 2,
  coldKeys: 0,
  clients: 5,
  pauseMs: 300,
  mode: 'siblings',
  deletes: false,
  expiring: 0,
  rowCacheBytes: 0,
  lossyFault: 'forget',
  faults: { ...faults, lossy: 90, split: 0, diskFull: 0, diskError: 0 },
  healing: { ...healing, intervalMs: 60_000, scrubPeriodMs: 600_000, readRepair: 'off' }
})

/** Like `forgottenRows`, but watermarks cover the lost versions, and their repair races with new writes. */
export const forgottenProofs: Situation = (drawn) => {
  const life = { ...drawn, ...forgottenRows(drawn) }
  return {
    ...life,
    hotKeys: 1,
    coldKeys: 20,
    pauseMs: 500,
    healing: { ...life.healing, intervalMs: 3000, bytesPerSecondMax: 16 * mebi }
  }
}

/** Like `forgottenRows`, but rows are rolled back while the cluster runs. */
export const oldRows: Situation = (drawn) => {
  const life = { ...drawn, ...forgottenRows(drawn) }
  return {
    ...life,
    lossyFault: 'rot',
    hotKeys: 1,
    coldKeys: 2,
    faults: { ...life.faults, crash: 0, restart: 0, lossy: 90 }
  }
}

/** Many partially replicated writes under constant anti-entropy. */
export const busySessions: Situation = ({ faults, healing }) => ({
  ...longAndBusy,
  nodes: 3,
  hotKeys: 2,
  coldKeys: 6,
  clients: 5,
  pauseMs: 300,
  loseProbability: 0.05,
  lossyFault: 'none',
  faults: { ...faults, lossy: 0 },
  healing: { ...healing, intervalMs: 2000, hints: false, readRepair: 'off', concurrency: 4 }
})

/** Replicas miss many writes, and only a slow anti-entropy brings them later. */
export const laggingReplicas: Situation = (drawn) => {
  const life = { ...drawn, ...busySessions(drawn) }
  return {
    ...life,
    durationMs: 60_000,
    mode: 'siblings',
    faults: { ...life.faults, cut: 10 },
    healing: { ...life.healing, intervalMs: 30_000 }
  }
}

/** Like `laggingReplicas`, with last-write-wins and clocks that all jump, so that the cluster's time goes back. */
export const skewedClocks: Situation = (drawn) => ({
  ...laggingReplicas(drawn),
  mode: 'lww',
  clockOffsetMaxMs: 60_000,
  faults: { ...noFaults, cut: 10, clockJump: 60 }
})

/** The clock of one node of three is wrong. Values and leases expire, and replicas miss writes under last-write-wins. */
export const oneWrongClock: Situation = () => ({
  ...longAndBusy,
  durationMs: 20_000,
  nodes: 3,
  replicas: [3],
  partitions: 8,
  mode: 'lww',
  hotKeys: 2,
  coldKeys: 8,
  clients: 3,
  pauseMs: 400,
  expiring: 0.5,
  ttlSecondsMax: 5,
  commandsPerMinute: 400,
  patchesPerMinute: 0,
  meetingsPerMinute: 0,
  heartbeatMs: 1000,
  latencyMaxMs: 10,
  clockOffsetMaxMs: 0,
  lossyFault: 'none',
  faults: { ...noFaults, clockJump: 30, split: 3, crash: 6 }
})

/** Like `deletedKeys`, but replicas miss deletes, whose tombstones have no grace period. */
export const missedDeletes: Situation = (drawn) => {
  const life = { ...drawn, ...deletedKeys(drawn) }
  return {
    ...life,
    durationMs: 30_000,
    listers: 0,
    faults: { ...noFaults, crash: 8 },
    healing: { ...life.healing, graceMs: 0, hints: false, readRepair: 'off' }
  }
}

/** Bits flip in rows that are rarely read or written, so that only the scrub finds them. */
export const rottingRows: Situation = (drawn) => ({
  ...forgottenProofs(drawn),
  lossyFault: 'flip'
})

/** Operators pause and resume repair while nodes restart, on disks that keep what they are given. */
export const busyOperators: Situation = ({ faults }) => ({
  durationMs: 30_000,
  pauseMs: 5000,
  operatorsPerMinute: 60,
  lossyFault: 'none',
  faults: { ...faults, restart: 10, diskFull: 0, diskError: 0, lossy: 0 }
})

/** Batches fail often, and nodes crash soon afterwards. */
export const failingDisks: Situation = (drawn) => ({
  ...laggingReplicas(drawn),
  faults: { ...drawn.faults, diskError: 12, crash: 6, lossy: 0 }
})

/** Half of all writes are forwarded, and their coordinators crash before they answer. */
export const forwardedWrites: Situation = (drawn) => ({
  ...shortOutages(drawn),
  nodes: 6,
  clients: 32,
  hotKeys: 8,
  coldKeys: 30,
  deletes: false,
  largeValues: false,
  latencyMaxMs: 100,
  faults: { ...noFaults, crash: 15, cut: 15 }
})

/** Clients read and overwrite forwarded writes whose coordinators cannot confirm them in time. */
export const slowCoordinators: Situation = (drawn) => ({
  ...everyRequest(drawn),
  nodes: 5,
  mode: drawn.seed % 2 === 0 ? 'lww' : 'siblings',
  clients: 32,
  pauseMs: 100,
  coldKeys: 0,
  listers: 0,
  largeValues: false,
  latencyMaxMs: 20,
  faults: { ...noFaults, clog: 60, cut: 30 }
})

/** Nodes stop cleanly, which writes the checkpoints of their trees, and crash after further writes. */
export const restartsAndCrashes: Situation = (drawn) => ({
  ...everyRequest(drawn),
  durationMs: 90_000,
  clients: 2,
  pauseMs: 500,
  faults: { ...noFaults, restart: 12, crash: 12 }
})

/** Short lives with exact clocks and sound disks, which reach the checks of `request-promises.ts`. */
export const exactClocks: Situation = ({ faults }) => ({
  nodes: 5,
  replicas: [3],
  durationMs: 5000,
  clockOffsetMaxMs: 0,
  driftPpmMax: 0,
  changesPerMinute: 0,
  meetingsPerMinute: 0,
  lossyFault: 'none',
  faults: { ...faults, clockJump: 0, lossy: 0 }
})

/** Documents are patched through nodes that pause, and whose incarnations end often. */
export const patchedDocuments: Situation = () => ({
  durationMs: 40_000,
  nodes: 5,
  replicas: [3],
  pauseMs: 5000,
  patchesPerMinute: 300,
  pausesPerMinute: 20,
  incarnationsPerMinute: 20
})

/** Documents on three nodes that are often cut off. Their writers retire quickly, and one disk loses rows or goes back. */
export const documentsOnBadDisks: Situation = ({ seed, faults, healing }) => ({
  durationMs: 40_000,
  nodes: 3,
  replicas: [3],
  pauseMs: 10_000,
  calm: 1,
  heartbeatMs: 1000,
  clockOffsetMaxMs: 0,
  patchesPerMinute: 300,
  incarnationsPerMinute: 20,
  commandsPerMinute: 0,
  changesPerMinute: 0,
  meetingsPerMinute: 0,
  dropsPerMinute: 0,
  rowCacheBytes: 0,
  lossyFault: (['oldDisk', 'forget', 'rot'] as const)[seed % 3] ?? 'none',
  faults: { ...faults, split: 2, clockJump: 0, lossy: seed % 3 === 0 ? 6 : 20 },
  healing: { ...healing, intervalMs: 1000, graceMs: 0 }
})

/** Frequent bucket changes under network cuts and message loss. */
export const bucketsThatChange: Situation = ({ faults }) => ({
  durationMs: 30_000,
  pauseMs: 5000,
  mode: 'lww',
  bucketChangesPerMinute: 60,
  loseProbability: 0.05,
  faults: { ...faults, crash: 3, cut: 6 }
})

/** Buckets are dropped while nodes are down or cut off. */
export const droppedBuckets: Situation = ({ faults }) => ({
  durationMs: 30_000,
  pauseMs: 5000,
  dropsPerMinute: 40,
  heartbeatMs: 5000,
  lossyFault: 'none',
  victimDies: false,
  faults: { ...faults, crash: 4, cut: 6, lossy: 0 }
})

/** A bucket keeps reaching its quota while nodes are down or cut off. */
export const fullBucket: Situation = (drawn) => ({
  ...droppedBuckets(drawn),
  dropsPerMinute: 0,
  quotaRequestsPerMinute: 240
})

/** Three nodes do little but drop buckets and change their types, and crash inside those calls. */
export const interruptedDrops: Situation = (drawn) => ({
  ...longAndBusy,
  ...droppedBuckets(drawn),
  nodes: 3,
  partitions: 8,
  clients: 1,
  coldKeys: 2,
  listers: 0,
  watchers: 0,
  patchesPerMinute: 0,
  operatorsPerMinute: 0,
  pausesPerMinute: 0,
  scarcePerMinute: 0,
  dropsPerMinute: 100,
  latencyMaxMs: 20,
  heartbeatMs: 1000,
  faults: { ...noFaults, crash: 0.1, cut: 2, clog: 4 }
})

/** Replicas in two regions fail one by one, and many requests go to non-replicas. */
export const regionsThatFail: Situation = ({ faults, healing }) => ({
  replicas: [1, 1],
  nodes: 5,
  regionCutsPerMinute: 1,
  changedSettings: 0,
  hotKeys: 4,
  coldKeys: 0,
  clients: 5,
  pauseMs: 600,
  lossyFault: 'none',
  faults: {
    ...faults,
    crash: 6,
    restart: 2,
    cut: 2,
    split: 0,
    diskError: 0,
    diskFull: 0,
    lossy: 0
  },
  healing: { ...healing, intervalMs: 20_000, hints: false, strictProbability: 1, readRepair: 'off' }
})

/** One region has three replicas and a fallback, so that most objects pass through a relay. */
export const relayedWrites: Situation = () => ({
  replicas: [3, 2],
  nodes: 6,
  regionCutsPerMinute: 2,
  durationMs: 30_000
})

/** Simulates keys written by so many incarnations that every context is truncated. */
export const oldKeys: Situation = (drawn) => ({ ...laggingReplicas(drawn), contextEntriesMax: 0 })

/** Nodes go through thousands of incarnations that write, so that reports are archived all the time. */
export const crashLoops: Situation = ({ faults, healing }) => ({
  incarnationsPerMinute: 1000,
  durationMs: 120_000,
  deletes: true,
  faults: { ...faults, crash: 3, restart: 3 },
  healing: { ...healing, intervalMs: 3000, graceMs: 0 }
})

/** Copies of data directories start elsewhere all the time. */
export const copiedDirectories: Situation = () => ({
  meets: 'copies',
  meetingsPerMinute: 12,
  durationMs: 60_000
})

/** Two clusters meet all the time. */
export const twoClusters: Situation = ({ faults }) => ({
  meets: 'cluster',
  meetingsPerMinute: 12,
  durationMs: 60_000,
  changedSettings: 0,
  lossyFault: 'none',
  faults: { ...faults, lossy: 0 }
})

/** The members change all the time. */
export const manyChanges: Situation = () => ({
  changesPerMinute: 10,
  durationMs: 60_000
})

/** Five nodes with three replicas: two of them join and leave again and again, while the network splits. */
export const comingAndGoing: Situation = ({ faults }) => ({
  ...longAndBusy,
  nodes: 3,
  spares: 2,
  changesPerMinute: 8,
  onlySpares: true,
  autoJoin: false,
  victimDies: false,
  meetingsPerMinute: 0,
  mode: 'siblings',
  deletes: false,
  expiring: 0,
  clients: 5,
  pauseMs: 1000,
  lossyFault: 'none',
  faults: { ...faults, split: 3, lossy: 0 }
})

/**
 * Nodes join and leave, or one keeps losing its disk, and either side crashes in the middle of the row streams that fill
 * them. A partition takes several messages, and clients delete keys whose tombstones are collected soon.
 */
export const interruptedFills: Situation = (drawn) => {
  const life = { ...drawn, ...comingAndGoing(drawn) }
  const losesDisk = drawn.seed % 2 === 0
  return {
    ...life,
    durationMs: 60_000,
    partitions: 8,
    ballastKeys: 1000,
    streamCrashProbability: 0.15,
    cloneProbability: 0,
    pausesPerMinute: 0,
    scarcePerMinute: 0,
    spares: 1,
    changesPerMinute: losesDisk ? 0 : 6,
    deletes: true,
    pauseMs: 500,
    lossyFault: losesDisk ? 'lostDisk' : 'none',
    faults: { ...noFaults, cut: 1, lossy: losesDisk ? 3 : 0 },
    healing: {
      ...life.healing,
      graceMs: 0,
      bytesPerSecondMax: mebi,
      latencyTargetMs: 60_000,
      scrubPeriodMs: 600_000
    }
  }
}

/** Every member has twins. A wiped node or a replacement becomes a clone, while tombstones are collected early. */
export const clones: Situation = ({ seed, faults, healing, lossyFault }) => {
  const losesDisk = seed % 2 === 0
  return {
    nodes: 3,
    replicas: [3],
    spares: 1,
    durationMs: 40_000,
    clients: 4,
    pauseMs: 300,
    cloneProbability: 1,
    deletes: true,
    meetingsPerMinute: 0,
    autoJoin: false,
    onlyReplacements: true,
    changesPerMinute: losesDisk ? 0 : 10,
    lossyFault: losesDisk ? 'lostDisk' : lossyFault,
    faults: { ...faults, lossy: losesDisk ? 4 : faults.lossy },
    healing: { ...healing, graceMs: 0 }
  }
}

/** Nearly all requests are commands on consistent keys. Proposers change often, and tombstones are collected soon. */
export const consistentKeys: Situation = ({ seed, faults, healing }) => ({
  durationMs: 60_000,
  commandsPerMinute: 600,
  nodes: 3 + (seed % 2),
  replicas: [[5], [2, 2, 1]][seed % 7] ?? [3],
  partitions: 8,
  clients: 2,
  pauseMs: 1000,
  coldKeys: 2,
  listers: 0,
  watchers: 0,
  patchesPerMinute: 0,
  dropsPerMinute: 0,
  operatorsPerMinute: 0,
  calm: 1,
  heartbeatMs: 2000,
  bytesAcrossRegionsMax: 16 * mebi,
  faults: { ...faults, crash: 3, cut: 4, split: 1 },
  healing: { ...healing, intervalMs: 8000, graceMs: 0, bytesPerSecondMax: 16 * mebi }
})

/** Like `consistentKeys`, while one node keeps losing data. */
export const consistentDisks: Situation = (drawn) => {
  const life = { ...drawn, ...consistentKeys(drawn) }
  const lossyFault = (['oldDisk', 'lostDisk', 'salvage'] as const)[drawn.seed % 5] ?? 'flip'
  const faults = { ...life.faults, crash: 1, lossy: lossyFault === 'flip' ? 20 : 5 }
  return { ...consistentKeys(drawn), lossyFault, faults, meetingsPerMinute: 0, rowCacheBytes: 0 }
}

/** A short life of three nodes, whose only faults are cut links and the rows of one disk that vanish or revert. */
export const consistentRows: Situation = (drawn) => ({
  ...consistentKeys(drawn),
  durationMs: 30_000,
  nodes: 3,
  replicas: [3],
  changesPerMinute: 0,
  meetingsPerMinute: 0,
  pausesPerMinute: 0,
  scarcePerMinute: 0,
  loseProbability: 0,
  latencyMaxMs: 10,
  lossyFault: 'forget',
  rowCacheBytes: 0,
  faults: { ...noFaults, cut: 2, lossy: 1 }
})

/** Like `consistentKeys` on three nodes, while one keeps losing synced batches of its log. */
export const shortLogs: Situation = (drawn) => ({
  ...consistentKeys(drawn),
  nodes: 3,
  replicas: [3],
  lossyFault: 'shortLog',
  meetingsPerMinute: 0,
  changesPerMinute: 0,
  pausesPerMinute: 0,
  scarcePerMinute: 0,
  loseProbability: 0,
  latencyMaxMs: 10,
  faults: { ...noFaults, lossy: 3 }
})

/** Like `consistentKeys`, while the members change all the time. */
export const consistentChanges: Situation = (drawn) => ({
  ...consistentKeys(drawn),
  faults: drawn.faults,
  changesPerMinute: 10
})

/** Clients use every type of bucket while the members change. The load is light, because many nodes make a life expensive. */
const changingWithAllTypes = ({ faults, healing }: LifeParameters) => ({
  durationMs: 60_000,
  replicas: [3],
  sharedHosts: 0,
  changesPerMinute: 12,
  autoJoin: false,
  meetingsPerMinute: 0,
  clients: 8,
  pauseMs: 500,
  patchesPerMinute: 100,
  commandsPerMinute: 150,
  // A change needs nearly all nodes. With the usual faults and limits, few would end before the faults do.
  bytesAcrossRegionsMax: 16 * mebi,
  latencyMaxMs: 10,
  calm: 1,
  heartbeatMs: 1000,
  scarcePerMinute: 0,
  regionCutsPerMinute: 0.5,
  faults: { ...faults, crash: 1.5, cut: faults.cut / 2, split: faults.split / 2, diskFull: 0 },
  healing: {
    ...healing,
    intervalMs: Math.max(healing.intervalMs, 15_000),
    bytesPerSecondMax: 16 * mebi,
    latencyTargetMs: 60_000
  }
})

/** Copysets split, merge and dissolve among five to ten members. Most requests reach a member that is no replica. */
export const changingGroups: Situation = (drawn) => {
  const nodes = [6, 8, 9][drawn.seed % 3] ?? 6
  return { ...changingWithAllTypes(drawn), nodes, spares: Math.min(3, 10 - nodes), partitions: 16 }
}

/** A cluster without regions gains a second region, retires one of the two, and so on. */
export const changingRegions: Situation = (drawn) => {
  const nodes = drawn.seed % 3 === 0 ? 4 : 3
  return {
    ...changingWithAllTypes(drawn),
    nodes,
    spares: nodes,
    partitions: 8,
    changesRegions: true
  }
}

/** An operator backs up and restores all the time, while nodes crash, freeze and are cut off. */
export const restoring: Situation = ({
  seed,
  nodes,
  replicas,
  faults,
  latencyMaxMs,
  commandsPerMinute
}) => ({
  restoredTypes: seed % 3 === 0 ? ['crdt'] : ['siblings', 'lww', 'crdt', 'consistent'],
  durationMs: 60_000,
  nodes: Math.min(nodes, 5),
  latencyMaxMs: Math.min(latencyMaxMs, 50),
  // The checks need a true time, and a majority that survives the loss of a node.
  replicas: replicas.reduce((a, b) => a + b) < 3 ? [3] : replicas,
  clockOffsetMaxMs: seed % 2 === 0 ? 0 : 100,
  // A large block would be compressed in another thread, and a restore expires the cursors of some other buckets.
  largeValues: false,
  watchers: 0,
  meetingsPerMinute: 0,
  clients: 4,
  pauseMs: 1000,
  commandsPerMinute: Math.min(100, commandsPerMinute + 20),
  pausesPerMinute: 2,
  faults: { ...faults, crash: faults.crash + 0.5, cut: faults.cut + 1, split: faults.split + 2 }
})

/** The default of `npm run sim`: one life in ten has changing groups, one has changing regions, and one has restores. */
export const usualMix: Situation = (drawn) => {
  if (drawn.seed % 10 === 4) return changingGroups(drawn)
  if (drawn.seed % 10 === 6) return restoring(drawn)
  return drawn.seed % 10 === 9 ? changingRegions(drawn) : {}
}
