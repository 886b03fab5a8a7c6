import { create, toBinary } from '@bufbuild/protobuf'
import { compareBytes } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import { metadataTokensMax } from '../../../core/limits.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import {
  type AccessToken,
  AccessTokenSchema
} from '../../../proto/gen/anneal/peer/v1/records_pb.ts'
import type { RecordKind } from '../table/records.ts'
import { type Grant, roles } from './permissions.ts'

/** A token as the cluster stores it. Only `revokedAtMs` ever changes, once. */
export interface TokenRecord extends Grant {
  /** Random, so a new token never shares the record of a revoked one. */
  readonly id: string
  readonly name: string
  /** SHA-256 of `ID.SECRET`. The secret has 256 random bits, so a slow hash would add nothing. */
  readonly hash: Uint8Array
  /** The name of the token that created this one; empty on a node without authentication. */
  readonly createdBy: string
  readonly createdAtMs: number
  /** The time of the revocation, or 0 if the token is not revoked. */
  readonly revokedAtMs: number
}

export const tokenNamePattern = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$/
export const bucketPatternsMax = 32
export const bucketPatternCharactersMax = 256
const hashBytes = 32
/** The last time that a `Date` can hold. */
const timeMsMax = 8.64e15

/**
 * The access tokens in the gossiped table, by id. A record can only turn from valid to revoked.
 *
 * A revoked record stays for ever. Otherwise: A revokes a token and later forgets it. B starts from an old disk and
 * sends the token to A, which takes it for a new one.
 */
export const accessTokenKind: RecordKind<TokenRecord> = {
  name: 'access-token',
  recordsMax: metadataTokensMax,
  encode: tokenBytes,
  decode(bytes, id) {
    const token = decodeToken(decodeMessage(AccessTokenSchema, bytes))
    if (token.id !== id) throw new DecodeError(`token ${token.id} is filed under another id`)
    return token
  },
  /** A revoked record wins over any other, whatever the clocks say. */
  merge(a, b) {
    const byRevocation = Math.sign(a.revokedAtMs) - Math.sign(b.revokedAtMs)
    return (byRevocation || compareBytes(tokenBytes(a), tokenBytes(b))) >= 0 ? a : b
  }
}

export function tokenStateOf(token: TokenRecord, nowMs: number): 'active' | 'expired' | 'revoked' {
  if (token.revokedAtMs > 0) return 'revoked'
  return token.expiresAtMs > 0 && token.expiresAtMs <= nowMs ? 'expired' : 'active'
}

function tokenBytes(token: TokenRecord): Uint8Array {
  return toBinary(AccessTokenSchema, encodeToken(token))
}

export function encodeToken(token: TokenRecord): AccessToken {
  return create(AccessTokenSchema, {
    ...token,
    buckets: [...token.buckets],
    createdAtMs: BigInt(token.createdAtMs),
    expiresAtMs: BigInt(token.expiresAtMs),
    revokedAtMs: BigInt(token.revokedAtMs)
  })
}

/** Decodes and validates a record. Errors: DecodeError. */
export function decodeToken(wire: AccessToken): TokenRecord {
  const { id, name, hash, buckets, createdBy, requestsPerSecond } = wire
  const refuse = (part: string) => new DecodeError(`the ${part} of a token is malformed`)
  const timeOf = (ms: bigint): number => {
    if (ms > timeMsMax) throw refuse('time')
    return Number(ms)
  }
  const role = roles.find((known) => known === wire.role)
  if (role === undefined) throw refuse('role')
  if (!/^[0-9a-f]{16}$/.test(id)) throw refuse('id')
  if (!tokenNamePattern.test(name)) throw refuse('name')
  if (createdBy !== '' && !tokenNamePattern.test(createdBy)) throw refuse('creator')
  if (hash.length !== hashBytes) throw refuse('hash')
  if (!areBucketPatterns(buckets)) throw refuse('list of buckets')
  return {
    id,
    name,
    role,
    buckets,
    // A copy, which does not keep the whole message in memory.
    hash: Uint8Array.from(hash),
    createdBy,
    createdAtMs: timeOf(wire.createdAtMs),
    expiresAtMs: timeOf(wire.expiresAtMs),
    revokedAtMs: timeOf(wire.revokedAtMs),
    ...(requestsPerSecond > 0 && { requestsPerSecond })
  }
}

export function areBucketPatterns(patterns: readonly string[]): boolean {
  const isPattern = (text: string) =>
    text !== '' && text.length <= bucketPatternCharactersMax && text.isWellFormed()
  return patterns.length > 0 && patterns.length <= bucketPatternsMax && patterns.every(isPattern)
}
