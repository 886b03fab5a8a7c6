import { availableQuorumLevel } from '../../../core/feature-level.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Node } from '../../../server/node/node.ts'
import type { SeededRandom } from '../world/seeded-random.ts'

/** Turns a third of the majorities into `available`, once the node accepts that. */
export function perhapsAvailable(spec: QuorumSpec, node: Node, random: SeededRandom): QuorumSpec {
  const isAccepted = node.cluster.featureLevel >= availableQuorumLevel
  return spec === 'quorum' && isAccepted && random.chance(1 / 3) ? 'available' : spec
}

/** The mark of one answer. The checks hold `available` to the promises of a majority, unless the answer has it. */
export class MinorityMark {
  #isSet = false

  readonly onMinority = (): void => {
    this.#isSet = true
  }

  /** Returns the quorum whose promises the answer must keep. */
  promised(spec: QuorumSpec): QuorumSpec {
    if (spec !== 'available') return spec
    return this.#isSet ? 'one' : 'quorum'
  }
}
