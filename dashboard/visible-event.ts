import { type Grant, hasAllBuckets } from '../server/cluster/access/permissions.ts'
import { visibleHotKeys } from '../server/status/collect/hot-keys.ts'
import { limitedView } from '../server/status/describe-cluster.ts'
import type { eventSchemas } from './event-schemas.ts'

export type EventName = keyof typeof eventSchemas

/** Returns the JSON of an event without what the client's access token may not see. */
export function visibleEvent(name: EventName, data: string, grant: Grant): string {
  if (name === 'hotKeys') return JSON.stringify(visibleHotKeys(JSON.parse(data), grant))
  if (hasAllBuckets(grant)) return data
  // There is no default, so a new event does not compile until it has a rule here.
  switch (name) {
    case 'nodes':
    case 'history':
      return JSON.stringify(limitedView[name](JSON.parse(data)))
    case 'summary': {
      const summary = JSON.parse(data)
      return JSON.stringify({
        ...summary,
        replicas: limitedView.replicas(summary.replicas),
        findings: limitedView.findings(summary.findings)
      })
    }
    case 'map':
    case 'membership':
    case 'state':
      return data
  }
}
