import { createHash } from 'node:crypto'
import { kibi, mebi } from '../../../core/limits.ts'
import { bulkBytesMax, type DataSet, type Row, sizeBands } from './rows.ts'

export interface ScheduleOptions {
  readonly rows: readonly Row[]
  readonly sizes?: readonly number[]
  readonly seed: number
  readonly keys: number
  readonly connections?: number
  /** Whether the nodes count what they allocate. */
  readonly allocations?: boolean
}

/** The rows that share their nodes and the size of their values. */
export interface Stage {
  readonly valueBytes: number
  readonly nodes: Row['nodes']
  readonly rows: readonly Row[]
}

/** Documents and collections have this many keys. */
const structuresKeys = 16
/** Consistent keys are slow to load, so they are fewer. */
const consistentKeysMax = 2000
const dataSetBytes = 32 * mebi
/** The most bytes in the values of a batch. etcd takes 1.5 MiB in a request. */
const batchBytesMax = mebi

/** Returns a number from 0 to below 1 that depends only on the seed and the name. */
function draw(seed: number, name: string): number {
  return createHash('sha256').update(`${seed} ${name}`).digest().readUInt32BE() / 2 ** 32
}

/** Gives each row its sizes. A row has the same sizes for a seed, whichever other rows are selected. */
export function stagesOf({ rows, sizes: given, seed }: ScheduleOptions): Stage[] {
  const drawn = sizeBands.slice(1).map((max, band) => {
    const min = sizeBands[band] ?? max
    return Math.round(min * (max / min) ** draw(seed, `band ${band}`))
  })
  const sizes = [...new Set(given ?? drawn)]
  const sizesOf = (row: Row): readonly number[] => {
    if (row.sizes === 'none') return sizes.slice(0, 1)
    const fitting = sizes.filter((size) => row.sizes !== 'bulk' || size <= bulkBytesMax)
    if (given !== undefined || row.sizes === 'every') return fitting
    const index = Math.floor(fitting.length * draw(seed, row.nodes ?? row.name))
    return fitting.slice(index, index + 1)
  }
  const stages = sizes.flatMap((valueBytes) =>
    ([undefined, 'uncached', 'jobs'] as const).map((nodes) => ({
      valueBytes,
      nodes,
      rows: rows.filter((row) => row.nodes === nodes && sizesOf(row).includes(valueBytes))
    }))
  )
  return stages.filter((stage) => stage.rows.length > 0)
}

/** Returns the number of keys in a data set. Each request in flight has at least one key to itself. */
export function keysIn(data: DataSet, valueBytes: number, options: ScheduleOptions): number {
  if (/documents|collections/.test(data)) return structuresKeys
  const keysMax = data === 'consistent' || data === 'strings' ? consistentKeysMax : options.keys
  const keys = Math.min(options.keys, keysMax, Math.floor(dataSetBytes / valueBytes))
  return Math.max(keys, options.connections ?? 64)
}

/** Returns the keys of a row, how many operations it has in flight, and how many keys each of them has. */
export function loadOf(row: Row, valueBytes: number, options: ScheduleOptions) {
  const keys = keysIn(row.data, valueBytes, options)
  const isMany = valueBytes <= kibi && row.sizes !== 'none' && row.via !== 'python'
  const connections = Math.min(keys, options.connections ?? (isMany ? 64 : 16))
  if (row.keys === undefined) return { keys, inFlight: connections, keysPerBatch: 1 }
  if (row.keys === 'all') return { keys, inFlight: 1, keysPerBatch: keys }
  const fitting = row.sizes === 'bulk' ? Math.floor(batchBytesMax / valueBytes) : keys
  const inFlight = row.via === 'cli' ? 1 : Math.ceil(connections / 8)
  return { keys, inFlight, keysPerBatch: Math.min(row.keys, keys, fitting) }
}
