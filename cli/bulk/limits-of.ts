import { hasCode } from '../../client/client-error.ts'
import type { AnnealClient } from '../../client/index.ts'

/** The settings `limits.maxKeyBytes` and `limits.maxValueBytes`. They are infinite if they are unknown. */
export interface ImportLimits {
  readonly keyBytes: number
  readonly valueBytes: number
}

/** Asks a node for its limits. Without the right to read the settings, only the writes find a key that is too large. */
export async function limitsOf(client: AnnealClient): Promise<ImportLimits> {
  const { settings } = await client.config().catch((thrown: unknown) => {
    if (hasCode(thrown, 'forbidden')) return { settings: [] }
    throw thrown
  })
  const limit = (wanted: string) =>
    Number(settings.find(({ name }) => name === wanted)?.value ?? Infinity)
  return { keyBytes: limit('limits.maxKeyBytes'), valueBytes: limit('limits.maxValueBytes') }
}
