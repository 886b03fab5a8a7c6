import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { send, sendJson } from '../../support/http-request.ts'
import { read, treesOf } from '../../support/repair-calls.ts'
import type { ClusterProcess } from '../harness/cluster-process.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { bucketTypes, ExpectedKey } from './expected-key.ts'
import { type Fault, inflict, isOwnFile, type Snapshot, takeSnapshot } from './file-faults.ts'

const keysPerType = 4
const pollMs = 200
const healSeconds = 60
const snapshotsKept = 3

/** Runs trials on one cluster. A trial harms a file of the victim, uses all keys, and waits until the victim has healed. */
export class Sweep {
  readonly victim: ServerProcess
  readonly #cluster: ClusterProcess
  readonly #random: SeededRandom
  readonly #keys = bucketTypes.flatMap((type) =>
    Array.from({ length: keysPerType }, (_, i) => new ExpectedKey(type, `k${i}`))
  )
  #snapshots: Snapshot[] = []

  constructor(cluster: ClusterProcess, random: SeededRandom) {
    this.#cluster = cluster
    this.#random = random
    this.victim = random.pick(cluster.nodes)
  }

  /** Creates the keys, and restarts the victim so that it has tables and earlier files. */
  async prepare(): Promise<void> {
    const { victim } = this
    for (const type of bucketTypes) {
      const create = () => sendJson(victim.url, 'PUT', `/buckets/${type}`, { type })
      await victim.until(`created the bucket ${type}`, async () => (await create()).status < 300)
    }
    for (let i = 0; i < 4; i++) await this.#writeSome()
    await victim.end('SIGTERM')
    await this.#remember()
    await victim.start()
    await this.#untilHealed()
  }

  /** Returns what was harmed, and whether the victim has reported damage. */
  async trial(fault: Fault): Promise<string> {
    const { victim } = this
    const from = victim.log.length
    await this.#remember()
    await this.#writeSome()
    const signal = fault.isRunning ? null : this.#signalFor(fault)
    if (signal !== null) await victim.end(signal)
    // A compaction must not delete the chosen table before it is harmed.
    else victim.signal('SIGSTOP')
    await this.#remember()
    const harmed = await inflict(fault, victim.settings.data, this.#snapshots, this.#random)
    if (signal === null) await this.#useWhileDamaged()
    else await victim.start().then(() => this.#use())
    await this.#untilHealed()
    const isNoticed = victim.log.slice(from).some(({ msg }) => /database is damaged/.test(msg))
    if (isOwnFile(fault.kind)) assert.ok(!isNoticed, `${harmed} costs the node no rows`)
    // A kill may leave a last record that was never acknowledged.
    else if (signal === 'SIGTERM') assert.ok(isNoticed, `the node notices ${harmed}`)
    return `${harmed}, ${signal ?? 'running'}${isNoticed ? ', noticed' : ''}`
  }

  /** Only a kill leaves the opening mark. */
  #signalFor({ kind }: Fault): NodeJS.Signals {
    return kind === 'opening' || this.#random.chance(0.5) ? 'SIGKILL' : 'SIGTERM'
  }

  async #remember(): Promise<void> {
    const snapshot = await takeSnapshot(this.victim.settings.data)
    this.#snapshots = [...this.#snapshots.slice(-snapshotsKept), snapshot]
  }

  /** LevelDB may abort at a block that goes bad under it. The node gets one restart then. */
  async #useWhileDamaged(): Promise<void> {
    const { victim } = this
    let isSupervised = true
    void victim.ended.then(() => isSupervised && victim.spawn())
    victim.signal('SIGCONT')
    try {
      await this.#use()
      await this.#untilHealed()
    } finally {
      isSupervised = false
    }
  }

  async #use(): Promise<void> {
    const { urls } = this.#cluster
    await Promise.all(this.#keys.flatMap((key) => urls.map((url) => key.read(url))))
    await this.#writeSome()
  }

  /** Writes or deletes one key of each type through each node. Some values get rows of their own. */
  async #writeSome(): Promise<void> {
    const random = this.#random
    const writes = bucketTypes.flatMap((type, typeIndex) => {
      const first = random.int(keysPerType)
      return this.#cluster.urls.map((url, i) => {
        const key = this.#keys[typeIndex * keysPerType + ((first + i) % keysPerType)]
        const bytes = type !== 'crdt' && random.chance(0.2) ? 5000 : 20
        const value = Buffer.from(random.bytes(bytes)).toString('hex')
        return key?.write(url, random.chance(0.25) ? null : value)
      })
    })
    await Promise.all(writes)
  }

  async #untilHealed(): Promise<void> {
    let problem: unknown
    const isHealed = async () => {
      problem = await this.#assertHealed().catch((thrown: unknown) => thrown)
      if (problem !== undefined) await sleep(pollMs)
      return problem === undefined
    }
    await this.victim.until('healed', isHealed, healSeconds).catch((thrown: Error) => {
      throw new Error(thrown.message, { cause: problem })
    })
  }

  /** The victim has the same rows as the others in intact files, votes, and serves reads. */
  async #assertHealed(): Promise<void> {
    const { victim } = this
    const trees = await Promise.all(this.#cluster.nodes.map((node) => treesOf(node)))
    assert.equal(new Set(trees.map((all) => all.map(({ root }) => root).join())).size, 1)
    const { text } = await send(victim.url, 'GET', '/metrics')
    assert.match(text, /^anneal_consistent_partitions_abstaining\S* 0$/m)
    assert.match(text, /^anneal_watermark_partitions_behind\S* 0$/m)
    assert.ok((await treesOf(victim, true)).every(({ verified }) => verified))
    const { overview } = await read<{ overview: { health: { state: string } } }>(
      victim,
      '/admin/status'
    )
    assert.equal(overview.health.state, 'healthy', JSON.stringify(overview.health))
  }
}
