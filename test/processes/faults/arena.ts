import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { ClusterProcess, type ClusterSettings } from '../harness/cluster-process.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { ClientLoad } from './client-load.ts'
import { evidenceOf } from './evidence.ts'
import { watchHealing, withHealingSettings } from './healing.ts'
import { lwwBucket, Oracle } from './oracle.ts'

export interface ArenaOptions {
  readonly directory: string
  readonly rounds: number
  readonly isQuick: boolean
  readonly random: SeededRandom
  readonly say: (text: string) => void
}

type Replace = (node: ServerProcess) => Promise<unknown>

/** The default of a real cluster. */
const defaultPartitions = 256
const settleMs = 500
const attemptsMax = 4

/** The cluster, the clients and the oracle of one scenario. */
export class Arena {
  readonly directory: string
  readonly rounds: number
  readonly isQuick: boolean
  readonly random: SeededRandom
  readonly say: (text: string) => void
  readonly oracle = new Oracle()
  roundsDone = 0
  /** The longest time that the replicas took to converge without clients. */
  longestHealingMs = 0
  /** The clients of a scenario that does not call `begin`. */
  ownClients: Pick<ClientLoad, 'longestGapMs'> | null = null
  readonly #undo: (() => Promise<void> | void)[] = []
  #cluster: ClusterProcess | null = null
  #load: ClientLoad | null = null

  constructor(options: ArenaOptions) {
    this.directory = options.directory
    this.rounds = options.rounds
    this.isQuick = options.isQuick
    this.random = options.random
    this.say = options.say
    mkdirSync(this.directory, { recursive: true })
  }

  get cluster(): ClusterProcess {
    if (this.#cluster === null) throw new Error('the cluster has not been planned')
    return this.#cluster
  }

  get longestGapMs(): number {
    return (this.ownClients ?? this.#load)?.longestGapMs ?? 0
  }

  /** Names the nodes and makes their directories; `begin` starts them. */
  async plan(options: Omit<ClusterSettings, 'directory'> = {}): Promise<ClusterProcess> {
    this.#cluster = await ClusterProcess.plan({
      ...options,
      partitions: options.partitions ?? defaultPartitions,
      set: withHealingSettings(options.set ?? []),
      directory: join(this.directory, 'nodes'),
      // A scenario may mount a file system on the node's folder.
      dataOf: (id) => join(id, 'data')
    })
    return this.#cluster
  }

  /** Starts the cluster and the clients. `lwwShare` is the fraction of calls on `lww` keys. */
  async begin(lwwShare = 0): Promise<void> {
    const { nodes } = this.cluster
    await this.cluster.startAll()
    if (lwwShare > 0) await makeLwwBucket(this.cluster.node(1))
    this.#load = new ClientLoad(nodes, this.oracle, this.random.fork('clients'), lwwShare)
    this.#load.start()
    await sleep(settleMs)
  }

  /** Pauses the clients until `judge` resumes them. */
  async quiet(): Promise<void> {
    await this.#load?.stop()
  }

  /** Runs the clients for a while. */
  async pass(minMs: number, maxMs = minMs): Promise<void> {
    await sleep(this.random.between(minMs, maxMs))
  }

  /**
   * Checks the cluster after a fault. Starts all nodes, pauses the clients, and waits for the replicas to converge
   * before it reads all keys, because reads would repair them. If a node exits as its fault allows, `replace` restarts
   * it and the check starts over.
   */
  async judge(replace?: Replace): Promise<void> {
    await this.judgeAndStayQuiet(replace)
    this.#load?.start()
  }

  /** Like `judge`, but the clients stay paused. So every replica is known to have every write. */
  async judgeAndStayQuiet(replace: Replace = async () => {}): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      if (await this.#isWhole()) break
      const ended = this.cluster.nodes.filter(({ isRunning }) => !isRunning)
      if (ended.length === 0 || attempt === attemptsMax) {
        const logs = ended.map((node) => node.lastLines())
        throw new Error(['the judgement found no end', ...logs].join('\n'))
      }
      for (const node of ended) await replace(node)
    }
    for (const node of this.cluster.nodes) {
      for (const ending of node.unexpectedEndings.splice(0)) this.oracle.findings.surprise(ending)
      node.mayEnd = false
    }
  }

  /** False if a node exited or timed out. */
  async #isWhole(): Promise<boolean> {
    const { nodes } = this.cluster
    const { findings } = this.oracle
    try {
      await this.cluster.startAll()
    } catch (error) {
      if (nodes.every(({ isRunning }) => isRunning)) throw error
      return false
    }
    await this.#load?.stop()
    if (!(await this.#heals())) return false
    const wrongBefore = findings.wrongKeys
    const isWhole = await this.oracle.sweep(nodes)
    for (const key of findings.wrongKeys) {
      if (!wrongBefore.has(key)) findings.explain(await evidenceOf(nodes, key))
    }
    return isWhole
  }

  /** False if a node exited. */
  async #heals(): Promise<boolean> {
    const outcome = await watchHealing(this.cluster.nodes)
    if (outcome.kind === 'nodeEnded') return false
    const { wrong, equalAfterMs, leavesFound } = outcome
    if (wrong !== null) this.oracle.findings.surprise(`round ${this.roundsDone + 1}: ${wrong}`)
    // Without data loss or damage, the trees must be exact after any crash.
    const isExact = leavesFound === 0 || this.oracle.copiesLost > 0
    this.expect(isExact, `round ${this.roundsDone + 1}: ${leavesFound} leaves were not their rows`)
    this.longestHealingMs = Math.max(this.longestHealingMs, equalAfterMs)
    return true
  }

  roundDone(text: string): void {
    this.roundsDone++
    this.say(`round ${this.roundsDone} of ${this.rounds}: ${text}`)
  }

  /** Records a failed condition as a finding and continues. */
  expect(condition: boolean, otherwise: string): void {
    if (!condition) this.oracle.findings.surprise(otherwise)
  }

  /** Registers a cleanup. Cleanups run in reverse order, after the processes have ended. */
  undo(action: () => Promise<void> | void): void {
    this.#undo.push(action)
  }

  async close(): Promise<void> {
    // End the processes first, so that no client waits for a paused one.
    await this.#cluster?.killAll()
    await this.#load?.stop()
    for (const action of this.#undo.reverse()) await action()
  }

  /** Like `close`, without waiting. */
  abandon(): void {
    this.#cluster?.abandon()
  }
}

async function makeLwwBucket(node: ServerProcess): Promise<void> {
  const answer = await fetch(`${node.url}/buckets/${lwwBucket}`, {
    method: 'PUT',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify({ type: 'lww' })
  })
  if (!answer.ok) throw new Error(`the bucket was refused: ${answer.status} ${await answer.text()}`)
  await answer.body?.cancel()
}
