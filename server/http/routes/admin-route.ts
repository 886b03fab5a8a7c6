import type { FastifyRequest, FastifySchema } from 'fastify'
import type { ErrorCode } from '../../../core/errors.ts'
import { operation, type Responses } from '../../../core/schema-parts.ts'

/**
 * Returns the options of a route with the tag `admin`. `errors` leaves out those of a malformed request, which openapi.ts adds
 * to every route.
 */
export function adminRoute<Parts extends FastifySchema>(
  summary: string,
  response: Responses,
  errors: readonly ErrorCode[] = [],
  parts = {} as Parts
) {
  return { schema: { ...operation('admin', summary, response, ...errors), ...parts } }
}

/** A hook for a route whose body is optional. It treats a missing body as an empty object. */
export async function allowNoBody(request: FastifyRequest): Promise<void> {
  if (request.body === undefined) request.body = {}
}
