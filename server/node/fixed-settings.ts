import type { Store } from '../../storage/rows/store.ts'
import { refuseContradictions } from '../config/config-error.ts'
import type { Config } from '../config/schema.ts'

const identityRow = 'cluster-identity'
const settingsByField = { id: 'node.id', cluster: 'cluster.name', partitions: 'cluster.partitions' }

/**
 * Records the settings with which a data directory was first used. Throws `ConfigError` if one of them differs from its
 * recorded value.
 */
export async function checkFixedSettings(store: Store, { node, cluster }: Config): Promise<void> {
  const identity: Record<string, unknown> = {
    id: node.id,
    cluster: cluster.name,
    partitions: cluster.partitions
  }
  const row = store.readMeta(identityRow)?.toString()
  if (row === undefined) return store.writeMeta(identityRow, Buffer.from(JSON.stringify(identity)))
  const recorded: Record<string, unknown> = Object(JSON.parse(row))
  const changed = Object.entries(settingsByField).filter(
    ([field]) => recorded[field] !== identity[field]
  )
  refuseContradictions(
    `data directory ${node.data}`,
    changed.map(([field, setting]) => [
      setting,
      `was ${JSON.stringify(recorded[field])} when the data was written and is now ${JSON.stringify(identity[field])}`,
      'restore the old value, or give this node a directory of its own'
    ])
  )
}
