/** The JSON of the status routes. These schemas also give the types, the OpenAPI document and the reference. */

import { type Static, Type } from 'typebox'
import type { ReportOf } from '../../core/report-of.ts'
import {
  anyInteger,
  anyNumber,
  anyText,
  count,
  dateTime,
  nullable,
  text,
  yesOrNo
} from '../../core/schema-parts.ts'
import { memberStates } from '../../ring/member.ts'
import { host, membershipSchema } from '../membership/schemas.ts'

const texts = (description: string) => Type.Array(anyText, { description })
const number = (description: string) => Type.Number({ description })
const share = (description: string) => number(`${description}, from 0 to 1`)
/** A number that is null while it is not known. */
const figure = (description: string) => nullable(anyNumber, { description })

export const healthStates = ['healthy', 'recovering', 'degraded', 'unavailable'] as const

export const findingKinds = [
  'availability',
  'votes',
  'reachability',
  'speed',
  'members',
  'identity',
  'versions',
  'settings',
  'clocks',
  'disks',
  'files',
  'sizing',
  'damage',
  'quarantine',
  'certificates',
  'transitions',
  'differences',
  'verification',
  'repair',
  'hints',
  'copies',
  'quorums',
  'quotas',
  'keys',
  'processes',
  'transactions',
  'refusals',
  'backups'
] as const

/** `unknown` stands for a value that a node of a later release has reported, here and in `eventOutcomes`. */
export const repairKinds = ['incremental', 'full', 'dry run', 'background', 'unknown'] as const

export const backgroundRepairStates = ['running', 'slowed', 'paused'] as const

export const nodeStates = ['ready', 'starting', 'stopping', 'down', 'silent'] as const

export const eventOutcomes = [
  'running',
  'done',
  'incomplete',
  'failed',
  'cancelled',
  'interrupted',
  'superseded',
  'raised',
  'resolved',
  'unknown'
] as const

const health = Type.Object({
  state: Type.Enum(healthStates),
  summary: text('What the state means for clients that use the default quorums'),
  unreadable: share('The keys that cannot be read, in the type of bucket that fares worst'),
  unwritable: share('The keys that cannot be written, in the type of bucket that fares worst'),
  copiesMissing: count('The highest number of replicas that are down in any partition')
})

const replicas = Type.Object({
  summary: text('Whether the replicas are equal, as far as any member knows'),
  partitions: anyInteger,
  differing: count('Partitions in which a replica is known to lack something'),
  unverified: count('Partitions whose running replicas were never found equal'),
  verifiedAt: nullable(dateTime, {
    description:
      'The oldest verification of any partition; null while a replica is down, differs or has hints waiting'
  }),
  keys: figure(
    'Keys in the cluster, without tombstones; null while they are counted, and for an access token that is limited to some buckets'
  )
})

const tolerance = Type.Object({
  summary: text('How many nodes the cluster can lose at the same time'),
  groups: Type.Array(
    Type.Object({
      members: texts('The members of the group'),
      spare: count('How many more hosts the group can lose and keep serving all its keys')
    }),
    {
      description:
        'In each region, one group holds all replicas of a partition. The first is group 1'
    }
  )
})

const finding = Type.Object({
  severity: Type.Enum(['problem', 'warning', 'info'], {
    description: 'A problem makes the cluster degraded'
  }),
  kind: Type.Enum(findingKinds),
  text: anyText,
  advice: text('What the operator should do. It is empty if no action is needed'),
  bucket: Type.Optional(text('The bucket of the key that a finding of the kind `keys` names'))
})

const repair = Type.Object({
  id: nullable(
    text(
      'The id for /admin/repair/{id} on the node that runs the repair; null for background repair'
    )
  ),
  node: text('The node that runs the repair'),
  kind: Type.Enum(repairKinds),
  peers: texts('The peers of the repair'),
  startedAt: dateTime,
  partitions: Type.Object({
    done: anyInteger,
    total: count('The partitions to compare, each counted once for each peer')
  }),
  progress: share('The estimated share of the work that is done'),
  etaSeconds: figure(
    'For background repair, the time until both nodes have all their rows, however many sessions that takes; null while there is no progress, or divergence grows faster than repair removes it'
  ),
  differences: count('The keys that were found to differ'),
  rowsRead: count('The rows that were read, on both sides together'),
  rows: count('The rows that were shipped, in both directions'),
  bytes: anyInteger
})

const entropy = Type.Object({
  regions: texts(
    'The two regions between which rows are missing. Within one region, both are the same'
  ),
  backlog: number('Copies of rows that are known to be missing'),
  divergingPerSecond: number(
    'The recent rate of missed writes; 0 unless they have gone on for some seconds'
  ),
  convergingPerSecond: number('The recent rate at which hints and sessions deliver copies'),
  etaSeconds: figure(
    'The time until the backlog is gone at these rates; null if the backlog does not shrink, or a member that is behind is down'
  ),
  summary: anyText
})

const wait = Type.Object({
  what: anyText,
  waitsFor: anyText,
  summary: text('The fields `what` and `waitsFor` as a sentence')
})

export const storageSchema = Type.Object(
  {
    liveBytes: number('The size of the current rows and values, before compression'),
    deadBytes: number(
      'An upper bound on the size of the replaced and deleted rows that are still on disk'
    ),
    compactionDebtBytes: number('The bytes that the pending compactions must rewrite'),
    writeAmplification: number(
      'Bytes written to disk for each byte stored, since the start of the node'
    ),
    fileLiveBytes: number('The size of the current values in the value files, after compression'),
    fileDeadBytes: number('The size of the replaced and deleted values in the value files'),
    valueCacheHits: number('The large values that were read from their cache since the start'),
    valueCacheMisses: number('The large values that were read from the disk since the start')
  },
  { title: 'StorageFigures' }
)

export const compactionSchema = Type.Object(
  {
    state: Type.Enum(['none', 'running', 'done', 'failed']),
    progress: number('The fraction of the key ranges that is compacted'),
    reason: nullable(text('Why the compaction has failed')),
    storage: storageSchema
  },
  { title: 'Compaction' }
)

const node = Type.Object({
  id: anyText,
  host,
  http: anyText,
  sharedHttp: text('The address that the processes of its host share, or empty'),
  peer: anyText,
  zone: anyText,
  region: anyText,
  membership: Type.Enum(memberStates),
  waiting: yesOrNo('The node is in no layout and waits for a join'),
  state: Type.Enum(nodeStates, {
    description: 'A node is silent if it runs, but has not answered'
  }),
  aboutToStop: yesOrNo('Its supervisor has announced that it will stop the node'),
  downAsSeenBy: texts('The members that cannot reach this node'),
  slowness: nullable(
    text('Why the node is slow, such as "its disk takes 700 ms for a sync"; null if it is not')
  ),
  version: nullable(anyText),
  epoch: nullable(anyText),
  uptimeSeconds: figure(
    'The time since the node has started. This and the other figures are null if the node has not answered'
  ),
  partitionsOwned: anyInteger,
  partitionsHeld: anyInteger,
  keys: figure(
    'The number of keys, without tombstones; null while the node counts them after a crash or a clone'
  ),
  dataBytes: figure('The size of its data directory'),
  storage: nullable(storageSchema),
  diskFreeBytes: figure('The free space on the disk of its data directory'),
  diskBytes: figure('The size of that disk'),
  certificateSeconds: figure(
    'The time until its certificate or a CA on the path expires; null without TLS'
  ),
  memoryBytes: figure('The resident memory of its process'),
  cpu: figure('The processor time that it uses, in cores'),
  requestsPerSecond: figure(
    'The rate of the data requests that clients send to it. Each key of a batch counts'
  ),
  syncMs: figure('The longest of its recent syncs. An unfinished sync counts with its age'),
  roundTripMs: figure(
    'The median of its round trips to its peers. A usual round trip to another region counts as 0'
  ),
  p99Ms: figure(
    'The 99th percentile of the latency of its data requests in the last two seconds; null if there were none'
  ),
  hints: nullable(
    Type.Object({
      count: count('The hints that this node keeps for other nodes'),
      bytes: anyInteger
    })
  ),
  behind: Type.Object({
    rows: figure(
      'The rows that it is known to lack. Missed overwrites without hints count as one row in each partition. Null if that is not known'
    ),
    partitions: figure(
      'The partitions in which it is known to differ; null if only hints tell what it lacks'
    ),
    etaSeconds: figure(
      'The time until it has caught up; null while it is down, while no rows arrive, and in their first seconds'
    )
  }),
  healing: nullable(
    Type.Object({
      readRepairs: count('The replicas that its reads have repaired since its start'),
      tombstonesUnproven: count(
        'Its tombstones that wait for the proof that every replica has them'
      ),
      tombstonesInGrace: count('Its tombstones that wait for the end of `tombstones.graceMs`'),
      tombstonesCollected: count('The tombstones that it has collected since its start'),
      rowsRead: count('The rows that it has read for anti-entropy since its start'),
      rowsShipped: count('The rows that it has sent or received in anti-entropy since its start'),
      leavesCompared: count('The differing leaves in the sessions that it has started'),
      leavesExplained: count('Those that the key logs explained, and that were not read whole'),
      keyLogBytes: count('The size of its key log')
    })
  ),
  repair: nullable(
    Type.Object({
      state: Type.Enum(backgroundRepairStates, { description: 'The state of background repair' }),
      reason: nullable(anyText),
      isPaused: yesOrNo('Whether an operator has paused background repair'),
      oldestEqualSeconds: figure(
        'The age of the oldest verification among its partitions; null if one was never verified'
      ),
      neverEqual: count('Partitions that were never verified')
    })
  )
})

const event = Type.Object({
  kind: Type.Enum(['repair', 'members', 'backup', 'alarm']),
  node: nullable(
    text('The node that did the work or raised the alarm. An alarm is only the view of that node')
  ),
  subject: anyText,
  outcome: Type.Enum(eventOutcomes, {
    description: 'An alarm is raised or resolved. The other outcomes are those of work'
  }),
  detail: anyText,
  startedAt: dateTime,
  finishedAt: nullable(dateTime)
})

const hotKey = Type.Object({
  bucket: anyText,
  key: anyText,
  readsPerSecond: number('An estimate, in which the last 20 seconds count most'),
  writesPerSecond: anyNumber,
  bytesPerSecond: figure(
    'The bytes that its reads and writes move. Each counts with the whole key, even a patch. Null if the key was not measured, as are `bytes` and `siblings`'
  ),
  bytes: figure('The stored size of all its siblings, or of the state of a document'),
  siblings: figure('The number of its values')
})

export const overviewSchema = Type.Object(
  {
    health,
    replicas,
    tolerance,
    findings: Type.Array(finding, {
      description: 'The findings about the cluster, the most severe first'
    }),
    repairs: Type.Array(repair, { description: 'The repairs that run on any node' }),
    featureLevel: count(
      'The feature level of the cluster. It rises when all nodes follow a higher one, and older releases are then refused'
    ),
    change: membershipSchema.properties.change,
    waits: Type.Array(wait),
    entropy: Type.Array(entropy, {
      description: 'The pairs of regions that have a backlog, or whose replicas keep missing writes'
    }),
    nodes: Type.Array(node),
    hotKeys: Type.Array(hotKey, {
      description:
        'The ten most requested keys that the access token may read, the hottest first. They are followed by the rest of the ten with the most bytes per second'
    }),
    history: Type.Array(event, {
      description: 'The recent repairs, membership changes, backups and alarms, the newest first'
    })
  },
  { description: 'The whole cluster, as its members describe it. Every node gives the same answer' }
)

const copyStates = [
  'verified',
  'unverified',
  'copied',
  'filling',
  'repairing',
  'differs',
  'down'
] as const

export const mapSchema = Type.Object({
  partitions: anyInteger,
  nodes: Type.Array(
    Type.Object({
      id: anyText,
      partitions: Type.Array(anyInteger, {
        description:
          'The partitions of this node. `states` and `verifiedAt` have one entry for each'
      }),
      states: Type.Array(Type.Enum(copyStates)),
      verifiedAt: Type.Array(
        count(
          'The Unix time at which the copy was last found equal to another replica, or 0 if it never was'
        )
      )
    })
  )
})

export const loadSchema = Type.Object({
  stepSeconds: anyInteger,
  missing: texts('The members that have not answered'),
  samples: Type.Array(
    Type.Object({
      at: count('Unix time of the start of the step'),
      reads: number(
        'The reads per second. `writes`, `errors` and `rowsRepaired` are per second too. Each key of a batch counts'
      ),
      writes: anyNumber,
      errors: anyNumber,
      rowsRepaired: anyNumber,
      hints: anyNumber,
      cpuPercent: number('The processor time of the nodes; 100 is one core'),
      diskPercent: figure(
        'How full the fullest disk was; null without a reading, and for an access token that is limited to some buckets'
      ),
      p50Ms: figure('The median latency; null if there were no requests'),
      p99Ms: figure('The 99th percentile of the latency; null if there were no requests')
    })
  )
})

export const slowRequestsSchema = Type.Object({
  requests: Type.Array(
    Type.Object({
      at: dateTime,
      node: text('The node that has received the request'),
      requestId: text('The id of an HTTP request, or the number of a Redis connection'),
      operation: text(
        'The kind of the request, such as get, put, list, batch, redisRead or redisWrite'
      ),
      buckets: texts('Up to eight buckets of the request that the access token may read'),
      token: nullable(text("The name of the request's token; null if it has none or is hidden")),
      status: count('The HTTP status, or the one that corresponds to the outcome in Redis'),
      bytes: nullable(
        count('The size of the request and its response together; null from a node of 0.9.0')
      ),
      durationMs: count('The time from the end of the upload to the response'),
      waitedFor: nullable(
        text(
          'What it waited for the longest: other nodes, or the disk, the queue or a pause of its node; null if no wait explains its duration'
        )
      ),
      traceId: nullable(anyText)
    }),
    { description: 'Up to 100 requests, the most recent first' }
  ),
  missing: texts('The members that have not answered')
})

export type SlowRequestList = Static<typeof slowRequestsSchema>
export type Overview = Omit<Static<typeof overviewSchema>, 'change'> &
  Pick<ReportOf<typeof membershipSchema>, 'change'>
export type Finding = Static<typeof finding>
export type PartitionMap = Static<typeof mapSchema>
export type CopyState = (typeof copyStates)[number]
export type ClusterLoad = Static<typeof loadSchema>
