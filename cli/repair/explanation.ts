import type { RepairRunStatus } from '../../client/index.ts'
import { amount, showSize } from '../../core/wording.ts'
import { joinLines, printable, table } from '../common/format.ts'

type Explanation = NonNullable<RepairRunStatus['explanation']>

const keysShownMax = 10
const meanings: Readonly<Record<Explanation['levels'][number]['level'], string>> = {
  roots: 'one for each partition and peer',
  subtrees: '16 below a root',
  branches: '16 below a subtree',
  leaves: '4 below a branch',
  rows: 'the logged keys of a leaf, or all its keys'
}

/** Shows how a repair has descended the Merkle trees, and what that has saved. */
export function showExplanation(run: RepairRunStatus, explanation: Explanation): string {
  const { levels, keys, keyLog, everything } = explanation
  const levelRows = levels.map(({ level, compared, different }) => [
    level,
    String(compared),
    String(different),
    meanings[level]
  ])
  const keyRows = keys
    .slice(0, keysShownMax)
    .map(({ bucket, key, partition, leaf, from, to }) => [
      key === null ? '(a dry run does not fetch its name)' : printable(`${bucket}/${key}`),
      String(partition),
      String(leaf),
      printable(`${from} -> ${to}`)
    ])
  const unnamed = run.differences - keyRows.length
  const costRows = [
    ['this repair', showSize(run.indexBytes + run.dataBytes), String(run.roundTrips)],
    [
      `sending all ${run.keysCompared} compared rows`,
      `about ${showSize(everything.bytes)}`,
      `about ${everything.roundTrips}`
    ]
  ]
  const sections = [table(['hashes', 'compared', 'different', ''], levelRows)]
  if (keyRows.length > 0) {
    const rest = unnamed > 0 ? joinLines([`and ${amount(unnamed, 'further difference')}`]) : ''
    sections.push(table(['key', 'partition', 'leaf', 'direction'], keyRows) + rest)
  }
  sections.push(showReads(run, keyLog), table(['', 'traffic', 'round trips'], costRows))
  return sections.join('\n')
}

function showReads(run: RepairRunStatus, keyLog: Explanation['keyLog']): string {
  const { rowsRead, rowsSent, rowsReceived, leavesExplained, leavesCompared } = run
  return joinLines([
    `The replicas read ${amount(rowsRead, 'row')} and shipped ${rowsSent + rowsReceived}.`,
    `The key logs explained ${leavesExplained} of ${leavesCompared} differing leaves, and ${leavesCompared - leavesExplained} were read whole.`,
    `The key log of this node has ${showSize(keyLog.bytes)}, and its limit is ${showSize(keyLog.bytesMax)}.`
  ])
}
