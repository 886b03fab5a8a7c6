import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { sum } from '../../../core/lists.ts'
import type { Computation } from '../../../server/atomic/computation.ts'
import type { Node } from '../../../server/node/node.ts'
import { gatewayApiOf } from '../../../server/node/node-api.ts'
import { redisApiOf } from '../../../server/node/redis-api.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { listCommand, repliesOf } from '../../../server/redis/commands/command-list.ts'
import { renameOf, transactionOf } from '../../../server/redis/commands/computations.ts'
import { Databases } from '../../../server/redis/databases.ts'
import { type Call, type TokenCall, wrongGrowth } from '../checks/growing-key.ts'
import type { FaultEvent } from '../faults/fault-injector.ts'
import type { LifeParameters } from '../life-parameters.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

type Report = (invariant: string, detail: string, history: { events: FaultEvent[] }) => void

/** For each key, the command that adds the token `$`, and the command that shows all tokens. */
const commandsByKey = {
  string: ['APPEND string $', 'GET string'],
  set: ['SADD set $', 'SMEMBERS set'],
  hash: ['HINCRBY hash $ 1', 'HKEYS hash'],
  sorted: ['ZADD sorted 1 $', 'ZRANGE sorted 0 -1']
} as const
type Key = keyof typeof commandsByKey
const keys = Object.keys(commandsByKey) as Key[]

const grant = { name: null, role: 'write', buckets: ['*'], expiresAtMs: 0 } as const
const flushProbability = 0.04
const transaction = { protocol: 2, valueBytesMax: 1_000_000, isTransaction: true } as const
const onSeveralKeys = { ...transaction, replyBytesMax: 1_000_000 }
/** The keys that a transaction on several keys changes together. Commands on one key change them too. */
const pair = ['string', 'set'] as const
/** One value moves between these keys, so at most one of them exists. */
const places = ['here', 'there'] as const

/** These clients excuse nothing. So they stay out of the lives in which a disk goes back silently, or a sole replica loses data. */
function isWithinPromise({ lossyFault, replicas }: LifeParameters): boolean {
  if (lossyFault === 'none') return true
  return sum(replicas) >= 3 && ['lostDisk', 'shortLog'].includes(lossyFault)
}

/**
 * Runs Redis transactions on one and on several keys, WATCH, RENAME and FLUSHDB through random nodes. The first write creates the database, during the
 * faults. The commands enter below the connection, because sockets need the real event loop.
 */
export class RedisClients {
  readonly events: FaultEvent[] = []
  readonly #cluster: SimCluster
  readonly #perMinute: number
  readonly #violation: Report
  readonly #random: SeededRandom
  readonly #databases = new WeakMap<Node, Databases>()
  readonly #calls = new Map(keys.map((key) => [key, [] as TokenCall[]]))
  readonly #flushes: Call[] = []
  readonly #running = new Map<Call, Node>()
  /** The tokens that were added to both keys of the pair at once. */
  readonly #pairTokens = new Set<string>()
  #tokens = 0
  #isStopped = false

  constructor(cluster: SimCluster, parameters: LifeParameters, violation: Report) {
    this.#cluster = cluster
    this.#perMinute = isWithinPromise(parameters) ? parameters.commandsPerMinute / 2 : 0
    this.#violation = violation
    this.#random = cluster.random.fork('redis')
  }

  start(): void {
    if (this.#perMinute === 0) return
    const next = () => {
      if (this.#isStopped) return
      this.#endCallsOfDeadNodes()
      if (this.#readyNodes.length > 0) void this.#send(this.#random.pick(this.#readyNodes))
      this.start()
    }
    this.#cluster.time.schedule(
      next,
      (-Math.log(1 - this.#random.fraction()) * 60_000) / this.#perMinute
    )
  }

  stop(): void {
    this.#isStopped = true
    this.#judge()
  }

  /** Writes every key of the healed cluster, which shows whether it still has its tokens. */
  async check(): Promise<void> {
    if (this.#perMinute === 0) return
    for (const key of keys) {
      const node = this.#random.pick(this.#readyNodes)
      if ((await this.#cluster.settle(this.#use(node, key, 'add'))).outcome !== 'done')
        this.#violation('liveness', `a Redis command on "${key}" failed after the faults`, this)
    }
    this.#judge()
  }

  #send(node: Node): Promise<Call> {
    const random = this.#random
    if (!random.chance(flushProbability)) {
      const kind = random.pick(['read', 'add', 'add', 'swap'] as const)
      if (random.chance(0.6)) return this.#use(node, random.pick(keys), kind)
      return random.chance(0.7) ? this.#usePair(node, kind !== 'read') : this.#move(node)
    }
    const flush = this.#newCall()
    this.#flushes.push(flush)
    return this.#run(node, flush, 'FLUSHDB', (databases) => databases.flush(grant, 0))
  }

  /** On the string, a `swap` is WATCH, GET, and a transaction that sets the longer value. */
  #use(node: Node, key: Key, kind: 'read' | 'add' | 'swap'): Promise<Call> {
    const adds = kind === 'read' ? null : `t${++this.#tokens}`
    const call: TokenCall = { ...this.#newCall(), adds, shown: [] }
    this.#calls.get(key)?.push(call)
    return this.#run(node, call, `${kind} ${adds ?? 'of'} ${key}`, async (databases) => {
      const [add, show] = commandsByKey[key]
      const execute = async (lines: readonly string[], watchedRevision?: bigint) => {
        const words = lines.map((line) => line.replace('$', adds ?? '').split(' '))
        const command = listCommand(words, { ...transaction, watchedRevision })
        const request = ownRequest(node.clock, node.config.http.defaultTimeoutMs)
        const { result, revision } = await databases.run(
          { latestGrant: grant },
          0,
          key,
          command,
          request
        )
        const replies = repliesOf(result)
        if (replies === null)
          throw new AnnealError('precondition_failed', 'the key has changed', { applied: false })
        call.shown = String(replies.at(-1)).match(/t\d+/g) ?? []
        return revision
      }
      if (kind === 'swap' && key === 'string') {
        const revision = await execute([show])
        await execute([`SET string ${call.shown.join('')}$`, show], revision)
      } else await execute(kind === 'read' ? [show] : [add, show])
    })
  }

  /** Shows both keys of the pair in one transaction, which may first add a token to both. */
  #usePair(node: Node, isWrite: boolean): Promise<Call> {
    const adds = isWrite ? `t${++this.#tokens}` : null
    if (adds !== null) this.#pairTokens.add(adds)
    const call = this.#newCall()
    const parts = pair.map((key) => {
      const lines = commandsByKey[key].slice(isWrite ? 0 : 1)
      return { key, commands: lines.map((line) => line.replace('$', adds ?? '').split(' ')) }
    })
    // Each key judges the transaction as a call of its own, with the same times and outcome.
    const ofKeys = pair.map((key) => {
      const own: TokenCall = Object.assign(Object.create(call), { adds, shown: [] })
      this.#calls.get(key)?.push(own)
      return own
    })
    return this.#run(node, call, `${adds ?? 'read'} on ${pair}`, async (databases) => {
      const replies = await this.#compute(node, databases, transactionOf(parts, onSeveralKeys))
      const shown = isWrite ? [replies[1], replies[3]] : replies
      for (const [i, own] of ofKeys.entries()) own.shown = shown[i]?.match(/t\d+/g) ?? []
      const [first, second] = ofKeys.map((own) => this.#pairTokens.intersection(new Set(own.shown)))
      const halves = [...(first?.symmetricDifference(second ?? new Set()) ?? [])]
      if (halves.length > 0)
        this.#violation('redis', `only one key of ${pair} has the tokens ${halves}`, this)
    })
  }

  /** Puts the value into one place, renames it, or looks at both places. */
  #move(node: Node): Promise<Call> {
    const [from, to] = this.#random.chance(0.5) ? places : [places[1], places[0]]
    const kind = this.#random.pick(['put', 'rename', 'rename', 'look', 'look'] as const)
    const of = (...lines: string[]) =>
      transactionOf(
        [from, to].map((key, i) => ({
          key,
          commands: [`${lines[i]}`.replace('$', key).split(' ')]
        })),
        onSeveralKeys
      )
    const computations = {
      put: of('set $ v px 60000', 'del $'),
      rename: renameOf(from, to, onSeveralKeys),
      look: of('exists $', 'exists $')
    }
    return this.#run(node, this.#newCall(), `${kind} ${from} ${to}`, async (databases) => {
      const replies = await this.#compute(node, databases, computations[kind])
      if (kind === 'look' && replies.every((reply) => reply.startsWith(':1')))
        this.#violation('redis', 'a renamed value is under both of its keys', this)
    })
  }

  async #compute(node: Node, databases: Databases, computation: Computation): Promise<string[]> {
    const request = ownRequest(node.clock, node.config.http.defaultTimeoutMs)
    const outcome = await databases.compute({ latestGrant: grant }, 0, computation, request)
    assert('result' in outcome, 'the values fit into the memory')
    return (repliesOf(outcome.result) ?? []).map(String)
  }

  async #run(node: Node, call: Call, what: string, work: (databases: Databases) => Promise<void>) {
    const { time } = this.#cluster
    const databases =
      this.#databases.get(node) ??
      new Databases(redisApiOf(node).buckets, gatewayApiOf(node).environment)
    this.#databases.set(node, databases)
    this.#running.set(call, node)
    this.events.push({ atMs: time.nowMs, text: `${node.id}: ${what}` })
    let result = ''
    try {
      await work(databases)
      call.outcome = 'done'
      if ('shown' in call) result = `[${call.shown}]`
    } catch (thrown) {
      const { details, message } = AnnealError.from(thrown)
      if (details['applied'] === false) call.outcome = 'not applied'
      result = message
    }
    call.endMs = time.nowMs
    this.#running.delete(call)
    this.events.push({ atMs: time.nowMs, text: `${node.id}: ${what} is ${call.outcome} ${result}` })
    return call
  }

  #newCall(): Call {
    const startMs = this.#cluster.time.nowMs
    return { startMs, endMs: Number.POSITIVE_INFINITY, outcome: 'unknown' }
  }

  #endCallsOfDeadNodes(): void {
    const { nodes, time } = this.#cluster
    for (const [call, node] of this.#running) {
      const host = nodes.find(({ id }) => id === node.id)
      if (host?.node === node || host?.state === 'stopping') continue
      call.endMs = time.nowMs
      this.#running.delete(call)
    }
  }

  #judge(): void {
    for (const [key, calls] of this.#calls) {
      const wrong = wrongGrowth(calls, this.#flushes)
      if (wrong !== null) this.#violation('redis', `the key "${key}": ${wrong}`, this)
    }
  }

  get #readyNodes(): Node[] {
    return this.#cluster.nodes.flatMap(({ node, isPaused }) =>
      node?.lifecycle.isReady && !isPaused ? node : []
    )
  }
}
