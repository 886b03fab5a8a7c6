import { contextEntriesMax } from '../../core/limits.ts'
import { contextOf, type Versions } from './version.ts'
import { condensed, entriesCovering, type VersionVector } from './version-vector.ts'

/**
 * What a client has seen of a key. Mostly a whole version vector, which any node can write with.
 *
 * A key whose writes were coordinated by very many incarnations has a longer vector than HTTP headers can carry. Then the
 * context has the heads alone: the latest writes that the client has seen. All that these had seen is dead in every row that
 * knows them, so that only such a row can be written with this context.
 */
export interface CausalContext {
  readonly context: VersionVector
  readonly headsOnly: boolean
}

/** The context of a client that is shown all versions of a row. `entriesMax`: of a whole vector. */
export function contextOfShown(versions: Versions, entriesMax: number): CausalContext {
  const context = contextOf(versions)
  if (context.size <= entriesMax) return { context, headsOnly: false }
  const whole = condensed(context)
  if (whole.size <= entriesMax) return { context: whole, headsOnly: false }
  // What is left out is not claimed: it stays beside the next write, and is shown once more.
  const dots = versions.map(({ dot }) => dot)
  const heads = entriesCovering(whole, dots, contextEntriesMax)
  return { context: heads, headsOnly: true }
}
