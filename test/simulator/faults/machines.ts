import { includesMember } from '../../../ring/layout.ts'
import { targetOf } from '../../../ring/ring.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { FaultInjector } from './fault-injector.ts'

/** Sets up spare machines, switches off the nodes that have left, and lets the victim die. */
export class Machines {
  readonly #cluster: SimCluster
  readonly #faults: FaultInjector
  readonly #random: SeededRandom
  /** The victim, from its death on. It may be switched on again by mistake. */
  dead: SimNode | null = null

  constructor(cluster: SimCluster, faults: FaultInjector) {
    this.#cluster = cluster
    this.#faults = faults
    this.#random = cluster.random.fork('machines')
  }

  /** The living machines that are not in service. */
  get off(): SimNode[] {
    return this.#cluster.nodes.filter((host) => host.isAbsent && host !== this.dead)
  }

  /** Whether all running nodes have found the cluster. Enough nodes with empty disks would found their own. */
  get areIntroduced(): boolean {
    return this.#cluster.present.every(({ node }) => node !== null && node.cluster.id !== null)
  }

  switchOn(host: SimNode): void {
    this.#faults.note(`${host.id} is switched on`)
    host.isAbsent = false
    void host.start()
  }

  /** Switches off a node that says that it has left, and sometimes erases its disk. */
  switchOffLeaver(mayErase: boolean): void {
    const left = this.#cluster.present.filter(
      ({ node, isPaused }) =>
        node?.cluster.self?.state === 'left' &&
        !includesMember(targetOf(node.cluster.ring), node.id) &&
        !isPaused
    )
    if (left.length === 0) return
    const host = this.#random.pick(left)
    const isErased = mayErase && this.#random.chance(0.5)
    this.#faults.note(`${host.id} has left and is switched off${isErased ? ' and erased' : ''}`)
    host.isAbsent = true
    host.crash()
    if (isErased) host.replaceDisk(new Map())
  }

  killVictim(): void {
    const { victim } = this.#faults
    if (victim.isAbsent) return
    this.#faults.note(`${victim.id} dies`)
    this.dead = victim
    victim.isAbsent = true
    victim.crash()
  }
}
