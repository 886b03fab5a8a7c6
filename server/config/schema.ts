import { oldestFeatureLevel } from '../../core/feature-level.ts'
import {
  gibi,
  keyBytesCeiling,
  kibi,
  lingerMsMax,
  mebi,
  membersMax,
  siblingsCeiling,
  valueBytesCeiling
} from '../../core/limits.ts'
import {
  address,
  addressList,
  backupKey,
  backupTarget,
  bytes,
  durationMs,
  flag,
  fraction,
  hostList,
  hostName,
  httpUrl,
  integer,
  integerOrAuto,
  keepRule,
  listenAddress,
  name,
  nameOrEmpty,
  oneOf,
  optional,
  originList,
  path,
  quorum,
  replicas,
  replicasByRegion,
  type SettingDefinition,
  secret,
  setting,
  timeOfDay
} from './setting-kinds.ts'

const tebi = 1024 * gibi
const hourMs = 3_600_000
const yearMs = 365 * 24 * hourMs

export const memoryBytesMin = 128 * mebi
export const processesMax = 64

/** Fewer than 8 partitions cannot be balanced over three nodes. The Merkle trees of 4096 take 80 MiB. */
const partitionCount = oneOf<number>(8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096)

/** The settings that override those of `tls` for one listener. */
type TlsOverrides = Record<'cert' | 'key' | 'ca', SettingDefinition<string | null>> &
  Record<'allowPlain', SettingDefinition<boolean | null>>

function tlsFor(users: 'peers' | 'clients'): TlsOverrides {
  const instead = (name: string) => `Overrides \`tls.${name}\` for ${users}.`
  return {
    cert: optional(path, instead('cert')),
    key: optional(path, instead('key')),
    ca: optional(path, instead('ca')),
    allowPlain: optional(
      flag,
      users === 'peers'
        ? instead('allowPlain')
        : `${instead('allowPlain')} A node with a root token and without a certificate needs it on an address other than loopback.`
    )
  }
}

/** Every setting with its type, default and meaning. The published JSON Schema and the reference are generated from this. */
export const configSchema = {
  node: {
    id: setting(name, 'n1', 'The name of this node. It must be unique and never reused.'),
    data: setting(path, './anneal-data/{id}', 'The data directory. `{id}` stands for `node.id`.'),
    http: setting(listenAddress, '127.0.0.1:8801', 'The address to listen on for clients.'),
    peer: setting(listenAddress, '127.0.0.1:9801', 'The address to listen on for other nodes.'),
    advertiseHttp: optional(address, 'The address that clients connect to. Default: `node.http`.'),
    publishedOn: optional(
      hostName,
      'The address of the machine on which a container publishes its client ports. If that is loopback, the node needs neither tokens nor TLS. Default: the hosts of `node.http` and `redis.listen`.'
    ),
    advertisePeer: optional(
      address,
      'The address that peers connect to. Default: `node.peer`. Once the node is a member, change it with `anneal node set --peer`.'
    ),
    host: optional(
      name,
      'The machine that this node runs on. Nodes with the same host never hold two replicas of a key. Default: `node.id`.'
    ),
    processes: setting(
      integerOrAuto(1, processesMax),
      1,
      'The number of processes on this machine. Each is a member, and they share the client ports and the budgets. `auto` starts one process for each core, but at most one for each 256 MiB of `storage.memory`.'
    ),
    zone: setting(
      nameOrEmpty,
      '',
      'The zone, such as a rack. Replicas are spread over zones. Once the node is a member, change it with `anneal node set`.'
    ),
    region: setting(nameOrEmpty, '', 'The region of this node.'),
    weight: setting(
      integer(1, 1000),
      1,
      'The share of the ring, relative to the other nodes. Once the node is a member, change it with `anneal node set`.'
    )
  },
  seeds: setting(
    addressList,
    [],
    'The peer addresses at which this node looks for the cluster. The list may include this node.'
  ),
  cluster: {
    name: setting(
      name,
      'anneal',
      'The name of the cluster. Nodes with different cluster names refuse each other.'
    ),
    secret: optional(
      secret,
      'The secret that all nodes share. Nodes with different secrets refuse each other. Without a random secret of at least 16 characters, only loopback addresses are allowed.'
    ),
    previousSecret: optional(
      secret,
      'A second accepted secret, while the secret is being changed.'
    ),
    acceptNoSecret: setting(
      flag,
      false,
      'Also accept nodes and causal contexts without a secret, while a cluster gets its first one.'
    ),
    insecure: setting(
      flag,
      false,
      'Allow non-loopback addresses without a secret, or with one that can be guessed.'
    ),
    partitions: setting(
      partitionCount,
      256,
      'The number of equal partitions of the ring. It is fixed when the cluster is created.'
    ),
    heartbeatMs: setting(
      durationMs(100, 60_000),
      1000,
      'The heartbeat interval. A node that misses three heartbeats counts as down. An idle cluster may need five more intervals to notice that. Background tasks use this interval too, clamped to between 1 and 10 seconds.'
    ),
    expectedNodes: setting(
      integer(0, membersMax),
      0,
      'The number of initial hosts. The cluster bootstraps when the empty nodes of this many hosts can reach each other. If a seed does not answer, the nodes wait for it, unless this many seeds have answered and are a majority of the seeds. With 0, a node waits for `anneal init` or a join. If its peer address is on loopback and its seeds name no other node, it starts a single-node cluster instead.'
    ),
    // The default is longer than the two seconds within which a cluster dials a missing member and gives it the metadata.
    foundingDelayMs: setting(
      durationMs(0, 600_000),
      3000,
      'How long an empty node waits for its former cluster to connect to it, before it starts a single-node cluster. With less than the default, a member that has lost its disk and has no seeds may bootstrap a second cluster.'
    ),
    maxFeatureLevel: optional(
      integer(oldestFeatureLevel, 1_000_000),
      'The highest feature level that this node follows. Set it to the present level on any node before an upgrade, so that all nodes can go back to the old release until you remove it. A node needs an empty directory for that if the data format has changed.'
    ),
    autoJoin: setting(
      flag,
      false,
      'A new node joins an existing cluster by itself, together with others that start at the same time.'
    )
  },
  replication: {
    n: setting(
      replicas,
      3,
      'The number of replicas of each key when the cluster is created. `anneal node replicas` changes them later. While there are fewer hosts, each host holds one.'
    ),
    regions: optional(
      replicasByRegion,
      'The number of replicas in each region of a new cluster, instead of `n`. Later, `anneal node replicas` changes them.'
    ),
    r: setting(
      quorum,
      'quorum',
      'The number of replicas that must answer a read. `quorum` is a majority.'
    ),
    w: setting(
      quorum,
      'quorum',
      'The number of replicas that must store a write. `quorum` is a majority.'
    ),
    sloppy: setting(flag, true, 'Use fallbacks for unreachable replicas.'),
    regionBatchMs: setting(
      durationMs(0, lingerMsMax),
      500,
      'The longest time that a write is delayed so that it can cross to another region in a batch. A write is not delayed if its quorum needs that region.'
    ),
    regionCompression: setting(flag, true, 'Compress messages to other regions.')
  },
  hints: {
    enabled: setting(flag, true, 'Keep writes for unreachable replicas and deliver them later.'),
    maxBytesPerTarget: setting(
      bytes(0, tebi),
      256 * mebi,
      'The maximum size of the hints that this node keeps for one other node.'
    ),
    maxAgeMs: setting(
      durationMs(0, yearMs),
      3 * hourMs,
      'How long a hint waits for its target. An older hint is sent to a majority of the replicas instead, and anti-entropy repairs the target.'
    )
  },
  readRepair: {
    mode: setting(
      oneOf('off', 'async', 'sync'),
      'async',
      'Whether a read repairs stale replicas, and whether the response waits for that.'
    ),
    probability: setting(
      fraction,
      0.1,
      'The probability that a read asks all replicas. With `local_quorum`, it then asks all replicas in its region.'
    ),
    waitMs: setting(durationMs(), 50, 'How long a read waits for its repair in `sync` mode.')
  },
  repair: {
    enabled: setting(flag, true, 'Run anti-entropy in the background.'),
    intervalMs: setting(
      durationMs(100),
      60_000,
      'The time between two rounds with one peer. Partitions without changes are compared once in 15 intervals.'
    ),
    concurrency: setting(
      integer(1, 64),
      2,
      'The maximum number of concurrent anti-entropy sessions.'
    ),
    maxBytesPerSecond: setting(
      bytes(kibi, tebi),
      1024 * mebi,
      'The maximum bandwidth that repair may use on this node. While clients need the node, repair slows down by itself.'
    ),
    maxBytesPerSecondAcrossRegions: setting(
      bytes(kibi, tebi),
      4 * mebi,
      'The repair bandwidth of this node to other regions.'
    ),
    maxKeyLogBytes: optional(
      bytes(0, tebi),
      'The maximum size of the key log, which names the keys that have changed since the replicas were last equal. With it, repair reads only those rows. Above the limit, the oldest keys go, and repair reads more. 0 turns the log off. Default: a hundredth of the file system, divided among the processes of the host.'
    ),
    latencyTargetMs: setting(
      durationMs(1),
      50,
      'The target for the p99 latency of client requests. Above it, routine repair slows down and then pauses. While a node is catching up, its repair slows down above twice this target, and never pauses.'
    ),
    scrubPeriodMs: setting(
      durationMs(0, yearMs),
      7 * 24 * hourMs,
      'The scrub checks every stored row against the Merkle trees at least once in this time, if `repair.maxBytesPerSecond` allows it. A small database is checked more often. 0 turns it off.'
    )
  },
  tombstones: {
    graceMs: setting(
      durationMs(0, 10 * yearMs),
      24 * hourMs,
      'The minimum age of a tombstone before it is collected. Every replica must also be proven to have it, which may take 30 repair intervals with regions.'
    )
  },
  backup: {
    target: optional(
      backupTarget,
      'The target of scheduled backups. Setting it turns them on. If several nodes have it, only one runs each backup.'
    ),
    intervalMs: setting(
      durationMs(1000),
      24 * hourMs,
      'The time between two scheduled backups. The alert expects a backup this often.'
    ),
    warnIfMissing: setting(
      flag,
      true,
      'Warn in the status, `anneal doctor` and the dashboard if there is no recent backup. The demo turns this off.'
    ),
    at: setting(timeOfDay, '02:00', 'The time of day, in UTC, that the interval is aligned to.'),
    keep: optional(
      keepRule,
      'The rule for which older backups are kept after each scheduled backup. Default: all are kept.'
    ),
    verify: setting(
      flag,
      true,
      'Read the new files of each scheduled backup back before it counts.'
    ),
    key: optional(
      backupKey,
      'The key that encrypts backups, unless the command gives another one. It is the key itself, and not its path. Once a node has one, no node writes a plain backup unasked.'
    )
  },
  limits: {
    maxValueBytes: setting(bytes(1, valueBytesCeiling), mebi, 'The largest value.'),
    maxKeyBytes: setting(bytes(1, keyBytesCeiling), kibi, 'The longest key or bucket name.'),
    maxSiblings: setting(
      integer(1, siblingsCeiling),
      64,
      'The maximum number of siblings of one key. A write that would add another gets 409.'
    ),
    maxInFlightRequests: setting(
      integer(1, 1_000_000),
      1024,
      'The maximum number of data requests in progress. A further request gets 503, unless its client is within its fair share.'
    ),
    maxInFlightBytes: optional(
      bytes(kibi, tebi),
      'The maximum size of the values that the requests of clients may hold together. Further requests wait. Default: a share of `storage.memory`.'
    ),
    maxConnections: setting(
      integer(1, 1_000_000),
      20_000,
      'The maximum number of open connections of HTTP and Redis clients. At the limit, a new connection replaces an idle one. The node allows at most one connection for each 128 KiB of `storage.memory`.'
    ),
    minFreeDiskBytes: optional(
      bytes(0, 1024 * tebi),
      'The free disk space below which the node refuses values. It accepts deletes down to a quarter of this setting or of its default, whichever is less. Default: twelve write buffers, at least 256 MiB, and at most half of the file system.'
    )
  },
  tls: {
    cert: optional(
      path,
      'A PEM file with the certificate of this node, then any intermediate ones. Turns on HTTPS, and mutual TLS between nodes.'
    ),
    key: optional(path, 'A PEM file with the unencrypted private key of the certificate.'),
    ca: optional(
      path,
      'A PEM file with the certificate authorities that sign the certificates of peers and clients.'
    ),
    allowPlain: setting(
      flag,
      false,
      'Also accept connections without TLS, and connect to peers that lack it, while a running cluster moves to TLS.'
    )
  },
  peer: { tls: tlsFor('peers') },
  http: {
    tls: {
      ...tlsFor('clients'),
      clientAuth: setting(
        flag,
        false,
        'Require a client certificate from the CA, except for `/livez` and `/readyz`.'
      )
    },
    requestTimeoutMs: setting(durationMs(1), 30_000, 'The time limit for receiving a request.'),
    defaultTimeoutMs: setting(durationMs(1), 5000, 'The default `timeout` of data requests.'),
    drainMs: setting(durationMs(), 5000, 'How long a stopping node lets requests finish.'),
    allowedHosts: setting(
      hostList,
      [],
      'Further names under which clients reach this node, such as that of a proxy. A node without a root token refuses other public names.'
    ),
    cors: {
      origins: setting(
        originList,
        [],
        'The sites whose pages may call this node from a browser, with a token. It needs `http.auth.rootTokenFile`.'
      )
    },
    auth: {
      rootTokenFile: optional(
        path,
        'A file with the root token. With it, requests need a token. A change of the file applies at once.'
      ),
      open: setting(
        flag,
        false,
        'Allow a non-loopback `node.http` or `redis.listen` without a root token: every client may then do anything.'
      ),
      metrics: setting(
        flag,
        true,
        'With a root token, `/metrics` needs a token too. With false, any client can read the names of buckets and tokens there.'
      )
    }
  },
  redis: {
    listen: optional(
      listenAddress,
      'The address to listen on for Redis clients. TLS, tokens and timeouts are those of `http`. Default: off.'
    ),
    advertise: optional(
      address,
      'The address that `SENTINEL` gives to clients. Set it behind a port mapping, or if the certificate has only a name. Default: the address at which the client has reached the node.'
    ),
    multiAcrossKeys: setting(
      oneOf('allow', 'refuse'),
      'refuse',
      'What happens to a `MULTI` or `MSET` that cannot be atomic, because it has more than 16 keys or keys of several databases. With `allow`, it runs as a batch in which each key succeeds or fails on its own.'
    )
  },
  storage: {
    memory: optional(
      bytes(memoryBytesMin, tebi),
      "The budget for the heap, buffers and caches. The page cache is not part of it. Default: half of the container's limit, or an eighth of the machine but at least 512 MiB."
    ),
    rowCacheBytes: optional(
      bytes(0, 2 * gibi),
      'For fault tests: overrides the share of the row cache. The block cache gets a third as much, and the cache of large values at most as much. 0 turns all three off.'
    ),
    writeBufferBytes: optional(
      bytes(64 * kibi, gibi),
      "For fault tests: overrides the share of LevelDB's write buffer, which also sizes its tables and the value files."
    )
  },
  log: {
    level: setting(
      oneOf('debug', 'info', 'warn', 'error'),
      'info',
      'The lowest level to log. Only at `debug` does the log show keys.'
    ),
    pretty: setting(flag, false, 'Log human-readable lines instead of JSON.'),
    slowRequestMs: setting(
      durationMs(),
      500,
      'A data request that takes this long is logged, with the replica that it waited for. 0 turns this off.'
    )
  },
  tracing: {
    endpoint: optional(
      httpUrl,
      'The OpenTelemetry collector that receives spans over OTLP/HTTP. Default: `OTEL_EXPORTER_OTLP_ENDPOINT`, or else no tracing.'
    ),
    sampleRatio: setting(
      fraction,
      0,
      'The share of the requests without a `traceparent` that are traced.'
    ),
    maxPerSecond: setting(
      integer(1, 100_000),
      100,
      'The maximum number of client requests that this node traces in a second.'
    )
  }
}

type ValuesOf<Tree> = Tree extends SettingDefinition
  ? Tree['default']
  : { readonly [Key in keyof Tree]: ValuesOf<Tree[Key]> }

/** The settings of a node, with defaults applied. Sizes are in bytes, durations in milliseconds. */
export type Config = ValuesOf<typeof configSchema>
