import type { AnnealClient, ClusterStatus } from '../../client/index.ts'
import type { Overview } from '../../server/status/schemas.ts'

export type StatusReport = ReturnType<typeof statusReport>
export type NodeOverview = Overview['nodes'][number]

export function isMember({ waiting, membership }: NodeOverview): boolean {
  return !waiting && membership !== 'left'
}

/** Asks one node, which asks the others. */
export async function fetchReport(client: AnnealClient): Promise<StatusReport> {
  return statusReport(await client.status())
}

/** The document of `anneal status --json`. */
export function statusReport(status: ClusterStatus) {
  // The client leaves the fields of the overview open.
  const overview = (status.overview as Overview | undefined) ?? overviewOfOlderNode(status)
  const { nodes, ...rest } = overview
  const { name: cluster, id = null, epoch } = status.cluster
  const texts = (isProblem: boolean) =>
    overview.findings.flatMap(({ severity, text }) =>
      (severity === 'problem') === isProblem ? text : []
    )
  const witnesses = nodes.filter(({ waiting, version }) => !waiting && version !== null)
  const members = nodes.map((node) => ({
    ...node,
    reachable: node.state !== 'down' && node.state !== 'silent',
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

/** A node before release 0.3 only knows which members it reaches. */
function overviewOfOlderNode({ node, cluster }: ClusterStatus): Overview {
  const members = cluster.members.filter(({ state }) => state !== 'removed')
  const down = members.filter(({ up, waiting }) => !up && !waiting)
  const problems = [node.reason, node.diskFull, ...down.map(({ id }) => `${id} is down`)]
  const findings = problems.flatMap((text) =>
    text
      ? [{ severity: 'problem', kind: 'reachability', text, advice: 'check the logs' } as const]
      : []
  )
  const text = `${node.id} runs ${node.version}, which does not describe the whole cluster`
  const unknown = {
    ...{ version: null, epoch: null, uptimeSeconds: null, keys: null, dataBytes: null, cpu: null },
    ...{ diskFreeBytes: null, diskBytes: null, memoryBytes: null, requestsPerSecond: null },
    certificateSeconds: null,
    ...{ hints: null, repair: null, partitionsOwned: 0, partitionsHeld: 0, downAsSeenBy: [] }
  }
  const state = findings.length > 0 ? 'degraded' : 'healthy'
  const summary = `${node.id} reaches ${members.length - down.length} of ${members.length} members`
  return {
    health: { state, summary, unreadable: 0, unwritable: 0, copiesMissing: 0 },
    replicas: {
      summary: text,
      partitions: 0,
      differing: 0,
      unverified: 0,
      verifiedAt: null,
      keys: 0
    },
    findings: [
      ...findings,
      { severity: 'warning', kind: 'versions', text, advice: 'ask an upgraded node' }
    ],
    nodes: members.map(({ up, state: membership, waiting = false, ...member }) => ({
      ...member,
      ...unknown,
      ...{ membership, waiting, state: up ? 'up' : 'down' }
    })),
    ...{ repairs: [], change: null, waits: [], entropy: [], history: [] }
  }
}
