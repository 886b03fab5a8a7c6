import { AnnealError, notReady } from '../../core/errors.ts'
import { tokensMax } from '../../core/limits.ts'
import { type TokenRecord, tokenStateOf } from '../cluster/access/token-record.ts'
import type { Node } from '../node/node.ts'
import { spread } from '../peers/spread-records.ts'

/**
 * Adds a token. Resolves once every reachable node has it on disk, with the ids of the other nodes. It needs a majority
 * of the members, so that a revocation through any other majority finds the token by its name.
 *
 * Errors: `token_exists`, `bad_parameter`, `quorum_unavailable`, `disk_full`.
 */
export async function addToken(node: Node, token: TokenRecord): Promise<string[]> {
  const { id: clusterId, tokens } = node.cluster
  if (clusterId === null) {
    throw notReady('this node belongs to no cluster; `anneal init` founds one')
  }
  if (tokens.size >= tokensMax) {
    const problem = `this cluster has created ${tokens.size} tokens, which is the limit`
    throw new AnnealError('bad_parameter', problem)
  }
  checkName(node, token)
  node.disk.checkRoom()
  try {
    const unreached = await storeEverywhere(node, [token], 'no token was created')
    // The peers may know a token of this name that this node had missed.
    checkName(node, token)
    return unreached
  } catch (thrown) {
    // The client never learns the secret, so the record would only block the name.
    void storeEverywhere(node, [revoked(node, token)], '').catch(() => {})
    throw thrown
  }
}

/**
 * Revokes the tokens with this name or id. Resolves once every reachable node refuses them, with the ids of the other
 * nodes. The revocation stands and spreads even if this rejects.
 *
 * Errors: `not_found`, `quorum_unavailable`, `disk_full`.
 */
export async function revokeTokens(node: Node, nameOrId: string) {
  const named = () =>
    node.cluster.tokens.all.filter(({ id, name }) => [id, name].includes(nameOrId))
  const consequence =
    'the nodes that were reached refuse the token, and the others will once they are back; retry to be sure'
  for (;;) {
    const valid = named().filter(({ revokedAtMs }) => revokedAtMs === 0)
    // A retry finds no valid token, and must send the revocations again.
    const updates = (valid.length > 0 ? valid : named()).map((token) => revoked(node, token))
    const unreached = await storeEverywhere(
      node,
      updates,
      updates.length > 0 ? consequence : 'retry'
    )
    if (named().length === 0) {
      const problem = 'there is no token with this name or id: `anneal token list` shows them'
      throw new AnnealError('not_found', problem)
    }
    // A peer may have returned a valid token of this name that this node had missed. The next round revokes it.
    if (named().every(({ revokedAtMs }) => revokedAtMs > 0)) return { revoked: updates, unreached }
  }
}

function revoked({ clock }: Node, token: TokenRecord): TokenRecord {
  return { ...token, revokedAtMs: token.revokedAtMs || Math.max(1, Math.floor(clock.now())) }
}

function checkName({ cluster, clock }: Node, { id, name }: TokenRecord): void {
  const isRival = (other: TokenRecord) =>
    other.name === name && other.id !== id && tokenStateOf(other, clock.now()) === 'active'
  if (!cluster.tokens.all.some(isRival)) return
  const problem = `a token named ${name} exists: choose another name, or revoke it first`
  throw new AnnealError('token_exists', problem)
}

/**
 * Stores records on all reachable nodes, and merges the records that they return. Returns the ids of the nodes that
 * were not reached.
 */
async function storeEverywhere(node: Node, records: readonly TokenRecord[], consequence: string) {
  const { cluster, config } = node
  const encoded = records.map((token) => cluster.tokens.put(token.id, token))
  const [, { asked, needed, answered, unreached }] = await Promise.all([
    node.disk.unlessFull(cluster.table.persisted),
    spread(node, encoded, { until: 'all', timeoutMs: config.http.defaultTimeoutMs })
  ])
  if (answered >= needed) return [...unreached]
  const problem = `${answered} of ${asked} nodes answered and ${needed} are needed (unreachable: ${unreached.join(', ')}); ${consequence}`
  throw new AnnealError('quorum_unavailable', problem, { needed, answered, asked })
}
