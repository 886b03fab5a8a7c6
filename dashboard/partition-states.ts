import type { PairReport, PairState } from '../server/node/repair-report.ts'
import type { PartitionsEvent } from './event-schemas.ts'

/** Later states take precedence. */
const order: readonly PairState[] = ['equal', 'waiting', 'never', 'differs', 'running']

/** Reduces the pairs of each partition to their worst state and their oldest verification. */
export function partitionStates(pairs: readonly PairReport[]): PartitionsEvent['partitions'] {
  const partitions = [...Map.groupBy(pairs, ({ partition }) => partition)].map(([id, group]) => {
    const state = order.findLast((state) => group.some((pair) => pair.state === state)) ?? 'never'
    const oldestMs = Math.min(...group.map(({ lastRepaired }) => Date.parse(lastRepaired ?? '')))
    return { id, state, equalAt: Number.isNaN(oldestMs) ? null : Math.floor(oldestMs / 1000) }
  })
  return partitions.sort((a, b) => a.id - b.id)
}
