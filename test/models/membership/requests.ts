import type { Cluster } from './cluster.ts'
import { ingest, store } from './ingest.ts'
import { isQuorum, type NodeIds, type Quorum, union } from './layouts.ts'
import type { Node, Read, Write } from './node.ts'
import {
  type Context,
  formatVersions,
  isAtOrBelow,
  knows,
  merge,
  type Version,
  type Versions
} from './versions.ts'

export interface WriteRequest {
  readonly context: Context
  readonly isTombstone: boolean
  readonly quorum: Quorum
}

/** A filled replica in force coordinates. So does a member that is no holder, as a fallback. */
export function canCoordinate(node: Node): boolean {
  if (!node.isUp || !node.view.members.includes(node.id)) return false
  return !node.isHolder || (node.isReplica && node.disk.isFilled)
}

/** Generates a dot and stores the version: in the row or, on a fallback, as a hint. */
export function beginWrite(cluster: Cluster, node: Node, request: WriteRequest): Write {
  const { context, isTombstone, quorum } = request
  const { disk, incarnation, isHolder, view } = node
  const interval =
    isHolder && disk.interval?.incarnation === incarnation ? disk.interval : { incarnation }
  const name = `${isTombstone ? 'delete' : 'put'}${++cluster.versionCount}`
  const version: Version = { ...context, name, interval, counter: ++node.counter, isTombstone }
  cluster.log?.(`${node} coordinates ${name}, having seen ${formatVersions(context.seen)}`)
  if (isHolder) {
    store(cluster, node, [version])
    disk.interval = interval
  } else node.addHint(null, [version])
  const object = isHolder ? disk.row : [version]
  const write = { version, quorum, object, view, answers: ownAnswer(node), hinted: [] }
  node.writes.add(write)
  return write
}

const ownAnswer = (node: Node): NodeIds => (node.isHolder ? [node.id] : [])

/** Moves a write to its coordinator's epoch. Returns false if it cannot go on yet. */
export function resumeWrite(cluster: Cluster, node: Node, write: Write): boolean {
  if (write.view === node.view) return true
  if (node.isHolder && !ingest(cluster, node, write.object, null)) return false
  write.view = node.view
  write.hinted = []
  if (cluster.rules.oneEpochPerRequest) write.answers = ownAnswer(node)
  return true
}

/** The versions that the coordinator sends for a write. */
export function objectOf({ rules }: Cluster, node: Node, write: Write): Versions {
  if (!rules.writesTravelMerged) return [write.version]
  if (node.isHolder && write.view === node.view) write.object = node.disk.row
  return write.object
}

export function sendWrite(cluster: Cluster, node: Node, write: Write, to: Node): void {
  if (cluster.canTalk(node, to) && ingest(cluster, to, objectOf(cluster, node, write), node)) {
    write.answers = union(write.answers, [to.id])
  }
}

/** A fallback takes a hint for a replica in force, and counts in its place. */
export function sendToFallback(
  cluster: Cluster,
  node: Node,
  write: Write,
  { fallback, target }: { readonly fallback: Node; readonly target: Node }
): void {
  const { members, replicas } = node.view
  if (fallback === node || fallback.isHolder || !cluster.canTalk(node, fallback)) return
  if (!members.includes(fallback.id) || !replicas.includes(target.id)) return
  fallback.addHint(target.id, objectOf(cluster, node, write))
  write.hinted = union(write.hinted, [target.id])
}

/** Answers the client if the write has its quorum. Returns whether it has. */
export function acknowledge(cluster: Cluster, write: Write): boolean {
  const { version, view, quorum, answers, hinted } = write
  const isMet = (ids: NodeIds) => isQuorum(view, ids, quorum, cluster.rules)
  const isStrict = isMet(answers)
  if (!isStrict && (quorum === 'one' || !isMet(union(answers, hinted)))) return false
  cluster.log?.(`${version.name} is acknowledged by ${answers}, with hints for [${hinted}]`)
  cluster.history.acknowledge(version, isStrict ? quorum : 'sloppy majority')
  return true
}

export function beginRead(cluster: Cluster, node: Node, quorum: Quorum = 'majority'): Read {
  const read = {
    view: node.view,
    quorum,
    answers: new Map(),
    check: cluster.history.beginRead(quorum)
  }
  node.reads.add(read)
  return read
}

/** Asks one replica. Returns the result if its answer completes the quorum. */
export function askReplica(cluster: Cluster, node: Node, read: Read, from: Node): Versions | null {
  const { rules } = cluster
  if (read.view !== node.view && rules.oneEpochPerRequest) read.answers.clear()
  read.view = node.view
  if (!cluster.canTalk(node, from) || !from.isReplica) return null
  if (rules.onlyCurrentServeReads && !cluster.isCurrent(from)) return null
  read.answers.set(from.id, { row: from.disk.row, watermark: from.disk.watermark })
  if (!isQuorum(read.view, [...read.answers.keys()], read.quorum, rules)) return null
  node.reads.delete(read)
  const answers = [...read.answers.values()]
  const isDeleted = (version: Version) =>
    answers.some(({ row, watermark }) => isAtOrBelow(watermark, version) && !knows(row, version))
  const merged = answers.map(({ row }) => row).reduce(merge)
  const result = merged.filter((version) => !isDeleted(version))
  cluster.log?.(`${node} reads ${formatVersions(result)} from ${[...read.answers.keys()]}`)
  read.check(result)
  return result
}
