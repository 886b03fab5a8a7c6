import type { LifeParameters } from '../life-parameters.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { clonedDisk } from './cloned-disk.ts'

const triesMax = 20

/** Simulates operators who give an empty node the rows of a twin before it starts. */
export class Clones {
  readonly counts = { wiped: 0, replacement: 0 }
  readonly #cluster: SimCluster
  readonly #parameters: LifeParameters
  readonly #random: SeededRandom
  readonly #isSource: (host: SimNode) => boolean
  readonly #note: (text: string) => void

  constructor(
    cluster: SimCluster,
    parameters: LifeParameters,
    isSource: (host: SimNode) => boolean,
    note: (text: string) => void
  ) {
    this.#cluster = cluster
    this.#parameters = parameters
    this.#random = cluster.random.fork('clones')
    this.#isSource = isSource
    this.#note = note
  }

  /** Call it when a node has lost its disk. */
  afterWipe(host: SimNode): void {
    if (this.#random.chance(this.#parameters.cloneProbability)) this.#tryWhileDown(host, 'wiped')
  }

  /** Call it before a replacement is staged. It stops the new node only if that has no data, because only the victim may lose any. */
  beforeReplacement(id: string): void {
    const { cloneProbability, meetingsPerMinute } = this.#parameters
    const host = this.#cluster.nodes.find((one) => one.id === id)
    if (host?.node?.cluster.ring.memberIds.includes(id) !== false) return
    const hasData = [...'oh'].some((kind) => host.disk.rowsWritten(kind).length > 0)
    // A node without metadata joins the first cluster that it meets.
    if (hasData || meetingsPerMinute > 0 || !this.#random.chance(cloneProbability)) return
    this.#note(`${id} is stopped to become a clone`)
    host.crash()
    this.#tryWhileDown(host, 'replacement')
    this.#cluster.time.schedule(() => void host.start(), this.#random.between(2000, 20_000))
  }

  /** Asks random nodes until one agrees to be the source, or the receiver has started without a clone. */
  #tryWhileDown(host: SimNode, kind: keyof Clones['counts'], tries = triesMax): void {
    const { lives } = host
    const attempt = async () => {
      const source = this.#random.pick(this.#cluster.nodes)
      const disk = this.#isSource(source) ? await clonedDisk(source, host.id) : 'no source'
      if (host.lives !== lives) return
      if (typeof disk === 'string') return tries > 1 && this.#tryWhileDown(host, kind, tries - 1)
      this.#note(`${host.id} becomes a clone of ${source.id}`)
      this.counts[kind]++
      host.replaceDisk(disk)
    }
    this.#cluster.time.schedule(() => void attempt(), this.#random.between(0, 1500))
  }
}
