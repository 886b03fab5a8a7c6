import type { ClusterStatus, MemberStatus, RingStatus } from '../../client/index.ts'

/** One member and what it said itself, or why it said nothing. */
export interface MemberAnswer {
  readonly member: MemberStatus
  readonly answer: ClusterStatus | { readonly failure: string }
}

export interface MemberReport {
  readonly id: string
  readonly http: string
  readonly peer: string
  readonly zone: string
  readonly region: string
  /** What the node says of itself; null where it says nothing. */
  readonly state: string | null
  /** Its place in the cluster: joining, normal or leaving. */
  readonly membership: string
  readonly reachable: boolean
  /** Why it is not reachable, else null. */
  readonly failure: string | null
  readonly version: string | null
  readonly uptimeSeconds: number | null
  readonly epoch: string | null
  /** The opinion of every node that answered, by its id. */
  readonly upAsSeenBy: Readonly<Record<string, boolean>>
  /** Partitions that it owns and that it holds a copy of; null where the ring is not known. */
  readonly partitionsOwned: number | null
  readonly partitionsHeld: number | null
  readonly hints: Readonly<Record<string, unknown>> | null
  readonly repair: Readonly<Record<string, unknown>> | null
}

export interface StatusReport {
  readonly cluster: string
  /** Of the cluster; null where it has none yet. */
  readonly id: string | null
  readonly epoch: string
  readonly degraded: boolean
  /** What is wrong, in sentences; empty where nothing is. */
  readonly problems: readonly string[]
  /** Things to know that are not wrong by themselves. */
  readonly notes: readonly string[]
  readonly members: readonly MemberReport[]
}

/** Puts together what all members said. Pure; `entry` is the answer of the node that was asked first. */
export function statusReport(
  entry: ClusterStatus,
  answers: readonly MemberAnswer[],
  ring: RingStatus | null
): StatusReport {
  const members = answers.map((answer) => memberReport(answer, answers, ring))
  // A member outside the ring holds nothing that could be missed.
  const isJoining = ({ membership }: MemberReport) => membership === 'joining'
  const problems = [
    ...members.filter((member) => !isJoining(member)).flatMap(memberProblems),
    ...answers.flatMap(unreadiness),
    ...answers.flatMap(lacks),
    ...answers.flatMap(refusals),
    ...epochProblems(members),
    ...shortageProblems(entry),
    ...(members.length === 0 ? noMembers(entry) : homelessPartitions(ring))
  ]
  const notes = [
    ...members.filter(isJoining).flatMap(memberProblems),
    ...versionNotes(members),
    ...strangers(answers)
  ]
  const { name, id = null, epoch } = entry.cluster
  return { cluster: name, id, epoch, degraded: problems.length > 0, problems, notes, members }
}

function memberReport(
  { member, answer }: MemberAnswer,
  answers: readonly MemberAnswer[],
  ring: RingStatus | null
): MemberReport {
  const { id, http, peer, zone, region } = member
  const said = 'failure' in answer ? null : answer
  return {
    id,
    http,
    peer,
    zone,
    region,
    state: said?.node.state ?? null,
    membership: member.state,
    reachable: said !== null,
    failure: 'failure' in answer ? answer.failure : null,
    version: said?.node.version ?? null,
    uptimeSeconds: said?.node.uptimeSeconds ?? null,
    epoch: said?.cluster.epoch ?? null,
    upAsSeenBy: opinionsOf(id, answers),
    partitionsOwned: countPartitions(ring, (replicas) => replicas[0] === id),
    partitionsHeld: countPartitions(ring, (replicas) => replicas.includes(id)),
    hints: said?.hints ?? null,
    repair: said?.repair ?? null
  }
}

function opinionsOf(id: string, answers: readonly MemberAnswer[]): Record<string, boolean> {
  const opinions = answers.flatMap(({ member, answer }) => {
    if ('failure' in answer) return []
    const seen = answer.cluster.members.find((other) => other.id === id)
    // A node that does not know the member at all cannot reach it either.
    return [[member.id, seen?.up ?? false] as const]
  })
  return Object.fromEntries(opinions)
}

function countPartitions(
  ring: RingStatus | null,
  matches: (replicas: readonly string[]) => boolean
): number | null {
  return ring?.partitions.filter((partition) => matches(partition.replicas)).length ?? null
}

function memberProblems(member: MemberReport): readonly string[] {
  const problems: string[] = []
  if (!member.reachable) {
    problems.push(`${member.id} does not answer: ${member.failure}`)
  }
  const doubters = Object.entries(member.upAsSeenBy).filter(([, up]) => !up)
  if (doubters.length > 0) {
    problems.push(`${member.id} is down as seen by ${doubters.map(([id]) => id).join(', ')}`)
  }
  return problems
}

function unreadiness({ member, answer }: MemberAnswer): readonly string[] {
  if ('failure' in answer || !answer.node.reason) return []
  return [`${member.id} is not ready: ${answer.node.reason}`]
}

/** A disk that is full, or new, or an old copy. Where another replica is stopped now, requests find no quorum. */
function lacks({ member, answer }: MemberAnswer): readonly string[] {
  if ('failure' in answer) return []
  const { behind = 0, diskFull = null } = answer.node
  const problems = diskFull === null ? [] : [diskFull]
  if (behind === 0) return problems
  const partitions = `${behind} ${behind === 1 ? 'partition' : 'partitions'}`
  return [
    ...problems,
    `${member.id} answers no reads of ${partitions} before it has fetched what it lacks: stop no other node`
  ]
}

function refusals({ member, answer }: MemberAnswer): readonly string[] {
  if ('failure' in answer) return []
  return (answer.cluster.refused ?? []).map(
    ({ address, detail }) => `${member.id} and the node at ${address} refuse each other: ${detail}`
  )
}

/** They are refused, and this cluster goes on as it was. */
export function strangers(answers: readonly MemberAnswer[]): readonly string[] {
  const said = answers.flatMap(({ answer }) =>
    'failure' in answer ? [] : (answer.cluster.strangers ?? [])
  )
  return [...new Set(said)]
}

function epochProblems(members: readonly MemberReport[]): readonly string[] {
  const epochs = new Map<string, string[]>()
  for (const { id, epoch } of members) {
    if (epoch !== null) epochs.set(epoch, [...(epochs.get(epoch) ?? []), id])
  }
  if (epochs.size <= 1) return []
  const views = [...epochs].map(([epoch, ids]) => `${epoch} (${ids.join(', ')})`)
  return [`the members do not agree on the ring yet: ${views.join(', ')}`]
}

function shortageProblems({ cluster }: ClusterStatus): readonly string[] {
  return typeof cluster.shortage === 'string' ? [cluster.shortage] : []
}

function noMembers({ node }: ClusterStatus): readonly string[] {
  return [`${node.id} knows no member yet, itself included: ${node.reason ?? 'it is starting'}`]
}

function homelessPartitions(ring: RingStatus | null): readonly string[] {
  const partitions = ring?.partitions ?? []
  const homeless = partitions.filter(({ replicas }) => replicas.length === 0).length
  if (homeless === 0) return []
  const why =
    'compare `region` of the nodes with `replication.regions`, which says where replicas are'
  return [`${homeless} of ${partitions.length} partitions have no replica: ${why}`]
}

/** Not wrong by itself, and not to last. */
export function versionNotes(members: readonly MemberReport[]): readonly string[] {
  const versions = new Set(members.flatMap(({ version }) => (version === null ? [] : [version])))
  return versions.size <= 1 ? [] : [`several versions run: ${[...versions].sort().join(', ')}`]
}
