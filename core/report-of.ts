import type { Static, TSchema } from 'typebox'

/** The read-only type of the JSON that a schema describes. */
export type ReportOf<Schema extends TSchema> = DeeplyReadonly<Static<Schema>>

type DeeplyReadonly<Value> = Value extends readonly (infer Item)[]
  ? readonly DeeplyReadonly<Item>[]
  : Value extends object
    ? { readonly [Name in keyof Value]: DeeplyReadonly<Value[Name]> }
    : Value
