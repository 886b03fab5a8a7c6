import type { Operation } from '../../simulator/consistent/linearizability.ts'
import { requestOf } from './acceptor.ts'
import { type Key, keys } from './disk.ts'
import { gather } from './messages.ts'
import type { Node, Term } from './node.ts'
import { lasts, leaseTicks, mayPropose, Round } from './round.ts'
import { catchUp } from './sessions.ts'
import { phaseOf, skewTicksMax, type World } from './world.ts'

/** The time raises the ballots so slowly here that rivals often choose the same one. */
export const ticksPerBallot = 200

/** Hands a command to a node, which proposes it if it can. A `swap` expects the value of the latest answer. */
export function submit(world: World, node: Node, kind: Operation['kind'], key: Key): Operation {
  const history = world.histories[key]
  const last = history.map(({ outcome }) => outcome).findLast((one) => typeof one === 'object')
  const command: Operation = {
    kind,
    token: `${history.length + 1},`,
    expected: last?.seen ?? '',
    startMs: world.now,
    lastsUntilMs:
      kind === 'lease' ? world.now + leaseTicks - skewTicksMax : Number.POSITIVE_INFINITY,
    outcome: 'not applied'
  }
  history.push(command)
  if (mayPropose(world, node)) node.process.queues[key].push(command)
  serveQueues(world, node)
  return command
}

function serveQueues(world: World, node: Node): void {
  const { term, queues } = node.process
  const waiting = keys.filter((key) => queues[key].length > 0)
  if (!mayPropose(world, node) || waiting.length === 0 || term?.isPreparing) return
  if (term === null || !lasts(world, node, term)) return takeOver(world, node)
  for (const key of waiting.filter((one) => !term.busy.has(one))) {
    term.busy.add(key)
    new Round(world, node, term, key, () => {
      term.busy.delete(key)
      serveQueues(world, node)
    }).run()
  }
}

function takeOver(world: World, node: Node): void {
  const { disk, process } = node
  const byTime = world.rules.ballotFromTime
    ? Math.floor((world.now + node.skew) / ticksPerBallot)
    : 0
  const ballot = Math.max(disk.promise + 1, byTime)
  const chosen = new Map(world.rules.memoryEndsWithTerm ? [] : process.term?.chosen)
  const term: Term = {
    ballot,
    isPreparing: true,
    isCatchingUp: false,
    writes: 0,
    busy: new Set(),
    chosen
  }
  disk.promise = ballot
  process.term = term
  gather(world, node, {
    send: requestOf(world, node, { kind: 'prepare', ballot }),
    isEnough: (votes) => world.isMajority(disk.epoch, (peer) => votes.has(peer)),
    isWanted: () => lasts(world, node, term),
    end(votes) {
      term.isPreparing = false
      if (votes !== null) return serveQueues(world, node)
      if (process.term === term) process.term = null
      // Without a rival, the majority is missing, and the commands fail.
      if (disk.promise === ballot) process.queues = { k: [], l: [] }
      world.after(world.random.between(0, 2), () => serveQueues(world, node))
    }
  })
}

/** Rule 8: takes the next step towards a low bound that equals the promise. That is a term, and then a catch-up with all. */
export function settleBallots(world: World, node: Node): void {
  const { disk } = node
  const { term } = node.process
  if (!mayPropose(world, node) || disk.lowBound >= disk.promise) return
  if (term?.isPreparing || term?.isCatchingUp) return
  if (term === null || !lasts(world, node, term)) return takeOver(world, node)
  const hasPromised = (peer: Node) => peer.process.votes && peer.disk.promise === term.ballot
  term.isCatchingUp = true
  gather(world, node, {
    send: (peer, vote) => catchUp(world, node, peer, hasPromised, vote),
    isEnough: (votes) =>
      world.rules.lowBoundFromAll
        ? votes.size === world.replicas(disk.epoch).length
        : world.isMajority(disk.epoch, (peer) => votes.has(peer)),
    isWanted: () => lasts(world, node, term) && phaseOf(disk.epoch) === 'settled',
    end(votes) {
      term.isCatchingUp = false
      if (votes !== null) disk.lowBound = term.ballot
    }
  })
}
