import {
  covers,
  type Disk,
  descends,
  isDead,
  isLater,
  type Key,
  keys,
  type Row,
  type Rows,
  raisePromise,
  setRow,
  type Version
} from './disk.ts'
import type { Node } from './node.ts'
import type { World } from './world.ts'

type Vote = 'has' | 'lowFloor' | 'lacks' | 'abstains' | 'unknown'
type Conclusion = 'take' | 'quarantine' | 'refuse'

/** The replica may have lost rows. It votes again after a catch-up. */
export function markDamaged({ rules }: World, node: Node): void {
  const { disk } = node
  node.stopVoting()
  node.losses++
  if (disk.state === 'sound') disk.state = 'damaged'
  if (rules.damageVoidsLowBound) disk.lowBound = 0
  if (node.process.hasStartCounter) node.raiseStartCounter()
}

/** Compares the rows with the Merkle tree, as a session, a peer check and the scrub do. Returns whether they matched. */
export function verifyRows(world: World, node: Node): boolean {
  if (!node.disk.differsFromTree) return true
  node.disk.differsFromTree = false
  markDamaged(world, node)
  return false
}

/** Rule 9: whether the disk has once had this version, or a later one. */
export function isSuspect({ rules }: World, disk: Disk, version: Version): boolean {
  return (
    covers(disk.watermark, version) ||
    (rules.oldBallotsAreSuspects && version.ballot < disk.lowBound)
  )
}

/** Stores a version from another node, unless it is resurrected or that cannot be decided. */
export function ingest(world: World, node: Node, key: Key, version: Row, sender: Node): Conclusion {
  const { disk } = node
  if (version === null || !isLater(version, disk.rows[key])) return 'take'
  if (isSuspect(world, disk, version)) {
    const isCollected =
      disk.rows[key] === null && isDead(version, world.now) && covers(disk.watermark, version)
    if (isCollected) return 'take'
    const conclusion = checkWithPeers(world, node, key, version, sender)
    if (conclusion !== 'take' && !verifyRows(world, node)) return 'refuse'
    if (conclusion === 'quarantine') quarantine(world, sender, key, version)
    if (conclusion !== 'take') return conclusion
  }
  setRow(disk, key, version)
  if (world.rules.promiseTravels) raisePromise(disk, version.ballot)
  return 'take'
}

/** Returns false if the sender must try again. */
export function ingestAll(world: World, node: Node, rows: Rows, sender: Node): boolean {
  return keys.every((key) => ingest(world, node, key, rows[key], sender) !== 'refuse')
}

/** Rule 9 for a live value that only the proposer has. Returns whether a round may use it. */
export function checkLoneValue(world: World, node: Node, key: Key, version: Version): boolean {
  const peers = world.replicas(node.disk.epoch).filter((peer) => peer !== node)
  const conclusion = concludeLone(peers.map((peer) => voteOf(world, peer, key, version, node)))
  if (conclusion === 'quarantine') quarantine(world, node, key, version)
  return conclusion === 'take'
}

function quarantine(world: World, holder: Node, key: Key, version: Version): void {
  if (!holder.isUp || holder.disk.rows[key] !== version) return
  holder.sync()
  setRow(holder.disk, key, null)
  markDamaged(world, holder)
}

/** The peer check takes one step here. */
function checkWithPeers(
  world: World,
  node: Node,
  key: Key,
  version: Version,
  sender: Node
): Conclusion {
  const { rules } = world
  const { rows, state, epoch } = node.disk
  const replicas = world.replicas(epoch)
  const vote = (peer: Node) => voteOf(world, peer, key, version, node)
  const votes = replicas.filter((peer) => peer !== node && peer !== sender).map(vote)
  const ofSender = replicas.includes(sender) ? vote(sender) : 'abstains'
  if (votes.includes('has')) return 'take'
  if (ofSender === 'has' && rules.senderIsWitness) {
    const mayBeCollected = rows[key] === null && state !== 'damaged' && !isDead(version, world.now)
    return mayBeCollected && rules.twoOutvoteSender ? concludeLone([...votes, 'lacks']) : 'take'
  }
  if (ofSender === 'unknown' || votes.includes('unknown')) return 'refuse'
  const isIntact = sender.fault === 'none' && sender.disk.state === 'sound'
  if (isIntact && replicas.includes(sender) && sender.disk.rows[key] === version)
    world.troubles.push(`the intact replica ${sender.name} loses a row to the quarantine`)
  return 'quarantine'
}

function concludeLone(votes: readonly Vote[]): Conclusion {
  const denials = votes.filter((vote) => vote === 'lacks').length
  if (denials === 0 || votes.includes('has')) return 'take'
  if (denials > 1) return 'quarantine'
  return votes.includes('unknown') ? 'refuse' : 'take'
}

function voteOf(world: World, peer: Node, key: Key, version: Version, asking: Node): Vote {
  const { disk } = peer
  const held = disk.rows[key]
  if (!world.reaches(asking, peer)) return 'unknown'
  if (disk.state === 'unsound') return 'abstains'
  if (held === version) return descends(disk.floor, asking.disk.watermark) ? 'has' : 'lowFloor'
  const isProven = held === null || covers(disk.watermark, held)
  if (disk.state === 'damaged' || !isProven || !isSuspect(world, disk, version)) return 'unknown'
  return verifyRows(world, peer) ? 'lacks' : 'unknown'
}
