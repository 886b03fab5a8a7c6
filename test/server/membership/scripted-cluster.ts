import { AnnealError } from '../../../core/errors.ts'
import { receiptWindowMs as usualWindowMs } from '../../../core/limits.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Ring } from '../../../ring/ring.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { StageRequest } from '../../../server/membership/membership-admin.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'
import { OperatedCluster } from './operated-cluster.ts'

const partitions = 8
/** A node with so little space refuses values. */
const nearlyFullBytes = 100 * 1024 * 1024

/** The one key of a script. */
export const key = keyOf(Buffer.from('b'), Buffer.from('k'))
export const partition = partitionOf(key.ringPosition, partitions)

/** Longer than a change waits for an old member that is down. */
export const longMs = 45_000

/** Only the change itself moves rows. */
export const noRepair = ['repair.enabled=false', 'hints.enabled=false', 'readRepair.mode=off']

/** Takes one key through an exact sequence of events, to show what a rule of the protocol prevents. */
export class ScriptedCluster extends OperatedCluster {
  /** Starts the initial members, and then the spare nodes, which wait to join. */
  static async open(
    initialMembers: number,
    spares: number,
    settings = noRepair,
    receiptWindowMs = usualWindowMs
  ): Promise<ScriptedCluster> {
    const cluster = new ScriptedCluster({
      initialMembers,
      nodes: initialMembers + spares,
      partitions,
      settings,
      receiptWindowMs
    })
    const ids = cluster.sim.nodes.map(({ id }) => id)
    await cluster.startNodes(...ids.slice(0, initialMembers))
    await cluster.startNodes(...ids.slice(initialMembers))
    return cluster
  }

  /** Waits until these nodes, by default all running ones, are in the phase. */
  untilPhase(phase: Ring['phase'], ids = this.running.map(({ id }) => id)): Promise<void> {
    return this.until(`${ids} reach ${phase}`, () => ids.every((id) => this.phaseOf(id) === phase))
  }

  phaseOf(id: string): Ring['phase'] {
    return this.node(id).cluster.ring.phase
  }

  async change(id: string, steps: StageRequest): Promise<void> {
    await this.commit(steps, { id, force: true })
  }

  /** Unlike `startNodes`, it does not wait for the links, which may be cut. */
  async restart(id: string): Promise<void> {
    void this.host(id).start()
    await this.until(`${id} is ready`, () => this.host(id).node?.lifecycle.isReady === true)
  }

  /** Cuts all links between the two groups and waits until they have noticed. */
  async cut(left: readonly string[], right: readonly string[]): Promise<void> {
    const pairs = left.flatMap((a) => right.map((b) => [a, b] as const))
    for (const [a, b] of pairs) this.sim.network.cut(a, b)
    const misses = (id: string, other: string) => this.host(id).node?.peers.isUp(other) !== true
    await this.until('the cut is noticed', () =>
      pairs.every(([a, b]) => misses(a, b) && misses(b, a))
    )
  }

  async fillDisks(...ids: readonly string[]): Promise<void> {
    for (const id of ids) this.host(id).disk.freeBytes = nearlyFullBytes
    await this.until(`${ids} are full`, () => ids.every((id) => this.node(id).disk.full !== null))
  }

  /** Resolves with the coordinator, or with the error code. */
  write(id: string, value: string, w: QuorumSpec = 'quorum'): Promise<string> {
    const request = { contentType: 'text/plain', meta: [], value: Buffer.from(value), w }
    const written = this.node(id).data.put('b', 'k', { ...request, sloppy: false })
    return this.sim.settle(written.then(({ coordinator }) => coordinator, codeOf))
  }

  /** Resolves with the values, or with the error code. */
  read(id: string, r: QuorumSpec = 'quorum'): Promise<string> {
    const read = this.node(id).data.get('b', 'k', { r, sloppy: false })
    const values = read.then(({ siblings }) =>
      siblings.map(({ value }) => Buffer.from(value ?? []))
    )
    return this.sim.settle(values.then(String, codeOf))
  }

  /** The running nodes that have the key in a row or in a hint. */
  get holders(): string[] {
    return this.running
      .filter(
        ({ store, handoff }) => storedRow(store, key) !== null || handoff.store.backlog().length > 0
      )
      .map(({ id }) => id)
  }
}

function codeOf(thrown: unknown): string {
  return AnnealError.from(thrown).code
}
