import type { Command } from 'commander'
import { addCommand, clusterAction } from '../common/command.ts'
import { CliExit, exitCodes } from '../common/exit.ts'
import { count, printable, showDuration, table } from '../common/format.ts'
import type { Paint, Terminal } from '../common/terminal.ts'
import {
  type MemberReport,
  type StatusReport,
  seenDownBy,
  statusReport,
  surveyCluster
} from './report.ts'

export function registerStatus(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'status', {
    summary: 'show the members and the health of the cluster',
    details:
      'The command asks every member. The exit code is 3 if it finds a problem, such as a member that is down or a ring epoch mismatch.',
    examples: ['status', 'status --node http://127.0.0.1:8802 --json']
  })
  clusterAction(command, terminal, async ({ client, print }) => {
    const report = statusReport(await surveyCluster(client))
    await print(report, (paint) => formatStatus(report, paint))
    if (report.degraded) throw new CliExit(exitCodes.degraded)
  })
}

function formatStatus(report: StatusReport, paint: Paint): string {
  const health = report.degraded ? paint('bad', 'degraded') : paint('good', 'healthy')
  const versions = new Set(report.members.flatMap(({ version }) => version ?? []))
  const isMixed = versions.size > 1
  const oneVersion = versions.size === 1 ? `, ${[...versions].map(printable).join('')}` : ''
  const members = count(report.members.filter(({ waiting }) => !waiting).length, 'member')
  const id = report.id === null ? '' : ` (id ${printable(report.id)})`
  const heading = `cluster ${printable(report.cluster)}${id}: ${health}, ${members}${oneVersion}, ring ${report.epoch}\n\n`
  const places = ['node', 'state', 'zone', 'seen by', ...(isMixed ? ['version'] : [])]
  const head = [...places, 'uptime', 'owns', 'hints', 'verified', 'http']
  const rows = report.members.map((member) => [
    printable(member.id),
    paint(member.reachable ? 'good' : 'bad', state(member)),
    printable([member.region, member.zone].filter((part) => part !== '').join('/') || '-'),
    seenBy(member),
    ...(isMixed ? [printable(member.version ?? '-')] : []),
    member.uptimeSeconds === null ? '-' : showDuration(member.uptimeSeconds),
    String(member.partitionsOwned ?? '-'),
    printable(String(member.hints?.['count'] ?? '-')),
    lastVerified(member),
    printable(member.http)
  ])
  const problems = report.problems.map((text) => paint('bad', `problem: ${printable(text)}`))
  const notes = report.notes.map((text) => paint('warning', `note: ${printable(text)}`))
  const lines = [...report.members.flatMap(repairNotes), ...notes, ...problems]
  const below = lines.length === 0 ? '' : `\n${lines.join('\n')}\n`
  return `${heading}${table(head, rows)}${below}`
}

function state(member: MemberReport): string {
  const current = member.state ?? 'unreachable'
  if (member.waiting) return member.reachable ? 'waiting to join' : current
  return printable(member.membership === 'normal' ? current : `${current}, ${member.membership}`)
}

function seenBy(member: MemberReport): string {
  const down = seenDownBy(member)
  if (down.length > 0) return printable(`down: ${down.join(' ')}`)
  const views = Object.keys(member.upAsSeenBy).length
  return views === 0 ? '-' : `all ${views}`
}

/** Returns the age of the member's least recently verified partition. */
function lastVerified({ repair, waiting }: MemberReport): string {
  if (waiting) return '-'
  const never = repair?.['neverEqual']
  if (typeof never === 'number' && never > 0) return 'not yet'
  const seconds = repair?.['oldestEqualSeconds']
  return typeof seconds === 'number' ? `${showDuration(seconds)} ago` : '-'
}

/** Explains why the member's background repair is slowed or paused. */
function repairNotes({ id, repair }: MemberReport): readonly string[] {
  const current = repair?.['state']
  const reason = repair?.['reason']
  if (typeof current !== 'string' || current === 'running' || typeof reason !== 'string') return []
  // Some reasons already start with the state.
  const why = reason.startsWith(`${current}: `) ? reason.slice(current.length + 2) : reason
  return [printable(`repair of ${id} is ${current}: ${why}`)]
}
