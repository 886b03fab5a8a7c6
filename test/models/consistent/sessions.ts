import {
  covers,
  type Disk,
  isDead,
  isLater,
  joinVectors,
  type Key,
  keys,
  type Rows,
  raisePromise,
  setRow,
  type Version
} from './disk.ts'
import { ingestAll, isSuspect, verifyRows } from './ingest.ts'
import { ask, type OnAnswer } from './messages.ts'
import type { Node } from './node.ts'
import { type NodeTest, type ProofRound, phaseOf, type World } from './world.ts'

function rowsWhere({ rows }: Disk, passes: (version: Version) => boolean): Rows {
  const rowOf = (key: Key) => (rows[key] !== null && passes(rows[key]) ? rows[key] : null)
  return { k: rowOf('k'), l: rowOf('l') }
}

/** Rule 7: both nodes raise their promises. A peer that is fit answers with the state of its disk. */
export function exchangeBallots(
  world: World,
  node: Node,
  peer: Node,
  isFit: NodeTest,
  then: OnAnswer<Disk>
): void {
  const { promise } = node.disk
  const serve = () => {
    if (world.rules.promiseTravels) raisePromise(peer.disk, promise)
    return isFit(peer) ? { ...peer.disk } : null
  }
  ask(world, node, peer, 'ballots', serve, (theirs, start) => {
    if (world.rules.promiseTravels) raisePromise(node.disk, theirs.promise)
    then(theirs, start)
  })
}

/**
 * Exchanges ballots, fetches all versions of the source, and adopts its low bound and its watermark. The source judges those
 * versions of the node that it must once have had. The catch-up is void if the source has raised its start counter in between.
 */
export function catchUp(
  world: World,
  node: Node,
  source: Node,
  isFit: NodeTest,
  then: OnAnswer<Disk> = () => {}
): void {
  const { tenure, disk } = node
  exchangeBallots(world, node, source, isFit, (theirs, start) => {
    if (!verifyRows(world, node)) return
    if (source === node) return then(theirs, start)
    const suspects = () => rowsWhere(disk, (version) => isSuspect(world, theirs, version))
    const offered = suspects()
    const serve = () =>
      verifyRows(world, source) && ingestAll(world, source, offered, node) ? source.disk.rows : null
    ask(world, node, source, 'session', serve, (rows, startAfter) => {
      if (!ingestAll(world, node, rows, source) || !verifyRows(world, node)) return
      const held = suspects()
      const isUnjudged = (key: Key) => held[key] !== offered[key] && isLater(held[key], rows[key])
      if (startAfter !== start || node.tenure !== tenure || keys.some(isUnjudged)) return
      disk.lowBound = Math.max(disk.lowBound, theirs.lowBound)
      disk.watermark = joinVectors(disk.watermark, theirs.watermark)
      disk.floor = joinVectors(disk.floor, theirs.floor)
      node.sync()
      then(theirs, start)
    })
  })
}

/** Background repair sends a node's rows to a peer, without any ballots. */
export function repair(world: World, node: Node, peer: Node): void {
  if (!node.isUp || node.disk.state === 'unsound' || !verifyRows(world, node)) return
  const { rows } = node.disk
  const serve = () =>
    peer.disk.state !== 'unsound' && verifyRows(world, peer) && ingestAll(world, peer, rows, node)
  ask(world, node, peer, 'session', serve, () => {})
}

/** Reports how far the writes of the node's incarnations, and of dead nodes, are no longer in flight. */
export function report(world: World, node: Node): void {
  if (!node.isUp) return
  for (const [i, { owner, process }] of world.incarnations.entries()) {
    if (process === node.process)
      world.reports[i] = Math.min(process.syncedCounter + 1, ...process.inFlight) - 1
    else if (owner === node || owner.isGone) world.reports[i] = Number.POSITIVE_INFINITY
  }
}

export function pairsOf(nodes: readonly Node[]): (readonly [Node, Node])[] {
  return nodes.flatMap((a, i) => nodes.slice(i + 1).map((b) => [a, b] as const))
}

export function beginProofs(world: World): void {
  world.proofRound = {
    epoch: world.epoch,
    table: joinVectors([], world.reports),
    openPairs: new Set(pairsOf(world.replicas())),
    losses: world.nodes.map(({ losses }) => losses)
  }
}

/** Runs the session that proves the reports for one pair. It skips all younger versions. */
export function prove(world: World, node: Node, peer: Node): void {
  const round = world.proofRound
  if (round === null || phaseOf(round.epoch) !== 'settled') return
  // Rule 8.
  const isSettled = ({ lowBound, promise }: Disk) =>
    lowBound >= promise || !world.rules.proofsNeedLowBound
  const isFit = (one: Node) =>
    one.process.votes &&
    verifyRows(world, one) &&
    one.disk.epoch === round.epoch &&
    isSettled(one.disk)
  const offerOf = ({ disk }: Node) => rowsWhere(disk, (version) => covers(round.table, version))
  const stampOf = () => `${node.tenure} ${node.disk.lowBound}`
  if (!isFit(node)) return
  node.sync()
  const [offered, stamp] = [offerOf(node), stampOf()]
  const serve = () => (ingestAll(world, peer, offered, node) && isFit(peer) ? offerOf(peer) : null)
  ask(world, node, peer, 'session', serve, (rows) => {
    if (!ingestAll(world, node, rows, peer) || !isFit(node) || stamp !== stampOf()) return
    node.sync()
    recordProof(world, round, node, peer)
  })
}

function recordProof(
  world: World,
  { epoch, table, openPairs, losses }: ProofRound,
  node: Node,
  peer: Node
): void {
  const pair = [...openPairs].find((one) => one.includes(node) && one.includes(peer))
  if (pair === undefined) return
  openPairs.delete(pair)
  const hasItsProofs = (one: Node) => one.losses === losses[one.id] && one.disk.epoch === epoch
  for (const one of pair.filter(hasItsProofs))
    if (![...openPairs].flat().includes(one)) one.disk.floor = joinVectors(one.disk.floor, table)
  if (openPairs.size > 0) return
  for (const one of world.replicas(epoch)) {
    world.post(node, one, 'watermark', () => {
      if (one.isUp && hasItsProofs(one)) one.disk.watermark = joinVectors(one.disk.watermark, table)
    })
  }
}

/** Removes the dead versions at or below the watermark. `world.now` is the earliest time of all nodes. */
export function collect(world: World, { isUp, disk }: Node): void {
  for (const key of keys) {
    const row = disk.rows[key]
    if (!isUp || row === null || !isDead(row, world.now) || !covers(disk.watermark, row)) continue
    setRow(disk, key, null)
    world.activity.collections++
  }
}
