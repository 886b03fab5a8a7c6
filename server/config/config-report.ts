import { type Static, Type } from 'typebox'
import { nullable, text } from '../../core/schema-parts.ts'

/** The body of `GET /admin/config`. */
export const configReportSchema = Type.Object({
  node: text('The node that answers'),
  settings: Type.Array(
    Type.Object({
      name: text('Such as repair.intervalMs'),
      value: Type.Unknown({
        description: 'The value in force; [redacted] for a secret that is set'
      }),
      source: text('default, or the flag, variable or file that gave the value')
    })
  ),
  needsRestart: Type.Array(text('A setting that a reload found changed, and could not apply')),
  reloadFailure: nullable(text('Why the last reload changed nothing'))
})

export type ConfigReport = Static<typeof configReportSchema>
