import type { ClusterStatus, MemberStatus, RingStatus } from '../../client/index.ts'
import { AnnealClient, AnnealClientError } from '../../client/index.ts'
import type { MemberAnswer } from '../status/report.ts'

const memberTimeoutMs = 2000

/** Asks every member that `entry` knows, all at the same time. */
export function surveyMembers(entry: ClusterStatus): Promise<readonly MemberAnswer[]> {
  const members = entry.cluster.members.filter((member) => member.state !== 'removed')
  return Promise.all(
    members.map(async (member) => {
      if (member.id === entry.node.id) return { member, answer: entry }
      return { member, answer: await askMember(member) }
    })
  )
}

/** Null where the node cannot say. */
export async function askRing(client: AnnealClient): Promise<RingStatus | null> {
  try {
    return await client.ring()
  } catch (thrown) {
    if (thrown instanceof AnnealClientError) return null
    throw thrown
  }
}

async function askMember(member: MemberStatus): Promise<MemberAnswer['answer']> {
  try {
    const client = new AnnealClient({ nodes: [member.http], timeoutMs: memberTimeoutMs })
    return await client.status()
  } catch (thrown) {
    // TypeError: what the member is said to listen on is no address.
    if (!(thrown instanceof AnnealClientError || thrown instanceof TypeError)) throw thrown
    return { failure: thrown.message }
  }
}

/**
 * What every member says that may keep something for the cluster. One that does not answer and was never let into the ring
 * keeps nothing, and is left out.
 */
export async function askMembers<T extends { readonly failure: string | null }>(
  { cluster }: ClusterStatus,
  ask: (member: MemberStatus) => Promise<T>
): Promise<T[]> {
  const members = cluster.members.filter(({ state }) => state !== 'removed')
  const answers = await Promise.all(members.map(ask))
  return answers.filter(({ failure }, i) => failure === null || members[i]?.state !== 'joining')
}
