import { Type } from 'typebox'
import {
  anyBoolean,
  anyInteger,
  anyNumber,
  anyText,
  count,
  dateTime,
  nullable,
  text,
  yesOrNo
} from '../../core/schema-parts.ts'
import { overviewSchema } from '../status/schemas.ts'

const member = Type.Object({
  id: anyText,
  host: text('The machine. It is the id of a node that runs alone.'),
  http: anyText,
  peer: anyText,
  zone: anyText,
  region: anyText,
  weight: anyNumber,
  state: anyText,
  waiting: yesOrNo('The node is in no layout and waits for a join'),
  up: yesOrNo('As this node sees it')
})

const tls = Type.Object({
  listener: Type.Enum(['http', 'peer']),
  serial: text('The serial number of the certificate in force'),
  expires: dateTime,
  caExpires: nullable(dateTime),
  allowPlain: anyBoolean,
  reloadFailure: nullable(text('Why the files on disk are not in force'))
})

export const statusSchema = Type.Object({
  node: Type.Object({
    id: anyText,
    version: anyText,
    state: anyText,
    reason: nullable(text('Why the node is not ready')),
    uptimeSeconds: anyInteger,
    behind: count('Partitions for which the node serves no reads until it has caught up'),
    diskFull: nullable(text('Why the node refuses values')),
    tls: Type.Array(tls, { description: 'The listeners that use TLS' })
  }),
  cluster: Type.Object({
    name: anyText,
    id: nullable(text('The random id of the cluster; null while the node belongs to none')),
    epoch: text('Identifies the ring; equal on nodes that know the same members'),
    partitions: anyInteger,
    members: Type.Array(member),
    refused: Type.Array(Type.Object({ address: anyText, detail: anyText }), {
      description: 'Peers whose settings are incompatible with this node'
    }),
    strangers: Type.Array(
      text('A node of another cluster that has been in contact with this node, with advice')
    ),
    shortage: nullable(text('Why requests are refused, if there are fewer members than a quorum'))
  }),
  hints: Type.Object({
    count: count('Hints stored on this node'),
    bytes: anyInteger,
    oldestSeconds: nullable(anyNumber),
    targets: Type.Array(Type.Object({ target: anyText, count: anyInteger }))
  }),
  repair: Type.Object({
    state: anyText,
    reason: nullable(anyText),
    oldestEqualSeconds: nullable(count('null: some replicas were never verified')),
    neverEqual: anyInteger,
    sessionsInFlight: anyInteger,
    partitions: Type.Record(anyText, anyInteger)
  }),
  overview: Type.Optional(overviewSchema)
})

const partition = Type.Object({
  id: anyInteger,
  replicas: Type.Array(anyText, { description: 'The owner first' }),
  pending: Type.Array(anyText)
})

export const ringSchema = Type.Object({ epoch: anyText, partitions: Type.Array(partition) })

const writer = text(
  'The member that has coordinated the write, or its incarnation if the member is not known'
)

const version = Type.Object({
  etag: anyText,
  dot: anyText,
  write: Type.Object(
    { node: writer, counter: anyInteger },
    { description: 'The dot in words. A node counts its writes of all keys together' }
  ),
  supersedes: Type.Array(Type.Object({ node: writer, first: anyInteger, last: anyInteger }), {
    description: 'The version vector: the writes of this key that the version replaces'
  }),
  ballot: Type.Optional(count('In a consistent bucket: the term that wrote this version')),
  revision: Type.Optional(text('In a consistent bucket: as X-Revision')),
  intent: Type.Optional(
    Type.Object(
      {
        anchor: text('The key that decides the transaction'),
        transaction: text('Tells the transactions of one anchor apart'),
        otherKeys: Type.Array(anyText, { description: 'On the anchor: the other keys' }),
        committed: yesOrNo('On the anchor: the transaction has committed. False on the other keys'),
        op: Type.Enum(['put', 'delete', 'check']),
        bytes: count('The size of the value of a put'),
        since: dateTime
      },
      { description: 'An atomic write has locked the key, and has not been released yet' }
    )
  ),
  tombstone: anyBoolean,
  lastModified: dateTime,
  expires: nullable(dateTime),
  bytes: anyInteger
})

const replica = Type.Object({
  node: anyText,
  state: Type.Enum(['ok', 'missing', 'damaged', 'unreachable']),
  digest: nullable(anyText),
  versions: Type.Array(version)
})

export const inspectionSchema = Type.Object(
  {
    token: text('The position of the key on the ring, as 16 hexadecimal digits'),
    partition: anyInteger,
    leaf: anyInteger,
    replicas: Type.Array(replica)
  },
  { title: 'KeyStatus' }
)

const clientRingMember = Type.Object({
  id: anyText,
  http: text('The advertised address, as host:port'),
  shared: Type.Optional(text('The address that the processes of its host share, if it is another')),
  region: anyText,
  slow: Type.Optional(Type.Literal(true, { description: 'Clients should prefer other members' }))
})

/** The body of `GET /ring`, which tells a client where the replicas of a key are. */
export const clientRingSchema = Type.Object({
  // Unlike the ring epoch, it also changes with an address, and when a member becomes slow or recovers.
  version: text('Send it as X-Ring-Version; a response has that header if the ring has changed'),
  cluster: text('The id of the cluster; empty while the node belongs to none'),
  members: Type.Array(clientRingMember, {
    description: 'Includes waiting nodes and former members'
  }),
  partitions: Type.Array(Type.Array(anyInteger), {
    description: 'For each partition, its replicas as indexes into members'
  })
})
