import { isDeepStrictEqual } from 'node:util'
import fastifySwagger from '@fastify/swagger'
import { assert } from '../../../core/assert.ts'
import { problems } from '../../../core/schema-parts.ts'
import type { App } from '../http-context.ts'
import { withReplicas } from '../schemas/data.ts'
import { operationIds } from '../schemas/operation-ids.ts'

const description =
  'A replicated key-value store. Any node serves any key. Every response has the headers Request-Id and X-Coordinator, and every error is a problem document (RFC 9457).'
const tags = [
  { name: 'data', description: 'Keys and their values' },
  { name: 'buckets', description: 'Properties that apply to all keys of a bucket' },
  { name: 'admin', description: 'Administration of a node' },
  { name: 'tokens', description: 'Who may do what' },
  { name: 'health', description: 'Probes and metrics' }
]
const token = {
  type: 'http',
  scheme: 'bearer',
  description:
    'Needed if the node has a root token. `x-role` is the least role of an operation: none, read, write or admin. `x-buckets` says what it asks of a token with bucket patterns: `path` needs a match with the bucket of the path, `all` refuses such a token, and `any` shows it only its own buckets.'
} as const

/** The parts of the OpenAPI document that this file changes. */
interface Document {
  readonly paths: Record<string, Record<string, Operation>>
  readonly components: object
}

interface Operation {
  operationId?: string
  readonly parameters?: readonly { readonly schema: Schema }[]
  readonly requestBody?: { required: boolean }
  readonly responses: Record<string, { content?: object }>
}

interface Schema {
  type?: unknown
  format?: string
  readonly title?: unknown
  enum?: unknown
  readonly maximum?: number
  readonly anyOf?: readonly Schema[]
  additionalProperties?: unknown
  patternProperties?: object
}

const int32Max = 2 ** 31 - 1

/** `/openapi.json`: describes the routes that are registered after this call. */
export async function registerOpenApi(
  app: App,
  version: string,
  replicaCount: () => number
): Promise<void> {
  // Any route may refuse a malformed request, or a body that it does not take.
  app.addHook('onRoute', (route) => {
    const tooLarge = route.schema?.body === undefined ? [] : (['value_too_large'] as const)
    const malformed = problems('bad_request', 'bad_parameter', 'bad_key', 'bad_body', ...tooLarge)
    route.schema = { ...route.schema, response: Object.assign(malformed, route.schema?.response) }
  })
  await app.register(fastifySwagger, {
    openapi: {
      openapi: '3.1.0',
      info: { title: 'Anneal', version, description },
      tags,
      components: { securitySchemes: { token } }
    },
    // The library calls this once, at the first request for the document.
    transformObject: (document) =>
      'openapiObject' in document
        ? withComponents(completeOperations(document.openapiObject as Document))
        : document.swaggerObject
  })
  app.get('/openapi.json', { schema: { hide: true } }, () =>
    withReplicas(app.swagger(), replicaCount())
  )
}

/** Adds the ids of the operations, and corrects what the library says of them. */
function completeOperations(document: Document): Document {
  for (const [path, operations] of Object.entries(document.paths)) {
    for (const [method, operation] of Object.entries(operations)) {
      const id = operationIds[`${method.toUpperCase()} ${path}`]
      assert(id !== undefined, 'every operation has an id')
      operation.operationId = id
      // The library marks every body as required, but two are optional.
      if (operation.requestBody && ['putKey', 'startRepair'].includes(id))
        operation.requestBody.required = false
      for (const { schema } of operation.parameters ?? []) schema.type ??= 'string'
      // The library copies the bodies of the GET, and a generated client would fail to parse what never comes.
      if (method === 'head')
        for (const one of Object.values(operation.responses)) delete one.content
    }
  }
  return document
}

/**
 * Copies a document, and moves each schema that has a `title` to the components. Code generators make one type of a
 * component, but a new type for each copy of an inline schema.
 */
function withComponents(document: Document): object {
  const schemas: Record<string, Schema> = {}
  // The reviver sees the parts of a schema before the schema itself.
  const copy: Document = JSON.parse(JSON.stringify(document), (name, value: Schema | null) => {
    if (typeof value !== 'object' || value === null || name === 'info') return value
    addTypeHints(value)
    restateMapsInUnion(value)
    const { title } = value
    if (typeof title !== 'string') return value
    schemas[title] ??= value
    assert(isDeepStrictEqual(schemas[title], value), 'schemas with the same title are equal')
    return { $ref: `#/components/schemas/${title}` }
  })
  return { ...copy, components: { ...copy.components, schemas } }
}

/** Without these keywords, a generated client has no type for an enum, and only 32 bits for a count of bytes. */
function addTypeHints(schema: Schema): void {
  if (Array.isArray(schema.enum) && schema.enum.every((one) => typeof one === 'string'))
    schema.type ??= 'string'
  // The default Java library of openapi-generator does not compile an enum of booleans.
  if (schema.type === 'boolean') delete schema.enum
  if (schema.type === 'integer' && (schema.maximum ?? Infinity) > int32Max) schema.format = 'int64'
}

/** Describes the maps of a union with an equivalent keyword. With `additionalProperties`, openapi-generator writes Java that does not compile. */
function restateMapsInUnion({ anyOf = [] }: Schema): void {
  if (anyOf.filter(({ type }) => type !== 'null').length < 2) return
  for (const variant of anyOf) {
    if (typeof variant.additionalProperties !== 'object') continue
    variant.patternProperties = { '^.*$': variant.additionalProperties }
    delete variant.additionalProperties
  }
}
