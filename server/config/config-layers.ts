/** Reads the three sources of settings: flags, the environment and the file. Each gives a `Layer` of checked values. */

import { closestMatch } from 'leven'
import { LineCounter, parseDocument, visit } from 'yaml'
import { messageOf } from '../../core/errors.ts'
import { redact, shownSecretFile } from '../../core/redaction.ts'
import { hasThousandsPoint, thousandsPointAdvice } from '../../core/typed-text.ts'
import type { ConfigProblem } from './config-error.ts'
import { checkValue, groups, type Setting, settings, settingsByPath } from './settings.ts'

export type Environment = Readonly<Record<string, string | undefined>>
/** Returns the text of a file. The message of its error gives the reason, without the path. */
export type ReadFile = (path: string) => string

const namedFlags = [
  'id',
  'data',
  'http',
  'peer',
  'zone',
  'region',
  'seeds',
  'redis',
  'processes'
] as const
/** The flags whose settings are not in the group `node`. */
const flagPaths: ConfigFlags = { seeds: 'seeds', redis: 'redis.listen' }

/** The flags of `anneal start`. Each entry of `set` is `path=value`. */
export type ConfigFlags = {
  readonly [Flag in (typeof namedFlags)[number] | 'config']?: string | undefined
} & { readonly set?: readonly string[] | undefined }

/** Reads the settings from the flags of `anneal start`. It refuses a secret. */
export function flagLayer(flags: ConfigFlags): Layer {
  const layer = new Layer()
  const set = (path: string, text: string, source: string) => {
    const setting = settingsByPath.get(path)
    const members = groups.get(path)?.map((member) => member.path)
    if (setting?.secret) {
      const advice = `put it into a file, and name that in ${setting.variables[0]}_FILE`
      layer.report(path, source, `every user of this machine can read a command line; ${advice}`)
    } else if (setting !== undefined) layer.set(setting, text, source)
    else if (members === undefined) layer.reportUnknown(path, text, source, settingsByPath)
    else layer.report(path, source, `is a group; set one of ${members.join(', ')}`)
  }
  for (const flag of namedFlags) {
    const text = flags[flag]
    if (text !== undefined) set(flagPaths[flag] ?? `node.${flag}`, text, `flag --${flag}`)
  }
  for (const assignment of flags.set ?? []) {
    const equals = assignment.indexOf('=')
    if (equals > 0) set(assignment.slice(0, equals), assignment.slice(equals + 1), 'flag --set')
    else layer.report('--set', 'flag --set', 'takes path=value, such as repair.intervalMs=30000')
  }
  return layer
}

/** Variables of this program that are not node settings. */
const otherVariables = new Set([
  'ANNEAL_NODE',
  'ANNEAL_TOKEN',
  'ANNEAL_TOKEN_FILE',
  'ANNEAL_CACERT',
  'ANNEAL_CLIENT_CERT',
  'ANNEAL_CLIENT_KEY',
  'ANNEAL_PARENT_PIPE'
])
const settingsByVariable = new Map<string, Setting>()
for (const setting of settings) {
  for (const variable of setting.variables) {
    settingsByVariable.set(variable, setting)
    if (setting.secret) settingsByVariable.set(`${variable}_FILE`, setting)
  }
}

/**
 * Reads the settings from the environment. An unknown variable that starts with `ANNEAL_` is an error, unless another
 * program has set it. An empty variable counts as unset, except that of the backup key, whose user expects encryption.
 */
export function environmentLayer(env: Environment, readFile: ReadFile): Layer {
  const layer = new Layer()
  for (const [name, text] of Object.entries(env).sort()) {
    if (!name.startsWith('ANNEAL_') || otherVariables.has(name) || text === undefined) continue
    const source = `variable ${name}`
    const setting = settingsByVariable.get(name)
    if (text.trim() === '' && setting?.path !== 'backup.key') continue
    if (setting === undefined) {
      if (isForeignVariable(name, text)) continue
      layer.reportUnknown(name, text, 'environment', settingsByVariable)
    } else if (setting.variables.includes(name)) {
      layer.set(setting, text, source)
    } else if (text.trim() === '') {
      layer.report(setting.path, source, 'is empty; name the file of the key, or unset it')
    } else {
      // The variable ends in _FILE. Its value may be the secret itself by mistake, so a message must not show it in full.
      const secret = tryRead(text.trim(), readFile, (why) =>
        layer.report(setting.path, source, `${shownSecretFile(text)} cannot be read: ${why}`)
      )
      // Further invisible bytes stay here, because the backups of earlier releases are sealed with a key that has them.
      if (secret !== null) layer.set(setting, secret.replace(/\r?\n$/, ''), source)
    }
  }
  return layer
}

/** Reads the settings from a YAML file. */
export function fileLayer(path: string, readFile: ReadFile): Layer {
  const layer = new Layer()
  const source = `file ${path}`
  const report = (message: string) => layer.report('--config', source, message)
  const content = tryRead(path, readFile, (why) => report(`${path} cannot be read: ${why}`))
  if (content === null) return layer
  // The library ends no line at a bare carriage return, so a comment would hide the settings after it.
  const root = parseYaml(content.replaceAll(/\r\n?/g, '\n'), report)
  if (root instanceof Map) readGroup(layer, '', root, source)
  else if (root !== null) report('must be a map of settings, such as "node: {id: n1}"')
  return layer
}

/**
 * A number, a boolean or a null of YAML, with its text. A name such as 007 or 1.10 must stay as it is written, and `null` differs
 * from no value.
 */
class WrittenScalar {
  readonly value: unknown
  readonly text: string | undefined

  constructor(value: unknown, text: string | undefined) {
    this.value = value
    this.text = text
  }
}

/** Returns the plain form of a value of YAML. */
function plainOf(value: unknown): unknown {
  if (value instanceof WrittenScalar) return value.value
  if (!(value instanceof Map)) return value
  const entries = [...value].map(([key, one]) => [
    key,
    one instanceof WrittenScalar ? one.value : one
  ])
  return Object.fromEntries(entries)
}

/** Parses a document, and returns null if it is empty or invalid. Mappings become `Map`s, so keys never become properties. */
function parseYaml(content: string, report: (message: string) => void): unknown {
  const lineCounter = new LineCounter()
  // The library's messages quote the offending line, which may contain a secret.
  const document = parseDocument(content, { lineCounter, prettyErrors: false })
  const errors = [...document.errors, ...document.warnings]
  for (const { pos, code } of errors) {
    const { line, col } = lineCounter.linePos(pos[0])
    const words = code.toLowerCase().replaceAll('_', ' ')
    report(`is not valid YAML at line ${line}, column ${col}: ${words}`)
  }
  if (errors.length > 0) return null
  visit(document, {
    Scalar(place, scalar) {
      const isConverted =
        typeof scalar.value === 'number' ||
        typeof scalar.value === 'boolean' ||
        (scalar.value === null && scalar.source !== '')
      if (place === 'value' && isConverted)
        scalar.value = new WrittenScalar(scalar.value, scalar.source)
    }
  })
  try {
    return document.toJS({ mapAsMap: true, maxAliasCount: 100 })
  } catch {
    report('cannot be expanded: an alias is unknown or there are too many')
    return null
  }
}

/** Adds the entries of a YAML mapping to the layer. `prefix` is the path of the mapping with a final dot, or empty at the top. */
function readGroup(layer: Layer, prefix: string, map: Map<unknown, unknown>, source: string): void {
  for (const [key, value] of map) {
    const path = prefix + (typeof key === 'string' ? key : show(key))
    const setting = settingsByPath.get(path)
    const members = groups.get(path)
    const isMap = value instanceof Map
    if (setting?.protects && value === null) {
      layer.report(
        path,
        source,
        'is empty; give it a value, in quotes if it begins with # or &, or remove the line'
      )
    } else if (setting !== undefined) {
      const isText =
        value instanceof WrittenScalar &&
        value.value !== null &&
        (setting.kind === 'text' || hasThousandsPoint(value.text ?? ''))
      layer.set(setting, isText ? value.text : plainOf(value), source)
    } else if (members === undefined) {
      const isTopGroup = isMap && !path.includes('.')
      const group = isTopGroup ? nearestName(path, [...groups.keys()]) : null
      if (group !== null)
        layer.report(path, source, `there is no such group; did you mean ${group}?`)
      else layer.reportUnknown(path, plainOf(value), source, settingsByPath)
    } else if (isMap) {
      readGroup(layer, `${path}.`, value, source)
    } else if (plainOf(value) !== null) {
      const shown = members.some((member) => member.secret) ? 'the value' : show(plainOf(value))
      const names = members.map((member) => member.path.slice(path.length + 1)).join(', ')
      layer.report(path, source, `${shown} is not allowed; it is a group that takes ${names}`)
    }
  }
}

/** Returns the text of a file. If it cannot be read, reports the reason and returns null. */
function tryRead(path: string, readFile: ReadFile, report: (why: string) => void): string | null {
  try {
    return readFile(path)
  } catch (thrown) {
    report(messageOf(thrown))
    return null
  }
}

/** The names of variables that other programs set, and that cannot be settings. */
const foreignNames = [
  // Kubernetes: ANNEAL_SERVICE_HOST, ANNEAL_PEER_SERVICE_PORT_GRPC
  /_SERVICE_(HOST|PORT(_.+)?)$/,
  // Kubernetes and container links: ANNEAL_PORT_8801_TCP, ANNEAL_PORT_8801_TCP_ADDR
  /_PORT_\d+_(TCP|UDP|SCTP)(_[A-Z_]+)?$/,
  // Container links: ANNEAL_ENV_PATH
  /_ENV_./
]

/** The names that could also be mistyped settings. Such a variable is foreign only if its value matches too. */
const foreignValues = [
  // ANNEAL_PORT=tcp://10.96.0.12:8801
  { name: /_PORT$/, value: /^(tcp|udp|sctp):\/\// },
  // ANNEAL_NAME=/application/anneal
  { name: /_NAME$/, value: /^\/.+\/./ }
]

/** Whether Kubernetes or a container link set the variable, for a service named `anneal*`. */
export function isForeignVariable(variable: string, written: string): boolean {
  return (
    foreignNames.some((name) => name.test(variable)) ||
    foreignValues.some(({ name, value }) => name.test(variable) && value.test(written))
  )
}

const secretLikeName = /secret|pass|token|key|auth|cert|tls|header|credential/i

/** The valid values, by path, and the problems of one source: the flags, the environment or the file. */
class Layer {
  readonly values = new Map<string, unknown>()
  readonly problems: ConfigProblem[] = []
  /** The flag, variable or file that has given each setting, by path. */
  readonly sources = new Map<string, string>()

  /** Checks a value and stores it, or reports why it is not allowed. */
  set(setting: Setting, given: unknown, source: string): void {
    const { path, secret, allowed } = setting
    const earlier = this.sources.get(path)
    if (earlier !== undefined) {
      return this.report(path, source, `is given twice, also by ${earlier}; remove one of them`)
    }
    this.sources.set(path, source)
    const checked = checkValue(setting, given)
    const shown = secret ? 'the value (not shown)' : show(given)
    const isAmount = ['number', 'bytes', 'duration'].includes(setting.kind)
    const cause = isAmount && hasThousandsPoint(shown) ? `: ${thousandsPointAdvice}` : ''
    if (checked.ok) this.values.set(path, checked.value)
    else this.report(path, source, `${shown} is not allowed${cause}; it takes ${allowed}`)
  }

  /** Reports an unknown name and suggests a known one. Hides the value if it may be a misplaced secret. */
  reportUnknown(
    name: string,
    value: unknown,
    source: string,
    known: ReadonlyMap<string, Setting>
  ): void {
    if (/^[^\S ]/.test(name)) {
      const advice = 'is indented with a special space, such as a no-break space; use plain ones'
      return this.report(name.trim().replace(/[:=].*/s, '…'), source, advice)
    }
    const nearest = nearestName(name, [...known.keys()])
    const meant = nearest === null ? undefined : known.get(nearest)
    const isSecret = meant?.secret === true || secretLikeName.test(name)
    const shown = isSecret || typeof value === 'object' ? '' : ` (given as ${show(value)})`
    const advice = meant
      ? `did you mean ${nearest}, which takes ${meant.allowed}?`
      : 'docs/reference/configuration.md lists them all'
    // Without a space after the colon, YAML takes `secret:value` for a name.
    const shownName = isSecret ? name.replace(/[:=].*/s, '…') : name
    this.report(shownName, source, `there is no such setting${shown}; ${advice}`)
  }

  report(setting: string, source: string, message: string): void {
    this.problems.push({ setting: truncate(setting), source, message })
  }
}

/** Formats a value as one short line without control characters. */
function show(value: unknown): string {
  try {
    return truncate(redact(JSON.stringify(value) ?? String(value)))
  } catch {
    // An alias in YAML can make a cycle.
    return 'a value that contains itself'
  }
}

function truncate(text: string): string {
  return text.length <= 80 ? text : `${text.slice(0, 80)}…`
}

/**
 * Suggests the known name for a mistyped one: the closest by edit distance, or else the only one with the same last part.
 * Returns null if no name is similar.
 */
export function nearestName(unknown: string, known: readonly string[]): string | null {
  const wanted = unknown.slice(0, 128).toLowerCase()
  const lowered = known.map((name) => name.toLowerCase())
  const closest = closestMatch(wanted, lowered, {
    maxDistance: Math.max(2, Math.floor(wanted.length / 3))
  })
  const sameEnding = lowered.filter((name) => lastPart(name) === lastPart(wanted))
  const match = closest ?? (sameEnding.length === 1 ? sameEnding[0] : undefined)
  return known.find((name) => name.toLowerCase() === match) ?? null
}

function lastPart(name: string): string | undefined {
  return name.split(/\.|__/).at(-1)
}
