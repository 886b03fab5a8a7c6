import { provingRound } from './anti-entropy.ts'
import { announce, complete, putInForce, settle, stateNoLeftovers } from './changes.ts'
import { Clients } from './clients.ts'
import { allIds, Cluster, type Log } from './cluster.ts'
import {
  changeEvents,
  type Faults,
  faultEvents,
  repairEvents,
  requestEvents,
  shuffled
} from './events.ts'
import { repairAll } from './faults.ts'
import type { Activity, Trouble } from './history.ts'
import type { Rules } from './rules.ts'
import { areIdentical } from './versions.ts'

export interface Outcome {
  readonly troubles: readonly Trouble[]
  /** Counted before healing. */
  readonly activity: Activity
}

/** The faults of each kind of life. All kinds have pauses, cuts, and lost and late messages. */
export const kinds = {
  network: {},
  crashes: { crashes: true },
  disks: { crashes: true, disks: true },
  death: { crashes: true, death: true },
  all: { crashes: true, disks: true, death: true },
  regions: { crashes: true, regions: true },
  regionsAndAll: { crashes: true, disks: true, death: true, regions: true }
} satisfies Record<string, Faults>

const eventsPerLife = 320
/** Each life scales each weight by one of these. So some rarely gossip, and others rarely write. */
const weightFactors = [0.3, 1, 1, 2.5]

/**
 * One life of a model of changing members: one key on six nodes, with random requests, faults and
 * changes. The model shares no code with the server. It checks the protocol, not the program.
 */
export function life(seed: number, faults: Faults, rules: Rules, log?: Log): Outcome {
  const cluster = new Cluster(seed, rules, log)
  const clients = new Clients(cluster, faults.regions)
  let total = 0
  const events = [
    ...requestEvents(cluster, clients),
    ...repairEvents(cluster),
    ...changeEvents(cluster, faults),
    ...faultEvents(cluster, faults)
  ].map(([weight, act]) => {
    total += weight * (cluster.pick(weightFactors) ?? 1)
    return { limit: total, act }
  })
  for (let step = 0; step < eventsPerLife; step++) {
    const node = cluster.pick(cluster.nodes.filter(({ isUp }) => isUp))
    if (node === undefined) break
    const holder = () => cluster.node(cluster.pick(node.view.holders) ?? node.id)
    const drawn = cluster.random.fraction() * total
    events.find(({ limit }) => drawn < limit)?.act(node, holder(), holder())
  }
  return healAndJudge(cluster, () => clients.deliverAllDelayed())
}

/** Ends the faults, moves the key to three random nodes, and compares them with the true history. */
export function healAndJudge(cluster: Cluster, deliverDelayed = () => {}): Outcome {
  const { history } = cluster
  const activity = { ...history.activity }
  cluster.log?.('-- the faults end')
  cluster.reconnect()
  const first = cluster.nodes.find(({ isUp }) => isUp) ?? cluster.node(0)
  cluster.gather(first)
  // A node that is declared dead is refused, even if it runs.
  for (const node of cluster.among(first.view.dead)) node.isDead = true
  cluster.reconnect()
  cluster.spread(first)
  const living = cluster.nodes.filter(({ isUp }) => isUp)
  for (const node of living) node.writes.clear()
  // Watermarks get the chance to rise too far before the last hints and messages arrive.
  for (let round = 0; round < 2; round++) provingRound(cluster, first)
  deliverDelayed()

  const members = living.map(({ id }) => id)
  const dead = allIds.filter((id) => !members.includes(id))
  const replicas = shuffled(cluster, members).slice(0, 3)
  const last = announce(cluster, first, { replicas, members, dead })
  putInForce(cluster, first)
  for (let round = 0; round < 4 && !first.view.isSettled; round++) {
    repairAll(cluster)
    for (const node of living) stateNoLeftovers(cluster, node)
    settle(cluster, first)
    complete(cluster, first)
  }
  repairAll(cluster)
  for (let round = 0; round < 2; round++) provingRound(cluster, first)

  const rows = cluster.among(replicas).map(({ disk }) => disk.row)
  history.checkSurvivors(rows.flat())
  if (rows.some((row) => !areIdentical(row, rows[0] ?? [])))
    history.troubles.add('the replicas differ')
  for (const { disk, isHolder } of living) {
    if (disk.metadata.settled !== last) history.troubles.add('the last change does not settle')
    if (disk.hints.length > 0 || (!isHolder && disk.row.length > 0)) {
      history.troubles.add('a row or hint is left over')
    }
  }
  return { troubles: [...history.troubles], activity }
}
