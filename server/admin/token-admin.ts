import { AnnealError, notReady } from '../../core/errors.ts'
import { accessRecordsLevel } from '../../core/feature-level.ts'
import { tokensMax } from '../../core/limits.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import type { TokenRevocation, TokensApi } from '../api/tokens-api.ts'
import { type TokenRecord, tokenStateOf } from '../cluster/access/token-record.ts'
import { type ClusterState, isPresent } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../peers/peers.ts'
import { spread } from '../peers/spread-records.ts'
import type { DiskWatch } from '../process/disk-watch.ts'

interface TokenParts {
  readonly selfId: string
  readonly config: Config
  readonly clock: Clock
  readonly timers: Timers
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly disk: DiskWatch
}

const revocationStands =
  'the nodes that were reached refuse the token, and the others will once they are back; retry to be sure'

/** Changes the access tokens in the gossiped table, and brings each change to all reachable nodes. */
export class TokenAdmin implements TokensApi {
  readonly #parts: TokenParts

  constructor(parts: TokenParts) {
    this.#parts = parts
  }

  all(): readonly TokenRecord[] {
    return this.#parts.cluster.tokens.all
  }

  checkMember(): void {
    const { selfId, cluster } = this.#parts
    if (cluster.self !== undefined && !isPresent(cluster.self))
      throw notReady(`node ${selfId} is no longer a member: create the token on one`)
  }

  async add(token: TokenRecord): Promise<readonly string[]> {
    const { cluster, disk } = this.#parts
    if (cluster.id === null) {
      throw notReady('this node belongs to no cluster; run `anneal init` to bootstrap one')
    }
    if (cluster.tokens.size >= tokensMax) {
      const problem = `this cluster has created ${cluster.tokens.size} tokens, which is the limit`
      throw new AnnealError('bad_parameter', problem)
    }
    if (token.role === 'metrics' && cluster.featureLevel < accessRecordsLevel) {
      const problem = `the role metrics needs feature level ${accessRecordsLevel}, and the cluster is at ${cluster.featureLevel}: finish the upgrade, and remove cluster.maxFeatureLevel. Until then, a token with the role read can scrape`
      throw new AnnealError('bad_parameter', problem)
    }
    this.#checkName(token)
    disk.checkRoom()
    const consequence = 'no token was created'
    try {
      const unreached = await this.#storeEverywhere([token], consequence)
      // The peers may know a token of this name that this node had missed.
      this.#checkName(token)
      return unreached
    } catch (thrown) {
      // The client never learns the secret, so the record would only block the name.
      void this.#storeEverywhere([this.#revoked(token)], consequence).catch(() => {})
      throw thrown
    }
  }

  async revoke(nameOrId: string): Promise<TokenRevocation> {
    const named = () => this.all().filter(({ id, name }) => id === nameOrId || name === nameOrId)
    for (;;) {
      const valid = named().filter(({ revokedAtMs }) => revokedAtMs === 0)
      // A retry finds no valid token, and must send the revocations again.
      const revoked = (valid.length > 0 ? valid : named()).map((token) => this.#revoked(token))
      const consequence = revoked.length > 0 ? revocationStands : 'retry'
      const unreached = await this.#storeEverywhere(revoked, consequence)
      if (named().length === 0) {
        const problem = 'there is no token with this name or id: `anneal token list` shows them'
        throw new AnnealError('not_found', problem)
      }
      // A peer may have returned a valid token of this name that this node had missed. The next round revokes it.
      if (named().every(({ revokedAtMs }) => revokedAtMs > 0)) return { revoked, unreached }
    }
  }

  #revoked(token: TokenRecord): TokenRecord {
    if (token.revokedAtMs > 0) return token
    // In the record, a time of 0 means that the token is not revoked.
    return { ...token, revokedAtMs: Math.max(1, Math.floor(this.#parts.clock.now())) }
  }

  /** Refuses a token if another active token has its name. Errors: `token_exists`. */
  #checkName({ id, name }: TokenRecord): void {
    const { clock } = this.#parts
    const isRival = (other: TokenRecord) =>
      other.name === name && other.id !== id && tokenStateOf(other, clock.now()) === 'active'
    if (!this.all().some(isRival)) return
    const problem = `a token named ${name} exists: choose another name, or revoke it first`
    throw new AnnealError('token_exists', problem)
  }

  /**
   * Stores records on all reachable nodes, and merges the records that they return. Returns the ids of the nodes that
   * were not reached. `consequence` ends the message of the error.
   *
   * Errors: `quorum_unavailable`, `disk_full`.
   */
  async #storeEverywhere(
    records: readonly TokenRecord[],
    consequence: string
  ): Promise<readonly string[]> {
    const { config, timers, cluster, peers, disk } = this.#parts
    const encoded = records.map((token) => cluster.tokens.put(token.id, token))
    const timeoutMs = config.http.defaultTimeoutMs
    const [, { asked, needed, answered, unreached }] = await Promise.all([
      disk.unlessFull(cluster.table.persisted),
      spread({ cluster, peers, timers }, encoded, { until: 'all', timeoutMs })
    ])
    if (answered >= needed) return unreached
    const problem = `${answered} of ${asked} nodes answered and ${needed} are needed (unreachable: ${unreached.join(', ')}); ${consequence}`
    throw new AnnealError('quorum_unavailable', problem, { needed, answered, asked })
  }
}
