import { type Operation, whyNotLinearizable } from '../../simulator/consistent/linearizability.ts'
import { isSource, type Key, keys } from './disk.ts'
import { verifyRows } from './ingest.ts'
import { advanceChange, gossip } from './membership.ts'
import type { Node } from './node.ts'
import { settleBallots, submit } from './proposer.ts'
import { beginProofs, catchUp, collect, pairsOf, prove, repair, report } from './sessions.ts'
import { tryToVote } from './voting.ts'
import { phaseOf, type World } from './world.ts'

const patienceRounds = 40

/** The kinds of background work. Each node skips its part with this probability. */
export function choresOf(world: World, skipped: number) {
  const { random } = world
  const some = <T>(all: readonly T[]) => all.filter(() => !random.chance(skipped))
  const onNodes = (work: (world: World, node: Node) => void) => () => {
    for (const node of some(world.nodes)) if (node.isUp) work(world, node)
  }
  return {
    join: onNodes((_, node) => {
      if (node.disk.epoch < world.epoch) gossip(world, node, random.pick(world.nodes))
      advanceChange(world, node)
      tryToVote(world, node)
    }),
    repair: () => repair(world, random.pick(world.holders()), random.pick(world.holders())),
    settle() {
      const proposes = ({ process, disk }: Node) => process.term?.ballot === disk.promise
      const [highest] = world
        .replicas()
        .toSorted(
          (a, b) => b.disk.promise - a.disk.promise || Number(proposes(b)) - Number(proposes(a))
        )
      if (highest === undefined) return
      for (let step = 0; step < 2; step++) {
        settleBallots(world, highest)
        world.run(2)
      }
      for (const node of some(world.holders()))
        if (node.process.votes) catchUp(world, node, highest, ({ disk }) => isSource(disk))
    },
    report: onNodes(report),
    beginProofs: () => beginProofs(world),
    prove() {
      for (const [a, b] of some(pairsOf(random.shuffled(world.replicas())))) prove(world, a, b)
    },
    collect: onNodes(collect),
    scrub: onNodes(verifyRows)
  }
}

/**
 * Ends the faults, and says what does not recover. All replicas must vote, every key must answer, and a deleted key must
 * leave every disk. Then the power fails, only a majority returns, and every key must answer again.
 */
export function whyNotHealed(world: World): string | null {
  const chores = choresOf(world, 0)
  const eventually = (isDone: () => boolean, ...steps: readonly (() => void)[]) => {
    for (let round = 0; round < patienceRounds && !isDone(); round++) {
      for (const step of [chores.join, chores.repair, ...steps]) {
        step()
        world.run(4)
      }
    }
    return isDone()
  }
  const succeeds = (kind: Operation['kind'], key: Key) => {
    const sent: Operation[] = []
    const running = world.replicas().filter(({ isUp }) => isUp)
    const isAnswered = () => typeof sent.at(-1)?.outcome === 'object'
    return eventually(isAnswered, () =>
      sent.push(submit(world, world.random.pick(running), kind, key))
    )
  }
  world.network = { ...world.network, lost: 0, late: 0, repeated: 0 }
  world.isCut = () => false
  world.isHeld = () => false
  for (const node of world.nodes) {
    if (node.isUp) node.process.queues = { k: [], l: [] }
    else if (!node.isGone) world.start(node)
  }
  chores.scrub()
  world.run(10)
  const votes = ({ process, disk }: Node) => process.votes && disk.epoch === world.epoch
  const isReady = () => phaseOf(world.epoch) === 'settled' && world.replicas().every(votes)
  if (!eventually(isReady, chores.join, chores.settle)) return 'a replica never votes'
  if (!succeeds('get', 'l') || !succeeds('delete', 'k')) return 'a key never answers'
  const isCollected = () => isReady() && world.replicas().every(({ disk }) => disk.rows.k === null)
  const cycle = [chores.settle, chores.report, chores.beginProofs, chores.prove, chores.collect]
  if (!eventually(isCollected, ...cycle)) return 'a tombstone stays'
  world.release()
  world.run(10)
  if (!eventually(isReady)) return 'a late message ends a vote for good'
  for (const node of world.nodes) node.crash()
  for (const node of world.replicas().slice(world.replicas().length >> 1)) world.start(node)
  return keys.every((key) => succeeds('append', key)) ? null : 'a majority does not recover'
}

/** Lists what has gone wrong so far, beginning with what the clients saw. */
export function troublesOf({ histories, troubles }: World): string[] {
  return [...keys.flatMap((key) => whyNotLinearizable(histories[key]) ?? []), ...troubles]
}
