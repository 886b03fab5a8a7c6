import { sum } from '../../../core/lists.ts'
import { roughDuration, showCount, showLatency, showSize } from '../../../core/wording.ts'
import type { NodeJson } from '../../api-types.ts'
import { commaList, percentText } from '../format.ts'

/** Describes a host, given its processes, or a single process. Returns null if none has reported the figure. */
export type NodeFigure = (nodes: readonly NodeJson[]) => string | null

/** Returns a maker of figures that combine the numbers which the nodes have reported. */
function combinedBy(combine: (known: number[]) => number) {
  return (
    read: (node: NodeJson) => number | null | undefined,
    format: (value: number) => string
  ): NodeFigure =>
    (nodes) => {
      const known = nodes.flatMap((node) => read(node) ?? [])
      return known.length === 0 ? null : format(combine(known))
    }
}

const summed = combinedBy(sum)
const least = combinedBy((known) => Math.min(...known))
const most = combinedBy((known) => Math.max(...known))

function distinct(read: (node: NodeJson) => string | null): NodeFigure {
  return (nodes) => commaList(...new Set(nodes.map(read))) || null
}

/** The columns of the table of members, by their headings. */
export const memberColumns = {
  Zone: distinct(({ region, zone }) => [region, zone].filter(Boolean).join(' / ')),
  Partitions: summed((node) => node.partitionsHeld, showCount),
  Keys: summed((node) => node.keys, showCount),
  'On disk': summed((node) => node.dataBytes, showSize),
  // The processes of a host share its disk.
  'Free disk': least((node) => node.diskFreeBytes, showSize),
  Memory: summed((node) => node.memoryBytes, showSize),
  CPU: summed((node) => node.cpu, percentText),
  'Requests/s': summed((node) => node.requestsPerSecond, showCount),
  p99: most((node) => node.p99Ms, showLatency),
  Sync: most((node) => node.syncMs, showLatency),
  'Round trip': most((node) => node.roundTripMs, showLatency),
  Hints: summed((node) => node.hints?.count, showCount),
  Uptime: least((node) => node.uptimeSeconds, roughDuration),
  Version: distinct((node) => node.version)
}

/** The cards on the page of a node, and their figures by label. */
export const nodeCards: Record<string, Record<string, NodeFigure>> = {
  Server: {
    'HTTP address': distinct((node) => node.http),
    'Peer address': distinct((node) => node.peer),
    Zone: memberColumns.Zone,
    Version: memberColumns.Version,
    Uptime: memberColumns.Uptime,
    Memory: memberColumns.Memory,
    CPU: memberColumns.CPU,
    'Slow because': distinct((node) => node.slowness),
    'Certificate expires in': least((node) => node.certificateSeconds, roughDuration)
  },
  Storage: {
    Keys: memberColumns.Keys,
    'On disk': memberColumns['On disk'],
    'Live data': summed((node) => node.storage?.liveBytes, showSize),
    'Dead data': summed(
      ({ storage }) => (storage ? storage.deadBytes + storage.fileDeadBytes : undefined),
      showSize
    ),
    'Waiting for compaction': summed((node) => node.storage?.compactionDebtBytes, showSize),
    'Free disk': memberColumns['Free disk'],
    'Size of the disk': least((node) => node.diskBytes, showSize)
  },
  Replication: {
    Partitions: memberColumns.Partitions,
    'Partitions never verified': summed((node) => node.repair?.neverEqual, showCount),
    'Background repair': distinct(({ repair }) => repair && commaList(repair.state, repair.reason)),
    'Hints for other nodes': memberColumns.Hints,
    'Size of the hints': summed((node) => node.hints?.bytes, showSize),
    'Unreachable from': distinct((node) => commaList(...node.downAsSeenBy))
  }
}
