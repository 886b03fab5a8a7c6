import { Type } from 'typebox'
import { quorumNames, ttlSecondsMax } from '../../../ring/bucket-record.ts'

/** The one description of requests: validation, types, and the OpenAPI document come from here. */

/** `r` and `w`: a key has so many replicas. */
function quorumSchema(replicas: number) {
  const counts = Array.from({ length: replicas }, (_, index) => index + 1)
  return {
    pattern: `^(${[...counts, ...quorumNames].join('|')})$`,
    'x-takes': `a number of the ${replicas} replicas of a key, 1 to ${replicas}, or one, quorum, all, local_quorum or each_quorum`
  }
}

/** What every data call takes. */
const dataQuery = (replicas: number) => {
  const quorum = quorumSchema(replicas)
  const described = (what: string) =>
    Type.Optional(
      Type.String({
        ...quorum,
        description: `How many replicas must ${what}: ${quorum['x-takes']}`
      })
    )
  return {
    r: described('answer a read'),
    w: described('have stored a write'),
    sloppy: Type.Optional(
      Type.Boolean({ description: 'false: only the replicas of the key count, no fallbacks' })
    ),
    timeout: Type.Optional(
      Type.Integer({ minimum: 1, maximum: 600_000, description: 'Milliseconds' })
    )
  }
}

const ttl = Type.Integer({
  minimum: 0,
  maximum: ttlSecondsMax,
  description: 'Seconds until the value expires; 0: never, whatever the bucket says'
})

const closed = { additionalProperties: false } as const

export const noParameters = Type.Object({}, closed)

export const readQuery = (replicas: number) =>
  Type.Object(
    {
      ...dataQuery(replicas),
      sibling: Type.Optional(Type.String({ description: 'ETag of one sibling' }))
    },
    closed
  )

export const putQuery = (replicas: number) =>
  Type.Object(
    {
      ...dataQuery(replicas),
      ttl: Type.Optional(ttl),
      return: Type.Optional(
        Type.Literal('body', { description: 'Answer as a GET would, with 200 or 300' })
      )
    },
    closed
  )

/** For calls that take nothing else. */
export const plainQuery = (replicas: number) => Type.Object(dataQuery(replicas), closed)

export const listQuery = (replicas: number) =>
  Type.Object(
    {
      ...dataQuery(replicas),
      prefix: Type.Optional(Type.String({ description: 'Only keys that begin with this' })),
      limit: Type.Optional(
        Type.Integer({
          minimum: 1,
          maximum: 10_000,
          description: 'Keys at the most; 1000 unless given'
        })
      ),
      cursor: Type.Optional(
        Type.String({ description: 'From the answer before; empty: from the beginning' })
      )
    },
    closed
  )

export const keyParams = Type.Object({
  bucket: Type.String({ description: 'Percent-encoded UTF-8' }),
  key: Type.String({ description: 'Percent-encoded UTF-8; %2F for a slash' })
})

export const bucketParams = Type.Object({
  bucket: Type.String({ description: 'Percent-encoded UTF-8' })
})

const context = Type.Optional(
  Type.String({
    description: 'The Causal-Context of an earlier answer for the same key, as it was'
  })
)

export const readHeaders = Type.Object({
  'Causal-Context': context,
  'If-Match': Type.Optional(Type.String({ description: '412 where the key has another ETag' })),
  'If-None-Match': Type.Optional(Type.String({ description: '304 where this ETag still holds' })),
  Accept: Type.Optional(Type.String({ description: 'multipart/mixed: siblings as parts' }))
})

const conditions = {
  'Causal-Context': context,
  'If-Match': Type.Optional(Type.String({ description: '412 where the key has another ETag' })),
  'If-None-Match': Type.Optional(Type.String({ description: '*: 412 where the key has a value' })),
  'If-Unmodified-Since': Type.Optional(
    Type.String({ description: '412 where the value is younger; counts in whole seconds' })
  )
}

export const deleteHeaders = Type.Object(conditions)

export const putHeaders = Type.Object({
  ...conditions,
  'X-Meta-*': Type.Optional(Type.String({ description: 'Kept with the value and given back' }))
})

/** Bytes of any type; the server never looks inside. */
export const valueBody = Type.Unsafe<unknown>({ type: 'string', format: 'binary' })

const quorumValue = (replicas: number) => {
  const quorum = quorumSchema(replicas)
  const number = Type.Integer({ minimum: 1, maximum: replicas })
  return Type.Union([number, Type.String(quorum), Type.Null()], { 'x-takes': quorum['x-takes'] })
}

/** What a GET answers with can be put back as it is, to this bucket or to another. */
export const bucketBody = (replicas: number) =>
  Type.Object(
    {
      bucket: Type.Optional(Type.String({ description: 'Ignored: the path names the bucket' })),
      conflict: Type.Optional(
        Type.Union([Type.Literal('siblings'), Type.Literal('lww'), Type.Null()])
      ),
      ttl: Type.Optional(
        Type.Union([Type.Integer({ minimum: 0, maximum: ttlSecondsMax }), Type.Null()], {
          description:
            'Seconds until values expire that are written without a ttl; null or 0: never'
        })
      ),
      r: Type.Optional(quorumValue(replicas)),
      w: Type.Optional(quorumValue(replicas))
    },
    closed
  )

const batchOperation = Type.Object(
  {
    op: Type.Union([Type.Literal('get'), Type.Literal('put'), Type.Literal('delete')]),
    bucket: Type.String(),
    key: Type.String(),
    value: Type.Optional(Type.String({ description: 'base64' })),
    context: Type.Optional(
      Type.Union([Type.String(), Type.Null()], {
        'x-takes': 'a string, or null',
        description: 'What a get answered; null, as it is of a key without a value, or empty: none'
      })
    ),
    contentType: Type.Optional(Type.String()),
    ttl: Type.Optional(ttl)
  },
  closed
)

export const batchBody = (operationsMax: number) =>
  Type.Object({ ops: Type.Array(batchOperation, { maxItems: operationsMax }) }, closed)

export const localQuery = Type.Object({ local: Type.Optional(Type.Boolean()) }, closed)

/** Nothing is refused here: a probe that adds a parameter would have a healthy node restarted. */
export const verboseQuery = Type.Object({
  verbose: Type.Optional(Type.Unsafe<unknown>({ description: 'Lists the checks; with any value' }))
})
