import type { Store } from '../../storage/rows/store.ts'
import { ConfigError } from '../config/config-error.ts'
import type { Config } from '../config/schema.ts'

const identityRow = 'cluster-identity'

/**
 * Records the settings with which a data directory was first used. Throws `ConfigError` if one of them differs from its
 * recorded value.
 */
export async function checkFixedSettings(store: Store, { node, cluster }: Config): Promise<void> {
  const settings = [
    { field: 'id', setting: 'node.id', value: node.id },
    { field: 'cluster', setting: 'cluster.name', value: cluster.name },
    { field: 'partitions', setting: 'cluster.partitions', value: cluster.partitions }
  ]
  const row = store.readMeta(identityRow)?.toString()
  if (row === undefined) {
    const identity = Object.fromEntries(settings.map(({ field, value }) => [field, value]))
    return store.writeMeta(identityRow, Buffer.from(JSON.stringify(identity)))
  }
  const recorded: Record<string, unknown> = Object(JSON.parse(row))
  const problems = settings.flatMap(({ field, setting, value }) => {
    if (recorded[field] === value) return []
    const message = `was ${JSON.stringify(recorded[field])} when the data was written and is now ${JSON.stringify(value)}; restore the old value, or give this node a directory of its own`
    return { setting, source: `data directory ${node.data}`, message }
  })
  if (problems.length > 0) throw new ConfigError(problems)
}
