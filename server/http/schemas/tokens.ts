import { Type } from 'typebox'
import { requestsPerSecondMax } from '../../../core/limits.ts'
import {
  anyText,
  dateTime,
  jsonResponse,
  nullable,
  operation,
  optionalFields,
  text,
  yesOrNo
} from '../../../core/schema-parts.ts'
import { roles } from '../../cluster/access/permissions.ts'
import {
  bucketPatternCharactersMax,
  bucketPatternsMax,
  tokenNamePattern
} from '../../cluster/access/token-record.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'

const role = Type.Enum([...roles])
const buckets = Type.Array(anyText, { description: 'Patterns; `*` stands for any text' })
const expires = nullable(dateTime)
const requestsPerSecond = Type.Optional(
  Type.Integer({
    minimum: 1,
    maximum: requestsPerSecondMax,
    description:
      'The limit on each node, in which a batch counts by its operations. Absent: no limit'
  })
)
const tokenFields = {
  id: text('The part of the token before the dot'),
  name: anyText,
  role,
  buckets,
  state: Type.Enum(['active', 'expired', 'revoked']),
  created: dateTime,
  createdBy: nullable(text('The name of the token that created this one')),
  expires,
  revoked: nullable(dateTime),
  requestsPerSecond
}
const tokens = Type.Array(Type.Object(tokenFields, { title: 'TokenInfo' }))
const unreached = Type.Array(anyText, {
  description: 'The nodes that learn of the change once they are back'
})
const errors = ['not_ready', 'quorum_unavailable', 'disk_full'] as const

export const bucketPatternsTake = `a list of 1 to ${bucketPatternsMax} patterns such as "cart*", each of 1 to ${bucketPatternCharactersMax} characters`

const pattern = Type.String({
  minLength: 1,
  maxLength: bucketPatternCharactersMax,
  'x-takes': `a bucket name or pattern of 1 to ${bucketPatternCharactersMax} characters`
})
const newToken = Type.Object(
  {
    name: Type.String({
      pattern: tokenNamePattern.source,
      'x-takes': 'up to 64 letters, digits and the signs . _ @ -, the first a letter or digit'
    }),
    role: Type.Optional(Type.Enum([...roles], { description: 'Default: read' })),
    buckets: Type.Optional(
      Type.Array(pattern, {
        minItems: 1,
        maxItems: bucketPatternsMax,
        description: 'Patterns; `*` stands for any text. Default: all buckets',
        'x-takes': bucketPatternsTake
      })
    ),
    expiresInSeconds: Type.Optional(
      Type.Integer({ minimum: 1, maximum: ttlSecondsMax, description: 'Default: never' })
    ),
    requestsPerSecond
  },
  { additionalProperties: false }
)
export const createdTokenSchema = Type.Object({
  token: text('ID.SECRET'),
  ...tokenFields,
  unreached
})
const created = jsonResponse(
  'The token. Its secret is shown only this once',
  createdTokenSchema,
  201
)

export const createTokenSchema = {
  ...operation('tokens', 'Create a token', created, 'token_exists', ...errors),
  body: newToken
}

const listed = jsonResponse('The tokens, by name', Type.Object({ tokens }))
export const listTokensSchema = {
  ...operation('tokens', 'List the tokens, without their secrets', listed),
  querystring: optionalFields({ all: yesOrNo('Include revoked tokens') })
}

export const revocationSchema = Type.Object({ tokens, unreached })
const revoked = jsonResponse('The revoked tokens', revocationSchema)
export const revokeTokenSchema = {
  ...operation('tokens', 'Revoke a token permanently', revoked, 'not_found', ...errors),
  params: Type.Object({ name: text('The name or the id of the token') })
}

const name = nullable(text('Null on a node without authentication'))
export const ownTokenSchema = Type.Object({ name, role, buckets, expires, requestsPerSecond })
export const whoamiSchema = operation(
  'tokens',
  'Show what the token of this request allows',
  jsonResponse('The token', ownTokenSchema)
)
