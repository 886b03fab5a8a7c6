import { kibi, mebi } from '../../../core/limits.ts'

/** The data that a row finds at its start. `nodes.ts` writes it. */
export type DataSet =
  | 'default'
  | 'empty'
  | 'lww'
  | 'consistent'
  | 'small-documents'
  | 'large-documents'
  | 'strings'
  | 'small-collections'
  | 'large-collections'

interface Feature {
  readonly data: DataSet
  /** The operation of the driver. Default: the name of the feature. */
  readonly operation?: string
  /** `every` runs at all drawn sizes, `none` has no values, and `bulk` takes up to `bulkBytesMax`. Default: one drawn size. */
  readonly sizes?: 'every' | 'none' | 'bulk'
  /** The keys of one operation, if it has several. `all` is the whole data set. */
  readonly keys?: number | 'all'
  /** The operation of etcd that does the same. */
  readonly etcd?: string
  /** Selects nodes other than the usual ones: with the caches off, or with only the data of the command line. */
  readonly nodes?: 'uncached' | 'jobs'
}

export interface Row extends Feature {
  readonly name: string
  readonly via: keyof typeof features
  readonly operation: string
}

/** Two such values fit into an atomic write. */
export const bulkBytesMax = 120 * kibi
/** A run draws one size between each two of these. */
export const sizeBands = [100, kibi, 16 * kibi, bulkBytesMax, mebi]

type Features = Record<string, Feature>

const clientFeatures = {
  put: { data: 'lww' },
  get: { data: 'lww' },
  update: { data: 'default' },
  'put-delete': { data: 'empty' },
  'batch-put': { data: 'lww', keys: 32, sizes: 'bulk' },
  'batch-get': { data: 'default', keys: 32, sizes: 'bulk' },
  list: { data: 'default', keys: 1000 },
  range: { data: 'default', keys: 100, sizes: 'bulk' },
  watch: { data: 'default', keys: 'all' },
  'consistent-put': { data: 'consistent', operation: 'put' },
  'consistent-get': { data: 'consistent', operation: 'get' },
  atomic: { data: 'consistent', sizes: 'bulk' },
  'small-patch': { data: 'small-documents', operation: 'patch', sizes: 'none' },
  'large-patch': { data: 'large-documents', operation: 'patch', sizes: 'none' }
} as const satisfies Features

const httpFeatures: Features = {
  ...clientFeatures,
  put: { data: 'lww', sizes: 'every' },
  get: { data: 'lww', sizes: 'every' },
  'default-get': { data: 'default', operation: 'get' },
  'uncached-get': { data: 'default', operation: 'get', nodes: 'uncached' },
  'uncached-update': { data: 'default', operation: 'update', nodes: 'uncached' },
  'consistent-range': { ...clientFeatures.range, data: 'consistent', operation: 'range' },
  'large-document-get': { data: 'large-documents', operation: 'document-get', sizes: 'none' }
}

function withEtcd([name, feature]: [string, Feature]): [string, Feature] {
  const hasMatch = !feature.data.endsWith('documents')
  return [name, hasMatch ? { ...feature, etcd: feature.operation ?? name } : feature]
}

const job = { data: 'default', nodes: 'jobs', keys: 'all' } as const
const features = {
  http: Object.fromEntries(Object.entries(httpFeatures).map(withEtcd)),
  ts: {
    ...clientFeatures,
    put: { data: 'lww', etcd: 'node-put' },
    get: { data: 'lww', etcd: 'node-get' },
    'consistent-put': { data: 'consistent', operation: 'put', etcd: 'node-put' },
    'consistent-get': { data: 'consistent', operation: 'get', etcd: 'node-get' }
  },
  python: clientFeatures,
  redis: {
    set: { data: 'strings', operation: 'put', etcd: 'put' },
    get: { data: 'strings', etcd: 'get' },
    'pipeline-set': {
      data: 'strings',
      operation: 'pipeline-put',
      keys: 32,
      sizes: 'bulk',
      etcd: 'batch-put'
    },
    'pipeline-get': { data: 'strings', keys: 32, sizes: 'bulk', etcd: 'batch-get' },
    transaction: { data: 'empty', sizes: 'bulk', etcd: 'atomic' },
    'small-hset': { data: 'small-collections', operation: 'hset', sizes: 'none' },
    'large-hset': { data: 'large-collections', operation: 'hset', sizes: 'none' },
    'small-hget': { data: 'small-collections', operation: 'hget', sizes: 'none' },
    'large-hget': { data: 'large-collections', operation: 'hget', sizes: 'none' },
    'large-ranking': { data: 'large-collections', operation: 'ranking', sizes: 'none' }
  },
  // A backup holds the whole cluster, so it precedes the rows that write a copy of the keys.
  cli: {
    backup: job,
    export: job,
    ls: job,
    watch: job,
    get: { ...job, keys: 1 },
    put: { ...job, keys: 1 },
    import: job,
    restore: job,
    start: { ...job, keys: 1 }
  }
} satisfies Record<string, Features>

/** All rows, in the order in which they run on their nodes. */
export const wideRows: readonly Row[] = (['http', 'ts', 'python', 'redis', 'cli'] as const).flatMap(
  (via) =>
    Object.entries<Feature>(features[via]).map(([name, feature]) => ({
      operation: name,
      ...feature,
      name: `${via}-${name}`,
      via
    }))
)
