/** Each role includes the ones before it. */
export type Role = 'read' | 'write' | 'admin'

export interface TokenOptions {
  /** Default: `read`. */
  readonly role?: Role | undefined
  /** Patterns in which `*` matches any text. Default: all buckets. */
  readonly buckets?: readonly string[] | undefined
  /** Default: never. */
  readonly expiresInSeconds?: number | undefined
}

/** What a token allows. Times are in ISO 8601. */
export interface Permissions {
  /** Null on a node without authentication. */
  readonly name: string | null
  readonly role: Role
  readonly buckets: readonly string[]
  readonly expires: string | null
}

export interface TokenInfo extends Permissions {
  readonly id: string
  readonly name: string
  readonly state: 'active' | 'expired' | 'revoked'
  readonly created: string
  readonly createdBy: string | null
  readonly revoked: string | null
}

export interface CreatedToken extends TokenInfo {
  /** `ID.SECRET`. The cluster cannot show it again. */
  readonly token: string
  /** The nodes that learn of the token once they are back. */
  readonly unreached: readonly string[]
}

export interface Revocation {
  readonly tokens: readonly TokenInfo[]
  /** The nodes that learn of the revocation once they are back. */
  readonly unreached: readonly string[]
}
