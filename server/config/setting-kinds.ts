/** The types of values that settings take. Each has a JSON Schema, and the words that describe it in an error. */

import { keepPattern, keepWords } from '../../backup/create/retention-rule.ts'
import { replicasMax } from '../../core/limits.ts'
import { unexpandedPathAdvice, unexpandedPathPattern } from '../../core/typed-text.ts'
import { type QuorumSpec, quorumNames } from '../../ring/replication.ts'
import { byteSizePattern, formatByteSize } from './byte-size.ts'
import { durationPattern } from './duration.ts'

/** The values that a setting accepts. */
interface ValueType<Value> {
  /** Decides how a text is parsed. A `choice` and a `number` may be written in any letter case. */
  readonly kind:
    | 'text'
    | 'choice'
    | 'number'
    | 'fraction'
    | 'boolean'
    | 'bytes'
    | 'duration'
    | 'list'
    | 'map'
  /** Describes the valid values. It completes the words "it takes" in an error message. */
  readonly allowed: string
  readonly jsonSchema: object
  /** Whether the setting also takes null. */
  readonly nullable?: true
  /** The value is never shown, and may come from its own file. */
  readonly secret?: true
  /** Without a value, the node lacks a protection. So a file must not leave it empty, as a template does for an unset variable. */
  readonly protects?: true
  /** Carries the TypeScript type of the values. Only a `SettingDefinition` has it at run time. */
  readonly default?: Value
}

/** One setting: its type, its default and its description in the reference. */
export interface SettingDefinition<Value = unknown> extends ValueType<Value> {
  readonly default: Value
  readonly description: string
}

/** A group of settings and of further groups, by name. */
export interface SettingTree {
  readonly [key: string]: SettingDefinition | SettingTree
}

export function isDefinition(entry: SettingDefinition | SettingTree): entry is SettingDefinition {
  return 'jsonSchema' in entry
}

/** Defines a setting with a default. */
export function setting<Value>(
  type: ValueType<Value>,
  defaultValue: NoInfer<Value>,
  description: string
): SettingDefinition<Value> {
  return { ...type, default: defaultValue, description }
}

/** Defines a setting whose default is null. */
export function optional<Value>(
  type: ValueType<Value>,
  description: string
): SettingDefinition<Value | null> {
  const jsonSchema = { anyOf: [type.jsonSchema, { type: 'null' }] }
  const allowed = type.secret ? type.allowed : `${type.allowed}, or null`
  return setting<Value | null>({ ...type, jsonSchema, allowed, nullable: true }, null, description)
}

/** The type of a text that meets the given keywords of JSON Schema. */
function string(allowed: string, keywords: object): ValueType<string> {
  return { kind: 'text', allowed, jsonSchema: { type: 'string', ...keywords } }
}

const textLength = { minLength: 1, maxLength: 4096 }
export const path: ValueType<string> = {
  ...string(`a path (${unexpandedPathAdvice})`, {
    ...textLength,
    not: { pattern: unexpandedPathPattern }
  }),
  protects: true
}

/** The type of a secret. It rejects invalid UTF-8, which arrives as U+FFFD and would make different secrets equal. */
export const secret: ValueType<string> = {
  ...string('a text in UTF-8 that is not only white space', {
    ...textLength,
    pattern: '^(?![\\s\\p{Cf}]*$)[^\\ufffd]*$'
  }),
  secret: true,
  protects: true
}

/** YAML reads a name such as 1 as a number. It counts as it is written. */
const orNumber = { type: ['string', 'number'] }

// Names appear in file names, metric labels and log lines.
const namePattern = '^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$'
const nameWords = 'up to 64 letters, digits, dots, dashes and underscores'
export const name = string(`${nameWords}, the first a letter or digit`, {
  ...orNumber,
  pattern: namePattern
})
export const nameOrEmpty = string(`${nameWords}, or nothing`, {
  ...orNumber,
  pattern: '^[A-Za-z0-9._-]{0,64}$'
})

/** Matches a bracketed IPv6 address, a name or an IPv4 address. */
const host = '(\\[[0-9A-Fa-f:.]+\\]|[A-Za-z0-9._-]+)'
/** Matches the numbers from 0 to 65535. */
const port = '([0-9]{1,4}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])'

/** The type of a listen address. Port 0 lets the operating system choose the port. */
export const listenAddress = string(
  'host:port without a scheme, such as 127.0.0.1:8801 or [::1]:8801',
  {
    pattern: `^${host}:${port}$`
  }
)
/** The type of an address that is dialed, so its port cannot be 0. */
export const address = string('host:port without a scheme, such as 10.0.0.7:9801', {
  pattern: `^${host}:(?!0+$)${port}$`
})
export const addressList: ValueType<readonly string[]> = {
  kind: 'list',
  allowed: 'a list of host:port, without a scheme such as http://',
  jsonSchema: { type: ['array', 'string'], items: address.jsonSchema, maxItems: 1024 }
}

export const hostName = string('an IP address or a name, without a port', {
  pattern: `^(${host}|[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*)$`
})

export const hostList: ValueType<readonly string[]> = {
  kind: 'list',
  allowed: 'a list of names such as db.example.com, db.example.com:8443 or *.example.com',
  jsonSchema: {
    type: ['array', 'string'],
    items: { type: 'string', pattern: `^(\\*|(\\*\\.)?${host}(:${port})?)$` },
    maxItems: 1024
  }
}

/** Refuses an origin with the default port of its scheme, or with a capital letter. */
const onlyBrowserForm = '(?!http:.*:80$|https:.*:443$|.*[A-Z])'

/** The type of a list of origins. A browser sends them in lower case and without the default port, so no other form would match. */
export const originList: ValueType<readonly string[]> = {
  kind: 'list',
  allowed:
    'a list of origins such as https://app.example.com or http://localhost:5173, in lower case, without a path, a wildcard or the default port',
  jsonSchema: {
    type: ['array', 'string'],
    items: {
      type: 'string',
      pattern: `^${onlyBrowserForm}https?://${host}(:${port})?$`
    },
    maxItems: 1024
  }
}

export const backupTarget: ValueType<string> = {
  ...string('an absolute path or s3://bucket/prefix, without ~ or a variable such as $HOME', {
    not: { pattern: unexpandedPathPattern },
    pattern: '^(/|s3://\\w[\\w.-]*(/[^?#@]*)?$)'
  }),
  protects: true
}
export const backupKey: ValueType<string> = {
  ...secret,
  allowed: 'a random text of at least 32 characters',
  jsonSchema: { ...secret.jsonSchema, minLength: 32 }
}
export const keepRule = string(keepWords, { ...orNumber, pattern: keepPattern })
export const httpUrl = string(
  'a URL without credentials or a query, such as http://127.0.0.1:4318',
  {
    pattern: '^https?://([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:]+\\])(:[0-9]{1,5})?(/[A-Za-z0-9._/-]*)?$'
  }
)
export const timeOfDay = string('hours and minutes, such as "02:30"', {
  pattern: '^([01][0-9]|2[0-3]):[0-5][0-9]$'
})

export const flag: ValueType<boolean> = {
  kind: 'boolean',
  allowed: 'true or false',
  jsonSchema: { type: 'boolean' }
}

export const fraction: ValueType<number> = {
  kind: 'fraction',
  allowed: 'a number from 0 to 1',
  jsonSchema: { type: 'number', minimum: 0, maximum: 1 }
}

export function oneOf<const Value>(...values: readonly Value[]): ValueType<Value> {
  const kind = typeof values[0] === 'number' ? 'number' : 'choice'
  return { kind, allowed: `one of ${values.join(', ')}`, jsonSchema: { enum: values } }
}

export function integer(minimum: number, maximum: number): ValueType<number> {
  const allowed = `a whole number from ${minimum} to ${maximum}`
  return { kind: 'number', allowed, jsonSchema: { type: 'integer', minimum, maximum } }
}

export function integerOrAuto(minimum: number, maximum: number): ValueType<number | 'auto'> {
  const { allowed, jsonSchema } = integer(minimum, maximum)
  const anyOf = [jsonSchema, { enum: ['auto'] }]
  return { kind: 'number', allowed: `${allowed}, or auto`, jsonSchema: { anyOf } }
}

/** The type of a duration. The default maximum is the longest delay of a Node.js timer, nearly 25 days. */
export function durationMs(minimum = 0, maximum = 2 ** 31 - 1): ValueType<number> {
  const allowed = `a whole number of milliseconds from ${minimum} to ${maximum}, or a time such as 90s or 1h`
  const anyOf = [integer(minimum, maximum).jsonSchema, { type: 'string', pattern: durationPattern }]
  return { kind: 'duration', allowed, jsonSchema: { anyOf } }
}

/** The type of a size, which is a number of bytes or a text with a unit. */
export function bytes(minimum: number, maximum: number): ValueType<number> {
  const range = `from ${formatByteSize(minimum)} to ${formatByteSize(maximum)}`
  const allowed = `a size ${range}: a whole number of bytes or a text such as 16 MiB, 16Mi or 16 MB`
  const anyOf = [integer(minimum, maximum).jsonSchema, { type: 'string', pattern: byteSizePattern }]
  return { kind: 'bytes', allowed, jsonSchema: { anyOf } }
}

export const replicas = integer(1, replicasMax)

export const quorum: ValueType<QuorumSpec> = {
  kind: 'number',
  allowed: `${replicas.allowed}, or one of ${quorumNames.join(', ')}`,
  jsonSchema: { anyOf: [replicas.jsonSchema, { enum: quorumNames }] }
}

export const replicasByRegion: ValueType<Readonly<Record<string, number>>> = {
  kind: 'map',
  allowed: `names, each with ${replicas.allowed} (or eu=3,us=3)`,
  jsonSchema: {
    type: 'object',
    patternProperties: { [namePattern]: replicas.jsonSchema },
    additionalProperties: false,
    minProperties: 1,
    maxProperties: 64
  }
}
