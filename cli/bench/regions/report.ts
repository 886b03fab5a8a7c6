import { row } from '../figures.ts'
import type { RegionsReport } from './scenarios.ts'

export function formatRegionsReport({ title, figures, usage }: RegionsReport): string {
  const causes = Object.entries(usage.causes).sort(([, a], [, b]) => b.bytes - a.bytes)
  const traffic = [
    row('  between regions', ['count', 'bytes']),
    row('    IP packets', [usage.packets, usage.bytes]),
    ...causes.map(([cause, { requests, bytes }]) =>
      row(`    requests: ${cause}`, [requests, bytes])
    )
  ]
  return [
    `${title}\n`,
    ...Object.entries(figures).map(([label, value]) => row(`  ${label}`, [value], 2)),
    ...(causes.length > 0 ? traffic : [])
  ].join('')
}
