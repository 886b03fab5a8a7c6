import type { AnnealClient, ClusterStatus } from '../../client/index.ts'
import { failedExit } from '../common/exit.ts'

export type ClusterOverview = NonNullable<ClusterStatus['overview']>
export type NodeOverview = ClusterOverview['nodes'][number]

interface ReportedMember extends NodeOverview {
  readonly reachable: boolean
  /** For each member that has reported, whether it sees this node as up. */
  readonly upAsSeenBy: Readonly<Record<string, boolean>>
}

/** The document of `anneal status --json`. It has every field of the overview, with `members` in place of `nodes`. */
export interface StatusReport extends Omit<ClusterOverview, 'nodes'> {
  readonly cluster: string
  readonly id: string | null
  readonly epoch: ClusterStatus['cluster']['epoch']
  readonly degraded: boolean
  /** The texts of the findings with the severity `problem`. */
  readonly problems: readonly string[]
  /** The texts of the other findings. */
  readonly notes: readonly string[]
  readonly members: readonly ReportedMember[]
}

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

/** Builds the report from the status of one node. Errors: CliExit if the status has no overview. */
export function statusReportOf(status: ClusterStatus): StatusReport {
  const { overview } = status
  if (overview === undefined) throw failedExit('the node has sent no overview of the cluster')
  const { nodes, ...rest } = overview
  const { name: cluster, id = null, epoch } = status.cluster
  const problems = overview.findings.filter(({ severity }) => severity === 'problem')
  const notes = overview.findings.filter(({ severity }) => severity !== 'problem')
  const reporters = nodes.filter(({ waiting, version }) => !waiting && version !== null)
  const members = nodes.map((node) => ({
    ...node,
    reachable: isAnswering(node),
    upAsSeenBy: Object.fromEntries(reporters.map(({ id }) => [id, !node.downAsSeenBy.includes(id)]))
  }))
  const degraded = ['degraded', 'unavailable'].includes(overview.health.state)
  return {
    cluster,
    id,
    epoch,
    degraded,
    problems: problems.map(({ text }) => text),
    notes: notes.map(({ text }) => text),
    members,
    ...rest
  }
}
