import {
  amount,
  asSentence,
  names,
  repairName,
  roughDuration,
  showSize
} from '../../core/wording.ts'
import { rankByBytes, shownKeysMax } from '../../server/status/collect/hot-keys.ts'
import { printable, secondsSince, table, timeLeft } from '../common/format.ts'
import type { Paint } from '../common/terminal.ts'
import { showChangeProgress, showSteps } from '../node/wording.ts'
import type { ClusterOverview, StatusReport } from './report.ts'

export const historyShown = 5

const outcomeTones = new Map<string, Parameters<Paint>[0]>([
  ['done', 'good'],
  ['resolved', 'good'],
  ['failed', 'bad'],
  ['raised', 'bad']
])

function ago(time: string): string {
  return `${roughDuration(secondsSince(time))} ago`
}

export function showReplicaHealth({ summary, verifiedAt }: ClusterOverview['replicas']): string {
  return verifiedAt === null ? summary : `${summary}; last verified ${ago(verifiedAt)}`
}

/** Says whether the replicas are equal. The rows that members lack and the time left come first. */
export function replicaLines({ replicas, entropy }: StatusReport): string[] {
  const lines = [...entropy.map(({ summary }) => summary), showReplicaHealth(replicas)]
  return lines.map((text) => printable(asSentence(text)))
}

type Repair = ClusterOverview['repairs'][number]

/** Returns one line for each repair. The background sessions that have found no difference share a line. */
export function showRepairs(repairs: readonly Repair[]): string[] {
  const isRoutine = ({ id, differences, rows }: Repair) => id === null && differences + rows === 0
  const routine = repairs.filter(isRoutine).length
  const comparing = `${amount(routine, 'pair')} of nodes ${routine === 1 ? 'is' : 'are'} comparing in the background`
  return [
    ...repairs.filter((each) => !isRoutine(each)).map(showRepair),
    ...(routine > 0 ? [comparing] : [])
  ]
}

function showRepair(repair: Repair): string {
  const { kind, node, peers, progress, etaSeconds, differences, rows, rowsRead } = repair
  const parts = [
    `${Math.floor(progress * 100)} %`,
    ...timeLeft(etaSeconds),
    amount(differences, 'difference'),
    ...(kind === 'dry run' ? [] : [`${amount(rows, 'row')} shipped`]),
    `${amount(rowsRead, 'row')} read`
  ]
  return `${repairName(kind)} on ${node} with ${names(peers)}: ${parts.join(', ')}`
}

/** Returns one line for each activity that is running or waiting. */
export function activityLines({ repairs, change, waits }: StatusReport): string[] {
  return [
    ...(change ? [`running: ${showSteps(change.changes)}, ${showChangeProgress(change)}`] : []),
    ...showRepairs(repairs).map((text) => `running: ${text}`),
    ...waits.map(({ summary }) => asSentence(summary))
  ].map(printable)
}

export function historyTable(history: ClusterOverview['history'], paint: Paint): string {
  const rows = history.map(({ kind, subject, outcome, detail, startedAt }) => [
    ago(startedAt),
    kind,
    paint(outcomeTones.get(outcome) ?? 'warning', printable(outcome)),
    printable(subject + (detail && `: ${detail}`))
  ])
  return rows.length === 0 ? '' : table(['history', '', '', ''], rows)
}

const keyCharactersMax = 80

/** Ranks the hot keys by their requests, and then by their bytes. */
export function hotKeyTable(hotKeys: ClusterOverview['hotKeys']): string {
  const rankings = { 'hottest keys': hotKeys, 'hottest keys by bytes': rankByBytes(hotKeys) }
  return Object.entries(rankings)
    .filter(([, keys]) => keys.length > 0)
    .map(([title, keys]) =>
      table(
        [title, 'reads', 'writes', 'bytes', 'size', 'siblings'],
        keys.slice(0, shownKeysMax).map(hotKeyRow)
      )
    )
    .join('\n')
}

function hotKeyRow(hotKey: ClusterOverview['hotKeys'][number]): string[] {
  // A node of 0.9.0 sends only the rates of the requests.
  const { bucket, key, bytesPerSecond = null, bytes = null, siblings = null } = hotKey
  const rate = (perSecond: number) => `${perSecond.toFixed(perSecond < 10 ? 1 : 0)}/s`
  const name = [...printable(`${bucket}/${key}`)]
  return [
    name.slice(0, keyCharactersMax).join('') + (name.length > keyCharactersMax ? '…' : ''),
    rate(hotKey.readsPerSecond),
    rate(hotKey.writesPerSecond),
    bytesPerSecond === null ? '-' : `${showSize(bytesPerSecond)}/s`,
    bytes === null ? '-' : showSize(bytes),
    String(siblings ?? '-')
  ]
}
