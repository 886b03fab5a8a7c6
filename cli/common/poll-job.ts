import type { AnnealClient, AnnealClientError } from '../../client/index.ts'
import { repeatUntil } from '../../client/retry.ts'
import type { Invocation } from './command.ts'

/** How long a command waits for the node of its job to answer again. */
const silenceMsMax = 60_000

/** Returns a client that asks only the node that `entry` prefers now. A job needs it, because no other node knows the job. */
export function clientForJob(
  { connection }: Pick<Invocation, 'connection'>,
  entry: AnnealClient
): AnnealClient {
  return connection.clientFor({ nodes: entry.nodes.slice(0, 1) })
}

/** Asks for the state of a job, and repeats that while its node is paused, overloaded or out of reach. */
export function pollJob<T>(ask: () => Promise<T>): Promise<T> {
  const mayRepeat = (error: AnnealClientError) => error.isTransient && !hasEndedJob(error)
  return repeatUntil(performance.now() + silenceMsMax, mayRepeat, ask)
}

/** Whether the error shows that the process of the job is gone: its port is closed, or its successor does not know the job. */
export function hasEndedJob({ code, message }: AnnealClientError): boolean {
  return code === 'not_found' || (code === 'unreachable' && message.endsWith('ECONNREFUSED'))
}
