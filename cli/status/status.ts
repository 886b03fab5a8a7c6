import { AnnealClientError } from '../../client/index.ts'
import { sleep } from '../../client/sleep.ts'
import { asSentence } from '../../core/wording.ts'
import { hostCountOf } from '../../ring/member.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { CliExit, exitCodes, usageExit } from '../common/exit.ts'
import { joinLines, printable } from '../common/format.ts'
import { countMembers, shortListMax } from '../common/hosts.ts'
import { isStyled, onStopSignal, type Paint, painter } from '../common/terminal.ts'
import { fetchReport, isMember, type StatusReport } from './report.ts'
import {
  groupTable,
  largeValuesTable,
  memberTable,
  needsAttention,
  repairTable,
  speedTable,
  storageTable
} from './tables.ts'
import { activityLines, historyTable, hotKeyTable, replicaLines } from './wording.ts'

interface StatusOptions {
  readonly watch?: boolean
  readonly all?: boolean
}

const tones = {
  healthy: 'good',
  recovering: 'warning',
  degraded: 'bad',
  unavailable: 'bad'
} as const
const watchMs = { min: 1000, perNode: 50 }

export function registerStatus(program: CliCommand): void {
  addCommand(program, 'status', {
    summary: 'show the health of the cluster, its problems and its members',
    details:
      'One node asks all the others, so every node gives the same answer. The exit code is 3 if the cluster is degraded or some keys are unavailable.',
    examples: [
      'status',
      'status --all',
      'status --watch',
      'status --node http://127.0.0.1:8802 --json'
    ]
  })
    .option('--watch', 'keep showing the status until Ctrl-C')
    .option(
      '--all',
      `also show groups, storage, repair, latency, hot keys and history, and list the healthy hosts if there are more than ${shortListMax}`
    )
    .clusterAction<StatusOptions>(async (invocation) => {
      const { client, options, print } = invocation
      if (options.watch) return watch(invocation)
      const report = await fetchReport(client)
      await print(report, (paint) => formatStatus(report, paint, options))
      if (report.degraded) throw new CliExit(exitCodes.degraded)
    })
}

/**
 * Shows the status until Ctrl-C. A terminal is redrawn. Other output gets a new status only when something besides the
 * times has changed.
 */
async function watch({ client, options, terminal }: Invocation<StatusOptions>): Promise<void> {
  if (options.json) throw usageExit('--watch and --json cannot be used together')
  const screenOf = (report: StatusReport) => ({
    text: formatStatus(report, painter(terminal), options),
    pauseMs: Math.max(watchMs.min, report.members.length * watchMs.perNode)
  })
  const screenOfFailure = (thrown: unknown) => {
    if (!(thrown instanceof AnnealClientError) || thrown.status === 401) throw thrown
    return { text: `${printable(thrown.message)}; trying again\n`, pauseMs: watchMs.min }
  }
  let screen = screenOf(await fetchReport(client))
  const stopping = new AbortController()
  const { signal } = stopping
  const release = onStopSignal(() => stopping.abort())
  let shown = ''
  try {
    while (!signal.aborted) {
      const { text, pauseMs } = screen
      const gist = text.replaceAll(/\d+[dhms]\b|<?\d+ m?s\b|[\d.]+( \w+)?\/s|\s/g, '')
      if (isStyled(terminal)) await terminal.out(`\u001b[H\u001b[2J${text}`)
      else if (gist !== shown) await terminal.out(`${new Date().toISOString()}\n${text}\n`)
      if (terminal.isOutClosed()) return
      shown = gist
      await sleep(pauseMs, signal)
      if (!signal.aborted) screen = await fetchReport(client).then(screenOf, screenOfFailure)
    }
  } finally {
    release()
  }
}

/** Shows the verdict, the findings and the table of the members. `--all` adds the other sections. */
function formatStatus(report: StatusReport, paint: Paint, { all }: StatusOptions): string {
  const { health, members } = report
  const versions = new Set(members.flatMap(({ version }) => version ?? []))
  const facts = [
    paint(tones[health.state], printable(health.state)),
    countMembers(members.filter(isMember)),
    ...(versions.size === 1 ? [...versions].map(printable) : []),
    ...(all ? [`feature level ${report.featureLevel}`, `ring ${printable(report.epoch)}`] : [])
  ]
  const id = all && report.id !== null ? ` (id ${printable(report.id)})` : ''
  const heading = [
    `cluster ${printable(report.cluster)}${id}: ${facts.join(', ')}`,
    printable(asSentence(health.summary)),
    ...replicaLines(report),
    printable(asSentence(report.tolerance.summary))
  ]
  const findings = report.findings.flatMap(({ severity, text, advice }) => [
    paint(
      severity === 'problem' ? 'bad' : 'warning',
      `${severity === 'info' ? 'note' : severity}: ${printable(text)}`
    ),
    ...(advice === '' ? [] : [`  ${printable(advice)}`])
  ])
  const isShort = all || hostCountOf(members) <= shortListMax
  const notable = new Set(members.filter(needsAttention).map(({ host }) => host))
  const listed = members.filter(({ host }) => isShort || notable.has(host))
  const hint = isShort
    ? 'Add --all for'
    : `${members.length - listed.length} members are ready and not listed. Add --all for them, and for`
  const sections = [
    joinLines(heading),
    joinLines(findings),
    listed.length > 0 && memberTable(listed, versions.size > 1, paint),
    ...(all ? detailSections(report, paint) : [`${hint} storage, repair, hot keys and history.\n`])
  ]
  return sections.filter(Boolean).join('\n')
}

function detailSections(report: StatusReport, paint: Paint): string[] {
  return [
    groupTable(report),
    storageTable(report.members),
    largeValuesTable(report.members),
    repairTable(report.members),
    speedTable(report.members),
    hotKeyTable(report.hotKeys),
    joinLines(activityLines(report)),
    historyTable(report.history, paint)
  ]
}
