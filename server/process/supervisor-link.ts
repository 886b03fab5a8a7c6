/** The messages between a supervisor and its processes, and a process's end of that channel. */

import type { MessagePort } from 'node:worker_threads'
import type { Config } from '../config/schema.ts'

/** Part of the first message to a process. It carries the secrets, which must not appear in the arguments of a process. */
export interface Assignment {
  readonly config: Config
  /** The address on which all processes of the host listen for HTTP. */
  readonly sharedHttp: string
  /** The address at which clients reach `sharedHttp`. */
  readonly advertiseSharedHttp: string
  /** The processes beyond `node.processes`, which must leave the cluster. */
  readonly surplus: readonly string[]
}

/**
 * - `unready`: the process cannot serve data.
 * - `outside`: it can coordinate requests, but it is joining or leaving.
 * - `member`: it is a ready member.
 */
export type ProcessStanding = 'stopping' | 'unready' | 'outside' | 'member'

export interface ProcessReport {
  readonly kind: 'report'
  readonly standing: ProcessStanding
  readonly takesClients: boolean
  /** The process is surplus and holds no data, or it was removed. The host does not wait for it. */
  readonly isFinished: boolean
}

export interface Orders {
  readonly kind: 'orders'
  /** Whether the process listens on the shared ports. */
  readonly takesClients: boolean
  /** The processes that have not been ready since the supervisor started. */
  readonly starting: readonly string[]
}

/** A call of a function in all other processes of the host. The supervisor passes it on, and collects the results. */
export interface SiblingCall {
  readonly kind: 'call'
  readonly id: number
  readonly name: string
  readonly argument: unknown
}

interface SiblingResults {
  readonly kind: 'results'
  readonly id: number
  readonly results: readonly unknown[]
}

/** Tells the supervisor that the event loop of a process is still running. */
interface Heartbeat {
  readonly kind: 'heartbeat'
}

export const heartbeatMs = 1000
/** A process hangs if it misses this many heartbeats in a row. */
export const missedHeartbeatsMax = 15

export type ToSupervisor = Heartbeat | ProcessReport | SiblingCall | SiblingResults
export type ToProcess = Orders | SiblingCall | SiblingResults

/** Connects the thread of a node to its supervisor. It outlives a reopening of the database. */
export class SupervisorLink {
  readonly assignment: Assignment
  orders: Orders = { kind: 'orders', takesClients: false, starting: [] }
  onOrders: () => void = () => {}
  readonly #port: MessagePort
  readonly #answers = new Map<string, (argument: never) => unknown>()
  readonly #waiting = new Map<number, (results: readonly unknown[]) => void>()
  #lastCallId = 0

  constructor(assignment: Assignment, port: MessagePort) {
    this.assignment = assignment
    this.#port = port
    port.on('message', (message: ToProcess) => void this.#receive(message)).unref()
    setInterval(() => this.send({ kind: 'heartbeat' }), heartbeatMs).unref()
  }

  send(message: ToSupervisor): void {
    this.#port.postMessage(message)
  }

  /**
   * Lets the siblings call `answer` under a name, and returns a function that calls theirs. That function resolves with
   * the results of the siblings that have answered without an error.
   */
  share<Argument, Result>(name: string, answer: (argument: Argument) => Result | Promise<Result>) {
    this.#answers.set(name, answer)
    return (argument: Argument) =>
      new Promise<Result[]>((resolve) => {
        const id = ++this.#lastCallId
        this.#waiting.set(id, (results) => resolve(results as Result[]))
        this.send({ kind: 'call', id, name, argument })
      })
  }

  async #receive(message: ToProcess): Promise<void> {
    if (message.kind === 'orders') {
      this.orders = message
      this.onOrders()
    } else if (message.kind === 'results') {
      this.#waiting.get(message.id)?.(message.results)
      this.#waiting.delete(message.id)
    } else {
      this.send({ kind: 'results', id: message.id, results: await this.#answer(message) })
    }
  }

  async #answer({ name, argument }: SiblingCall): Promise<unknown[]> {
    const answer = this.#answers.get(name)
    try {
      return answer === undefined ? [] : [await answer(argument as never)]
    } catch {
      return []
    }
  }
}
