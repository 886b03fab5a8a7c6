import { type Static, Type } from 'typebox'
import { anyInteger, anyText, count, problems, type Responses, text } from '../core/schema-parts.ts'
import { membershipSchema } from '../server/membership/schemas.ts'
import { mapSchema, overviewSchema } from '../server/status/schemas.ts'

const { nodes, history, hotKeys, ...summary } = overviewSchema.properties

export const eventSchemas = {
  summary: Type.Object(summary),
  nodes,
  history,
  hotKeys,
  map: mapSchema,
  membership: Type.Omit(membershipSchema, ['change', 'history']),
  state: Type.Object({
    at: count('Unix time in milliseconds'),
    node: text('The node that sends the events'),
    cluster: anyText,
    quorums: Type.Record(anyText, anyInteger, {
      description: 'The replicas that each named quorum needs, and the defaults `r` and `w`'
    }),
    refreshSeconds: count('How often the other events are renewed, unless there are updates')
  })
}

export type StateEvent = Static<typeof eventSchemas.state>

export const eventResponses: Responses = {
  200: {
    description:
      '`state` every second. The others as soon as the members have answered, and then on change',
    content: {
      'text/event-stream': {
        schema: Type.Union(
          Object.entries(eventSchemas).map(([name, contentSchema]) =>
            Type.Object({
              event: Type.Literal(name),
              data: Type.String({ contentMediaType: 'application/json', contentSchema })
            })
          )
        )
      }
    }
  },
  ...problems('overloaded', 'not_ready')
}
