import type { ClusterLoad } from '../../../server/status/schemas.ts'
import type { NodeJson } from '../../api-types.ts'
import { callNode } from '../api/call-node.ts'
import { nodesText } from '../format.ts'

export type LoadPoint = ClusterLoad['samples'][number]

export interface LoadHistory {
  readonly samples: readonly LoadPoint[]
  readonly rangeSeconds: number
  readonly stepSeconds: number
  /** The Unix time before which none of the nodes ran. */
  readonly startedAt: number
  /** Says what the samples cover. */
  readonly note: string
}

export interface LoadQuery {
  /** A host or a process, or empty for the whole cluster. */
  readonly name: string
  readonly nodes: readonly NodeJson[]
  readonly rangeSeconds: number
  readonly nowMs: number
}

const pointsMax = 180
const spanSecondsMin = 120
/** A node records its load in steps of this length. */
const recordedSeconds = 10
/** Nodes that start within this time have started together. */
const restartSecondsMin = 30

/** Fetches the load. If the `previous` history has the same range and step, it fetches only the new steps. */
export async function fetchLoadHistory(
  { name, nodes, rangeSeconds, nowMs }: LoadQuery,
  previous: LoadHistory | null
): Promise<LoadHistory> {
  const now = nowMs / 1000
  const uptime = Math.max(...nodes.map(({ uptimeSeconds }) => uptimeSeconds ?? 0))
  const span = Math.min(rangeSeconds, Math.max(spanSecondsMin, uptime))
  const step = Math.ceil(span / pointsMax / recordedSeconds) * recordedSeconds
  const continues = previous?.stepSeconds === step && previous.rangeSeconds === rangeSeconds
  const earlier = continues ? previous.samples : []
  const since = (earlier.at(-1)?.at ?? 0) - recordedSeconds
  const seconds = Math.max(1, Math.ceil(Math.min(span, now - since)))
  const path = `/admin/load?seconds=${seconds}&step=${step}${name && `&node=${name}`}`
  const { samples, missing } = await callNode<ClusterLoad>('GET', path)

  const firstNew = samples[0]?.at ?? now
  const kept = earlier.filter(({ at }) => at < firstNew && at >= now - span - step)
  const covered = Math.min(span, uptime) - restartSecondsMin
  const restarted = nodes
    .filter(({ waiting, uptimeSeconds }) => !waiting && (uptimeSeconds ?? covered) < covered)
    .map(({ id }) => id)
  const notes = [`Averages over ${step} s.`]
  if (missing.length > 0) notes.push(`The charts have no data from ${nodesText(missing)}.`)
  if (restarted.length > 0)
    notes.push(`The charts have no data from before ${nodesText(restarted)} restarted.`)
  return {
    samples: [...kept, ...samples],
    rangeSeconds,
    stepSeconds: step,
    startedAt: now - uptime - step,
    note: notes.join(' ')
  }
}
