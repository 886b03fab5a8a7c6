import { distinct, idsOf, mapById } from '../../core/lists.ts'
import { compareText } from '../../core/order.ts'

export interface Hosted {
  readonly id: string
  readonly host: string
}

/**
 * Translates between node ids and the names that operators use.
 *
 * The name of a host means all its nodes. The first process of the host `n1` has the id `n1` too, so it is called `n1.1`
 * when it is meant alone. A node that is alone on its host is called by its id.
 */
export class HostNames {
  readonly #byId: ReadonlyMap<string, Hosted>
  readonly #byHost: ReadonlyMap<string, readonly Hosted[]>

  constructor(nodes: Iterable<Hosted>) {
    this.#byId = mapById([...nodes])
    const sorted = [...this.#byId.values()].sort((a, b) => compareIds(a.id, b.id))
    this.#byHost = Map.groupBy(sorted, ({ host }) => host)
  }

  /** Whether any host has several nodes. */
  get isShared(): boolean {
    return this.#byHost.size < this.#byId.size
  }

  /** The ids that a name means, the first process first. An unknown name is returned as it is. */
  idsOf(name: string): string[] {
    const hosted = this.#byHost.get(name)
    if (hosted !== undefined) return idsOf(hosted)
    const first = name.replace(/\.1$/, '')
    return [!this.#byId.has(name) && this.#byId.has(first) ? first : name]
  }

  /** The name that means only this node. */
  processOf(id: string): string {
    return this.idsOf(id).some((other) => other !== id) ? `${id}.1` : id
  }

  /** The name that means this node and the others on its host. */
  hostOf(id: string): string {
    const host = this.#byId.get(id)?.host ?? id
    return this.idsOf(host).length > 1 ? host : this.processOf(id)
  }

  /** The names of the hosts that have any of the nodes. */
  hostsOf(ids: readonly string[]): string[] {
    return distinct(ids.map((id) => this.hostOf(id)))
  }

  /** The fewest names that mean exactly these nodes. */
  shorten(ids: readonly string[]): string[] {
    const given = new Set(ids)
    const isWhole = (id: string) => this.idsOf(this.hostOf(id)).every((one) => given.has(one))
    return distinct(ids.map((id) => (isWhole(id) ? this.hostOf(id) : this.processOf(id))))
  }

  /** The name under which a node is awaited: its host, unless the node is down while its host runs. */
  awaitedAs(id: string, isUp: (id: string) => boolean): string {
    const host = this.hostOf(id)
    return !isUp(id) && this.idsOf(host).some(isUp) ? this.processOf(id) : host
  }
}

/** Whether the id is one that `anneal start --processes` gives to a further process, such as `n1.2`. */
export function isFurtherProcess({ id, host }: Hosted): boolean {
  return id.startsWith(host) && /^\.\d+$/.test(id.slice(host.length))
}

/** Orders the ids of one host, so that `n1.10` follows `n1.9`. */
function compareIds(a: string, b: string): number {
  return a.length - b.length || compareText(a, b)
}
