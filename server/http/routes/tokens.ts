import { asBuffer } from '../../../core/bytes.ts'
import { AnnealError, badBody } from '../../../core/errors.ts'
import { isoTime, optionalIsoTime } from '../../../core/wording.ts'
import type { NodeEnvironment } from '../../api/environment.ts'
import type { TokensApi } from '../../api/tokens-api.ts'
import { allBuckets, type Grant } from '../../cluster/access/permissions.ts'
import {
  areBucketPatterns,
  type TokenRecord,
  tokenStateOf
} from '../../cluster/access/token-record.ts'
import { rootName } from '../../gateway/authenticator.ts'
import { hashOfToken } from '../../gateway/credential.ts'
import type { App } from '../http-context.ts'
import {
  bucketPatternsTake,
  createTokenSchema,
  listTokensSchema,
  revokeTokenSchema,
  whoamiSchema
} from '../schemas/tokens.ts'

const idBytes = 8
const secretBytes = 32

/** `/admin/tokens` and `/admin/whoami`. */
export function registerTokenRoutes(
  app: App,
  { clock, random }: NodeEnvironment,
  tokens: TokensApi
): void {
  const describe = (token: TokenRecord) => describeToken(token, clock.now())

  app.get('/admin/whoami', { schema: whoamiSchema }, ({ grant }) => describeGrant(grant))

  app.get('/admin/tokens', { schema: listTokensSchema }, ({ query }) => ({
    tokens: tokens
      .all()
      .filter(({ revokedAtMs }) => query.all === true || revokedAtMs === 0)
      .sort((a, b) => a.name.localeCompare(b.name, 'en') || a.createdAtMs - b.createdAtMs)
      .map(describe)
  }))

  app.post('/admin/tokens', { schema: createTokenSchema }, async (request, reply) => {
    const { name, role = 'read', buckets = allBuckets, expiresInSeconds } = request.body
    checkNewToken(request.grant, name, buckets)
    tokens.checkMember()
    await request.call.ticket.stillWanted()
    const id = random.bytes(idBytes).toHex()
    const token = `${id}.${asBuffer(random.bytes(secretBytes)).toString('base64url')}`
    const createdAtMs = Math.floor(clock.now())
    const wantedMs = expiresInSeconds ? createdAtMs + expiresInSeconds * 1000 : 0
    const expiresAtMs = earlierExpiry(wantedMs, request.grant.expiresAtMs)
    const record: TokenRecord = {
      id,
      name,
      role,
      buckets,
      expiresAtMs,
      hash: hashOfToken(token),
      createdBy: request.grant.name ?? '',
      createdAtMs,
      revokedAtMs: 0,
      ...rateOf(request.body)
    }
    request.audited = { subject: { id, ...describeGrant(record) } }
    const unreached = await tokens.add(record)
    // The majority that has stored the token may have told this node that its creator was revoked.
    const rejection = request.call.ticket.reauthenticate()
    if (rejection !== null) {
      await tokens.revoke(id)
      throw new AnnealError(rejection.code, rejection.message)
    }
    reply.code(201).header('cache-control', 'no-store')
    return { token, ...describe(record), unreached }
  })

  app.delete('/admin/tokens/:name', { schema: revokeTokenSchema }, async (request) => {
    const { name } = request.params
    if (name === rootName) {
      const problem = 'the root token cannot be revoked: replace it in http.auth.rootTokenFile'
      throw new AnnealError('bad_parameter', problem)
    }
    // The audit line is completed even after an error, because the revocation may have applied. It names only a known
    // token, because an unknown name may be a secret.
    const { revoked, unreached } = await tokens.revoke(name).finally(() => {
      const token = tokens.all().find((one) => [one.id, one.name].includes(name))
      if (token !== undefined) request.audited = { subject: { name: token.name } }
    })
    return { tokens: revoked.map(describe), unreached }
  })
}

/** Returns the earlier of two expiry times, where 0 means never. An access token must not outlive its creator. */
function earlierExpiry(aMs: number, bMs: number): number {
  if (aMs === 0) return bMs
  return bMs === 0 ? aMs : Math.min(aMs, bMs)
}

function rateOf({ requestsPerSecond }: Pick<Grant, 'requestsPerSecond'>) {
  return requestsPerSecond ? { requestsPerSecond } : {}
}

function checkNewToken(creator: Grant, name: string, buckets: readonly string[]): void {
  if (creator.requestsPerSecond) {
    const problem = `the token ${creator.name} has a rate limit, which further tokens would multiply: create tokens with one that has none`
    throw new AnnealError('forbidden', problem)
  }
  if (name === rootName) {
    const problem = 'the name root belongs to the root token: choose another'
    throw new AnnealError('token_exists', problem)
  }
  if (areBucketPatterns(buckets)) return
  throw badBody(`buckets must be ${bucketPatternsTake}`, { field: 'buckets' })
}

function describeGrant(grant: Grant) {
  const { name, role, buckets, expiresAtMs } = grant
  return { name, role, buckets, expires: optionalIsoTime(expiresAtMs), ...rateOf(grant) }
}

function describeToken(token: TokenRecord, nowMs: number) {
  const { id, name, role, buckets, createdBy, createdAtMs, expiresAtMs, revokedAtMs } = token
  return {
    id,
    name,
    role,
    buckets,
    state: tokenStateOf(token, nowMs),
    created: isoTime(createdAtMs),
    createdBy: createdBy || null,
    expires: optionalIsoTime(expiresAtMs),
    revoked: optionalIsoTime(revokedAtMs),
    ...rateOf(token)
  }
}
