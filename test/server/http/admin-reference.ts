import { repairSchema, runSchema } from '../../../server/api/repair-schemas.ts'
import { inspectionSchema, ringSchema, statusSchema } from '../../../server/api/status-schemas.ts'
import { jobSchema, listSchema } from '../../../server/http/schemas/backup.ts'
import {
  membershipSchema,
  planSchema,
  recoverySchema,
  stageSchema
} from '../../../server/membership/schemas.ts'
import { loadSchema, overviewSchema, slowRequestsSchema } from '../../../server/status/schemas.ts'
import { markdownTable } from '../../support/markdown-table.ts'

/** The keywords of JSON Schema that the tables show. */
interface JsonSchema {
  readonly type?: string
  readonly format?: string
  readonly description?: string
  readonly enum?: readonly unknown[]
  readonly anyOf?: readonly JsonSchema[]
  readonly items?: JsonSchema
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly patternProperties?: Readonly<Record<string, JsonSchema>>
}

/** The bodies, by the name of their section in `docs/reference/admin-fields.md`. */
const bodies: Readonly<Record<string, JsonSchema>> = {
  status: statusSchema,
  overview: overviewSchema,
  load: loadSchema,
  slow: slowRequestsSchema,
  ring: ringSchema,
  key: inspectionSchema,
  stage: stageSchema,
  topology: membershipSchema,
  plan: planSchema,
  recovery: recoverySchema,
  repair: repairSchema,
  run: runSchema,
  job: jobSchema,
  backups: listSchema
}

/** The fields whose own fields another table or row lists. */
const listedElsewhere = new Set([
  'status overview',
  'overview change',
  'topology change.changes',
  'topology history[].changes',
  'plan changes'
])

/** A Markdown table of the fields of each body, by the name of its section. */
export function adminFieldTables(): ReadonlyMap<string, string> {
  return new Map(
    Object.entries(bodies).map(([section, schema]) => [
      section,
      markdownTable(['field', 'type', 'meaning'], rowsOf(section, schema, ''))
    ])
  )
}

/** Returns a row for each field below `path`. The row of an object is left out unless it has something to say. */
function rowsOf(section: string, schema: JsonSchema, path: string): string[][] {
  const { anyOf, items, patternProperties = {}, properties = {} } = schema
  if (anyOf !== undefined) return anyOf.flatMap((one) => rowsOf(section, one, path))
  if (items !== undefined) return rowsOf(section, items, `${path}[]`)
  const [mapValue] = Object.values(patternProperties)
  if (mapValue !== undefined) return rowsOf(section, mapValue, `${path}.*`)
  return Object.entries(properties).flatMap(([name, field]) => {
    const fieldPath = path === '' ? name : `${path}.${name}`
    const own = [`\`${fieldPath}\``, typeOf(field), meaningOf(field)]
    if (listedElsewhere.has(`${section} ${fieldPath}`)) return [own]
    const inner = rowsOf(section, field, fieldPath)
    const isPlainParent = inner.length > 0 && field.anyOf === undefined && meaningOf(field) === ''
    return isPlainParent ? inner : [own, ...inner]
  })
}

function typeOf(schema: JsonSchema): string {
  if (schema.enum !== undefined) return schema.enum.map((value) => `\`${value}\``).join(', ')
  if (schema.anyOf !== undefined) return schema.anyOf.map(typeOf).join(' or ')
  if (schema.items !== undefined) return `list of ${typeOf(schema.items)}s`
  return schema.format === 'date-time' ? 'time' : (schema.type ?? 'any')
}

function meaningOf({ description, anyOf, items }: JsonSchema): string {
  const inner = anyOf?.[0] ?? items
  return description ?? (inner === undefined ? '' : meaningOf(inner))
}
