import type {
  AnnealClient,
  ClusterStatus,
  RingStatus,
  RunningChange,
  TopologyStatus
} from '../../client/index.ts'
import { count } from '../common/format.ts'
import { askMembers, isWaiting, memberClient, type Reply } from '../common/members.ts'
import { showProgress, showSteps, showWaits } from '../node/wording.ts'

const memberTimeoutMs = 2000

export interface Survey {
  /** The status of the node that the user named. */
  readonly entry: ClusterStatus
  readonly replies: readonly Reply<ClusterStatus>[]
  /** Null if the entry node did not return the ring. */
  readonly ring: RingStatus | null
  /** Null if the entry node did not return it, as an older release does not. */
  readonly topology: TopologyStatus | null
}

export type StatusReport = ReturnType<typeof statusReport>
export type MemberReport = ReturnType<typeof memberReport>

/** Asks one node for the members, then every member for its status. */
export async function surveyCluster(client: AnnealClient): Promise<Survey> {
  const entry = await client.status()
  const ring = client.ring().catch(() => null)
  const topology = client.topology().catch(() => null)
  const replies = await askMembers(entry.cluster.members, async (member) =>
    member.id === entry.node.id ? entry : memberClient(member, memberTimeoutMs).status()
  )
  return { entry, replies, ring: await ring, topology: await topology }
}

/** Combines the views of all members. `problems` make the cluster degraded; `notes` do not. */
export function statusReport(survey: Survey) {
  const members = survey.replies.map((reply) => memberReport(reply, survey))
  const change = survey.topology?.change ?? null
  const inRing = members.filter(({ waiting }) => !waiting)
  const problems = [
    ...inRing.flatMap(reachabilityProblems),
    ...survey.replies.filter(({ member }) => !isWaiting(member)).flatMap(reportedProblems),
    // A change passes through several epochs, and the members do not answer at the same moment.
    ...(change === null ? epochMismatch(inRing) : []),
    ...ringProblems(survey, members),
    ...outsiderProblems(survey)
  ]
  const notes = [
    ...changeNotes(change),
    ...(change === null ? [] : epochMismatch(inRing)),
    ...waitingNotes(survey),
    ...versionNotes(members),
    ...foreignNodes(survey)
  ]
  const { name, id = null, epoch } = survey.entry.cluster
  const degraded = problems.length > 0
  return { cluster: name, id, epoch, degraded, problems, notes, members, change }
}

export function changeNotes(change: RunningChange | null): string[] {
  if (change === null) return []
  return [
    `a change is running (${showSteps(change.changes)}), ${showProgress(change)}`,
    ...showWaits(change)
  ]
}

/** A node that waits to join holds no data, so its problems do not degrade the cluster. */
export function waitingNotes({ replies }: Survey): string[] {
  return replies
    .filter(({ member }) => isWaiting(member))
    .flatMap((reply) => {
      const { id } = reply.member
      return reply.answer === null
        ? [`${id} does not answer and was waiting to join: ${reply.failure}`]
        : [`${id} is waiting to join: \`anneal node join ${id}\``, ...reportedProblems(reply)]
    })
}

function memberReport({ member, answer, failure }: Reply<ClusterStatus>, survey: Survey) {
  const { id, http, peer, zone, region } = member
  const witnesses = survey.replies.filter((other) => !isWaiting(other.member))
  const views = witnesses.flatMap((other) => {
    const isUp = other.answer?.cluster.members.some((seen) => seen.id === id && seen.up)
    return isUp === undefined ? [] : [[other.member.id, isUp] as const]
  })
  const held = survey.ring?.partitions.filter(({ replicas }) => replicas.includes(id))
  return {
    id,
    http,
    peer,
    zone,
    region,
    state: answer?.node.state ?? null,
    membership: member.state,
    waiting: isWaiting(member),
    reachable: answer !== null,
    failure,
    version: answer?.node.version ?? null,
    uptimeSeconds: answer?.node.uptimeSeconds ?? null,
    epoch: answer?.cluster.epoch ?? null,
    upAsSeenBy: Object.fromEntries(views),
    partitionsOwned: held?.filter(({ replicas }) => replicas[0] === id).length ?? null,
    partitionsHeld: held?.length ?? null,
    hints: answer?.hints ?? null,
    repair: answer?.repair ?? null
  }
}

export function seenDownBy({ upAsSeenBy }: MemberReport): string[] {
  return Object.keys(upAsSeenBy).filter((id) => !upAsSeenBy[id])
}

function reachabilityProblems(member: MemberReport): string[] {
  const problems = member.reachable ? [] : [`${member.id} does not answer: ${member.failure}`]
  const others = seenDownBy(member)
  if (others.length > 0) problems.push(`${member.id} is down as seen by ${others.join(', ')}`)
  return problems
}

/** Returns the problems that a member reports about itself. */
function reportedProblems({ member: { id }, answer }: Reply<ClusterStatus>): string[] {
  if (answer === null) return []
  const { reason, diskFull, behind } = answer.node
  const problems = []
  if (reason) problems.push(`${id} is not ready: ${reason}`)
  if (diskFull) problems.push(diskFull)
  if (behind) {
    const what = `${id} answers no reads of ${count(behind, 'partition')} until it has caught up`
    problems.push(`${what}; do not stop another node`)
  }
  for (const { address, detail } of answer.cluster.refused ?? []) {
    problems.push(`${id} and the node at ${address} refuse each other: ${detail}`)
  }
  return problems
}

/** The members omit a removed node, so its own answer is the only sign that the user has named one. */
function outsiderProblems({ entry: { node }, replies }: Survey): string[] {
  const isOutside = replies.length > 0 && replies.every(({ member }) => member.id !== node.id)
  return isOutside && node.reason
    ? [`${node.id} is no member and is not ready: ${node.reason}`]
    : []
}

function epochMismatch(members: readonly MemberReport[]): string[] {
  const views = [...Map.groupBy(members, ({ epoch }) => epoch)]
    .filter(([epoch]) => epoch !== null)
    .map(([epoch, group]) => `${epoch} (${group.map(({ id }) => id).join(', ')})`)
  return views.length > 1 ? [`ring epoch mismatch: ${views.join(', ')}`] : []
}

function ringProblems({ entry, ring }: Survey, members: readonly MemberReport[]): string[] {
  const problems = []
  if (entry.cluster.shortage) problems.push(entry.cluster.shortage)
  const unplaced = ring?.partitions.filter(({ replicas }) => replicas.length === 0).length
  if (members.length === 0) {
    problems.push(`${entry.node.id} knows no member yet: ${entry.node.reason ?? 'it is starting'}`)
  } else if (unplaced) {
    const what = `${unplaced} of ${ring?.partitions.length} partitions have no replica`
    problems.push(`${what}: compare \`region\` of the nodes with \`replication.regions\``)
  }
  return problems
}

/** Returns a message for each node of another cluster that a member has refused. */
export function foreignNodes({ replies }: Survey): string[] {
  return [...new Set(replies.flatMap(({ answer }) => answer?.cluster.strangers ?? []))]
}

export function versionNotes(members: readonly MemberReport[]): string[] {
  const versions = new Set(members.flatMap(({ version }) => version ?? []))
  return versions.size <= 1 ? [] : [`mixed versions: ${[...versions].sort().join(', ')}`]
}
