/** Judges latency and availability: while one node is sick, every request to another succeeds in bounded time. */

import { AnnealError } from '../../../core/errors.ts'
import { sum } from '../../../core/lists.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import type { Illness } from '../faults/illnesses.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'

const buckets = { lww: 'sick plain', consistent: 'sick counters' } as const
const keys = 25
const spacingMs = 30
const healthyMs = 2000
/** The cluster has this long to notice an illness, with heartbeats of a second. */
const onsetMs = 3000
const sickMs = 4000
/** A request at the onset may take this much longer than a usual one. */
const onsetDelayMsMax = 2000
/** No illness can hide in this margin, because each costs a request at least 300 ms. */
const marginMs = 100

const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v') }
const requests = {
  'a plain put': ({ data }, key) => data.put(buckets.lww, key, value),
  'a plain get': ({ data }, key) => data.get(buckets.lww, key, {}),
  'an increment': ({ data }, key) => data.increment(buckets.consistent, key, { by: 1n }),
  'a consistent get': ({ data }, key) => data.get(buckets.consistent, key, {})
} satisfies Record<string, (node: Node, key: string) => Promise<unknown>>

interface Sample {
  readonly what: string
  readonly durationMs: number
  readonly error: string | null
}

/** Sends requests through some nodes at a steady rate, without waiting for their answers. */
class SteadyLoad {
  increments = 0
  readonly #cluster: SimCluster
  readonly #nodes: readonly Node[]
  #sent = 0

  constructor(cluster: SimCluster, nodes: readonly Node[]) {
    this.#cluster = cluster
    this.#nodes = nodes
  }

  /** Returns when the time is over. The last requests may still be running. */
  async send(forMs: number): Promise<{ readonly samples: Promise<Sample[]> }> {
    const samples: Promise<Sample>[] = []
    for (let ms = 0; ms < forMs; ms += spacingMs) {
      await this.#cluster.time.advance(spacingMs)
      samples.push(this.#sendOne())
    }
    return { samples: Promise.all(samples) }
  }

  async #sendOne(): Promise<Sample> {
    const { time, random } = this.#cluster
    const [kind, request] = random.pick(Object.entries(requests))
    const node = random.pick(this.#nodes)
    const startMs = time.nowMs
    if (kind === 'an increment') this.increments++
    const error = await request(node, `k${this.#sent++ % keys}`).then(
      () => null,
      (thrown) => AnnealError.from(thrown).message
    )
    return { what: `${kind} through ${node.id}`, durationMs: time.nowMs - startMs, error }
  }
}

/**
 * Makes one node of a healthy cluster sick under a steady load, and cures it. Resolves with the harm that the clients of the
 * other nodes have suffered, or with null. The cluster must be fast, or the illness would not stand out.
 */
export async function harmOfIllness(
  cluster: SimCluster,
  sick: SimNode,
  illness: Illness
): Promise<string | null> {
  const nodes = cluster.present.flatMap((host) =>
    host !== sick && host.node?.cluster.ring.memberIds.includes(host.id) ? host.node : []
  )
  const [first] = nodes
  if (first === undefined) throw new Error('a node must stay healthy')
  for (const type of ['lww', 'consistent'] as const)
    await cluster.settle(changeBucket(first, buckets[type], { type }))
  const load = new SteadyLoad(cluster, nodes)
  // The first requests find no terms, and the replicas may have to catch up.
  await cluster.settle((await load.send(healthyMs)).samples)
  const before = await sumOfCounters(cluster, first)
  load.increments = 0
  const healthy = await load.send(healthyMs)
  const cure = illness.begin(cluster, sick)
  const onset = await load.send(
    (illness.noticeMs ?? onsetMs) + first.config.cluster.heartbeatMs - 1000
  )
  const later = await load.send(sickMs)
  const phases = await cluster.settle(Promise.all([healthy.samples, onset.samples, later.samples]))
  const misjudgement = misjudgementOf(nodes, sick, illness)
  const added = (await sumOfCounters(cluster, first)) - before
  cure()
  const miscount = added === load.increments ? null : `${load.increments} increments added ${added}`
  return harmIn(...phases, illness.noticeMs) ?? miscount ?? misjudgement
}

function harmIn(
  healthy: Sample[],
  onset: Sample[],
  later: Sample[],
  delayMsMax = onsetDelayMsMax
): string | null {
  const failed = [...healthy, ...onset, ...later].find(({ error }) => error !== null)
  if (failed !== undefined) return `${failed.what} failed: ${failed.error}`
  // The illness has struck the last requests of the healthy phase, so their maximum is not usual.
  const durationsMs = healthy.map(({ durationMs }) => durationMs).sort((a, b) => a - b)
  const usualMs = 2 * (durationsMs[Math.floor(0.9 * durationsMs.length)] ?? 0) + marginMs
  const late =
    [...healthy, ...onset].find(({ durationMs }) => durationMs > usualMs + delayMsMax) ??
    later.find(({ durationMs }) => durationMs > usualMs)
  return late === undefined ? null : `${late.what} took ${Math.round(late.durationMs)} ms`
}

/** Every healthy node must name the sick one with its cause, and no other. */
function misjudgementOf(
  nodes: readonly Node[],
  sick: SimNode,
  { verdict }: Illness
): string | null {
  for (const { id, health } of nodes) {
    const blamed = nodes.find((other) => health.slownessOf(other.id) !== null)
    if (blamed !== undefined) return `${id} calls the healthy node ${blamed.id} slow`
    const state = health.stateOf(sick.id)
    const isRight =
      verdict === 'down'
        ? state === 'down' || state === 'silent'
        : health.slownessOf(sick.id)?.symptom === verdict
    if (!isRight) return `${id} takes the sick node for ${state}, without the verdict ${verdict}`
  }
  return null
}

async function sumOfCounters(cluster: SimCluster, { data }: Node): Promise<number> {
  const reads = Array.from({ length: keys }, (_, i) => data.get(buckets.consistent, `k${i}`, {}))
  const views = await cluster.settle(Promise.all(reads))
  return sum(views.map(({ siblings }) => Number(String(siblings[0]?.value ?? 0))))
}
