import type { Ring } from '../../../ring/ring.ts'
import type { Node } from '../../../server/node/node.ts'
import { isLater } from '../../../storage/versions/merge.ts'
import type { Version } from '../../../storage/versions/version.ts'
import { versionsOnDisk } from '../checks/disk-inspection.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { CommandHistory } from './command-history.ts'

const pollMs = 50
/** A round trip over a slower link can take longer than the second for which a proposer waits. */
const reachableLatencyMsMax = 400
/** After an outage, a dial may have to time out, and the next one follows after a backoff. */
const reconnectMs = 8000

const versionOn = ({ disk }: SimNode, { key }: CommandHistory) => versionsOnDisk(disk, key.id)[0]

function lacks(host: SimNode, history: CommandHistory, version: Version): boolean {
  const held = versionOn(host, history)
  return held === undefined || isLater(version, held)
}

/**
 * Recognises the two losses that no protocol survives (docs/reference/guarantees.md), from the simulated disks, processes and
 * links. The later answers about such a key are not judged.
 *
 * - The only replica of the key loses data.
 * - A disk has silently lost a write, and a majority without that write acts while all its other copies are out of reach.
 */
export class SilentLosses {
  readonly #cluster: SimCluster
  readonly #histories: readonly CommandHistory[]
  readonly #victim: SimNode
  /** The latest version of each key that the victim has silently lost, until it has that version or a later one again. */
  readonly #lost = new Map<CommandHistory, Version>()
  /** The keys that have had the victim as their only replica. */
  readonly #unreplicated = new Set<CommandHistory>()
  /** When each link was last out of order, by the ids of its two nodes. */
  readonly #outageMs = new Map<string, number>()

  constructor(cluster: SimCluster, histories: readonly CommandHistory[], victim: SimNode) {
    this.#cluster = cluster
    this.#histories = histories
    this.#victim = victim
    victim.disk.onLoss = (rowId, isSilent) => {
      for (const history of histories) {
        const { id } = history.key
        // A large value has a row of its own. Its loss is not silent, because the key's row refers to it.
        if (rowId === null || rowId === id) this.#noteLoss(history, isSilent)
        else if (rowId.startsWith(id.slice(1), 1)) this.#noteLoss(history, false)
      }
    }
    cluster.network.onLost = (from, to) => this.#noteOutage(from, to)
    for (const history of histories) history.onBusy = () => this.#judge(history)
  }

  /** Watches the links from now on, for this long. */
  start(forMs: number): void {
    const { time, nodes } = this.#cluster
    for (const a of nodes)
      for (const b of nodes) if (!this.#isInOrder(a, b)) this.#noteOutage(a.id, b.id)
    for (const history of this.#lost.keys()) this.#judge(history)
    if (forMs + reconnectMs > 0) time.schedule(() => this.start(forMs - pollMs), pollMs)
  }

  /** Call it when a node has started. */
  watch(node: Node): void {
    if (node.id !== this.#victim.id) return
    this.#noteLayouts(node)
    node.cluster.onChange(() => this.#noteLayouts(node))
  }

  #noteLayouts({ id, cluster }: Node): void {
    if (cluster.id === null) return
    for (const history of this.#histories) {
      if (cluster.ring.inForce.some(({ replicas }) => replicas[history.partition]?.join() === id))
        this.#unreplicated.add(history)
    }
  }

  #noteLoss(history: CommandHistory, isSilent: boolean): void {
    if (this.#unreplicated.has(history)) history.excuse('the only replica has lost data')
    const [version, earlier] = [versionOn(this.#victim, history), this.#lost.get(history)]
    if (isSilent && version && (earlier === undefined || isLater(version, earlier)))
      this.#lost.set(history, version)
  }

  #judge(history: CommandHistory): void {
    const lost = this.#lost.get(history)
    if (lost === undefined || this.#victim.state === 'down') return
    if (!lacks(this.#victim, history, lost)) return void this.#lost.delete(history)
    for (const host of this.#cluster.nodes) {
      const ring = host.node?.cluster.ring
      // A membership change reads the key from a majority too.
      if (ring === undefined || (!history.isBusy && ring.phase === 'settled')) continue
      if (this.#isHiddenFrom(host, ring, history, lost))
        history.excuse(`${this.#victim.id} has lost a write, and ${host.id} reaches no other copy`)
    }
  }

  /** Whether a majority with the victim lacks a write up to `lost`, and the host reaches no replica that has it. */
  #isHiddenFrom(host: SimNode, ring: Ring, history: CommandHistory, lost: Version): boolean {
    if (!ring.holds(history.partition, host.id)) return false
    return ring.inForce.some((layout) => {
      const ids = layout.replicas[history.partition] ?? []
      const replicas = this.#cluster.nodes.filter(({ id }) => ids.includes(id))
      const isHidden = (version: Version) => {
        const holders = replicas.filter((one) => !lacks(one, history, version))
        const isMinority = 2 * holders.length < ids.length && !holders.includes(this.#victim)
        return isMinority && !holders.some((holder) => this.#reaches(host, holder))
      }
      const versions = replicas.flatMap((one) => versionOn(one, history) ?? [])
      return (
        replicas.includes(this.#victim) &&
        versions.some((version) => isHidden(isLater(version, lost) ? lost : version))
      )
    })
  }

  #reaches(a: SimNode, b: SimNode): boolean {
    const outageMs = this.#outageMs.get(`${a.id} ${b.id}`) ?? Number.NEGATIVE_INFINITY
    return a === b || (this.#isInOrder(b, a) && this.#cluster.time.nowMs > outageMs + reconnectMs)
  }

  /** A node dials its peers when it starts, so the victim's own restart is no outage. */
  #isInOrder(from: SimNode, to: SimNode): boolean {
    const { network } = this.#cluster
    return (
      (from.state === 'up' || from === this.#victim) &&
      !from.isPaused &&
      !network.isCut(from.id, to.id) &&
      network.latencyOf(from.id, to.id).maxMs <= reachableLatencyMsMax
    )
  }

  #noteOutage(a: string, b: string): void {
    const { nowMs } = this.#cluster.time
    this.#outageMs.set(`${a} ${b}`, nowMs).set(`${b} ${a}`, nowMs)
  }
}
