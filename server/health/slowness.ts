import type { Speed } from '../peers/requests.ts'

/** What a node measures of itself: its syncs, its reads from the disk, its round trips, and the stalls of its event loop. */
export const ownSymptoms = ['sync', 'read', 'link', 'pauses'] as const

export type OwnSymptom = (typeof ownSymptoms)[number]

/** Why a node is slow. `answers` is the finding of a peer, for a cause that the node itself does not see. */
export interface Slowness {
  readonly symptom: OwnSymptom | 'answers'
  /** The duration that shows the symptom, in whole milliseconds. */
  readonly ms: number
  /** Whether the disk hangs right now. The node stays slow for some time after that. */
  readonly hangs: boolean
}

/** Returns the slowness that a node has announced. Null if it has announced none, or one that this release does not know. */
export function slownessIn({ symptom: name, symptomMs, hangs }: Speed): Slowness | null {
  const symptom = ownSymptoms.find((one) => one === name)
  return symptom === undefined ? null : { symptom, ms: symptomMs, hangs }
}

/** A disk hangs once a single operation takes this long. */
export const hangMs = 5000

/** Returns the clause that follows "n3 is slow:". */
export function describeSlowness({ symptom, ms }: Slowness): string {
  const duration = ms < 10_000 ? `${ms} ms` : `${Math.round(ms / 1000)} s`
  switch (symptom) {
    case 'sync':
      return `its disk takes ${duration} for a sync`
    case 'read':
      return `its disk takes ${duration} for a read`
    case 'link':
      return `its link takes ${duration} for a round trip`
    case 'pauses':
      return `its process pauses for ${duration} at a time`
    case 'answers':
      return `it leaves requests unanswered for more than ${duration}`
  }
}
