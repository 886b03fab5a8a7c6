import { ConfigError } from './config-error.ts'
import { findContradictions } from './contradictions.ts'
import { type Config, configSchema } from './schema.ts'
import { isDefinition, type SettingTree } from './setting-kinds.ts'
import {
  type ConfigFlags,
  type Environment,
  environmentLayer,
  fileLayer,
  flagLayer,
  type ReadFile
} from './sources.ts'

export interface ConfigSources {
  readonly flags: ConfigFlags
  readonly env: Environment
  readonly readFile: ReadFile
}

/**
 * Builds the frozen configuration of a node. Precedence: flags, environment, file, defaults.
 *
 * Errors: ConfigError with the problems of all sources. An overridden value is checked too, because it takes effect once
 * the override is removed.
 */
export function loadConfig({ flags, env, readFile }: ConfigSources): Config {
  const layers = [flagLayer(flags), environmentLayer(env, readFile)]
  if (flags.config !== undefined) layers.push(fileLayer(flags.config, readFile))
  const problems = layers.flatMap((layer) => layer.problems)
  if (problems.length > 0) throw new ConfigError(problems)

  const values = new Map(layers.toReversed().flatMap((layer) => [...layer.values]))
  const { node, ...rest } = fillIn(configSchema, '', values) as Config
  const data = node.data.replaceAll('{id}', node.id)
  const config = Object.freeze({ node: Object.freeze({ ...node, data }), ...rest })
  const contradictions = findContradictions(config)
  if (contradictions.length > 0) throw new ConfigError(contradictions)
  return config
}

function fillIn(tree: SettingTree, prefix: string, values: Map<string, unknown>): object {
  const entries = Object.entries(tree).map(([key, entry]) => {
    const path = prefix + key
    if (!isDefinition(entry)) return [key, fillIn(entry, `${path}.`, values)]
    return [key, Object.freeze(values.has(path) ? values.get(path) : entry.default)]
  })
  return Object.freeze(Object.fromEntries(entries))
}
