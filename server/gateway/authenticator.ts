import { timingSafeEqual } from 'node:crypto'
import { allBuckets, type Grant } from '../cluster/access/permissions.ts'
import { tokenStateOf } from '../cluster/access/token-record.ts'
import { isPresent } from '../cluster/cluster-state.ts'
import type { Node } from '../node/node.ts'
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
const notYet = rejectAsNotReady(
  'this node has just started and has not compared its tokens with a peer; retry, use another node, or use the root token'
)
const refusedByPeers = rejectAsNotReady(
  'the other nodes refuse this node, so it does not learn of revoked tokens; use another node, or the root token'
)
/** An unknown token is compared with this hash, so that it takes as long to refuse as a wrong secret. */
const noHash = Buffer.alloc(32)

export function isRejection(identity: Grant | Rejection): identity is Rejection {
  return 'code' in identity
}

/**
 * Determines what the sender of a request may do. It caches no verdict, so a revocation applies to the next request.
 */
export class Authenticator {
  readonly #node: Node
  /** Null on a node without authentication. */
  readonly #root: RootTokens | null
  #isCurrent = false

  /** Errors: AnnealError if the root token cannot be read. */
  constructor(node: Node) {
    const { rootTokenFile } = node.config.http.auth
    this.#node = node
    this.#root = rootTokenFile === null ? null : new RootTokens(rootTokenFile, node)
    node.metrics.expose(() => ({
      anneal_root_token_reload_failed: [
        '1 if the root token file is unusable, so the previous root token is in force',
        Number(this.#root?.isBroken === true)
      ]
    }))
  }

  identify(sent: Credential | null): Grant | Rejection {
    if (this.#root === null) return openGrant
    if (sent === null) return missing
    if (this.#root.has(sent.hash)) return rootGrant
    const token = this.#node.cluster.tokens.get(sent.id)
    const isGenuine = timingSafeEqual(token?.hash ?? noHash, sent.hash)
    if (token === undefined || !isGenuine) return this.#doubt ?? wrong
    const state = tokenStateOf(token, this.#node.clock.now())
    if (state === 'active') return this.#doubt ?? token
    const what = state === 'revoked' ? 'was revoked' : 'has expired'
    return rejection(`the token ${token.name} ${what}: ask for a new one`, token.name)
  }

  /** Why this node refuses all tokens but the root token until it is a member again; otherwise null. */
  get formerMemberNotice(): string | null {
    const { self } = this.#node.cluster
    if (this.#root === null || self === undefined || isPresent(self)) return null
    return 'this node is no longer a member of the cluster, so it does not learn of revoked tokens; use a member, or the root token'
  }

  /** Why this node cannot tell whether a token is valid; null if it can. */
  get #doubt(): Rejection | null {
    const notice = this.formerMemberNotice
    if (notice !== null) return rejectAsNotReady(notice)
    if (this.#node.peers.isolationReason !== null) return refusedByPeers
    return this.#knowsTokens ? null : notYet
  }

  /**
   * Whether this node has learned what it missed while it was down. Otherwise a restart, or an old disk, would bring a
   * revoked token back for a moment. A node that reaches no peer trusts its disk, unless that was restored or salvaged.
   */
  get #knowsTokens(): boolean {
    if (this.#isCurrent) return true
    const { peers, cluster } = this.#node
    if (peers.awaited.length > 0) return false
    const mustAsk = cluster.others.some(({ id }) => !cluster.standing.isWhole || peers.isUp(id))
    this.#isCurrent = cluster.table.hasCaughtUp || !mustAsk
    return this.#isCurrent
  }
}
