import { contextEntriesMax } from '../../core/limits.ts'
import { contextOf, type Versions } from './version.ts'
import { condensed, entriesCovering, type VersionVector } from './version-vector.ts'

/**
 * The writes of a key that a client has seen. If the version vector is too long for an HTTP header, it holds only the
 * heads (the latest writes), and only a row that knows them accepts it.
 */
export interface CausalContext {
  readonly context: VersionVector
  readonly headsOnly: boolean
}

/** The context for a client that reads all versions of a row. */
export function contextOfShown(versions: Versions, entriesMax: number): CausalContext {
  const context = contextOf(versions)
  if (context.size <= entriesMax) return { context, headsOnly: false }
  const whole = condensed(context)
  if (whole.size <= entriesMax) return { context: whole, headsOnly: false }
  // A head that does not fit stays as a sibling of the next write.
  const dots = versions.map(({ dot }) => dot)
  const heads = entriesCovering(whole, dots, contextEntriesMax)
  return { context: heads, headsOnly: true }
}
