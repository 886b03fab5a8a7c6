import type { Store } from '../../storage/rows/store.ts'
import { ConfigError } from '../config/config-error.ts'
import type { Config } from '../config/schema.ts'

const identityRow = 'cluster-identity'

/**
 * Records the settings with which a data directory was first used. Throws `ConfigError` if one that is fixed differs
 * from its recorded value.
 */
export async function checkIdentity(store: Store, config: Config): Promise<void> {
  const recorded = check(store, config, ['id', 'cluster', 'partitions'])
  const settings = Object.entries(settingsOf(config))
  if (settings.every(([field]) => field in recorded)) return
  const identity = Object.fromEntries(settings.map(([field, { value }]) => [field, value]))
  await store.writeMeta(identityRow, Buffer.from(JSON.stringify({ ...identity, ...recorded })))
}

function settingsOf({ node, cluster }: Config) {
  return {
    id: { setting: 'node.id', value: node.id },
    cluster: { setting: 'cluster.name', value: cluster.name },
    partitions: { setting: 'cluster.partitions', value: cluster.partitions }
  }
}

function check(
  store: Store,
  config: Config,
  fields: readonly (keyof ReturnType<typeof settingsOf>)[]
) {
  const row = store.readMeta(identityRow)?.toString() ?? '{}'
  const recorded: Record<string, unknown> = Object(JSON.parse(row))
  const problems = fields.flatMap((field) => {
    const { setting, value } = settingsOf(config)[field]
    if (!(field in recorded) || recorded[field] === value) return []
    const message = `was ${JSON.stringify(recorded[field])} when the data was written and is now ${JSON.stringify(value)}; restore the old value, or give this node a directory of its own`
    return { setting, source: `data directory ${config.node.data}`, message }
  })
  if (problems.length > 0) throw new ConfigError(problems)
  return recorded
}
