/** Asks every member that may hold data, for the calls that concern one node: hints, quarantine and repair. */

import { type AnnealClient, AnnealClientError, type MemberStatus } from '../../client/index.ts'
import type { Invocation } from '../common/command.ts'
import { CliExit, exitCodes } from '../common/exit.ts'
import { joinLines, printable, table } from '../common/format.ts'
import type { Paint } from '../common/terminal.ts'

/** A member's answer, or the reason why there is none. */
export type MemberReply<T> = { readonly member: MemberStatus } & (
  | { readonly answer: T; readonly client: AnnealClient; readonly failure: null }
  | {
      readonly answer: null
      readonly failure: string
      /** The member is up, but this machine cannot reach it. The cluster does not count as degraded then. */
      readonly isOutOfReach: boolean
    }
)

/** Asks the members in parallel. A silent node that waits to join holds no data and is omitted. */
export async function askDataHolders<T>(
  { client: entry, connection }: Invocation<unknown>,
  ask: (client: AnnealClient) => Promise<T>
): Promise<MemberReply<T>[]> {
  const { node, cluster } = await entry.status()
  const askOne = async (member: MemberStatus): Promise<MemberReply<T>> => {
    const reached = await connection.reach(member, cluster.id ?? null)
    const isEntry = async () => member.id === node.id && !(await entry.identify()).isSharedPort
    const url = reached ?? ((await isEntry()) ? entry.nodes[0] : undefined)
    if (url === undefined) {
      const { id, http, up } = member
      const failure = up
        ? `${id} is up, but was not asked: ${http} does not lead to it from here; add an address that does to ANNEAL_NODE`
        : `${id} does not answer: it is down`
      return { member, answer: null, failure, isOutOfReach: up }
    }
    const client = connection.clientFor({ nodes: [url] })
    try {
      return { member, answer: await ask(client), client, failure: null }
    } catch (thrown) {
      // The other members would refuse the token too.
      if (!(thrown instanceof AnnealClientError) || [401, 403].includes(thrown.status)) throw thrown
      return {
        member,
        answer: null,
        failure: `${member.id} does not answer: ${thrown.message}`,
        isOutOfReach: false
      }
    }
  }
  const replies = await Promise.all(
    cluster.members.filter(({ state }) => state !== 'removed').map(askOne)
  )
  return replies.filter(({ member, failure }) => failure === null || !member.waiting)
}

/** Returns the `--json` document of the replies, with each answer under the name `field`. */
export function repliesDocument(replies: readonly MemberReply<unknown>[], field: string): object {
  const nodes = replies.map(({ member, answer, failure }) => ({
    node: member.id,
    [field]: answer,
    failure
  }))
  return { nodes }
}

/** Ends the command with the exit code of a degraded cluster, if a member is down or has failed. */
export function exitIfDegraded(replies: readonly MemberReply<unknown>[]): void {
  if (isDegraded(replies)) throw new CliExit(exitCodes.degraded)
}

/** Whether a member is down or has failed. */
export function isDegraded(replies: readonly MemberReply<unknown>[]): boolean {
  return replies.some((reply) => reply.failure !== null && !reply.isOutOfReach)
}

/** One line for each member that did not answer. */
export function showFailures(replies: readonly MemberReply<unknown>[], paint: Paint): string {
  const failed = replies.filter((reply) => reply.failure !== null)
  return joinLines(
    failed.map(({ failure, isOutOfReach }) =>
      paint(isOutOfReach ? 'warning' : 'bad', printable(failure))
    )
  )
}

/** Formats rows from several members, followed by the members that did not answer. Empty if there are neither. */
export function replyTable(
  head: readonly string[],
  rows: readonly string[][],
  replies: readonly MemberReply<unknown>[],
  paint: Paint
): string {
  const failures = showFailures(replies, paint)
  const cells = rows.map((row) => row.map(printable))
  if (cells.length > 0) return table(head, cells) + failures
  const asked = replies.filter(({ failure }) => failure === null).map(({ member }) => member.id)
  return failures === '' || asked.length === 0
    ? failures
    : `none on ${printable(asked.join(', '))}\n${failures}`
}
