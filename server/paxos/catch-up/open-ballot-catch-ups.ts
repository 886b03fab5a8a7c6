import type { PaxosContext } from '../paxos-context.ts'
import type { Proposer } from '../proposer.ts'
import { BallotCatchUps } from './ballot-catch-ups.ts'
import { BallotExchange } from './ballot-exchange.ts'

/** Connects the catch-ups of consistent buckets to the peers and the proposer. `onQueued` wakes the session queue. */
export function openBallotCatchUps(
  core: Pick<PaxosContext, 'selfId' | 'log' | 'cluster' | 'peers' | 'clock' | 'random' | 'eras'> & {
    readonly pollMs: number
  },
  replica: Pick<PaxosContext, 'ballots' | 'standings'>,
  proposer: Proposer,
  onQueued: () => void
) {
  const { selfId, cluster, peers } = core
  const { ballots } = replica
  const ring = () => cluster.ring
  const exchange = new BallotExchange({ ...core, ballots }, proposer)
  const catchUps = new BallotCatchUps({
    ...core,
    ballots,
    ring,
    exchange,
    onQueued,
    terms: proposer,
    standings: replica.standings,
    timers: peers.polls,
    isUp: (id) => id === selfId || (peers.isUp(id) && !peers.isStopping(id)),
    declaredDead: () => new Set([...ring().dead, ...(cluster.newestLayout?.dead ?? [])]),
    onLoss: (promise) => core.eras.noteLoss(promise)
  })
  cluster.onChange(catchUps.reconsider)
  cluster.buckets.onChange(catchUps.reconsider)
  return { exchange, catchUps }
}
