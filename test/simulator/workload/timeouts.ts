import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

export const waitLimitMs = 15_000

/**
 * Applies a client timeout, because a crashed node never answers. Calls `onLate` if a running node misses the deadline.
 */
export function answerInTime<T>(
  { time, nodes }: SimCluster,
  node: Node,
  answer: Promise<T>,
  { onLate, withinMs = waitLimitMs }: { readonly onLate: () => void; readonly withinMs?: number }
): Promise<T> {
  const host = nodes.find(({ id }) => id === node.id)
  const invokedMs = time.nowMs
  return new Promise((resolve, reject) => {
    const giveUp = () => {
      reject(new AnnealError('timeout', 'the client timed out'))
      if (host?.node !== node || node.lifecycle.isStopping) return
      if (!host.isPaused && host.pausedMs < invokedMs) onLate()
    }
    const timer = time.schedule(giveUp, withinMs)
    answer.then(resolve, reject).finally(() => time.cancel(timer))
  })
}
