import { Type } from 'typebox'
import { membersMax, replicasMax } from '../../core/limits.ts'
import type { ReportOf } from '../../core/report-of.ts'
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
import { address } from '../config/setting-kinds.ts'

const characters = 'of the characters A-Z a-z 0-9 . _ -'
const nodeId = Type.String({
  pattern: '^[A-Za-z0-9._-]{1,64}$',
  'x-takes': `the id of a node, 1 to 64 ${characters}`
})
const nodeIds = (description: string) => Type.Array(nodeId, { maxItems: membersMax, description })
const byNode = { maxProperties: membersMax, propertyNames: nodeId }

const regionName = Type.String({
  pattern: '^[A-Za-z0-9._-]{1,64}$',
  'x-takes': `1 to 64 ${characters}`
})
const byRegion = Type.Record(anyText, Type.Integer({ minimum: 0, maximum: replicasMax }), {
  minProperties: 1,
  maxProperties: 64,
  propertyNames: regionName
})
const replicas = Type.Union([Type.Integer({ minimum: 1, maximum: replicasMax }), byRegion], {
  title: 'Replicas',
  'x-takes': `a whole number from 1 to ${replicasMax}, or an object such as {"eu":3,"us":0}`,
  description:
    'The copies of each key in every region, or by region. Zero retires a region, and one that is not listed keeps its number'
})

const attributes = optionalFields({
  zone: Type.String({ pattern: '^[A-Za-z0-9._-]{0,64}$', 'x-takes': `up to 64 ${characters}` }),
  region: regionName,
  weight: Type.Integer({ minimum: 1, maximum: 1000 }),
  peer: Type.String({
    ...address.jsonSchema,
    maxLength: 256,
    'x-takes': address.allowed,
    description:
      'The new peer address of a node that has moved. It is not staged, but takes effect at once. For a host, it is the address of the first process, and the ports of the others keep their distance'
  })
})

/** The body of a request that stages steps. Each name in it is that of a node, or of a host, which means all its nodes. */
export const stageSchema = optionalFields({
  join: nodeIds('Running nodes or hosts that are waiting to join'),
  leave: nodeIds('Running members or hosts that hand over their rows'),
  remove: nodeIds('Dead nodes or hosts. Their ids can never be used again'),
  replace: Type.Record(anyText, nodeId, {
    ...byNode,
    'x-takes': 'an object such as {"n1":"n6"}',
    description: 'Maps a member or host to the waiting node or host that takes its place'
  }),
  set: Type.Record(anyText, attributes, {
    ...byNode,
    'x-takes':
      'an object such as {"n5":{"zone":"b","weight":2}}, with weights from 1 to 1000 and peer addresses as host:port'
  }),
  replicas,
  force: yesOrNo(
    'With remove: the commit goes ahead despite warnings. With the new peer address of the answering node: it forms a separate cluster'
  )
})

const step = Type.Object(
  {
    action: Type.Enum(['join', 'leave', 'remove', 'replace', 'set', 'replicas', 'cancel']),
    node: Type.Optional(text('A node, or a host with all its nodes')),
    by: Type.Optional(text('For replace: the new node or host')),
    zone: Type.Optional(anyText),
    region: Type.Optional(anyText),
    weight: Type.Optional(anyInteger),
    replicas: Type.Optional(replicas),
    force: Type.Optional(anyBoolean)
  },
  { title: 'ChangeStep' }
)

/** The field that names a node's host. */
export const host = text('The machine. It is the id of a node that runs alone')
const steps = Type.Array(step)
const partitionList = (description: string) => Type.Array(anyInteger, { description })
const share = Type.Number({ description: 'Its fraction of all copies, from 0 to 1' })

/** The answer to a request that stages steps. */
export const stagedSchema = Type.Object({ staged: steps }, { title: 'StagedSteps' })

const member = Type.Object({
  id: anyText,
  host,
  state: Type.Enum(['joining', 'normal', 'leaving']),
  waiting: yesOrNo('The node is in no layout and waits for a join'),
  up: yesOrNo('As this node sees it'),
  zone: anyText,
  region: anyText,
  weight: anyInteger,
  share
})

const change = Type.Object(
  {
    changes: steps,
    started: dateTime,
    phase: Type.Enum(['filling', 'joint', 'handover']),
    partitions: Type.Object({
      done: count('Partitions that have finished this phase'),
      total: count('Partitions whose replicas change'),
      waiting: partitionList('The partitions that are not done')
    }),
    rowsMoved: anyInteger,
    bytesMoved: anyInteger,
    progress: Type.Number({ description: 'The finished share of all phases, from 0 to 1' }),
    etaSeconds: nullable(
      Type.Number({
        description: 'The time until the last phase ends; null while the change is stuck'
      })
    ),
    waitingFor: Type.Array(
      Type.Object({
        node: anyText,
        name: Type.Optional(
          text(
            'What to call the node, if not by its id: its host, or `n1.1` for a first process alone'
          )
        ),
        partitions: count('How many partitions wait for this node'),
        reason: anyText
      })
    )
  },
  { title: 'RunningChange' }
)

const pastChange = Type.Object({
  layout: anyInteger,
  changes: steps,
  started: dateTime,
  finished: nullable(dateTime),
  rowsMoved: anyInteger,
  bytesMoved: anyInteger,
  outcome: Type.Enum(['running', 'completed', 'cancelled', 'superseded'])
})

/** The members, the running change and the past ones. */
export const membershipSchema = Type.Object({
  layout: count('The number of the newest layout; 0 until the first change'),
  state: Type.Enum(['settled', 'filling', 'joint']),
  replicas: count('Copies of each key in the newest layout, over all regions'),
  regions: Type.Record(anyText, anyInteger, {
    description: 'The same by region. The name is empty in a cluster without regions'
  }),
  members: Type.Array(member),
  staged: steps,
  change: nullable(change, {
    description: 'The running change. In its handover phase, the state is settled already'
  }),
  history: Type.Array(pastChange, { description: 'The latest changes, the oldest first' })
})

/** What the staged steps would move, and their dangers. */
export const planSchema = Type.Object({
  digest: text('Identifies this plan in a commit'),
  changes: steps,
  removed: Type.Array(
    text('A node that counts as dead: it hands nothing over, and its id can never return')
  ),
  reasons: Type.Array(text('Why some of the partitions move, and how many')),
  moves: Type.Array(
    Type.Object({
      from: nullable(text('null: no replica of these partitions is left')),
      to: anyText,
      partitions: count('How many'),
      rows: anyInteger,
      bytes: anyInteger
    })
  ),
  nodes: Type.Array(
    Type.Object({
      id: anyText,
      host,
      zone: anyText,
      partitionsBefore: anyInteger,
      partitionsAfter: anyInteger,
      rowsIn: anyInteger,
      bytesIn: anyInteger,
      rowsOut: count('Rows that the node deletes afterwards'),
      bytesOut: anyInteger,
      freeBytes: nullable(count('Free disk space now; null if unknown'))
    })
  ),
  partitions: Type.Array(
    Type.Object({
      id: anyInteger,
      before: Type.Array(anyText),
      after: Type.Array(anyText)
    }),
    { description: 'The partitions whose replicas change' }
  ),
  etaSeconds: anyNumber,
  warnings: Type.Array(text('A risk. A commit needs force if there is one')),
  notes: Type.Array(text('A risk that needs no force, such as one that exists already'))
})

export type PlannedNode = ReportOf<typeof planSchema>['nodes'][number]

/** The body of a request that commits a plan. */
export const commitSchema = Type.Object(
  { digest: text('From the plan'), force: Type.Optional(anyBoolean) },
  { additionalProperties: false }
)

/** The answer to a commit or a cancel. */
export const announcedSchema = Type.Object(
  {
    layout: nullable(count('The announced layout; null if there was no change to cancel'))
  },
  { title: 'AnnouncedLayout' }
)

/** What a recovery gives up. */
export const recoverySchema = Type.Object(
  {
    partitions: partitionList('The partitions that go on without a majority of intact disks'),
    unreachable: partitionList(
      'The partitions that stay blocked, because most of their replicas are down'
    ),
    down: Type.Array(anyText, { description: 'The replicas that are no longer waited for' }),
    lost: Type.Array(anyText, { description: 'The replicas that have lost data' }),
    warnings: Type.Array(anyText, { description: 'What may be lost' })
  },
  { title: 'Recovery' }
)
