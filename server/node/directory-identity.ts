import { ConfigError } from '../../config/config-error.ts'
import { replicasSetting } from '../../config/replicas-setting.ts'
import type { Config } from '../../config/schema.ts'
import type { Store } from '../../storage/rows/store.ts'

const identityRow = 'cluster-identity'

/**
 * Records the settings that are fixed for the life of a data directory. Throws `ConfigError` if
 * one differs from its recorded value.
 */
export async function checkIdentity(store: Store, config: Config): Promise<void> {
  const fixed = [
    { field: 'id', setting: 'node.id', value: config.node.id },
    { field: 'cluster', setting: 'cluster.name', value: config.cluster.name },
    { field: 'partitions', setting: 'cluster.partitions', value: config.cluster.partitions },
    { field: 'replicas', setting: 'replication', value: replicasSetting(config.replication) }
  ]
  const row = store.readMeta(identityRow)?.toString() ?? '{}'
  const recorded: Record<string, unknown> = Object(JSON.parse(row))
  const problems = fixed
    .filter(({ field, value }) => field in recorded && recorded[field] !== value)
    .map(({ field, setting, value }) => ({
      setting,
      source: `data directory ${config.node.data}`,
      message: `was ${JSON.stringify(recorded[field])} when the data was written and is now ${JSON.stringify(value)}; restore the old value, or give this node a directory of its own`
    }))
  if (problems.length > 0) throw new ConfigError(problems)
  if (fixed.every(({ field }) => field in recorded)) return
  const identity = Object.fromEntries(fixed.map(({ field, value }) => [field, value]))
  await store.writeMeta(identityRow, Buffer.from(JSON.stringify(identity)))
}
