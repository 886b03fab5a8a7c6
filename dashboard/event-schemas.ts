import { type Static, type TProperties, Type } from 'typebox'
import { count, nullable, problems, type Responses, text } from '../api/common.ts'
import { hintsSchema, repairSchema, runSchema } from '../api/repair.ts'
import { type planSchema, topologySchema } from '../api/topology.ts'

const closed = <Properties extends TProperties>(properties: Properties) =>
  Type.Object(properties, { additionalProperties: false })

const { background, summary, peers, sessions, watermarks } = repairSchema.properties

export const ringEvent = closed({
  epoch: Type.String(),
  nodes: Type.Array(text('A member, or a node that waits to join')),
  replicas: Type.Array(Type.Array(Type.Integer()), {
    description: 'For each partition, the indexes of its replicas in `nodes`, the owner first'
  }),
  incoming: Type.Array(Type.Array(Type.Integer()), {
    description: 'For each partition, the indexes of the replicas that the running change adds'
  })
})

const partition = closed({
  id: count('A partition that this node shares with a peer'),
  state: Type.Enum(['equal', 'differs', 'running', 'waiting', 'never'], {
    description: 'The worst state among its peers'
  }),
  equalAt: nullable(count('Unix time of the oldest verification; null if a peer has none'))
})

export const partitionsEvent = closed({ partitions: Type.Array(partition) })

const view = closed({
  release: Type.String(),
  state: Type.String(),
  uptimeSeconds: Type.Integer(),
  epoch: Type.String(),
  up: Type.Array(text('A peer that the member sees as up')),
  down: Type.Array(text('A peer that the member sees as down')),
  hints: Type.Integer(),
  quarantined: Type.Integer(),
  repairPauseReason: text('Why its background repair is paused; empty if it is not')
})

const member = closed({
  id: Type.String(),
  http: Type.String(),
  zone: Type.String(),
  region: Type.String(),
  state: Type.String(),
  waiting: Type.Boolean({ description: 'The node is in no layout and waits for a join' }),
  up: Type.Boolean({ description: 'As this node sees it' }),
  view: nullable(view)
})

export const stateEvent = closed({
  at: count('Unix time in milliseconds'),
  node: closed({
    id: Type.String(),
    version: Type.String(),
    state: Type.String(),
    uptimeSeconds: Type.Integer()
  }),
  cluster: closed({ name: Type.String(), epoch: Type.String(), partitions: Type.Integer() }),
  members: Type.Array(member),
  requests: closed({
    perSecond: Type.Record(Type.String(), Type.Number(), { description: 'By operation' }),
    p50Ms: nullable(Type.Number()),
    p99Ms: nullable(Type.Number())
  }),
  repair: closed({
    background,
    isPaused: Type.Boolean({ description: 'By an operator' }),
    isEnabled: Type.Boolean({ description: 'The setting repair.enabled' }),
    oldestEqualSeconds: summary.properties.oldestEqualSeconds,
    neverEqual: Type.Integer(),
    pairs: summary.properties.partitions,
    peers,
    sessions,
    runs: Type.Array(runSchema, { description: 'The last five, newest first' }),
    totals: closed({
      differences: Type.Integer(),
      rows: count('Rows shipped in the sessions that this node has initiated since it started'),
      dataBytes: Type.Integer(),
      indexBytes: Type.Integer(),
      roundTrips: Type.Integer(),
      sessions: Type.Integer()
    })
  }),
  hints: hintsSchema,
  watermarks,
  quarantine: closed({ count: Type.Integer(), bytes: Type.Integer() }),
  damage: closed({
    isSalvaged: Type.Boolean(),
    rows: count('Damaged rows found since the node started'),
    unreadableSlices: Type.Integer(),
    leaves: Type.Integer(),
    scrubbedRows: Type.Integer(),
    scrubRounds: Type.Integer()
  }),
  alarms: Type.Array(closed({ severity: Type.Enum(['problem', 'notice']), text: Type.String() }))
})

export type RingEvent = Static<typeof ringEvent>
export type PartitionsEvent = Static<typeof partitionsEvent>
export type StateEvent = Static<typeof stateEvent>
export type Topology = Static<typeof topologySchema>
export type Step = Topology['staged'][number]
export type Plan = Static<typeof planSchema>

const eventOf = (name: string, contentSchema: object) =>
  Type.Object({
    event: Type.Literal(name),
    data: Type.String({ contentMediaType: 'application/json', contentSchema })
  })

export const eventResponses: Responses = {
  200: {
    description:
      '`ring`, `partitions` and `state` at once, and `topology` a second later. Then `state` every second and the others on change',
    content: {
      'text/event-stream': {
        schema: Type.Union([
          eventOf('ring', ringEvent),
          eventOf('partitions', partitionsEvent),
          eventOf('topology', topologySchema),
          eventOf('state', stateEvent)
        ])
      }
    }
  },
  ...problems('overloaded', 'not_ready')
}
