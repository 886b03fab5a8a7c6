import type { StagedJson } from '../../api-types.ts'
import { commaList } from '../format.ts'

/** Describes the steps of a membership change, as in `join n4, set n2 (weight 2)`. */
export function stepsText(steps: StagedJson['staged']): string {
  const texts = steps.map(({ action, node, by, zone, weight, replicas }) => {
    const attributes = commaList(
      zone !== undefined && `zone ${zone || 'none'}`,
      weight !== undefined && `weight ${weight}`
    )
    const words = [action, node, replicas, by && `by ${by}`, attributes && `(${attributes})`]
    return words.filter(Boolean).join(' ')
  })
  return commaList(...texts)
}
