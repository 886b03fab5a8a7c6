import { idsOf } from '../../../core/lists.ts'
import type { Finding } from '../schemas.ts'
import { finding } from './finding.ts'
import type { Liveness } from './liveness.ts'

/** Names each setting that the members should share and do not, with the members that have each value. */
export function differingSettings(liveness: Liveness): Finding[] {
  const reported = liveness.answered.flatMap(({ id, facts }) =>
    facts.settings.map((setting) => ({ ...setting, id }))
  )
  return [...Map.groupBy(reported, ({ name }) => name)].flatMap(([name, members]) => {
    const values = [...Map.groupBy(members, ({ value }) => value)].map(
      ([value, group]) => `${value} on ${liveness.names(idsOf(group))}`
    )
    if (values.length === 1) return []
    const text = `${name} differs between members: ${values.join('; ')}`
    const advice =
      'give all members the same value, and restart those that change. `anneal config show` names the source of a value'
    return finding('warning', 'settings', text, advice)
  })
}
