/** The root token of a test cluster with `needsTokens`. A node without authentication ignores it. */
export const rootToken = 'the-root-token-of-a-test-cluster'

export function bearer(token: string | null): Record<string, string> {
  return token === null ? {} : { Authorization: `Bearer ${token}` }
}
