/** A step of a membership change in any of its forms, also as the HTTP API returns it. */
type StepFields = {
  readonly [Name in 'action' | 'node' | 'by' | 'zone' | 'weight' | 'replicas' | 'force']?: unknown
}

/** Formats the steps of a membership change as "join n4, set n2 weight 2". */
export function formatChangeSteps(steps: readonly StepFields[]): string {
  return steps.map(showStep).join(', ')
}

function showStep({ action, node, by, zone, weight, replicas, force }: StepFields): string {
  const words = [
    action,
    node,
    by === undefined ? undefined : `by ${by}`,
    zone === undefined ? undefined : `zone ${zone || '""'}`,
    weight === undefined ? undefined : `weight ${weight}`,
    replicas,
    force ? '(forced)' : undefined
  ]
  return words.filter((word) => word !== undefined).join(' ')
}
