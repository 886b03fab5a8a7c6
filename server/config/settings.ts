import { Check } from 'typebox/schema'
import { getOrCreate } from '../../core/maps.ts'
import { formatByteSize, parseByteSize } from './byte-size.ts'
import { type Config, configSchema } from './schema.ts'
import { isDefinition, type SettingDefinition, type SettingTree } from './setting-kinds.ts'

export interface Setting extends SettingDefinition {
  /** Such as `repair.intervalMs`. */
  readonly path: string
  /** The environment variables that set it, the recommended one first. */
  readonly variables: readonly string[]
}

const shortVariables: Readonly<Record<string, string>> = {
  'node.id': 'ANNEAL_ID',
  'node.data': 'ANNEAL_DATA',
  'node.http': 'ANNEAL_HTTP',
  'node.peer': 'ANNEAL_PEER',
  'node.zone': 'ANNEAL_ZONE',
  'node.region': 'ANNEAL_REGION',
  'node.processes': 'ANNEAL_PROCESSES',
  'cluster.name': 'ANNEAL_CLUSTER_NAME',
  'cluster.secret': 'ANNEAL_CLUSTER_SECRET',
  'cluster.previousSecret': 'ANNEAL_CLUSTER_PREVIOUS_SECRET'
}

function flatten(tree: SettingTree, prefix: string): readonly Setting[] {
  return Object.entries(tree).flatMap(([key, entry]) => {
    const path = prefix + key
    if (!isDefinition(entry)) return flatten(entry, `${path}.`)
    // `repair.intervalMs` becomes `ANNEAL_REPAIR__INTERVAL_MS`.
    const long = `ANNEAL_${path.replaceAll(/[A-Z]/g, '_$&').replaceAll('.', '__').toUpperCase()}`
    const short = shortVariables[path]
    return { ...entry, path, variables: short === undefined ? [long] : [short, long] }
  })
}

export const settings = flatten(configSchema, '')
export const settingsByPath = new Map(settings.map((setting) => [setting.path, setting]))
/** The settings of each group, such as `repair` or `http.auth`. */
export const groups = new Map<string, Setting[]>()
for (const setting of settings) {
  for (const { index } of setting.path.matchAll(/\./g)) {
    getOrCreate(groups, setting.path.slice(0, index), () => []).push(setting)
  }
}

/** The value of the setting with this path. */
export function valueAt(config: Config, path: string): unknown {
  return path.split('.').reduce<unknown>((group, key) => Object(group)[key], config)
}

/**
 * The settings that all members should share, because the answer to a request or the safety of a write would otherwise
 * depend on the node. They travel to peers and appear in the status, so a secret must never be among them.
 */
const sharedPaths = [
  'cluster.heartbeatMs',
  'replication.r',
  'replication.w',
  'replication.sloppy',
  'hints.enabled',
  'hints.maxAgeMs',
  'readRepair.mode',
  'repair.enabled',
  'tombstones.graceMs',
  'limits.maxValueBytes',
  'limits.maxKeyBytes',
  'limits.maxSiblings'
]

/** The values of the settings that all members should share, as texts. */
export function sharedSettingsOf(config: Config): { name: string; value: string }[] {
  return sharedPaths.map((name) => {
    const value = valueAt(config, name)
    const isSize = settingsByPath.get(name)?.kind === 'bytes'
    return { name, value: isSize ? formatByteSize(Number(value)) : String(value) }
  })
}

/** Validates a value, and converts a size such as "16 MiB" to bytes. */
export function checkValue(setting: Setting, given: unknown): { ok: boolean; value: unknown } {
  const isSizeText = setting.kind === 'bytes' && typeof given === 'string'
  const value = isSizeText ? (parseByteSize(given) ?? NaN) : given
  return { ok: Check(setting.jsonSchema, value), value }
}

/** Parses the text of a variable or flag. Returns malformed text unchanged, so that the error can quote it. */
export function parseText(setting: Setting, text: string): unknown {
  if (setting.nullable && !setting.secret && text === 'null') return null
  switch (setting.kind) {
    case 'text':
      return text
    case 'boolean':
      return /^(true|false)$/.test(text) ? text === 'true' : text
    case 'list':
      return text.trim() === '' ? [] : text.split(',').map((item) => item.trim())
    case 'map':
      return parseCounts(text)
    case 'fraction':
      return /^-?\d+(\.\d+)?$/.test(text) ? Number(text) : text
    default:
      return /^-?\d+$/.test(text) ? Number(text) : text
  }
}

function parseCounts(text: string): unknown {
  const counts = new Map<string, number>()
  for (const entry of text.split(',')) {
    const [, name, count] = /^ *([^ =]+) *= *(\d+) *$/.exec(entry) ?? []
    if (name === undefined || counts.has(name)) return text
    counts.set(name, Number(count))
  }
  return Object.fromEntries(counts)
}
