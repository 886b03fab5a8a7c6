import { hintsReport } from '../repair/hints/hints-report.ts'
import { targetOf } from '../ring/topology.ts'
import type { Node } from '../server/node/node.ts'
import { repairReport, runReport } from '../server/node/repair-report.ts'
import { type WatermarkReport, watermarkReport } from '../server/node/watermark-report.ts'
import { Alarms } from './alarms.ts'
import type { EventTexts } from './event-feed.ts'
import type { StateEvent } from './event-schemas.ts'
import { MemberViews } from './member-views.ts'
import { partitionStates } from './partition-states.ts'
import { RequestRates } from './request-rates.ts'

const runsShown = 5
/** The watermark report is costly and changes rarely. */
const readsPerWatermarkReport = 5

/** Builds the dashboard's events from the state of a node. */
export class DashboardState {
  readonly rates = new RequestRates()
  readonly #node: Node
  readonly #views: MemberViews
  readonly #alarms = new Alarms()
  #ring = { key: '', text: '' }
  #topology = ''
  #isReadingTopology = false
  #watermarks: WatermarkReport
  #damaged = { rows: 0, unreadableSlices: 0 }
  #reads = 0

  constructor(node: Node) {
    this.#node = node
    this.#views = new MemberViews(node)
    this.#watermarks = watermarkReport(node)
  }

  read(): EventTexts {
    const node = this.#node
    this.#views.refresh()
    void this.#countDamage()
    void this.#readTopology()
    if (++this.#reads % readsPerWatermarkReport === 0) this.#watermarks = watermarkReport(node)
    const report = repairReport(node.repair.service, node.repair.governor, node.clock.now())
    const state = this.#state(report)
    return new Map([
      ['ring', this.#ringText(state.members.map(({ id }) => id))],
      ['partitions', JSON.stringify({ partitions: partitionStates(report.partitions) })],
      ...(this.#topology === '' ? [] : [['topology', this.#topology] as const]),
      ['state', JSON.stringify(state)]
    ])
  }

  #ringText(nodes: readonly string[]): string {
    const { ring } = this.#node.cluster
    const { epoch, inForce, dead } = ring
    const key = [epoch, ...nodes].join()
    if (key === this.#ring.key) return this.#ring.text
    const indexes = (ids: readonly string[]) => ids.map((id) => nodes.indexOf(id))
    const target = targetOf(ring).replicas
    const replicas = target.map((_, partition) => indexes(ring.replicas(partition)))
    const incoming = target.map((ids, partition) =>
      indexes(ids.filter((id) => !dead.has(id) && !inForce[0]?.replicas[partition]?.includes(id)))
    )
    this.#ring = { key, text: JSON.stringify({ epoch, nodes, replicas, incoming }) }
    return this.#ring.text
  }

  /** During a change this asks the other nodes, so a later event shows the result. */
  async #readTopology(): Promise<void> {
    if (this.#isReadingTopology) return
    this.#isReadingTopology = true
    const { topology, log } = this.#node
    try {
      this.#topology = JSON.stringify(await topology.status())
    } catch (error) {
      log.warn({ err: error }, 'cannot read the topology for the dashboard')
    }
    this.#isReadingTopology = false
  }

  #state(report: ReturnType<typeof repairReport>): StateEvent {
    const node = this.#node
    const { cluster, repair, replica, config } = node
    const facts = {
      at: node.clock.now(),
      node: {
        id: node.id,
        version: node.release,
        state: node.state,
        uptimeSeconds: Math.floor(node.uptimeMs / 1000)
      },
      cluster: {
        name: config.cluster.name,
        epoch: cluster.ring.epoch,
        partitions: cluster.ring.partitions
      },
      members: this.#views.members,
      requests: this.rates.take(node.clock.monotonic()),
      repair: repairState(node, report),
      hints: [...hintsReport(repair.hints)],
      watermarks: this.#watermarks,
      quarantine: { count: replica.quarantine.count, bytes: replica.quarantine.bytes },
      damage: {
        isSalvaged: node.isSalvaged,
        ...this.#damaged,
        leaves: repair.scrubbed.leaves,
        scrubbedRows: repair.scrubbed.rows,
        scrubRounds: repair.scrubbed.rounds
      }
    }
    const notReady = node
      .readiness()
      .filter(({ ok }) => !ok)
      .map(({ name, detail }) => `not ready: ${name}: ${detail}`)
    const notServing = node.shortage === null ? notReady : [...notReady, node.shortage]
    return { ...facts, alarms: this.#alarms.of({ ...facts, notServing }) }
  }

  /** prom-client reads counters asynchronously, so the next event shows the result. */
  async #countDamage(): Promise<void> {
    const { damagedRows, unreadableSlices } = this.#node.metrics
    const [rows, slices] = await Promise.all([damagedRows.get(), unreadableSlices.get()])
    this.#damaged = {
      rows: rows.values[0]?.value ?? 0,
      unreadableSlices: slices.values[0]?.value ?? 0
    }
  }
}

function repairState({ repair, config }: Node, report: ReturnType<typeof repairReport>) {
  const { service, governor } = repair
  const { summary, partitions: pairs, ...rest } = report
  const peers = [...service.totals.byPeer.values()]
  const runs = service.runs.list().slice(0, runsShown)
  return {
    ...rest,
    isPaused: service.isPaused,
    isEnabled: config.repair.enabled,
    oldestEqualSeconds: summary.oldestEqualSeconds,
    neverEqual: summary.neverEqual,
    pairs: summary.partitions,
    runs: runs.map((run) => runReport(run, governor.pace)),
    // Only sessions that this node initiated count: a responder does not learn the differences.
    totals: {
      differences: sum(pairs, (pair) => pair.differences),
      rows: sum(pairs, (pair) => pair.rowsSent + pair.rowsReceived),
      dataBytes: sum(pairs, (pair) => pair.bytesSent + pair.bytesReceived),
      indexBytes: sum(peers, (peer) => peer.counters.indexBytes),
      roundTrips: sum(peers, (peer) => peer.counters.roundTrips),
      sessions: sum(peers, (peer) => peer.ends.done)
    }
  }
}

function sum<Item>(items: readonly Item[], value: (item: Item) => number): number {
  return items.reduce((total, item) => total + value(item), 0)
}
