import { LRUCache } from 'lru-cache'
import { latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { mebi } from '../../core/limits.ts'
import { idsOf, sumOf } from '../../core/lists.ts'
import { maxBy } from '../../core/order.ts'
import { formatAddress, parseAddress } from '../config/address.ts'
import type { Body } from '../peers/codec/frames.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'

type Request = Omit<Body<'redisState'>, 'kind'>

export const tableBytesMax = 4 * mebi
const allTablesBytesMax = 8 * tableBytesMax
/** This limit removes the tables of tokens that are no longer used. */
const tablesMax = 4096
const entryOverheadBytes = 128
/** How long a peer may take, beside its round trip. */
const patienceMs = 1000

/**
 * What a Redis client expects every node to know beside its keys: loaded scripts, the positions of scans, and the
 * addresses of the other nodes. It is kept in memory, because a client recovers from the loss of any entry. The id of an
 * entry is a hash of its content, so nodes never disagree. Contents are byte strings. A table holds one kind of entries
 * for one access token, so a token can neither find nor displace the entries of another. `Session.table` names it.
 */
export class RedisState {
  readonly #context: CoordinatorContext
  readonly #tables = new LRUCache<string, LRUCache<string, string>>({ max: tablesMax })
  readonly #addresses = new Map<string, string>()

  constructor(context: CoordinatorContext) {
    this.#context = context
  }

  /** Looks only on this node. Returns null if it lacks the entry. */
  recall(table: string, id: string): string | null {
    return this.#tables.get(table)?.get(id) ?? null
  }

  /** A full table drops its least recently used entries. If all tables together are too large, the largest one is emptied. */
  remember(table: string, id: string, content: string): void {
    if (this.recall(table, id) !== null) return
    this.#tables.set(table, (this.#tables.get(table) ?? newTable()).set(id, content))
    const all = [...this.#tables.values()]
    if (sumOf(all, (one) => one.calculatedSize) > allTablesBytesMax)
      maxBy(all, (one) => one.calculatedSize).clear()
  }

  /** Looks on this node, and then on its peers. Resolves with null if no reachable node has the entry. */
  async find(table: string, id: string): Promise<string | null> {
    if (this.recall(table, id) === null)
      await this.#askAll({ action: 'find', table, id, content: noBytes }, (content) =>
        this.remember(table, id, content)
      )
    return this.recall(table, id)
  }

  /** Gives an entry to all reachable nodes, so that it outlives this one. */
  share(table: string, id: string, content: string): Promise<void> {
    this.remember(table, id, content)
    return this.#askAll({ action: 'remember', table, id, content: latin1Bytes(content) })
  }

  forgetAll(table: string): Promise<void> {
    this.#tables.delete(table)
    return this.#askAll({ action: 'forgetAll', table, id: '', content: noBytes })
  }

  /** Returns the latest known Redis address of each other member, by its id. */
  async addresses(): Promise<[id: string, address: string][]> {
    const request = { action: 'address', table: '', id: '', content: noBytes }
    await this.#askAll(request, (address, peer) => this.#addresses.set(peer, address))
    const members = new Set(idsOf(this.#context.cluster.others))
    return [...this.#addresses].filter(([id]) => members.has(id))
  }

  /** Answers a peer. */
  answer({ action, table, id, content }: Request): Body<'redisStateReply'> {
    let found: string | null = null
    if (action === 'address') found = this.#ownAddress()
    else if (action === 'remember') this.remember(table, id, latin1Of(content))
    else if (action === 'forgetAll') this.#tables.delete(table)
    else found = this.recall(table, id)
    return {
      kind: 'redisStateReply',
      isFound: found !== null,
      content: latin1Bytes(found ?? '')
    }
  }

  /** Null without `redis.listen`. */
  #ownAddress(): string | null {
    const { redis, node } = this.#context.config
    if (redis.listen === null) return null
    const { host, port } = parseAddress(redis.listen)
    const isWildcard = host === '0.0.0.0' || host === '::'
    return (
      redis.advertise ??
      formatAddress({
        host: isWildcard ? parseAddress(node.advertiseHttp ?? node.http).host : host,
        port
      })
    )
  }

  async #askAll(
    request: Request,
    onFound?: (content: string, peer: string) => void
  ): Promise<void> {
    const { cluster, peers, slowPeers } = this.#context
    const ask = async (peer: string) => {
      const timeoutMs = patienceMs + peers.roundTripTo(peer).boundMs
      const asking = peers.ask(peer, 'bulk', { kind: 'redisState', ...request }, timeoutMs)
      // A peer that misses an entry can fetch it later.
      if (request.action === 'remember' && slowPeers.has(peer)) return
      const outcome = await asking
      if (outcome.kind === 'noResponse') slowPeers.add(peer)
      if (outcome.kind === 'redisStateReply' && outcome.isFound)
        onFound?.(latin1Of(outcome.content), peer)
    }
    peers.noteClient()
    await Promise.all(cluster.others.flatMap(({ id }) => (peers.isUp(id) ? ask(id) : [])))
  }
}

function newTable(): LRUCache<string, string> {
  return new LRUCache({
    maxSize: tableBytesMax,
    sizeCalculation: (content, id) => id.length + content.length + entryOverheadBytes
  })
}
