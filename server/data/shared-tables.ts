import { LRUCache } from 'lru-cache'
import { latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { mebi } from '../../core/limits.ts'
import { idsOf, sumOf } from '../../core/lists.ts'
import { maxBy } from '../../core/order.ts'
import type { Body } from '../peers/requests.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'

type Request = Omit<Body<'sharedTable'>, 'kind'>
type SharedTablesContext = Pick<CoordinatorContext, 'cluster' | 'peers' | 'health'>

export const tableBytesMax = 4 * mebi
const allTablesBytesMax = 8 * tableBytesMax
/** This limit removes the tables of tokens that are no longer used. */
const tablesMax = 4096
const entryOverheadBytes = 128
/** How long a peer may take, beside its round trip. */
const patienceMs = 1000

/**
 * Small tables that a front end shares among all nodes, such as loaded scripts or the positions of scans, and one address
 * for each node. They are kept in memory, so clients must be able to recover from the loss of any entry. The id of an entry
 * is a hash of its content, so nodes never disagree. Contents are byte strings. Each table has its own limit, so an access
 * token with a table of its own can neither find nor displace the entries of another token.
 */
export class SharedTables {
  readonly #context: SharedTablesContext
  readonly #tables = new LRUCache<string, LRUCache<string, string>>({ max: tablesMax })
  readonly #addresses = new Map<string, string>()
  #ownAddress: string | null = null

  constructor(context: SharedTablesContext) {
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

  /** Empties a table on all reachable nodes. */
  forgetAll(table: string): Promise<void> {
    this.#tables.delete(table)
    return this.#askAll({ action: 'forgetAll', table, id: '', content: noBytes })
  }

  /** Sets the address that this node gives to its peers. */
  publishAddress(address: string): void {
    this.#ownAddress = address
  }

  /** Returns the latest address that each other member has published, by its id. */
  async addresses(): Promise<[id: string, address: string][]> {
    const request = { action: 'address', table: '', id: '', content: noBytes }
    await this.#askAll(request, (address, peer) => this.#addresses.set(peer, address))
    const members = new Set(idsOf(this.#context.cluster.others))
    return [...this.#addresses].filter(([id]) => members.has(id))
  }

  /** Answers a peer. */
  answer({ action, table, id, content }: Request): Body<'sharedTableReply'> {
    let found: string | null = null
    if (action === 'address') found = this.#ownAddress
    else if (action === 'remember') this.remember(table, id, latin1Of(content))
    else if (action === 'forgetAll') this.#tables.delete(table)
    else found = this.recall(table, id)
    return {
      kind: 'sharedTableReply',
      isFound: found !== null,
      content: latin1Bytes(found ?? '')
    }
  }

  async #askAll(
    request: Request,
    onFound?: (content: string, peer: string) => void
  ): Promise<void> {
    const { cluster, peers, health } = this.#context
    const ask = async (peer: string) => {
      const timeoutMs = patienceMs + peers.roundTripTo(peer).boundMs
      const asking = peers.ask(peer, 'bulk', { kind: 'sharedTable', ...request }, timeoutMs)
      // A peer that misses an entry can fetch it later.
      if (request.action === 'remember' && !health.isWithinReach(peer)) return
      const outcome = await asking
      if (outcome.kind === 'sharedTableReply' && outcome.isFound)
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
