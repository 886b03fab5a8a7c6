import { Type } from 'typebox'
import { count, dateTime, nullable, text, yesOrNo } from '../../../core/schema-parts.ts'
import { overviewSchema } from '../../status/schemas.ts'

const member = Type.Object({
  id: Type.String(),
  host: text('The machine. It is the id of a node that runs alone.'),
  http: Type.String(),
  peer: Type.String(),
  zone: Type.String(),
  region: Type.String(),
  weight: Type.Number(),
  state: Type.String(),
  waiting: yesOrNo('The node is in no layout and waits for a join'),
  up: yesOrNo('As this node sees it')
})

const tls = Type.Object({
  listener: Type.Enum(['http', 'peer']),
  serial: text('The serial number of the certificate in force'),
  expires: dateTime,
  caExpires: nullable(dateTime),
  allowPlain: Type.Boolean(),
  reloadFailure: nullable(text('Why the files on disk are not in force'))
})

export const statusSchema = Type.Object({
  node: Type.Object({
    id: Type.String(),
    version: Type.String(),
    state: Type.String(),
    reason: nullable(text('Why the node is not ready')),
    uptimeSeconds: Type.Integer(),
    behind: count('Partitions for which the node serves no reads until it has caught up'),
    diskFull: nullable(text('Why the node refuses values')),
    tls: Type.Array(tls, { description: 'The listeners that use TLS' })
  }),
  cluster: Type.Object({
    name: Type.String(),
    id: nullable(text('The random id of the cluster; null while the node belongs to none')),
    epoch: text('Identifies the ring; equal on nodes that know the same members'),
    partitions: Type.Integer(),
    members: Type.Array(member),
    refused: Type.Array(Type.Object({ address: Type.String(), detail: Type.String() }), {
      description: 'Peers whose settings are incompatible with this node'
    }),
    strangers: Type.Array(text('A node of another cluster that this node has met, with advice')),
    shortage: nullable(text('Why requests are refused, if there are fewer members than a quorum'))
  }),
  hints: Type.Object({
    count: count('Hints stored on this node'),
    bytes: Type.Integer(),
    oldestSeconds: nullable(Type.Number()),
    targets: Type.Array(Type.Object({ target: Type.String(), count: Type.Integer() }))
  }),
  repair: Type.Object({
    state: Type.String(),
    reason: nullable(Type.String()),
    oldestEqualSeconds: nullable(count('null: some replicas were never verified')),
    neverEqual: Type.Integer(),
    sessionsInFlight: Type.Integer(),
    partitions: Type.Record(Type.String(), Type.Integer())
  }),
  overview: Type.Optional(overviewSchema)
})

const partition = Type.Object({
  id: Type.Integer(),
  replicas: Type.Array(Type.String(), { description: 'The owner first' }),
  pending: Type.Array(Type.String())
})

export const ringSchema = Type.Object({ epoch: Type.String(), partitions: Type.Array(partition) })

const version = Type.Object({
  etag: Type.String(),
  dot: Type.String(),
  ballot: Type.Optional(count('In a consistent bucket: the term that wrote this version')),
  revision: Type.Optional(text('In a consistent bucket: as X-Revision')),
  tombstone: Type.Boolean(),
  lastModified: dateTime,
  expires: nullable(dateTime),
  bytes: Type.Integer()
})

const replica = Type.Object({
  node: Type.String(),
  state: Type.Enum(['ok', 'missing', 'damaged', 'unreachable']),
  digest: nullable(Type.String()),
  versions: Type.Array(version)
})

export const inspectionSchema = Type.Object({
  partition: Type.Integer(),
  leaf: Type.Integer(),
  replicas: Type.Array(replica)
})
