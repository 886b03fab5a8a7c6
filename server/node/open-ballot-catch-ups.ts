import { BallotCatchUps } from '../../repair/consistent/ballot-catch-ups.ts'
import { BallotExchange } from '../../repair/consistent/ballot-exchange.ts'
import type { Proposer } from '../requests/consistent/proposer.ts'
import type { History } from '../status/history/history.ts'
import type { NodeCore } from './open-core.ts'
import type { Replica } from './open-replica.ts'

const exchangeTimeoutMs = 3000

/** Connects the catch-ups of consistent buckets to the peers and the proposer. `onQueued` wakes the session queue. */
export function openBallotCatchUps(
  core: NodeCore,
  replica: Replica,
  proposer: Proposer,
  history: History,
  onQueued: () => void
) {
  const { selfId, ring, cluster, peers } = core
  const { ballots } = replica
  const exchange = new BallotExchange({
    selfId,
    ballots,
    ring,
    proposes: (partition) => proposer.proposes(partition),
    async request(peer, question) {
      const outcome = await peers.ask(
        peer,
        'small',
        { kind: 'askBallots', ...question },
        exchangeTimeoutMs
      )
      return outcome.kind === 'ballots' ? outcome : null
    }
  })
  const catchUps = new BallotCatchUps({
    selfId,
    ballots,
    ring,
    exchange,
    onQueued,
    terms: proposer,
    standings: replica.standings,
    clock: core.clock,
    timers: peers.polls,
    random: core.random,
    pollMs: core.pollMs,
    isUp: (id) => id === selfId || (peers.isUp(id) && !peers.isStopping(id)),
    declaredDead: () => new Set([...ring().dead, ...(cluster.metadata.layouts.at(-1)?.dead ?? [])]),
    onPossibleLoss: possibleLossReporter(core, history),
    flushWatermarks: () => replica.watermarks.flush()
  })
  cluster.onChange(catchUps.reconsider)
  cluster.buckets.onChange(catchUps.reconsider)
  return { exchange, catchUps }
}

/** Tells the operator, in the log and in the history of `anneal status`. The partitions of one tick share a message. */
function possibleLossReporter({ selfId, timers, log }: NodeCore, history: History) {
  const partitions: number[] = []
  const nodes = new Set<string>()
  const report = () => {
    const count = partitions.length === 1 ? '1 partition' : `${partitions.length} partitions`
    const subject = `catch-up of consistent keys on ${selfId}`
    const detail = `confirmed writes may be lost and revisions may repeat in ${count}, because ${selfId} lost data and the cluster has removed ${[...nodes].join(', ')}`
    log.warn({ partitions: partitions.splice(0) }, `${subject}: ${detail}`)
    history.record({ kind: 'repair', subject, outcome: 'incomplete', detail })
    nodes.clear()
  }
  return (partition: number, removed: readonly string[]): void => {
    for (const id of removed) nodes.add(id)
    if (partitions.push(partition) === 1) timers.atEndOfTick(report)
  }
}
