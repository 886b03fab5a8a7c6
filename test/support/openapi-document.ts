import { jsonOf, type Received } from './http-request.ts'

/** Parses an OpenAPI document, and replaces each reference with the schema that it names. */
export function resolvedDocument<Document>(answer: Received): Document {
  const { schemas } = jsonOf<{ components: { schemas: Record<string, object> } }>(answer).components
  const resolve = (_name: string, value: { $ref?: string } | null): unknown => {
    const name = value?.$ref?.replace('#/components/schemas/', '')
    return name === undefined ? value : JSON.parse(JSON.stringify(schemas[name]), resolve)
  }
  return JSON.parse(answer.text, resolve)
}
