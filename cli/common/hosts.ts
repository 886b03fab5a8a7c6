import { maxBy } from '../../core/order.ts'
import { amount } from '../../core/wording.ts'
import { hostCountOf } from '../../ring/member.ts'
import { type Hosted, HostNames } from '../../ring/membership/host-names.ts'
import { printable } from './format.ts'

/** A table with more hosts than this leaves out those about which there is nothing to say. */
export const shortListMax = 16

/** Formats "3 members", or "3 hosts, 12 members" if a host has several. */
export function countMembers(members: readonly Hosted[]): string {
  const hosts = hostCountOf(members)
  const all = amount(members.length, 'member')
  return hosts === members.length ? all : `${amount(hosts, 'host')}, ${all}`
}

/** One line of a table of hosts, with the nodes that it sums up. */
export interface HostLine<Node> {
  readonly name: string
  readonly nodes: readonly Node[]
  /** The node whose state the line shows. */
  readonly model: Node
  /** True for a process that differs from its host, whose line includes it too. */
  readonly isDetail: boolean
}

/**
 * Groups nodes into one line for each host. Below it, each process gets a line of its own if its state differs from that
 * of the host. The host has the state of its best process, which is the one with the lowest rank.
 */
export function linesByHost<Node extends Hosted>(
  nodes: readonly Node[],
  stateOf: (node: Node) => string = () => '',
  rankOf: (node: Node) => number = () => 0
): HostLine<Node>[] {
  const hosts = new HostNames(nodes)
  return [...Map.groupBy(nodes, ({ id }) => hosts.hostOf(id))].flatMap(([name, group]) => {
    const model = maxBy(group, (node) => -rankOf(node))
    const details = group
      .filter((node) => stateOf(node) !== stateOf(model))
      .map((node) => ({
        name: `  ${hosts.processOf(node.id)}`,
        nodes: [node],
        model: node,
        isDetail: true
      }))
    return [{ name, nodes: group, model, isDetail: false }, ...details]
  })
}

/** The first columns of a table of nodes. Only a cluster in which a host has several nodes gets the column `processes`. */
export function hostColumns<Node extends Hosted>(
  nodes: readonly Node[],
  isUp: (node: Node) => boolean
) {
  const { isShared } = new HostNames(nodes)
  const cells = ({ name, nodes: group, isDetail }: HostLine<Node>) => {
    const up = group.filter(isUp).length
    const processes = up === group.length ? `${up}` : `${up} of ${group.length}`
    return isShared ? [printable(name), isDetail ? '' : processes] : [printable(name)]
  }
  return { head: isShared ? ['host', 'processes'] : ['node'], cells }
}
