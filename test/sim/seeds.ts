import type { LifeParameters } from './life-parameters.ts'
import type { LifeTask } from './runner/messages.ts'

/** A life that once failed. */
export interface FailedSeed {
  readonly seed: number
  readonly override: Partial<LifeParameters>
  /** The life was found after membership changes had been added, so `older` does not apply. */
  readonly hasChanges?: true
  /** The bug that it found. */
  readonly found: string
}

/** Regression seeds. Run them through `lifeOf`. */
export const failedSeeds: readonly FailedSeed[] = [
  {
    seed: 1047,
    override: { nodes: 7 },
    found: 'reads with r=all failed forever on a damaged row that no other replica held'
  },
  {
    seed: 1394,
    override: {},
    found:
      'the same with synced writes: the row was damaged on the only replica that had acknowledged it'
  },
  {
    seed: 7322,
    override: {},
    found: 'a row stayed unreadable because no other replica had its damaged large value'
  },
  {
    seed: 535,
    override: {},
    found: 'differences two minutes ahead of a clock counted as too recent to repair'
  },
  {
    seed: 580,
    override: {},
    found: 'late messages of a finished session let a node exceed its session limit'
  },
  {
    seed: 100122,
    override: { nodes: 5 },
    found:
      'an old disk compared equal to a replica with a collectable tombstone, and resurrected the value after collection'
  },
  {
    seed: 100348,
    override: {},
    found: 'without read repair, a damaged tombstone that all peers had collected stayed unreadable'
  },
  {
    seed: 100761,
    override: {},
    found:
      'checker bug: rows of the last converging session were counted as traffic between equal replicas'
  },
  {
    seed: 1000234,
    override: { pausesPerMinute: 1.4168987864123568, returnReads: 2 },
    found:
      'a proof that arrived while the store closed was written too late and crashed the process'
  },
  {
    seed: 4000538,
    override: { nodes: 5, pausesPerMinute: 2.9757809909802115, returnReads: 0 },
    found:
      'checker bug: a hinted version superseded by a collected tombstone counted as never seen by a replica'
  },
  {
    seed: 5000066,
    override: { nodes: 6, returnReads: 6 },
    found:
      "a coordinator's disk failed after a hint was sent, and watermarks passed a write that existed only as that hint"
  },
  {
    seed: 5004203,
    override: { pausesPerMinute: 2.4801314154647636, returnReads: 6 },
    found:
      "a node with an old disk served a deleted value to an r=1 read before it had its peers' watermarks"
  },
  {
    seed: 5005803,
    override: { returnReads: 6 },
    found: 'likewise'
  },
  {
    seed: 5009918,
    override: { pausesPerMinute: 2.893967449745888, returnReads: 6 },
    found: 'likewise'
  },
  {
    seed: 5011079,
    override: { returnReads: 6 },
    found: 'likewise'
  },
  {
    seed: 5019858,
    override: { pausesPerMinute: 2.8183654250205343, returnReads: 6 },
    found: 'likewise'
  },
  {
    seed: 5015707,
    override: {},
    found:
      'read repair after a failed read pushed a rolled-back row to replicas that had collected it'
  },
  {
    seed: 5010311,
    override: { pausesPerMinute: 1.701102131273977 },
    found:
      'a coordinator lost its disk, watermarks passed a write that survived only as a hint, and the hint was quarantined'
  },
  {
    seed: 7000289,
    override: { nodes: 5, returnReads: 2 },
    found: 'checker bug: an r=1 read cannot detect a rolled-back row before the scrub'
  },
  {
    seed: 7013777,
    override: { pausesPerMinute: 2.6674354761243846, returnReads: 0 },
    found:
      'a damaged row was never repaired if one peer held its tombstone and another had collected it'
  },
  {
    seed: 7009778,
    override: { pausesPerMinute: 2.775487930824024 },
    found: 'checker bug: an isolated node cannot detect that its disk is old'
  },
  {
    seed: 8503862,
    override: {
      partitions: 8,
      durationMs: 120_000,
      calm: 4,
      rowCacheBytes: 2048,
      pausesPerMinute: 1.68872316935442
    },
    found:
      'an actor continued on a rolled-back row, so its next write superseded the lost versions on other replicas'
  },
  {
    seed: 8516476,
    override: { partitions: 8, durationMs: 30_000, calm: 2, rowCacheBytes: 2048, returnReads: 6 },
    found: 'checker bug: replicas counted as equal while only one had some unsynced rows'
  },
  {
    seed: 8519725,
    override: { durationMs: 30_000, calm: 2, rowCacheBytes: 16_384 },
    found: 'likewise'
  },
  {
    seed: 8604586,
    override: {},
    found:
      'checker bug: a read had to return a write that both acknowledging replicas had lost in power failures'
  },
  {
    seed: 8805233,
    override: {},
    found:
      'a node that became a member alone dropped its half-open links, and neither side redialed'
  },
  {
    seed: 21001099,
    override: {},
    found: 'checker bug: a row key with flipped bits could not be parsed'
  },
  {
    seed: 21003611,
    override: {},
    found: 'checker bug: replicas counted as equal while one had an undetected damaged row'
  },
  {
    seed: 600000016,
    override: {
      partitions: 8,
      durationMs: 60_000,
      rowCacheBytes: 16_384,
      pausesPerMinute: 1.5670603240748302,
      expiring: 0.5
    },
    found: "every session resent a value that had expired only by the receiver's clock"
  },
  {
    seed: 100000450,
    override: {
      durationMs: 60_000,
      calm: 2,
      rowCacheBytes: 2048,
      pausesPerMinute: 0.9514704707606232,
      expiring: 0.5,
      listers: 1,
      conditional: 0.1,
      returning: 0.1,
      hasty: 0.2
    },
    found:
      'checker bug: replicas counted as equal by fast clocks while others still had values to send'
  },
  {
    seed: 2000000041,
    override: {
      partitions: 8,
      durationMs: 60_000,
      calm: 4,
      returnReads: 2,
      expiring: 0.5,
      listers: 1,
      returning: 0.5
    },
    found: 'checker bug: clocks count whole milliseconds, so a value can expire up to 1 ms early'
  },
  {
    seed: 2000021597,
    override: {
      durationMs: 60_000,
      calm: 4,
      rowCacheBytes: 16_384,
      returnReads: 2,
      replicas: [2, 1],
      modeChangesPerMinute: 1.0385776687026314,
      operatorsPerMinute: 20,
      hasty: 0.2
    },
    found:
      'checker bug: last-write-wins dropped a delete, and an absent replica later returned the value as a sibling'
  },
  {
    seed: 2100011445,
    override: {
      partitions: 8,
      durationMs: 60_000,
      pausesPerMinute: 1.3153812963904596,
      returnReads: 2,
      modeChangesPerMinute: 2.512471344788733,
      returning: 0.5
    },
    found: 'checker bug: the same with an overwrite instead of a delete'
  },
  {
    seed: 2300001056,
    override: {
      durationMs: 120_000,
      calm: 4,
      pausesPerMinute: 1.2790110145853295,
      returnReads: 6,
      returning: 0.5,
      hasty: 0.2
    },
    found:
      "a write forwarded over a slow link, before the peer's clock was known, was applied long after its timeout"
  },
  {
    seed: 786,
    override: {
      partitions: 8,
      durationMs: 120_000,
      calm: 2,
      bucketChangesPerMinute: 30,
      listers: 1,
      conditional: 0.1
    },
    found: 'the checker expected silence before the scrub had found a lost row'
  },
  {
    seed: 100992,
    override: {
      partitions: 8,
      durationMs: 120_000,
      rowCacheBytes: 16_384,
      returnReads: 6,
      bucketChangesPerMinute: 6,
      listers: 2,
      conditional: 0.1,
      returning: 0.5,
      hasty: 0.2,
      scarcePerMinute: 1
    },
    found:
      'a shortened context was stale on a replica that had collected a tombstone before the others'
  },
  {
    seed: 147,
    override: { durationMs: 30_000 },
    hasChanges: true,
    found:
      'a new node with few reports adopted too low a watermark, and took its disk for an old copy'
  },
  {
    seed: 2221,
    override: { durationMs: 60_000 },
    hasChanges: true,
    found: 'the checker took a forwarded write for abandoned when its first node stopped'
  },
  {
    seed: 1000106,
    override: {},
    hasChanges: true,
    found: 'a write with w=2 was confirmed by one replica, because a change lowered N meanwhile'
  },
  {
    seed: 1002365,
    override: {},
    hasChanges: true,
    found:
      'checker bug: a new replica had to hold the siblings of a collectable last-write-wins winner'
  },
  {
    seed: 1010525,
    override: {},
    hasChanges: true,
    found:
      'a write stayed in flight for ever and held the watermark, because one node was a new replica and a fallback'
  },
  {
    seed: 2001006,
    override: {},
    hasChanges: true,
    found: 'a listing whose time was up started again on a new ring, and overran its timeout'
  },
  {
    seed: 3002483,
    override: {},
    hasChanges: true,
    found:
      'a restarted replica missed a hint, because its holder had not yet dialed it and so did not announce it'
  },
  {
    seed: 3003116,
    override: {},
    hasChanges: true,
    found: 'checker bug: an erased node that reached no seed counted as a filled replica'
  },
  {
    seed: 3010215,
    override: {},
    hasChanges: true,
    found:
      'checker bug: a new replica that was down during a cancel counted as filled when it joined again'
  },
  {
    seed: 4002950,
    override: {},
    hasChanges: true,
    found: 'checker bug: a node joined by itself after the check of healing had begun'
  },
  {
    seed: 4007893,
    override: {},
    hasChanges: true,
    found:
      'checker bug: the operator dropped last copies that the sibling limit kept from being restored'
  },
  {
    seed: 4011906,
    override: {},
    hasChanges: true,
    found: 'checker bug: a tombstone counted as kept because its collection was not synced'
  },
  {
    seed: 4015178,
    override: {},
    hasChanges: true,
    found:
      'checker bug: a new replica had to have values that a collectable tombstone had superseded'
  },
  {
    seed: 5000167,
    override: {},
    hasChanges: true,
    found:
      'a node that had lost its metadata delivered its hints to itself, and so founded a cluster'
  }
]

/** Pins the parameters that were added after these seeds, so that their lives stay the same. */
const older: Partial<LifeParameters> = {
  partitions: 16,
  durationMs: 240_000,
  calm: 1,
  rowCacheBytes: 0,
  pausesPerMinute: 0,
  returnReads: 0,
  replicas: [3],
  changedSettings: 0,
  previousReleases: 0,
  modeChangesPerMinute: 0,
  expiring: 0,
  operatorsPerMinute: 0,
  bucketChangesPerMinute: 0,
  listers: 0,
  conditional: 0,
  returning: 0,
  hasty: 0,
  scarcePerMinute: 0,
  changesPerMinute: 0
}

/** Returns the task for a regression seed. The nightly run starts with these; the tests run their first minute. */
export function lifeOf({ seed, override, hasChanges }: FailedSeed): LifeTask {
  return { seed, override: { ...(hasChanges ? {} : older), ...override } }
}
