import { idsOf } from '../../core/lists.ts'
import type { DataService } from '../data/data-service.ts'
import { spread } from '../peers/spread-records.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Listings } from '../quorum/list/listings.ts'
import { quorumOf } from '../quorum/quorum.ts'
import type {
  BookmarkRow,
  WatchedCluster,
  WatchedData,
  WatchedReplica
} from '../watch/watch-ports.ts'
import { Watches } from '../watch/watches.ts'

interface Readers {
  readonly data: DataService
  readonly listings: Listings
}

const bookmarkRowName = 'watch-bookmarks'

/** Connects the watches to the parts of a node. `expiredBeforeMs` is that of the node's tombstone collector. */
export function openWatches(
  context: CoordinatorContext,
  { data, listings }: Readers,
  expiredBeforeMs: () => number
): Watches {
  return new Watches({
    clock: context.clock,
    timers: context.timers,
    random: context.random,
    keys: context.keys,
    peers: context.peers,
    cluster: watchedCluster(context),
    replica: watchedReplica(context, expiredBeforeMs),
    bookmarkRow: bookmarkRow(context),
    data: watchedData(context, data, listings)
  })
}

function watchedCluster(context: CoordinatorContext): WatchedCluster {
  const { selfId, cluster, peers, timers, eras, collected, replicasOf } = context
  return {
    selfId,
    id: () => cluster.id,
    ring: () => cluster.ring,
    otherIds: () => idsOf(cluster.others),
    replicasOf,
    quorumOf: (spec, partition) => quorumOf(context, spec, partition),
    generationOf: (bucket) => cluster.generationOf(bucket),
    eraOf: (bucket) => eras.of(bucket),
    hasCollectedAfter: (bucket, watermark, timeMs) =>
      collected.hasAnyAfter(bucket, watermark, timeMs),
    fetchRecords: (timeoutMs) =>
      spread({ cluster, peers, timers }, [], { until: 'all', timeoutMs }),
    onChange: (listener) => cluster.onChange(listener),
    onBucketChange: (listener) => cluster.buckets.onChange(listener)
  }
}

function watchedReplica(
  { store, hintStore, watermarks }: CoordinatorContext,
  expiredBeforeMs: () => number
): WatchedReplica {
  return {
    archives: watermarks.reports.archives,
    setListener(listener) {
      store.onRowChange = listener?.onRowChange ?? null
      hintStore.onHint = listener?.onHint ?? null
    },
    watermarkOf: (partition) => watermarks.vector(partition),
    expiredBeforeMs
  }
}

function bookmarkRow({ store, health, selfId }: CoordinatorContext): BookmarkRow {
  return {
    incarnation: store.dotGenerator.incarnation,
    read: () => store.readMeta(bookmarkRowName),
    hasRoom: () => health.accepts(selfId, 'value'),
    write: (content) => store.writeMeta(bookmarkRowName, content)
  }
}

function watchedData(
  { config, memory }: CoordinatorContext,
  data: DataService,
  listings: Listings
): WatchedData {
  return {
    keyBytesMax: config.limits.maxKeyBytes,
    allowsFallbacks: config.replication.sloppy,
    checkBucketName: (bucket) => data.checkName('bucket', bucket),
    checkKey: (bucket, key) => data.checkKey(bucket, key),
    get: (bucket, key, options) => data.get(bucket, key, options),
    getStable: (key, options) => data.getStable(key, options),
    show: (key, versions) => data.show(key, versions, {}),
    page: (request) => listings.page({ ...request, timeoutMs: config.http.defaultTimeoutMs }),
    holdFor: (request) => memory.partOf(request)
  }
}
