import { timingSafeEqual } from 'node:crypto'
import type { Clock } from '../../core/ports.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { AdmissionApi, Openness, TokenDoubt } from '../api/gateway-api.ts'
import { allBuckets, type Grant } from '../cluster/access/permissions.ts'
import { tokenStateOf } from '../cluster/access/token-record.ts'
import type { Credential } from './credential.ts'
import { RootTokens } from './root-tokens.ts'

/** Why a request has no grant. */
export interface Rejection {
  readonly code: 'unauthenticated' | 'not_ready'
  readonly message: string
  /** The name of a token that has expired or was revoked; otherwise null. */
  readonly name: string | null
}

export const rootName = 'root'
const everything = { role: 'admin', buckets: allBuckets, expiresAtMs: 0 } as const
const rootGrant: Grant = { name: rootName, ...everything }
const openGrant: Grant = { name: null, ...everything }

const rejection = (message: string, name: string | null = null): Rejection => ({
  code: 'unauthenticated',
  message,
  name
})
const missing = rejection('this needs a token: send the header Authorization: Bearer TOKEN')
const wrong = rejection('the token is not valid: check it, or ask an administrator for a new one')
const rejectAsNotReady = (message: string): Rejection => ({
  code: 'not_ready',
  message,
  name: null
})
const rejectionByDoubt: Readonly<Record<TokenDoubt, Rejection>> = {
  'former-member': rejectAsNotReady(
    'this node is no longer a member of the cluster, so it does not learn of revoked tokens; use a member, or the root token'
  ),
  isolated: rejectAsNotReady(
    'the other nodes refuse this node, so it does not learn of revoked tokens; use another node, or the root token'
  ),
  'not-caught-up': rejectAsNotReady(
    'this node has just started and has not compared its tokens with a peer; retry, use another node, or use the root token'
  )
}
/** What every sender is on a node without a root token. */
const anyoneIf: Readonly<Record<Openness, Grant | Rejection>> = {
  open: openGrant,
  unknown: rejectAsNotReady(
    'this node has just entered a cluster and does not know yet whether that requires tokens; retry'
  ),
  closed: rejectAsNotReady(
    'this node has joined a cluster that requires tokens, so it serves no client until it starts with http.auth.rootTokenFile'
  )
}
/** An unknown token is compared with this hash, so that it takes as long to refuse as a wrong secret. */
const noHash = Buffer.alloc(32)

export function isRejection(identity: Grant | Rejection): identity is Rejection {
  return 'code' in identity
}

/**
 * Determines what the sender of a request may do. It caches no verdict, so a revocation applies to the next request.
 */
export class Authenticator {
  readonly #admission: AdmissionApi
  readonly #clock: Clock
  /** Null on a node without authentication. */
  readonly #root: RootTokens | null
  openness: () => Openness = () => 'open'

  /** Errors: AnnealError if the root token cannot be read. */
  constructor({ config, clock, log }: NodeEnvironment, admission: AdmissionApi) {
    const { rootTokenFile } = config.http.auth
    this.#admission = admission
    this.#clock = clock
    this.#root = rootTokenFile === null ? null : new RootTokens(rootTokenFile, clock, log)
  }

  /** Returns what the sender of an access token may do, or why the token is refused. */
  identify(sent: Credential | null): Grant | Rejection {
    if (this.#root === null) return anyoneIf[this.openness()]
    if (sent === null) return missing
    if (this.#root.has(sent.hash)) return rootGrant
    const token = this.#admission.findToken(sent.id)
    const isGenuine = timingSafeEqual(token?.hash ?? noHash, sent.hash)
    if (token === undefined || !isGenuine) return this.#doubt ?? wrong
    const state = tokenStateOf(token, this.#clock.now())
    if (state === 'active') return this.#doubt ?? token
    const what = state === 'revoked' ? 'was revoked' : 'has expired'
    return rejection(`the token ${token.name} ${what}: ask for a new one`, token.name)
  }

  /** Whether the root token file is unusable, so that the previous root token is in force. */
  get isRootTokenFileBroken(): boolean {
    return this.#root?.isBroken === true
  }

  /** Why this node refuses all tokens but the root token until it is a member again; otherwise null. */
  get formerMemberNotice(): string | null {
    if (this.#root === null || !this.#admission.isFormerMember()) return null
    return rejectionByDoubt['former-member'].message
  }

  /** Why this node cannot tell whether a token is valid; null if it can. */
  get #doubt(): Rejection | null {
    const doubt = this.#admission.tokenDoubt()
    return doubt === null ? null : rejectionByDoubt[doubt]
  }
}
