import { emptyDisk, isSource, keys } from './disk.ts'
import { ingestAll } from './ingest.ts'
import { ask, gather, learn, type OnAnswer } from './messages.ts'
import type { Node } from './node.ts'
import { catchUp } from './sessions.ts'
import { isMajorityOf, type Layout, type NodeTest, phaseOf, type World } from './world.ts'

export function announceLayout(world: World, node: Node, layout: Layout): void {
  world.layouts.push(layout)
  enterNextPhase(world, node)
}

export function gossip(world: World, node: Node, peer: Node): void {
  if (node.isUp)
    ask(
      world,
      node,
      peer,
      'gossip',
      () => null,
      () => {}
    )
}

/** Does a node's next part of a membership change (rule 13), and ends the phase if all parts are done. */
export function advanceChange(world: World, node: Node): void {
  const { disk, process } = node
  if (!node.isUp || process.isMoving) return
  if (!world.holders(disk.epoch).includes(node)) handOver(world, node)
  else if (phaseOf(disk.epoch) === 'joint' && process.votes) complete(world, node)
  if (disk.epoch === world.epoch && isPhaseDone(world)) enterNextPhase(world, node)
}

function complete(world: World, node: Node): void {
  const [old = [], next = []] = world.inForce(node.disk.epoch)
  if (!next.includes(node) || world.finished.has(node)) return
  move(world, node, {
    send: (peer, vote) => catchUp(world, node, peer, ({ process }) => process.votes, vote),
    isEnough: (has) => (world.rules.completeByMajority ? isMajorityOf(old, has) : old.some(has)),
    onDone: () => finish(world, node)
  })
}

function handOver(world: World, node: Node): void {
  const { rows, epoch } = node.disk
  if (keys.every((key) => rows[key] === null)) return finish(world, node)
  const store = (peer: Node) => (peer.process.votes && ingestAll(world, peer, rows, node)) || null
  move(world, node, {
    send: (peer, vote) => ask(world, node, peer, 'handover', () => store(peer), vote),
    isEnough: (has) => world.isMajority(epoch, has),
    onDone() {
      node.disk.rows = emptyDisk.rows
    }
  })
}

interface Move {
  send(peer: Node, vote: OnAnswer<unknown>): void
  isEnough(hasAnswered: NodeTest): boolean
  onDone(): void
}

function move(world: World, node: Node, { send, isEnough, onDone }: Move): void {
  const { epoch } = node.disk
  node.process.isMoving = true
  gather(world, node, {
    send,
    isEnough: (votes) => isEnough((peer) => votes.has(peer)),
    isWanted: () => node.disk.epoch === epoch,
    end(votes) {
      node.process.isMoving = false
      if (votes !== null) onDone()
    }
  })
}

function finish(world: World, node: Node): void {
  if (node.disk.epoch === world.epoch) world.finished.add(node)
}

function isPhaseDone({ epoch, layouts, finished }: World): boolean {
  const [old = [], next = []] = layouts.slice(-2)
  switch (phaseOf(epoch)) {
    case 'filling':
      return next.every(({ disk }) => isSource(disk))
    case 'joint':
      return isMajorityOf(next, (node) => finished.has(node))
    case 'handover':
      return old.every((node) => next.includes(node) || node.isGone || finished.has(node))
    default:
      return false
  }
}

function enterNextPhase(world: World, node: Node): void {
  world.finished.clear()
  learn(world, node, { epoch: ++world.epoch, starts: [] })
  node.sync()
  if (phaseOf(world.epoch) === 'settled') world.activity.changes++
}
