import type { ChangeStep, RunningChange } from '../../client/index.ts'
import { formatChangeSteps } from '../../core/change-steps.ts'
import { sumOf } from '../../core/lists.ts'
import { amount, showSize } from '../../core/wording.ts'
import type { ClusterOptions } from '../common/command.ts'
import { joinLines, printable, timeLeft } from '../common/format.ts'
import type { Paint } from '../common/terminal.ts'

/** Formats steps as "join n4, leave n2". */
export function showSteps(steps: readonly ChangeStep[]): string {
  return printable(formatChangeSteps(steps))
}

/** Returns an `anneal node` command that asks the same node as the running command. */
export function nodeCommand(words: string, options: ClusterOptions): string {
  const node = options.node === undefined ? '' : ` --node ${options.node}`
  return printable(`\`anneal node ${words}${node}\``)
}

export function showWarnings(
  { notes = [], warnings }: { notes?: readonly string[]; warnings: readonly string[] },
  paint: Paint
): string {
  const lines = [
    ...notes.map((text) => `note: ${text}`),
    ...warnings.map((text) => `warning: ${text}`)
  ]
  return joinLines(lines.map((line) => paint('warning', printable(line))))
}

/** Formats the progress of a change. The most useful figures come first, because a narrow terminal cuts off the end. */
export function showChangeProgress(change: RunningChange): string {
  const { phase, partitions, progress, etaSeconds, rowsMoved, bytesMoved } = change
  const parts = [
    `${Math.floor(progress * 100)} % overall`,
    ...timeLeft(etaSeconds || null),
    `${amount(rowsMoved, 'row')} moved (${showSize(bytesMoved)})`
  ]
  const inPhase = `${phase}: ${partitions.done} of ${amount(partitions.total, 'partition')}`
  return printable(`${inPhase}; ${parts.join(', ')}`)
}

/** Returns one line for each host and reason. */
export function showWaits({ waitingFor }: RunningChange): string[] {
  const groups = Map.groupBy(waitingFor, ({ node, name = node, reason }) => `${name} ${reason}`)
  return [...groups].map(([sentence, group]) => {
    const partitions = sumOf(group, (wait) => wait.partitions)
    const extent = partitions === 0 ? '' : ` in ${amount(partitions, 'partition')}`
    return printable(`waiting for ${group[0]?.name ?? group[0]?.node}${extent}: ${sentence}`)
  })
}
