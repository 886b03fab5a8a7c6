import type { HostNames } from '../../../ring/membership/host-names.ts'
import type { Finding } from '../schemas.ts'
import type { AnsweredMember } from './liveness.ts'

export function finding(
  severity: Finding['severity'],
  kind: Finding['kind'],
  text: string,
  advice = ''
): Finding {
  return { severity, kind, text, advice }
}

/**
 * Collects the findings about each node. `find` gets the name by which its texts must call the node. A finding that holds for all processes of a host is
 * reported once, under the name of the host.
 */
export function findByHost(
  nodes: readonly AnsweredMember[],
  hosts: HostNames,
  find: (node: AnsweredMember, name: string) => Finding[]
): Finding[] {
  return [...Map.groupBy(nodes, ({ id }) => hosts.hostOf(id))].flatMap(([host, group]) => {
    const asHost = group.map((node) => find(node, host))
    const isShared = ({ text }: Finding) =>
      group.length === hosts.idsOf(host).length &&
      asHost.every((found) => found.some((other) => other.text === text))
    return group.flatMap((node, i) =>
      find(node, hosts.processOf(node.id)).flatMap((own, at) => {
        const shared = asHost[i]?.[at]
        if (shared === undefined || !isShared(shared)) return own
        return i === 0 ? shared : []
      })
    )
  })
}
