import { AnnealError } from '../../../core/errors.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { staleContext, type Write } from '../../../storage/versions/apply-write.ts'
import { contextOf } from '../../../storage/versions/version.ts'
import { descends } from '../../../storage/versions/version-vector.ts'
import type { LocalReplica } from '../../replica/local-replica.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import type { WriteOptions } from './write-coordinator.ts'

/**
 * Brings this replica the versions that the heads of a write name, or what has replaced them, from another one. Answers with the
 * write as it can be coordinated now.
 *
 * Errors: those of a read; `stale` where no replica that can be reached knows the heads. Nothing was stored.
 */
export async function fetchHeads(
  local: LocalReplica,
  reads: ReadCoordinator,
  key: ObjectKey,
  write: Write,
  { timeoutMs, sloppy }: WriteOptions
): Promise<Write> {
  const atLeast = { context: write.context, headsOnly: true, timeMs: write.contextTimeMs }
  try {
    const { versions } = await reads.read(key, { r: 'one', timeoutMs, sloppy, atLeast })
    const received = versions.length === 0 ? null : await local.receive(key, versions, null)
    if (received?.kind === 'refused') throw staleContext()
    // Where all replicas have let the heads go, nothing is left that these had seen.
    return { ...write, headsOnly: descends(contextOf(versions), write.context) }
  } catch (thrown) {
    const { code, message, details } = AnnealError.from(thrown)
    if (code === 'stale') throw staleContext()
    throw new AnnealError(code, message, { ...details, stored: false }, thrown)
  }
}
