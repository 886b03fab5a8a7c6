import { noWatermark, type WatermarkVector } from '../../../repair/tombstones/watermark-vector.ts'
import { majority } from '../../../ring/quorum.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Ring } from '../../../ring/ring.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { ClusterState } from '../../../server/cluster/cluster-state.ts'
import type { Node } from '../../../server/node/node.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { FaultEvent } from '../faults/fault-injector.ts'
import { ReplicaPlacement } from '../workload/replica-placement.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { Era } from './quorum-overlap.ts'

/** The layouts under which a request ran. */
export interface RequestLayouts extends Era {
  /** The replica counts of the newest layout. */
  readonly places: ReplicaPlacement
  /** The fewest answers that this quorum needs in any of the layouts. */
  readonly needed: (quorum: QuorumSpec, region: string | null) => number
  /** Whether this quorum is a majority in each of the layouts. */
  readonly isMajority: (quorum: QuorumSpec, region: string | null) => boolean
  /** See `ConfirmedIn`. */
  readonly copiesKept: () => number
}

interface Epoch {
  /** The order in which the epochs were first seen. */
  readonly index: number
  /** Null unless the epoch is settled. */
  readonly era: number | null
  /** For each layout in force, the oldest first. */
  readonly placements: readonly ReplicaPlacement[]
  readonly smallestMajority: number
  readonly hasDead: boolean
}

const founding = 'founding'

/** Records every epoch that a node enters, so that the checks know what a request was promised. */
export class LayoutHistory {
  readonly events: FaultEvent[] = []
  readonly #cluster: SimCluster
  readonly #epochs = new Map<string, Epoch>()
  /** The latest process of each node. After a crash it still shows what the node believed. */
  readonly #processes = new Map<string, Node>()
  /** The partitions that each node has held, and the partitions that it has given up at least once. */
  readonly #held = new Map<string, { ever: Set<number>; lost: Set<number> }>()
  readonly #founding: Epoch
  #eras = 1

  constructor(cluster: SimCluster, places: ReplicaPlacement) {
    this.#cluster = cluster
    const smallestMajority = majority(places.total)
    this.#founding = { index: 0, era: 0, placements: [places], smallestMajority, hasDead: false }
    this.#epochs.set(founding, this.#founding)
  }

  /** Whether any node has announced a layout. */
  get hasChanged(): boolean {
    return this.#epochs.size > 1
  }

  /** The fewest replicas that a key had in any layout. */
  get fewestReplicas(): number {
    const all = [...this.#epochs.values()].flatMap(({ placements }) => placements)
    return Math.min(...all.map(({ total }) => total))
  }

  /** Follows a node that has just started. */
  follow({ node }: SimNode): void {
    if (node === null) return
    this.#processes.set(node.id, node)
    let last = ''
    const note = () => {
      const state = node.cluster
      if (state.id !== null) this.#noteHeld(node.id, state.ring)
      if (nameOf(state) === last) return
      last = nameOf(state)
      this.#epochOf(state)
      if (last === founding) return
      const text = `${node.id} enters ${describe(state)}`
      this.events.push({ atMs: this.#cluster.time.nowMs, text })
    }
    node.cluster.onChange(note)
    note()
  }

  /** Call when a request starts, and call the result when it ends. Further nodes may take part. */
  watch(node: Node): () => RequestLayouts {
    const first = this.#epochOf(node.cluster)
    return () => this.#layoutsBetween(first, this.#epochOf(node.cluster))
  }

  /** Whether the node, running or not, last believed that it was a filled replica, and may go on doing so in `ring`. */
  isFilled({ id }: SimNode, partition: number, ring: Ring): boolean {
    if (!this.hasChanged) return true
    const node = this.#processes.get(id)
    if (node === undefined || node.cluster.id === null) return false
    const own = node.cluster.ring
    // A pending replica may have missed a cancel. It is then filled again when it learns of the later layout.
    const holds =
      own.epoch === ring.epoch ? own.holds(partition, id) : own.replicas(partition).includes(id)
    return holds && node.replica.filled.has(partition)
  }

  /** The last watermark of the node, running or not. */
  watermarkOf({ id }: SimNode, partition: number): WatermarkVector {
    return this.#processes.get(id)?.replica.watermarks.vector(partition) ?? noWatermark
  }

  /** Whether the node has ever stopped being a replica of the key, and so may have deleted its row. */
  hasGivenUp({ id }: SimNode, key: ObjectKey): boolean {
    if (!this.hasChanged) return false
    return (
      this.#held.get(id)?.lost.has(partitionOf(key.ringPosition, this.#cluster.partitions)) === true
    )
  }

  #noteHeld(id: string, ring: Ring): void {
    const held = this.#held.get(id) ?? { ever: new Set(), lost: new Set() }
    this.#held.set(id, held)
    for (let partition = 0; partition < ring.partitions; partition++) {
      if (ring.holds(partition, id)) held.ever.add(partition)
      else if (held.ever.has(partition)) held.lost.add(partition)
    }
  }

  #epochOf(state: ClusterState): Epoch {
    const { ring } = state
    const known = this.#epochs.get(nameOf(state))
    if (known !== undefined) return known
    const lists = ring.inForce.flatMap(({ replicas }) => replicas)
    const epoch = {
      index: this.#epochs.size,
      era: ring.phase === 'settled' ? this.#eras++ : null,
      placements: ring.inForce.map(({ replication }) => ReplicaPlacement.of(replication)),
      smallestMajority: majority(Math.min(...lists.map(({ length }) => length))),
      hasDead: ring.dead.size > 0
    }
    this.#epochs.set(nameOf(state), epoch)
    return epoch
  }

  #layoutsBetween(first: Epoch, last: Epoch): RequestLayouts {
    const since = () => [...this.#epochs.values()].slice(Math.min(first.index, last.index))
    const era = first === last ? first.era : null
    const epochs = era === null ? since() : [first]
    const placements = epochs.flatMap((epoch) => epoch.placements)
    // A quorum does not wait for the one node that may be dead.
    const dead = epochs.some(({ hasDead }) => hasDead) ? 1 : 0
    return {
      era: era ?? this.#eras,
      isSettled: era !== null,
      places: last.placements.at(-1) ?? new ReplicaPlacement([]),
      needed: (quorum, region) =>
        Math.min(...placements.map((places) => places.needed(quorum, region))) - dead,
      isMajority: (quorum, region) =>
        placements.every((places) => places.needed(quorum, region) >= majority(places.total)),
      copiesKept: () => {
        if (era !== null && first.index === this.#epochs.size - 1) return Number.POSITIVE_INFINITY
        return Math.min(...since().map(({ smallestMajority }) => smallestMajority))
      }
    }
  }
}

/** Layout 0 and the ring of an empty node count as one epoch. */
function nameOf({ hasChangedMembers, ring }: ClusterState): string {
  return hasChangedMembers ? ring.epoch : founding
}

function describe({ metadata, ring }: ClusterState): string {
  const { number, id = '' } = metadata.layouts.at(-1) ?? {}
  return `phase ${ring.phase} of layout ${number} (${id.slice(0, 4)})`
}
