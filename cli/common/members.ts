import { AnnealClient, AnnealClientError, type MemberStatus } from '../../client/index.ts'
import { printable, table } from './format.ts'
import type { Paint } from './terminal.ts'

/** A member's answer, or the reason why there is none. */
export interface Reply<T> {
  readonly member: MemberStatus
  readonly answer: T | null
  readonly failure: string | null
}

export function memberClient({ http }: { readonly http: string }, timeoutMs = 5000): AnnealClient {
  return new AnnealClient({ nodes: [http], timeoutMs })
}

/** Whether the node is outside the ring and holds no data. Older releases call such a node `joining`. */
export function isWaiting({ waiting, state }: MemberStatus): boolean {
  return waiting ?? state === 'joining'
}

/** Asks all members in parallel, except removed ones. */
export function askMembers<T>(
  members: readonly MemberStatus[],
  ask: (member: MemberStatus) => Promise<T>
): Promise<Reply<T>[]> {
  const askOne = async (member: MemberStatus): Promise<Reply<T>> => {
    try {
      return { member, answer: await ask(member), failure: null }
    } catch (thrown) {
      // A TypeError means that the member advertises an invalid address.
      if (!(thrown instanceof AnnealClientError || thrown instanceof TypeError)) throw thrown
      return { member, answer: null, failure: thrown.message }
    }
  }
  return Promise.all(members.filter(({ state }) => state !== 'removed').map(askOne))
}

/** Asks the members that may hold data. An unreachable node that waits to join holds none and is omitted. */
export async function askDataHolders<T>(
  entry: AnnealClient,
  ask: (client: AnnealClient) => Promise<T>
): Promise<Reply<T>[]> {
  const { cluster } = await entry.status()
  const replies = await askMembers(cluster.members, (member) => ask(memberClient(member)))
  return replies.filter(({ member, failure }) => failure === null || !isWaiting(member))
}

/** Formats rows from several members, followed by the members that did not answer. Empty if there are neither. */
export function replyTable(
  head: readonly string[],
  rows: readonly string[][],
  replies: readonly Reply<unknown>[],
  paint: Paint
): string {
  const failures = replies
    .filter(({ failure }) => failure !== null)
    .map(({ member, failure }) => printable(`${member.id} does not answer: ${failure}`))
    .map((line) => `${paint('bad', line)}\n`)
  const escaped = rows.map((row) => row.map(printable))
  return (rows.length === 0 ? '' : table(head, escaped)) + failures.join('')
}
