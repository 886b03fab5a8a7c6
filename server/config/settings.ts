import { Check } from 'typebox/schema'
import { hasThousandsPoint } from '../../core/typed-text.ts'
import { formatByteSize, parseByteSize } from './byte-size.ts'
import { parseDurationMs } from './duration.ts'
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
    groups.getOrInsertComputed(setting.path.slice(0, index), () => []).push(setting)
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

/** Validates a value. It first parses a text, whether that comes from a flag, a variable or a file. */
export function checkValue(setting: Setting, given: unknown): { ok: boolean; value: unknown } {
  const value =
    typeof given === 'string' && !setting.secret ? parseText(setting, given.trim()) : given
  return { ok: Check(setting.jsonSchema, value), value }
}

/** Returns NaN for a malformed size or duration, and any other malformed text as it is. */
function parseText({ kind, nullable }: Setting, text: string): unknown {
  const word = text.toLowerCase()
  if (nullable && word === 'null') return null
  const isNumber =
    /^-?(\d+|\d*\.\d+)$/.test(text) && (kind === 'fraction' || !hasThousandsPoint(text))
  switch (kind) {
    case 'text':
      return text
    case 'choice':
      return word
    case 'boolean':
      return word === 'true' || word === 'false' ? word === 'true' : text
    case 'list':
      return text.split(/[\s,]+/).filter((item) => item !== '')
    case 'map':
      return parseCounts(text)
    case 'bytes':
      return isNumber ? Number(text) : (parseByteSize(text) ?? NaN)
    case 'duration':
      return isNumber ? Number(text) : (parseDurationMs(text) ?? NaN)
    default:
      return isNumber ? Number(text) : word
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
