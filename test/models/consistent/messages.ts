import { type Disk, isSource, joinVectors } from './disk.ts'
import type { Node } from './node.ts'
import type { RequestKind, World } from './world.ts'

/** Receives an answer, with the start counter of the node that gave it. */
export type OnAnswer<T> = (answer: T, start: number) => void

interface Motion<T> {
  send(peer: Node, vote: OnAnswer<T>): void
  isEnough(votes: ReadonlyMap<Node, T>): boolean
  isWanted(): boolean
  /** Gets null if the votes were not enough in time. */
  end(votes: ReadonlyMap<Node, T> | null): void
}

export const resendTicks = 2.5
const sendsMax = 3

/** Merges what every message carries: the epoch and the start counters. */
export function learn(
  world: World,
  node: Node,
  { epoch, starts }: Pick<Disk, 'epoch' | 'starts'>
): void {
  const { disk } = node
  disk.starts = joinVectors(disk.starts, starts)
  const ownStart = disk.starts[node.id] ?? 0
  // Rule 11: a start counter that this disk has not issued shows that it is old.
  if (ownStart > disk.start) {
    disk.start = ownStart
    if (node.fault === 'snapshot') node.fault = 'disk'
    if (world.rules.startCounterIsEvidence) distrust(node, isSource(disk) ? 'copy' : disk.state)
  }
  if (epoch <= disk.epoch) return
  disk.epoch = epoch
  if (world.holders(epoch).includes(node)) return
  distrust(node, 'unsound')
  disk.watermark = []
  disk.floor = []
}

function distrust(node: Node, state: Disk['state']): void {
  node.stopVoting()
  node.disk.state = state
  node.disk.lowBound = 0
}

/** Sends one request. The peer runs `serve`, syncs, and answers unless the result is null. */
export function ask<T>(
  world: World,
  node: Node,
  peer: Node,
  kind: RequestKind,
  serve: () => T | null,
  onAnswer: OnAnswer<T>
): void {
  const [{ process }, ours] = [node, { ...node.disk }]
  world.post(node, peer, kind, () => {
    if (!peer.isUp) return
    learn(world, peer, ours)
    // A node with an old counter learns that from the answer.
    const isCurrent =
      peer.disk.epoch === ours.epoch && !isEarlierStart(world, peer, node, ours.start)
    const answer = isCurrent ? serve() : null
    peer.sync()
    const theirs = { ...peer.disk }
    world.post(peer, node, `${kind} answer`, () => {
      if (!node.isUp || node.process !== process) return
      learn(world, node, theirs)
      if (answer !== null && node.disk.epoch === ours.epoch) onAnswer(answer, theirs.start)
    })
  })
}

/** Rule 12. */
function isEarlierStart({ rules }: World, receiver: Node, sender: Node, start: number): boolean {
  return rules.dropEarlierStarts && start < (receiver.disk.starts[sender.id] ?? 0)
}

/** Repeats a request to the replicas until their votes from one epoch are enough. It fails if the node stops voting. */
export function gather<T>(world: World, node: Node, motion: Motion<T>): void {
  const { process, tenure } = node
  const votes = new Map<Node, T>()
  const origins = new Map<Node, Pick<Disk, 'epoch' | 'start'>>()
  let isOver = false
  const decide = (isLastChance: boolean) => {
    isOver ||= !node.isUp || node.process !== process
    if (isOver) return
    for (const [peer, { epoch, start }] of origins)
      if (epoch !== node.disk.epoch || isEarlierStart(world, node, peer, start)) votes.delete(peer)
    const isWanted = node.tenure === tenure && motion.isWanted()
    const isWon = isWanted && motion.isEnough(votes)
    isOver = isWon || !isWanted || isLastChance
    if (isOver) motion.end(isWon ? votes : null)
  }
  const send = (sendsLeft: number) => {
    for (const peer of world.replicas(node.disk.epoch)) {
      if (votes.has(peer)) continue
      motion.send(peer, (answer, start) => {
        if (isOver) return
        votes.set(peer, answer)
        origins.set(peer, { epoch: node.disk.epoch, start })
        decide(false)
      })
    }
    world.after(resendTicks, () => {
      decide(sendsLeft === 1)
      if (!isOver) send(sendsLeft - 1)
    })
  }
  send(sendsMax)
}
