import type { FastifyInstance } from 'fastify'
import { Check, Compile } from 'typebox/schema'
import type { AnnealError } from '../../core/errors.ts'
import { badBody, badParameter } from '../../core/errors.ts'
import { optionalFields } from '../../core/schema-parts.ts'
import { withReplicas } from './schemas/data.ts'
import { keyPath } from './schemas/keys.ts'

/** The JSON Schema keywords that error messages use. */
interface Schema {
  readonly type?: string
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly anyOf?: readonly Schema[]
  readonly properties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
  readonly items?: Schema
  readonly minimum?: number
  readonly maximum?: number
  readonly minItems?: number
  readonly maxItems?: number
  readonly maxProperties?: number
  /** The allowed values, in words. */
  readonly 'x-takes'?: string
}

interface Violation {
  readonly kind: 'wrong-value' | 'unknown-field'
  /** The path of the value within the body or the query, such as `ops[2].key`. The path of the root is empty. */
  readonly path: string
  readonly value: unknown
  /** The schema of the value or, if the field is unknown, of its parent. */
  readonly schema: Schema
}

type Validator = (value: Record<string, unknown>) => true | { error: AnnealError }

const shownCharactersMax = 64

/** Validates queries and JSON bodies. An error names the field, its value and the allowed values. */
export function validateRequests(app: FastifyInstance, replicas: () => number): void {
  app.setValidatorCompiler<Schema>(({ schema, httpPart, url }) => {
    const isQuery = httpPart === 'querystring'
    // The schemas of paths, headers and the bodies of keys are only documentation.
    if (!isQuery && (httpPart !== 'body' || url === keyPath)) return () => true
    // The valid quorums depend on the number of replicas, which can change.
    const byReplicas: Validator[] = []
    return (value) => {
      const count = replicas()
      byReplicas[count] ??= compileValidator(
        withReplicas(schema, count),
        isQuery ? 'query' : 'body'
      )
      return byReplicas[count](value)
    }
  })
  // An administrative call with a mistyped parameter must not run as if it had none.
  app.addHook('onRoute', ({ url, schema }) => {
    if (schema && /^\/(admin|buckets)\b/.test(url)) schema.querystring ??= optionalFields({})
  })
}

/** Returns the validator of a query or a body. It converts the numbers and flags of a query in place. */
function compileValidator(schema: Schema, part: 'query' | 'body'): Validator {
  const validator = Compile(schema as object)
  return (value) => {
    // Bodies are not coerced: `"ttl": true` is a mistake, not one second.
    if (part === 'query') coerceQuery(schema, value)
    if (validator.Check(value)) return true
    const violation = findViolation(schema, value ?? undefined, '') ?? wrongValue('', value, schema)
    return { error: part === 'query' ? parameterError(violation) : bodyError(violation) }
  }
}

function wrongValue(path: string, value: unknown, schema: Schema): Violation {
  return { kind: 'wrong-value', path, value, schema }
}

function coerceQuery({ properties }: Schema, query: Record<string, unknown>): void {
  for (const name in query) {
    const text = query[name]
    const type = properties?.[name]?.type
    if (typeof text !== 'string') continue
    if (type === 'integer' && /^-?[0-9]{1,15}$/.test(text)) query[name] = Number(text)
    if (type === 'boolean' && /^(true|false)$/.test(text)) query[name] = text === 'true'
  }
}

/** Finds the first violation. TypeBox's own error list visits every entry of an oversized array, which takes seconds. */
function findViolation(schema: Schema, value: unknown, path: string): Violation | null {
  const { items, minItems = 0, maxItems = Infinity, properties } = schema
  if (Array.isArray(value)) {
    const fits = value.length >= minItems && value.length <= maxItems
    if (items === undefined || !fits) return wrongValue(path, value, schema)
    const at = value.findIndex((entry) => findViolation(items, entry, '') !== null)
    return at < 0 ? null : findViolation(items, value[at], `${path}[${at}]`)
  }
  if (properties !== undefined && typeof value === 'object' && value !== null) {
    return findInFields(schema, value, path === '' ? '' : `${path}.`)
  }
  return Check(schema as object, value) ? null : wrongValue(path, value, schema)
}

function findInFields(schema: Schema, value: object, prefix: string): Violation | null {
  const { properties = {}, required = [] } = schema
  const unknown = Object.keys(value).find((name) => !Object.hasOwn(properties, name))
  if (unknown !== undefined) {
    return {
      kind: 'unknown-field',
      path: prefix + unknown.slice(0, shownCharactersMax),
      value,
      schema
    }
  }
  for (const [name, field] of Object.entries(properties)) {
    if (!(name in value) && !required.includes(name)) continue
    const violation = findViolation(field, (value as Record<string, unknown>)[name], prefix + name)
    if (violation !== null) return violation
  }
  return null
}

function parameterError({ kind, path, value, schema }: Violation): AnnealError {
  if (kind === 'unknown-field')
    return badParameter(path, `${show(path)} is not a parameter of this call: ${takes(schema)}`)
  if (Array.isArray(value))
    return badParameter(path, `${path} is given ${value.length} times: give it once`)
  return badParameter(path, `${path} is ${show(value)}: it must be ${allowed(schema)}`)
}

function bodyError({ kind, path, value, schema }: Violation): AnnealError {
  if (kind === 'unknown-field') {
    // JSON allows a field whose name is empty.
    const name = path === '' ? '""' : path
    return badBody(`${name} is not a field of this call: ${takes(schema)}`, { field: path })
  }
  const field = path === '' ? 'the body' : path
  const problem = excess(value, schema) ?? `${show(value)}: it must be ${allowed(schema)}`
  return badBody(`${field} is ${problem}`, { field })
}

/** Describes an object that has too many entries. Returns null for any other value. */
function excess(value: unknown, { maxProperties = Infinity }: Schema): string | null {
  const entries = typeof value === 'object' && value !== null ? Object.keys(value).length : 0
  return entries > maxProperties
    ? `a JSON object of ${entries} entries: it may have ${maxProperties}`
    : null
}

/** Lists the fields that an object may have, for an error message. */
function takes({ properties = {} }: Schema): string {
  return `it takes ${Object.keys(properties).join(', ') || 'none'}`
}

/** Describes the valid values. The result completes the words "it must be" in an error message. */
function allowed(schema: Schema): string {
  const { type, anyOf, minimum, maximum, maxItems } = schema
  if (schema['x-takes'] !== undefined) return schema['x-takes']
  if (schema.const !== undefined) return String(schema.const)
  if (schema.enum !== undefined) return schema.enum.join(' or ')
  if (anyOf !== undefined) return anyOf.map(allowed).join(' or ')
  if (type === 'integer') return `a whole number from ${minimum} to ${maximum}`
  if (type === 'boolean') return 'true or false'
  if (type === 'null') return 'null'
  if (type === 'array') return `a list of at most ${maxItems} entries`
  return type === 'object' ? 'a JSON object' : 'a string'
}

function show(value: unknown): string {
  if (value === undefined) return 'missing'
  if (Array.isArray(value)) return `a list of ${value.length} entries`
  if (typeof value === 'object' && value !== null) return 'a JSON object'
  if (typeof value !== 'string') return String(value)
  const isShort = value.length <= shownCharactersMax
  return JSON.stringify(isShort ? value : `${value.slice(0, shownCharactersMax)}…`)
}
