/** Turns figures, times and names into the texts that the page shows. */

import { roughDuration } from '../../core/wording.ts'

const namedNodesMax = 6

/** Joins the parts that are not empty with commas. */
export function commaList(...parts: (string | false | null)[]): string {
  return parts.filter(Boolean).join(', ')
}

/** Names a few nodes, or counts many. */
export function nodesText(ids: readonly string[]): string {
  return ids.length > namedNodesMax ? `${ids.length} nodes` : commaList(...ids)
}

export function percentText(fraction: number): string {
  return `${Math.round(fraction * 100)} %`
}

/** Formats a date or Unix milliseconds as `2031-03-09 14:05:00`, in the browser's time zone. */
export function timeText(at: string | number): string {
  // Swedish writes dates in the order of ISO 8601.
  return new Date(at).toLocaleString('sv')
}

/** Formats the time since a date or Unix milliseconds, as at least one second. */
export function ageText(at: string | number, nowMs: number): string {
  return roughDuration(Math.max(1, (nowMs - new Date(at).getTime()) / 1000))
}

/** Formats how long a job took, or gives a dash while it runs. */
export function tookText(job: { startedAt: string; finishedAt: string | null }): string {
  if (job.finishedAt === null) return '–'
  return roughDuration(Math.max(0, Date.parse(job.finishedAt) - Date.parse(job.startedAt)) / 1000)
}

/** Shortens an ETag to the characters that tell versions apart. A revision has more than the 16 of a hash, and differs at its end. */
export function shortEtag(etag: string): string {
  const bare = etag.replaceAll('"', '')
  return bare.length > 16 ? bare : bare.slice(0, 10)
}
