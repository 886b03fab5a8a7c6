/** Groups nodes by host, under the names that the command line uses. */

import type { Hosted } from '../../ring/membership/host-names.ts'
import type { NodeJson } from '../api-types.ts'

/** A host with all its processes, or a single process. */
export interface NodeGroup<T = NodeJson> {
  readonly name: string
  readonly nodes: T[]
}

/** The style sheet defines this many colours for hosts. */
export const colourCount = 8
export const colourAt = (index: number) => `node-${index % colourCount}`

const collator = new Intl.Collator('en', { numeric: true })

/** A node that is alone on its host is called by its id. */
export function groupByHost<T extends Hosted>(all: readonly T[]): NodeGroup<T>[] {
  const sorted = all.toSorted((a, b) => collator.compare(a.id, b.id))
  return [...Map.groupBy(sorted, ({ host }) => host)].map(([host, nodes]) => ({
    name: nodes.length > 1 ? host : (nodes[0]?.id ?? host),
    nodes
  }))
}

/** Returns the processes of a host that has several. The first process of `n1` has the id `n1` too, so it is called `n1.1`. */
export function processGroups<T extends Hosted>({ name, nodes }: NodeGroup<T>): NodeGroup<T>[] {
  if (nodes.length === 1) return []
  return nodes.map((node) => ({ name: node.id === name ? `${name}.1` : node.id, nodes: [node] }))
}

export function hostAndProcessGroups<T extends Hosted>(all: readonly T[]): NodeGroup<T>[] {
  return groupByHost(all).flatMap((host) => [host, ...processGroups(host)])
}

export function isClusterMember({ waiting, membership }: NodeJson): boolean {
  return !waiting && membership !== 'left'
}
