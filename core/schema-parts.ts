import { type TProperties, type TSchema, type TSchemaOptions, Type } from 'typebox'
import { type ErrorCode, errorStatus } from './errors.ts'

export const text = (description: string) => Type.String({ description })
export const count = (description: string) => Type.Integer({ description })
export const yesOrNo = (description: string) => Type.Boolean({ description })
export const dateTime = Type.String({ format: 'date-time' })

/** For fields whose names need no description. */
export const anyText = Type.String()
export const anyInteger = Type.Integer()
export const anyNumber = Type.Number()
export const anyBoolean = Type.Boolean()

export function nullable<Schema extends TSchema>(schema: Schema, options: TSchemaOptions = {}) {
  return Type.Union([schema, Type.Null()], options)
}

/** An object in which every property is optional and unknown properties are refused. */
export function optionalFields<Properties extends TProperties>(
  properties: Properties,
  options: TSchemaOptions = {}
) {
  return Type.Partial(Type.Object(properties), { ...options, additionalProperties: false })
}

/** OpenAPI response objects by status. */
export type Responses = Readonly<Record<number, object>>

/** The part of a route's schema that only documents it. */
export function operation(
  tag: string,
  summary: string,
  response: Responses,
  ...errors: readonly ErrorCode[]
) {
  const all: Responses = { ...problems(...errors), ...response }
  return { tags: [tag], summary, response: all }
}

/** The successful response of a route that answers with JSON. */
export function jsonResponse(description: string, schema: TSchema, status = 200): Responses {
  return { [status]: { description, content: { 'application/json': { schema } } } }
}

export function empty(description: string, headers = {}): object {
  return { description, headers, type: 'null' }
}

const problem = Type.Object(
  {
    type: anyText,
    title: anyText,
    status: anyInteger,
    code: text('A stable identifier for programs'),
    detail: text('What happened, to what, and what to do')
  },
  { title: 'Problem', description: 'RFC 9457, with a code and fields specific to that code' }
)

/** The error responses for some codes. */
export function problems(...codes: readonly ErrorCode[]): Responses {
  const content = { 'application/problem+json': { schema: problem } }
  const responses: Record<number, object> = {}
  for (const [status, group] of Map.groupBy(codes, (code) => errorStatus[code])) {
    const headers = status === 503 ? { 'Retry-After': text('Seconds') } : {}
    responses[status] = { description: group.join(', '), headers, content }
  }
  return responses
}
