/** Compares the nodes with the rules of docs/how-to/size-a-cluster.md. */

import { gibi, mebi } from '../../../core/limits.ts'
import { idsOf, sumOf } from '../../../core/lists.ts'
import { showSize } from '../../../core/wording.ts'
import { mappedTables, openTablesMax } from '../../../storage/leveldb/level-options.ts'
import { tablesShare } from '../../process/open-file-limit.ts'
import type { ClusterView } from '../cluster-view.ts'
import { openFilesAdvice } from '../machine-limits.ts'
import type { Finding } from '../schemas.ts'
import { finding } from './finding.ts'
import type { AnsweredMember, Liveness } from './liveness.ts'
import { reportsOpenFileLimit } from './reported.ts'

const keysPerGibi = 20_000_000
const keysPerPartition = 400_000
const advisedPartitionsMax = 4096
/** The rule for disks asks for twice the data, and at least this much. */
const diskBytesMin = 30e9
/** The size of a table on a node that has the memory for much data. */
const tableBytes = 64 * mebi

interface SizingRule {
  readonly problem: string
  readonly advice: string
  /** Returns what a node has and needs, or null if it follows the rule. */
  shortfall(node: AnsweredMember): string | null
}

const rules: readonly SizingRule[] = [
  {
    problem: 'storage.memory is too small for the keys of',
    advice: 'raise storage.memory to 1 GiB for each 20 million keys of a node, or add nodes',
    shortfall({ keys, figures: { memoryBudgetBytes = 0 } }) {
      const wanted = (sumOf(keys.counts, (count) => count) / keysPerGibi) * gibi
      if (memoryBudgetBytes >= wanted) return null
      return `has ${showSize(memoryBudgetBytes)}, and needs ${showSize(wanted)}`
    }
  },
  {
    problem: 'the limit on open files is too low for the tables of',
    advice: openFilesAdvice,
    shortfall({ figures }) {
      const tables = Math.min(figures.dataBytes / tableBytes, openTablesMax)
      const wanted = Math.ceil((tables - mappedTables) / tablesShare)
      if (!reportsOpenFileLimit(figures) || figures.openFilesMax >= wanted) return null
      return `may open ${figures.openFilesMax} files, and needs ${wanted}`
    }
  },
  {
    problem: 'the live data takes more than half of the disk of',
    advice: 'give each node a disk of twice its data, or add nodes',
    shortfall({ figures: { liveBytes, diskBytes }, facts }) {
      // The processes of a host share its disk.
      const hostBytes = liveBytes * Math.max(1, facts.processes)
      if (diskBytes === 0 || 2 * hostBytes <= Math.max(diskBytes, diskBytesMin)) return null
      return `has about ${showSize(hostBytes)} on a disk of ${showSize(diskBytes)}`
    }
  }
]

/** Returns one finding for each rule that is broken, with the figures of the first node that breaks it. */
export function* sizingFindings({ ring }: ClusterView, liveness: Liveness): Iterable<Finding> {
  for (const { problem, advice, shortfall } of rules) {
    const nodes = liveness.answered.filter((node) => shortfall(node) !== null)
    const [first] = nodes
    if (first === undefined) continue
    const text = `${problem} ${liveness.names(idsOf(nodes))}: ${first.id} ${shortfall(first)}`
    yield finding('warning', 'sizing', text, advice)
  }
  const isFull = ({ keys }: AnsweredMember) => keys.counts.some((count) => count > keysPerPartition)
  if (ring.partitions >= advisedPartitionsMax || !liveness.answered.some(isFull)) return
  const text = `some of the ${ring.partitions} partitions have more than 400,000 keys, which slows a repair without the key log`
  const advice = 'no data is at risk. Only a new cluster can have a higher cluster.partitions'
  yield finding('info', 'sizing', text, advice)
}
