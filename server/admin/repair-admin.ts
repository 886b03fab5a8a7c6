import { idsOf } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import { isoTime } from '../../core/wording.ts'
import { hintsReport } from '../../repair/hinted-handoff/hints-report.ts'
import type { Governor } from '../../repair/pacing/governor.ts'
import type { RunStatus } from '../../repair/schedule/repair-run.ts'
import type { RepairService } from '../../repair/schedule/repair-service.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { KeyLog } from '../../storage/merkle/key-log.ts'
import type {
  NodeRepairReport,
  RepairApi,
  RunReport,
  SessionsReport,
  WatermarkReport
} from '../api/repair-api.ts'
import { explanationReport } from './explanation-report.ts'
import { backgroundReport, countersReport, repairReport, runReport } from './repair-report.ts'

interface RepairAdminParts {
  readonly selfId: string
  readonly clock: Clock
  readonly service: RepairService
  readonly governor: Governor
  readonly keyLog: KeyLog
  readonly hintStore: HintStore
  readonly hintDelivery: { flush(): Promise<unknown> }
  readonly watermarkReport: () => WatermarkReport
  /** The mean size of this node's rows as a session sends them, with their values. */
  readonly meanRowBytes: () => number
}

/** The dashboard asks every member for its sessions, and a tree may name a thousand leaves. */
const sessionTreesMax = 5

/** Lets an operator see and steer the repair of this node. */
export function repairAdmin(parts: RepairAdminParts): RepairApi {
  const { clock, service, governor, hintStore, hintDelivery, watermarkReport } = parts
  return {
    report() {
      const report = repairReport(service, governor, clock.now())
      return { ...report, keyLog: keyLogReport(parts.keyLog), watermarks: watermarkReport() }
    },
    sessions: (isVisible) => sessionsReport(parts, isVisible),
    async pause() {
      await service.pause()
      return backgroundReport(service, governor)
    },
    async resume() {
      await service.resume()
      return backgroundReport(service, governor)
    },
    startRun: (request, id) => service.runs.start(request, id).id,
    runIds: () => idsOf(service.runs.list()),
    describeRun: (id) => explainedRun(parts, service.runs.status(id)),
    cancelRun: (id) => explainedRun(parts, service.runs.cancel(id)),
    hints: () => hintsReport(hintStore),
    async flushHints() {
      await hintDelivery.flush()
    }
  }
}

function sessionsReport(
  { selfId, service, meanRowBytes }: RepairAdminParts,
  isVisible: (bucket: string) => boolean
): SessionsReport {
  const { withDifferences, others, descent } = service.recent
  const sessions = [...withDifferences, ...others].map(
    ({ run, peer, dryRun, startedAtMs, end, counters }): SessionsReport['sessions'][number] => ({
      peer,
      kind: run === null ? 'background' : dryRun ? 'dry run' : 'requested',
      outcome: end,
      startedAt: isoTime(startedAtMs),
      ...countersReport(counters)
    })
  )
  const [latest] = withDifferences
  if (latest === undefined || descent === null) return { sessions, descent: null }
  const node = { selfId, meanRowBytes: meanRowBytes() }
  const report = explanationReport(descent, latest.counters, node)
  // Writes in transit also make trees differ, so the trees in which a key was found come first.
  const hasKey = (tree: { partition: number }) =>
    Number(report.keys.some(({ partition }) => partition === tree.partition))
  const trees = report.trees.toSorted((a, b) => hasKey(b) - hasKey(a)).slice(0, sessionTreesMax)
  const keys = report.keys.filter(({ bucket }) => bucket !== null && isVisible(bucket))
  return { sessions, descent: { ...report, trees, keys } }
}

function keyLogReport({ bytes, bytesMax }: KeyLog): NodeRepairReport['keyLog'] {
  return { bytes, bytesMax }
}

/** Describes a run, with its explanation if it has one. */
function explainedRun(parts: RepairAdminParts, status: RunStatus): RunReport {
  const { selfId, governor, keyLog, meanRowBytes } = parts
  const report = runReport(status, governor.pace)
  if (status.explanation === null) return report
  const node = { selfId, meanRowBytes: meanRowBytes() }
  const descent = explanationReport(status.explanation, status.counters, node)
  return { ...report, explanation: { ...descent, keyLog: keyLogReport(keyLog) } }
}
