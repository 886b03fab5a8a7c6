import { AnnealClient, AnnealClientError, type MemberStatus } from '../../client/index.ts'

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
