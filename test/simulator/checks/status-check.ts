/** Judges what the status, the metrics and the probe of a load balancer say, by what the requests of clients meet. */

import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { nodeApiOf } from '../../../server/node/node-api.ts'
import type { Overview } from '../../../server/status/schemas.ts'
import { illnesses } from '../faults/illnesses.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

const buckets = { lww: 'status plain', consistent: 'status counters' } as const
/** A disk hangs only after five seconds, and a node counts as down after three and a half heartbeats. */
const timeToNotice = { fixedMs: 4000, heartbeats: 4 }
const spacingMs = 100
/** A hung disk has finished its batch by then, and its node has been forgiven. */
export const curedAfterMs = 30_000
/** A node that keeps pausing is left out, because it would not answer when it is asked. */
const lastingIllnesses = [
  'has a slow link',
  'loses packets',
  'has a slow disk',
  'has a hung disk',
  'is frozen',
  'cannot send',
  'has crashed'
] as const

const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v') }
const requests = {
  write: [buckets.lww, ({ data }, key) => data.put(buckets.lww, key, value)],
  read: [buckets.lww, ({ data }, key) => data.get(buckets.lww, key, {})],
  command: [
    buckets.consistent,
    ({ data }, key) => data.increment(buckets.consistent, key, { by: 1n })
  ]
} satisfies Record<string, [bucket: string, send: (node: Node, key: string) => Promise<unknown>]>

/** The share of the partitions in which each kind of request fails through one node. */
type Failures = Record<keyof typeof requests, number>

/** What one node says. The metrics are computed from `alone`. */
interface Statement {
  readonly status: Overview
  readonly alone: Overview
  readonly passesProbe: boolean
}

export class StatusCheck {
  readonly #cluster: SimCluster

  private constructor(cluster: SimCluster) {
    this.#cluster = cluster
  }

  /** Creates the buckets of the check in a healthy cluster. */
  static async open(cluster: SimCluster): Promise<StatusCheck> {
    const check = new StatusCheck(cluster)
    const [first] = check.#nodes
    if (first === undefined) throw new Error('a member must be running')
    for (const type of ['lww', 'consistent'] as const)
      await cluster.settle(changeBucket(first, buckets[type], { type }))
    const keys = check.#keysOf(first, buckets.lww, 'read')
    await cluster.settle(Promise.all(keys.map((key) => first.data.put(buckets.lww, key, value))))
    await check.#load()
    // A request on a key that does not exist reads no disk.
    await check.#failures()
    return check
  }

  /**
   * Lets the cluster notice the faults that have begun, and returns the first statement of any node that is untrue, or null. If
   * a node says that the member `victim` may go down, this crashes it to see.
   */
  async untruth(victim: string): Promise<string | null> {
    await this.#load()
    const nodes = this.#nodes
    const asking = Promise.all(nodes.map(async (node) => [node, await statementOf(node)] as const))
    const statements = await this.#cluster.settle(asking)
    const failures = await this.#failures()
    for (const [{ id }, statement] of statements) {
      const untruth = untruthIn(id, statement, failures)
      if (untruth !== null) return `${id} ${untruth}`
    }
    // A scrape asks no peer, so the alerts take the worst value of all nodes.
    const unnoticed = statements.find(
      ([{ id }, { alone: own }]) =>
        entryPointsOf(own).includes(id) &&
        statements.every(([, { alone }]) => unexpectedFailure(alone, failures.get(id)) !== null)
    )
    if (unnoticed !== undefined)
      return `requests through ${unnoticed[0].id} fail, and the metrics of no node show it`
    const serves = failures.values().some((failed) => worstOf(failed) === 0)
    if (serves && !statements.some(([, { passesProbe }]) => passesProbe))
      return 'the cluster serves, but no node passes the probe'

    const promise = statements.find(([, { status }]) =>
      status.tolerance.groups.some(({ members, spare }) => spare > 0 && members.includes(victim))
    )
    if (promise === undefined) return null
    const [{ id }, { status }] = promise
    this.#cluster.nodes.find((host) => host.id === victim)?.crash()
    await this.#load()
    const afterwards = await this.#failures()
    const failing = entryPointsOf(status).find((one) => worstOf(afterwards.get(one)) > 0)
    if (failing === undefined) return null
    return `${id} says "${status.tolerance.summary}", but without ${victim} requests through ${failing} fail`
  }

  /** The members that can answer a client. */
  get #nodes(): Node[] {
    return this.#cluster.present.flatMap(({ id, node, isPaused }) =>
      !isPaused && node?.cluster.ring.memberIds.includes(id) ? node : []
    )
  }

  /** Sends a few requests through all nodes in turn, for as long as the cluster may take to notice a fault. They may fail. */
  async #load(): Promise<void> {
    const heartbeatMs = this.#nodes[0]?.config.cluster.heartbeatMs ?? 0
    const forMs = timeToNotice.fixedMs + timeToNotice.heartbeats * heartbeatMs
    const kinds = Object.values(requests)
    for (let i = 0; i < forMs / spacingMs; i++) {
      const nodes = this.#nodes
      const node = nodes[i % nodes.length]
      const [, send] = this.#cluster.random.pick(kinds)
      if (node !== undefined) send(node, `load ${i % 25}`).catch(() => {})
      await this.#cluster.time.advance(spacingMs)
    }
  }

  /** Sends each kind of request to each partition through each node. */
  async #failures(): Promise<Map<string, Failures>> {
    const failing = async (node: Node, kind: keyof Failures) => {
      const [bucket, send] = requests[kind]
      const keys = this.#keysOf(node, bucket, kind === 'read' ? kind : node.id)
      const outcomes = await Promise.allSettled(keys.map((key) => send(node, key)))
      return outcomes.filter(({ status }) => status === 'rejected').length / keys.length
    }
    const all = this.#nodes.map(async (node) => {
      const [write, read, command] = await Promise.all([
        failing(node, 'write'),
        failing(node, 'read'),
        failing(node, 'command')
      ])
      return [node.id, { write, read, command }] as const
    })
    return new Map(await this.#cluster.settle(Promise.all(all)))
  }

  /** Returns one key of each partition. */
  #keysOf({ data }: Node, bucket: string, prefix: string): string[] {
    const { partitions } = this.#cluster
    const keys = new Map<number, string>()
    for (let i = 0; keys.size < partitions; i++) {
      const key = `${prefix} ${i}`
      keys.set(partitionOf(data.checkKey(bucket, key).ringPosition, partitions), key)
    }
    return [...keys.values()]
  }
}

/** Makes up to two members sick and cuts up to two links, judges what the nodes say, and heals the cluster. */
export async function untruthUnderFaults(
  cluster: SimCluster,
  random: SeededRandom
): Promise<string | null> {
  await cluster.time.advance(curedAfterMs)
  const check = await StatusCheck.open(cluster)
  const members = cluster.present.filter(({ id, node }) =>
    node?.cluster.ring.memberIds.includes(id)
  )
  const draw = <T>(drawOne: () => T) => Array.from({ length: random.int(3) }, drawOne)
  const sick = new Map(draw(() => [random.pick(members), random.pick(lastingIllnesses)] as const))
  const cuts = draw(() => [random.pick(members).id, random.pick(members).id] as const).filter(
    ([a, b]) => a !== b
  )
  const cures = [...sick].map(([host, name]) => illnesses[name].begin(cluster, host))
  for (const [a, b] of cuts) cluster.network.cut(a, b)
  const victim = random.pick(members)
  const untruth = await check.untruth(victim.id)
  for (const cure of cures.toReversed()) cure()
  cluster.network.healAll()
  void victim.start()
  await cluster.time.advance(curedAfterMs)
  const faults = [
    ...[...sick].map(([{ id }, name]) => `${id} ${name}`),
    ...cuts.map(([a, b]) => `the link between ${a} and ${b} is cut`)
  ]
  return untruth === null ? null : `while ${faults.join(', and ') || 'all is well'}: ${untruth}`
}

async function statementOf(node: Node): Promise<Statement> {
  const { overview: status } = await node.overview.collect()
  const { health } = nodeApiOf(node)
  const passesProbe = [...health.readiness(), ...health.quorumChecks()].every(({ ok }) => ok)
  return { status, alone: node.overview.describeAlone(), passesProbe }
}

function untruthIn(
  id: string,
  { status, passesProbe }: Statement,
  failures: ReadonlyMap<string, Failures>
): string | null {
  const { summary, unreadable, unwritable } = status.health
  const entryPoints = entryPointsOf(status)
  for (const other of entryPoints) {
    const kind = unexpectedFailure(status, failures.get(other))
    if (kind !== null) return `says "${summary}", but a ${kind} through ${other} fails`
  }
  const own = failures.get(id)
  const fails = (name: keyof Failures) =>
    failures.values().some((failed) => failed[name] + failed.command > 0)
  if (unreadable > 0 && !fails('read')) return `says "${summary}", but all reads succeed`
  if (unwritable > 0 && !fails('write')) return `says "${summary}", but all writes succeed`
  // A full disk serves reads, and a node that warns of timeouts may still be the best one.
  const isExcused = warnsOfTimeouts(status) || status.findings.some((one) => one.kind === 'disks')
  if (passesProbe && !isExcused && Math.min(own?.write ?? 0, own?.command ?? 0) > 0.5)
    return 'passes the probe, but most of its writes fail'
  return null
}

/**
 * The nodes to which a status sends its reader: those that are ready, without the slow ones unless all are slow. A single member that
 * has not answered counts too, because the others have reported all its links.
 */
function entryPointsOf({ nodes }: Overview): string[] {
  const silent = nodes.filter(({ state }) => state === 'silent')
  const ready = nodes
    .filter(({ state }) => state === 'ready')
    .concat(silent.length === 1 ? silent : [])
  const fast = ready.filter(({ slowness }) => slowness === null)
  return (fast.length > 0 ? fast : ready).map(({ id }) => id)
}

/** Returns a kind of request that fails more often than the overview admits. */
function unexpectedFailure(overview: Overview, failed: Failures | undefined): string | null {
  if (failed === undefined || warnsOfTimeouts(overview)) return null
  const { unreadable, unwritable } = overview.health
  if (failed.write > unwritable) return 'write'
  if (failed.read > unreadable) return 'read'
  return failed.command > unwritable ? 'command' : null
}

function warnsOfTimeouts({ health }: Overview): boolean {
  return health.summary.includes('may time out')
}

function worstOf(failed: Failures | undefined): number {
  return Math.max(0, ...Object.values(failed ?? {}))
}
