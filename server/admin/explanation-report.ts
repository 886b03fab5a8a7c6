import { keyText } from '../../core/key-text.ts'
import type { SessionCounters } from '../../repair/anti-entropy/session-outcome.ts'
import { descentLevels } from '../../repair/anti-entropy/session-ports.ts'
import { rowsBytesMax } from '../../repair/anti-entropy/session-worker.ts'
import type { RunExplanation } from '../../repair/schedule/run-explanation.ts'
import { bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import type { ExplanationReport } from '../api/repair-api.ts'

/** Describes the descent of a run on the node `selfId`, whose rows have `meanRowBytes` on average. */
export function explanationReport(
  { compared, different, trees, keys }: RunExplanation,
  { differences, keysCompared }: SessionCounters,
  { selfId, meanRowBytes }: { readonly selfId: string; readonly meanRowBytes: number }
): Omit<ExplanationReport, 'keyLog'> {
  const bytes = Math.round(keysCompared * meanRowBytes)
  return {
    levels: descentLevels.map((level) => ({
      level,
      // The session counts the rows that it has listed, but not those that one side lacked or that a fill has copied.
      compared: level === 'rows' ? Math.max(compared.rows, differences) : compared[level],
      different: level === 'rows' ? differences : different[level]
    })),
    trees,
    keys: keys.map(({ key, partition, leaf, peer, lacking }) => ({
      bucket: key && bucketNameOf(key.bucket),
      key: key && keyText(key.key),
      partition,
      leaf,
      from: lacking === 'peer' ? selfId : peer,
      to: lacking === 'peer' ? peer : selfId
    })),
    everything: { bytes, roundTrips: Math.ceil(bytes / rowsBytesMax) }
  }
}
