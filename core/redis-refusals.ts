/** Why a node refuses a Redis command. The reasons are the labels of a metric, so no text of a client is among them. */

interface RefusalWording {
  /** Completes "has refused 3 Redis commands". */
  readonly cause: string
  /** Names the setting that allows such a command, if there is one. */
  readonly advice: string
}

export const redisRefusals = {
  not_atomic: {
    cause: 'for having too many keys or databases to be atomic',
    advice:
      'set `redis.multiAcrossKeys` to `allow` on every node if the application only means a batch, or split the MULTI or MSET'
  },
  several_keys: {
    cause: 'for needing several keys at once',
    advice:
      'no setting allows a script or a WATCH on several keys, or commands such as SUNION; see docs/reference/redis.md#libraries'
  },
  unsupported: {
    cause: 'that Anneal does not support',
    advice:
      'no setting allows an unsupported command. The log of the node names the first one; see docs/reference/redis.md#what-is-refused'
  },
  quota: {
    cause: 'for a quota',
    advice: 'delete keys, or raise `maxKeys` or `maxBytes` of the database with `anneal bucket`'
  },
  rate_limit: {
    cause: 'for the rate limit of a token',
    advice: 'give the application a token with a higher `--requests-per-second`'
  },
  forbidden: {
    cause: 'that a token does not permit',
    advice: 'give the application a token with the role and the buckets that it needs'
  },
  key_too_large: {
    cause: 'for the length of a key',
    advice: 'raise `limits.maxKeyBytes`, or shorten the keys'
  },
  value_too_large: {
    cause: 'for the size of a value',
    advice: 'raise `limits.maxValueBytes`, or split the values'
  },
  command_too_large: {
    cause: 'for the size of a command or its reply',
    advice: 'raise `limits.maxInFlightBytes`, or split the commands'
  },
  fixed_limit: {
    cause: 'for exceeding a fixed limit',
    advice: 'no setting raises a fixed limit; see docs/reference/redis.md#limits'
  }
} as const satisfies Record<string, RefusalWording>

export type RefusalReason = keyof typeof redisRefusals
export const refusalReasons = Object.keys(redisRefusals) as readonly RefusalReason[]
