/** A step of a membership change in any of its forms, also as the HTTP API returns it. */
type StepFields = {
  readonly [Name in
    | 'action'
    | 'node'
    | 'by'
    | 'zone'
    | 'region'
    | 'weight'
    | 'replicas'
    | 'force']?: unknown
}

/** Formats the steps of a membership change as "join n4, set n2 weight 2". */
export function formatChangeSteps(steps: readonly StepFields[]): string {
  return steps.map(showStep).join(', ')
}

/** Formats numbers of replicas by region as "eu=3,us=3". */
export function formatCounts(counts: Iterable<[string, unknown]>): string {
  return Array.from(counts, (entry) => entry.join('='))
    .sort()
    .join()
}

function showStep({ action, node, by, zone, region, weight, replicas, force }: StepFields): string {
  const words = [
    action,
    node,
    by === undefined ? undefined : `by ${by}`,
    zone === undefined ? undefined : `zone ${zone || '""'}`,
    region && `region ${region}`,
    weight === undefined ? undefined : `weight ${weight}`,
    replicas instanceof Object ? formatCounts(Object.entries(replicas)) : replicas,
    force ? '(forced)' : undefined
  ]
  return words.filter((word) => word !== undefined).join(' ')
}
