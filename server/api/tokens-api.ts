import type { TokenRecord } from '../cluster/access/token-record.ts'

export interface TokenRevocation {
  readonly revoked: readonly TokenRecord[]
  /** The ids of the nodes that learn of the revocation once they are back. */
  readonly unreached: readonly string[]
}

/** Lists, adds and revokes the access tokens of the cluster. */
export interface TokensApi {
  /** Returns all tokens that this node knows, including the expired and the revoked ones. */
  all(): readonly TokenRecord[]
  /** Refuses to create tokens on a node that has left the cluster. Errors: `not_ready`. */
  checkMember(): void
  /**
   * Adds a token. Resolves once every reachable node has it on disk, with the ids of the unreached nodes. It needs a
   * majority of the members, so that a revocation through any other majority finds the token by its name.
   *
   * Errors: `not_ready`, `token_exists`, `bad_parameter`, `quorum_unavailable`, `disk_full`.
   */
  add(token: TokenRecord): Promise<readonly string[]>
  /**
   * Revokes the tokens with this name or id, and resolves once every reachable node refuses them. The revocation stands
   * and spreads even if the call rejects.
   *
   * Errors: `not_found`, `quorum_unavailable`, `disk_full`.
   */
  revoke(nameOrId: string): Promise<TokenRevocation>
}
