import type { IncomingMessage } from 'node:http'
import { notReady } from '../../core/errors.ts'
import type { SupervisorLink } from '../process/supervisor-link.ts'
import { connectionOf } from './connections/http-connection.ts'

/** The results of a call in the processes that a request addresses. */
export interface HostResults<Result> {
  /** The result of this process comes first. */
  readonly results: readonly [Result, ...Result[]]
  /** The members on this host that gave no result. */
  readonly silent: readonly string[]
}

/**
 * What the routes know about the other processes of this host. A client of the shared port cannot choose its process,
 * so a route whose state belongs to one process answers for the whole host there.
 */
export class HostProcesses {
  readonly #nodeId: string
  readonly #siblingMembers: () => readonly string[]
  readonly #supervisor: SupervisorLink | null

  constructor(
    nodeId: string,
    siblingMembers: () => readonly string[],
    supervisor: SupervisorLink | null
  ) {
    this.#nodeId = nodeId
    this.#siblingMembers = siblingMembers
    this.#supervisor = supervisor
  }

  /** The processes that have not been ready since the host was started. */
  get starting(): readonly string[] {
    return this.#supervisor?.orders.starting ?? []
  }

  /** Whether the request has come through the shared port. */
  isShared({ socket }: IncomingMessage): boolean {
    return connectionOf(socket).isShared
  }

  /**
   * Returns a function that runs `answer` in the processes that a request addresses: all of the host for a request to the
   * shared port, and otherwise only this one. `name` must be unique, and arguments and results must be plain data.
   *
   * Errors: those of `answer` in this process. The siblings are then not called.
   */
  share<Result, Argument = void>(
    name: string,
    answer: (argument: Argument) => Result | Promise<Result>
  ): (request: IncomingMessage, argument: Argument) => Promise<HostResults<Result>> {
    const callSiblings = this.#supervisor?.share(name, async (argument: Argument) => ({
      id: this.#nodeId,
      result: await answer(argument)
    }))
    return async (request, argument) => {
      const isShared = this.isShared(request)
      const own = await answer(argument)
      if (callSiblings === undefined || !isShared) return { results: [own], silent: [] }
      const replies = await callSiblings(argument)
      return {
        results: [own, ...replies.map(({ result }) => result)],
        silent: this.siblingMembers.filter((id) => !replies.some((reply) => reply.id === id))
      }
    }
  }

  /** The other members of the ring that run on this host. */
  get siblingMembers(): readonly string[] {
    return this.#siblingMembers()
  }
}

/** Returns the results of a call that every process must follow. Errors: `not_ready` if one has not. */
export function ofAllProcesses<Result>({
  results,
  silent
}: HostResults<Result>): HostResults<Result>['results'] {
  if (silent.length === 0) return results
  const message = `${silent.join(', ')} did not confirm the change; the other processes of this host applied it. Retry once \`anneal status\` shows all processes up`
  throw notReady(message)
}
