import { Type } from 'typebox'
import {
  anyBoolean,
  anyInteger,
  anyNumber,
  anyText,
  count,
  dateTime,
  nullable,
  optionalFields,
  text,
  yesOrNo
} from '../../core/schema-parts.ts'

const time = nullable(dateTime)
const reason = nullable(text('A human-readable explanation of the state'))
const traffic = {
  differences: count('Keys that differed'),
  rowsSent: anyInteger,
  rowsReceived: anyInteger,
  bytesSent: count('Row bytes'),
  bytesReceived: count('Row bytes'),
  roundTrips: anyInteger
}
export const repairCountFields = {
  ...traffic,
  keysCompared: anyInteger,
  rowsRead: count('Rows that the replicas have read from their disks, on both sides together'),
  leavesCompared: count('Leaves that differed, and whose rows were compared'),
  leavesExplained: count(
    'Those whose difference the key logs explained. The others were read whole'
  ),
  rowsToShip: count('Rows that one side lacks and that have not been sent yet'),
  indexBytes: count('Bytes other than rows, in both directions'),
  dataBytes: count('Row bytes in both directions'),
  quarantined: anyInteger,
  refused: anyInteger
}

/** The body of a request for a repair, on a ring with this many partitions. */
export function repairOptionsSchema(partitions: number) {
  return optionalFields({
    mode: Type.Enum(['incremental', 'full'], {
      description: 'With full, both sides first recompute their trees from the rows'
    }),
    dryRun: yesOrNo('Count the differences, but transfer no rows'),
    explain: yesOrNo('Record how the repair descends the Merkle trees, in `explanation`'),
    partitions: Type.Array(Type.Integer({ minimum: 0, maximum: partitions - 1 }), {
      maxItems: partitions,
      description: 'Default: all'
    })
  })
}

const runSummary = Type.Object({
  id: anyText,
  mode: anyText,
  state: Type.Enum(['running', 'done', 'failed', 'cancelled']),
  startedAt: dateTime,
  finishedAt: time
})

const keyLog = Type.Object(
  { bytes: anyInteger, bytesMax: count('The limit, `repair.maxKeyLogBytes`') },
  { title: 'KeyLog', description: 'The present size of the key log of this node' }
)

const treeNodes = (description: string) => Type.Array(anyInteger, { description })

const explanation = Type.Object(
  {
    levels: Type.Array(
      Type.Object({
        level: Type.Enum(['roots', 'subtrees', 'branches', 'leaves', 'rows']),
        compared: count('The hashes that were compared'),
        different: count(
          'Those that differed. For `rows`, the keys that differed or that one side lacked'
        )
      }),
      { description: 'From the top down. Only the children of differing hashes are compared' }
    ),
    trees: Type.Array(
      Type.Object({
        partition: anyInteger,
        peer: anyText,
        subtrees: treeNodes('The differing ones of the 16 subtrees'),
        branches: treeNodes('The differing ones of the 256 branches'),
        leaves: treeNodes('The differing ones of the 1,024 leaves')
      }),
      { description: 'The first 32 trees that differed' }
    ),
    keys: Type.Array(
      Type.Object({
        bucket: nullable(anyText),
        key: nullable(anyText, {
          description: 'null, like `bucket`, if a dry run has found the key only on the peer'
        }),
        partition: anyInteger,
        leaf: anyInteger,
        from: text('The node that had the version'),
        to: text('The node that lacked it')
      }),
      {
        description:
          'The first 100 keys that differed, without those of buckets that the token may not read'
      }
    ),
    keyLog,
    everything: Type.Object(
      { bytes: anyInteger, roundTrips: anyInteger },
      { description: 'An estimate of what it would take to send all compared rows instead' }
    )
  },
  { description: 'Only with `explain`' }
)

export const runSchema = Type.Object(
  {
    ...runSummary.properties,
    dryRun: anyBoolean,
    reason,
    partitions: Type.Object({ done: anyInteger, total: count('Pairs of partition and peer') }),
    progress: Type.Number({ description: 'The estimated share of the work that is done, 0 to 1' }),
    underWay: count('Pairs that are being compared now'),
    skipped: Type.Array(text('An unreachable member')),
    ...repairCountFields,
    etaSeconds: nullable(anyNumber, { description: 'null while there is no progress' }),
    explanation: Type.Optional(explanation)
  },
  { title: 'RepairRunStatus' }
)

const pair = Type.Object({
  partition: anyInteger,
  peer: anyText,
  state: Type.Enum(['equal', 'differs', 'running', 'waiting', 'never']),
  lastRepaired: time,
  ...traffic,
  sessions: anyInteger,
  reason
})

export const backgroundSchema = Type.Object(
  {
    state: Type.Enum(['running', 'slowed', 'paused']),
    reason,
    bytesPerSecond: anyInteger,
    bytesPerSecondMax: anyInteger,
    foregroundP99Ms: nullable(anyNumber),
    eventLoopDelayMs: anyNumber,
    intervalSeconds: anyNumber
  },
  { title: 'BackgroundRepair' }
)

const sessionSchema = Type.Object({
  peer: anyText,
  run: nullable(anyText),
  partitions: anyInteger,
  startedAt: dateTime,
  ...repairCountFields
})

const watermarksSchema = Type.Object({
  partitions: count('Partitions that this node replicates'),
  unproven: count('Partitions in which a pair of replicas has no proof yet'),
  lagging: count('Partitions in which the proof of a pair does not cover all writes'),
  behind: count('Partitions in which peers have a higher watermark than this node'),
  oldestSeconds: nullable(count('An upper bound on how long a watermark has lagged')),
  pairs: Type.Array(
    Type.Object({
      nodes: Type.Array(anyText, { minItems: 2, maxItems: 2 }),
      unproven: anyInteger,
      lagging: anyInteger
    }),
    { description: 'The pairs of replicas that hold watermarks up, with their partition counts' }
  ),
  awaitingBallots: count(
    'Partitions whose watermark waits until the replicas have caught up on consistent keys'
  ),
  membersUnreported: Type.Array(text('A member that has never sent a report'))
})

const peer = Type.Object({
  peer: anyText,
  up: anyBoolean,
  partitions: anyInteger,
  priority: count('Partitions that are compared ahead of schedule'),
  reason
})

export const repairSchema = Type.Object({
  background: backgroundSchema,
  summary: Type.Object({
    oldestEqualSeconds: nullable(anyNumber, { description: 'null: some were never verified' }),
    neverEqual: anyInteger,
    partitions: Type.Record(anyText, anyInteger, { description: 'By state' })
  }),
  keyLog,
  peers: Type.Array(peer),
  sessions: Type.Array(sessionSchema),
  runs: Type.Array(runSummary),
  partitions: Type.Array(pair),
  watermarks: watermarksSchema
})

export const hintsSchema = Type.Array(
  Type.Object(
    {
      target: anyText,
      count: anyInteger,
      bytes: anyInteger,
      oldestSeconds: nullable(anyNumber)
    },
    { title: 'HintBacklog' }
  )
)

export const treeSchema = Type.Object({
  partition: anyInteger,
  keys: anyInteger,
  root: text('Hexadecimal'),
  verified: Type.Optional(anyBoolean),
  leaves: Type.Optional(Type.Array(count('A leaf that differed from its rows')))
})

export const quarantinedSchema = Type.Object({
  id: anyText,
  bucket: anyText,
  key: anyText,
  node: text('The node that quarantined the version'),
  from: text('The node that still had the version'),
  since: dateTime,
  reason: anyText,
  etag: anyText,
  tombstone: anyBoolean,
  bytes: anyInteger,
  lastModified: dateTime
})

/** The body of `POST /admin/clone`. */
export const cloneRequestSchema = Type.Object(
  {
    receiver: Type.String({ maxLength: 64, description: 'The id of the member that is cloned' }),
    format: count('The format of its data directory'),
    opening: text('From the previous round; empty in the first'),
    tables: text(
      'The numbers of the tables that have arrived, with commas. That of a value file begins with v'
    )
  },
  { additionalProperties: false }
)
