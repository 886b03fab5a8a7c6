import { AnnealError } from '../../core/errors.ts'
import type { Claimant } from '../claim/claimant.ts'
import { type ReplicaRequest, type Replication, unnamedRegion } from '../replication.ts'

/** The region that all these members are in. It is empty if they have none, or several. */
export function soleRegionOf(members: readonly Claimant[]): string {
  const [region = '', other] = new Set(members.map((member) => member.region))
  return other === undefined ? region : ''
}

/**
 * Applies the step `replicas`. A number applies to every region. Otherwise zero retires a region, and a region that is not
 * listed keeps its number.
 */
export function withCopies(replication: Replication, copies: ReplicaRequest): Replication {
  if (typeof copies === 'number') return new Map(replication.keys().map((name) => [name, copies]))
  const wanted = new Map([...replication, ...Object.entries(copies)])
  return new Map(wanted.entries().filter(([, count]) => count > 0))
}

/** The regions that only one of the two has. */
export function changedRegions(before: Replication, after: Replication): string[] {
  return [...new Set(before.keys()).symmetricDifference(after)]
}

/** Errors: `impossible_change` if a region would be added beside the unnamed one, or more than one is added or retired. */
export function checkRegions(before: Replication, after: Replication): void {
  if (after.has(unnamedRegion) && after.size > 1) {
    refuseChange(
      'the members are not in one named region: name it first, with `anneal node set ID --region NAME`'
    )
  }
  const changed = changedRegions(before, after)
  if (changed.length > 1) {
    refuseChange(
      `a change adds or retires only one region: make separate changes for ${changed.join(' and ')}`
    )
  }
}

export function refuseChange(problem: string): never {
  throw new AnnealError('impossible_change', problem)
}
