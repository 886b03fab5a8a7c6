import type { AnnealClient, ClusterStatus } from '../../client/index.ts'
import { failedExit } from '../common/exit.ts'

export type StatusReport = ReturnType<typeof statusReportOf>
export type ClusterOverview = NonNullable<ClusterStatus['overview']>
export type NodeOverview = ClusterOverview['nodes'][number]

export function isMember({ waiting, membership }: NodeOverview): boolean {
  return !waiting && membership !== 'left'
}

export function isAnswering({ state }: NodeOverview): boolean {
  return state !== 'down' && state !== 'silent'
}

/** Fetches the status of the whole cluster from one node, which asks the others. */
export async function fetchReport(client: AnnealClient): Promise<StatusReport> {
  return statusReportOf(await client.status())
}

/** The document of `anneal status --json`. */
export function statusReportOf(status: ClusterStatus) {
  const { overview } = status
  if (overview === undefined) throw failedExit('the node has sent no overview of the cluster')
  const { nodes, ...rest } = overview
  const { name: cluster, id = null, epoch } = status.cluster
  const texts = (isProblem: boolean) =>
    overview.findings.flatMap(({ severity, text }) =>
      (severity === 'problem') === isProblem ? text : []
    )
  const witnesses = nodes.filter(({ waiting, version }) => !waiting && version !== null)
  const members = nodes.map((node) => ({
    ...node,
    reachable: isAnswering(node),
    upAsSeenBy: Object.fromEntries(witnesses.map(({ id }) => [id, !node.downAsSeenBy.includes(id)]))
  }))
  const degraded = ['degraded', 'unavailable'].includes(overview.health.state)
  return {
    cluster,
    id,
    epoch,
    degraded,
    problems: texts(true),
    notes: texts(false),
    members,
    ...rest
  }
}
