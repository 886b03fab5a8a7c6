import { type Key, type Row, raisePromise, type Version } from './disk.ts'
import { ingest } from './ingest.ts'
import { ask, type OnAnswer } from './messages.ts'
import type { Node } from './node.ts'
import type { World } from './world.ts'

type Request = { readonly ballot: number } & (
  | { readonly kind: 'prepare' | 'confirm' }
  | { readonly kind: 'read'; readonly key: Key; readonly onRow: (peer: Node, row: Row) => void }
  | { readonly kind: 'accept'; readonly key: Key; readonly version: Version }
)

/** Returns the function that sends a proposer's request to one replica, and calls `vote` if the replica grants it. */
export function requestOf(world: World, proposer: Node, request: Request) {
  return (peer: Node, vote: OnAnswer<null>): void => {
    const serve = () => ({ verdict: judge(world, peer, request, proposer), ...peer.disk })
    ask(world, proposer, peer, request.kind, serve, ({ verdict, promise, rows }, start) => {
      raisePromise(proposer.disk, promise)
      const hasRow = verdict === 'granted' || world.rules.abstainersReturnRows
      if (request.kind === 'read') request.onRow(peer, hasRow ? rows[request.key] : null)
      if (verdict === 'granted') vote(null, start)
    })
  }
}

/** Rule 1. A replica that does not vote stores a version too. */
function judge(world: World, node: Node, request: Request, proposer: Node) {
  const { rules } = world
  const { disk, process } = node
  const { kind, ballot } = request
  const isTaken = kind === 'prepare' && ballot === disk.promise && node !== proposer
  if (isTaken && rules.oneWinnerPerBallot) return 'refused'
  if (ballot < disk.promise && rules.refuseLowerBallots) return 'refused'
  if (process.votes) raisePromise(disk, ballot)
  const isMissing =
    kind === 'accept' &&
    node !== proposer &&
    ingest(world, node, request.key, request.version, proposer) !== 'take'
  return process.votes && !isMissing ? 'granted' : 'abstains'
}
