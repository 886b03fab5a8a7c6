import { majority } from '../../../ring/quorum.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { WriteReply } from '../../../server/data/data-request.ts'
import type { Node } from '../../../server/node/node.ts'
import { keyNamed } from './disk-inspection.ts'
import type { KeyHistory, WriteId, WriteRecord } from './key-history.ts'
import type { RequestLayouts } from './layout-history.ts'
import type { Confirmation } from './quorum-overlap.ts'
import { type CheckOptions, type ReadCheck, regionOf } from './read-check.ts'

/** The state at the start of a write. */
export interface Started {
  readonly lives: ReadonlyMap<string, number>
  readonly layouts: () => RequestLayouts
}

/** Records each write in its key's history, with the copies that its acknowledgement promises. */
export class WriteCheck {
  readonly #options: CheckOptions
  readonly #reads: ReadCheck
  #lastId = 0

  constructor(options: CheckOptions, reads: ReadCheck) {
    this.#options = options
    this.#reads = reads
  }

  nextId(): WriteId {
    return ++this.#lastId
  }

  start(node: Node): Started {
    return { lives: this.#lives(), layouts: this.#options.layouts.watch(node) }
  }

  /** Records a new write and the writes that its client has seen. */
  begin(
    node: Node,
    history: KeyHistory,
    kind: 'put' | 'delete',
    seen: ReadonlySet<WriteId>,
    takesAll: boolean,
    ttlSeconds?: number,
    id = this.nextId()
  ): WriteRecord {
    const record: WriteRecord = {
      ...(ttlSeconds !== undefined && { ttlMs: ttlSeconds * 1000 }),
      id,
      kind,
      seen,
      takesAll,
      invokedMs: this.#nowMs,
      node: node.id,
      confirmations: [],
      coordinator: null,
      givenUpMs: null
    }
    history.begin(record)
    return record
  }

  acknowledge(
    history: KeyHistory,
    record: WriteRecord,
    { answered, hinted, coordinator }: WriteReply,
    w: QuorumSpec,
    started: Started
  ): void {
    const layouts = started.layouts()
    this.#reads.checkQuorum(
      { id: record.node },
      history,
      `write ${record.id} with w=${w}`,
      w,
      answered,
      layouts
    )
    // Fallbacks deliver their hints later, to replicas that are unknown here.
    const confirmation = this.#confirmation(
      w,
      regionOf(this.#options.cluster, record.node),
      { answered, hinted },
      layouts
    )
    history.acknowledge(record, confirmation)
    const life = started.lives.get(coordinator)
    const isReplica =
      layouts.isSettled && this.#replicasOf(record.node, history).includes(coordinator)
    if (isReplica && life !== undefined && life === this.#lives().get(coordinator)) {
      record.coordinator = `${coordinator}/${life}/${layouts.era}`
      if (this.#options.copiesLost() === 0) history.confirmEarlierWrites(record, confirmation)
    }
  }

  /** Records that an operator restored a quarantined write with a quorum. */
  restore(node: Node, history: KeyHistory | undefined, id: WriteId): void {
    const layouts = this.#options.layouts.watch(node)()
    const answered = layouts.needed('quorum', null)
    const confirmation = this.#confirmation('quorum', null, { answered, hinted: 0 }, layouts)
    history?.restore(id, confirmation)
  }

  #confirmation(
    w: QuorumSpec,
    region: string | null,
    { answered, hinted }: Pick<WriteReply, 'answered' | 'hinted'>,
    { places, era, isSettled, copiesKept, ...layouts }: RequestLayouts
  ): Confirmation {
    const replicas = answered - hinted
    const inRegions = places.heard(w, region, { answered, hinted })
    const isMajority = isSettled
      ? replicas >= majority(places.total)
      : hinted === 0 && layouts.isMajority(w, region)
    const layout = {
      era,
      isSettled,
      copiesKept,
      isMajority,
      regions: isSettled ? places.majorities(inRegions) : [],
      isAll: replicas >= places.total
    }
    return { atMs: this.#nowMs, replicas, copies: answered, inRegions, layout }
  }

  /** Only replicas keep the writes they coordinate. A fallback deletes them after handoff. */
  #replicasOf(asked: string, history: KeyHistory): readonly string[] {
    const up = this.#options.cluster.nodes.find(({ id }) => id === asked)?.node
    if (up === undefined || up === null) return []
    const { ring } = up.cluster
    const key = keyNamed(history.name, this.#options.parameters.mode)
    return ring.replicas(partitionOf(key.ringPosition, ring.partitions))
  }

  #lives(): Map<string, number> {
    return new Map(this.#options.cluster.nodes.map(({ id, lives }) => [id, lives]))
  }

  get #nowMs(): number {
    return this.#options.cluster.time.nowMs
  }
}
