import assert from 'node:assert/strict'
import type { Command } from 'commander'
import { wholeNumber } from '../../cli/common/options.ts'
import { sumOf } from '../../core/lists.ts'
import type { Node } from '../../server/node/node.ts'
import { topicOf } from '../../server/watch/topics.ts'
import { SimCluster } from '../simulator/world/sim-cluster.ts'

/** What one member sends in a second, on average. A request and its response are two messages. */
interface Rate {
  messages: number
  bytes: number
}

/** By the cause in the traffic metrics, and `all` for their sum. */
type Rates = ReadonlyMap<string, Rate>

interface BackgroundOptions {
  readonly members: number
  readonly partitions: number
  /** The virtual time of each measurement under load. */
  readonly seconds: number
  /** The virtual time between the start and the first measurement. */
  readonly settleSeconds: number
}

/** Clients cause these messages. */
const foreground = new Set(['read', 'write', 'read_repair'])
const warmupSeconds = 5

export function registerBackgroundBench(bench: Command): void {
  bench
    .command('background')
    .description('count the background messages of one simulated member, among 12 and among more')
    .option('--members <n>', 'members of the larger cluster', wholeNumber(13, 250), 96)
    .option('--partitions <n>', 'partitions of both clusters', wholeNumber(16, 4096), 256)
    .option('--seconds <n>', 'virtual seconds of each load', wholeNumber(1, 3600), 60)
    .option('--settle-seconds <n>', 'virtual seconds after the start', wholeNumber(10, 3600), 150)
    .action(async (options: BackgroundOptions) => {
      const small = await measureBackground({ ...options, members: 12 })
      const large = await measureBackground(options)
      console.log(`Messages and bytes of one member a second, among 12 and ${options.members}`)
      for (const phase of ['idle', 'loaded', 'watched'] as const)
        console.log(`\n${phase}\n${formatRates(small[phase], large[phase])}`)
    })
}

/**
 * Measures a simulated cluster with default settings: idle, then while every member gets a put or a get of any key twice a
 * second, and then while every member also has a watcher.
 */
export async function measureBackground(options: BackgroundOptions) {
  const { members, partitions, seconds, settleSeconds } = options
  const sim = new SimCluster({ seed: 1, nodes: members, partitions })
  for (const host of sim.nodes) void host.start()
  await sim.time.advance(1000 * settleSeconds)
  const nodes = sim.nodes.map((_, i) => sim.nodeAt(i))
  assert.ok(nodes.every(({ lifecycle }) => lifecycle.isReady))
  const random = sim.random.fork('clients')
  const value = { value: Buffer.from('value'), contentType: 'text/plain', meta: [] }
  const load = async (loadSeconds: number) => {
    const requests: Promise<unknown>[] = []
    for (let step = 0; step < 2 * loadSeconds; step++) {
      for (const { data } of nodes) {
        const key = String(random.int(1e9))
        requests.push(step % 2 === 0 ? data.put('b', key, value) : data.get('b', key, {}))
        await sim.time.advance(500 / members)
      }
    }
    await sim.settle(Promise.all(requests))
  }
  const measure = async (run: () => Promise<unknown>, lasts = seconds): Promise<Rates> => {
    const before = totalsOf(nodes)
    await run()
    const rates = totalsOf(nodes)
    for (const [cause, rate] of rates) {
      for (const unit of ['messages', 'bytes'] as const)
        rate[unit] = (rate[unit] - (before.get(cause)?.[unit] ?? 0)) / members / lasts
    }
    return rates
  }
  // The rarest pings come once in five seconds for each member.
  const idleSeconds = 5 * Math.max(12, members)
  const idle = await measure(() => sim.time.advance(1000 * idleSeconds), idleSeconds)
  await load(warmupSeconds)
  const loaded = await measure(() => load(seconds))
  for (const node of nodes) watch(node)
  await load(2)
  return { idle, loaded, watched: await measure(() => load(seconds)) }
}

/** The background traffic of these nodes since their start. */
export function totalsOf(nodes: readonly Node[]): Map<string, Rate> {
  const totals = new Map<string, Rate>()
  const counted = nodes
    .flatMap(({ peers }) => [...peers.traffic.byPeer.values()])
    .flatMap(({ byCause }) => [...byCause])
    .filter(([cause]) => !foreground.has(cause))
  for (const [cause, { requests, requestBytes, responseBytes }] of counted) {
    const total = totals.getOrInsertComputed(cause, () => ({ messages: 0, bytes: 0 }))
    total.messages += 2 * requests
    total.bytes += requestBytes + responseBytes
  }
  const sum = (unit: keyof Rate) => sumOf([...totals.values()], (total) => total[unit])
  return totals.set('all', { messages: sum('messages'), bytes: sum('bytes') })
}

/** Adds a watcher of a prefix that no client writes to. */
function watch({ watches }: Node): void {
  const topic = topicOf('prefix', Buffer.from('quiet'), Buffer.alloc(0))
  const ignore = () => {}
  const events = { onNotice: ignore, onGap: ignore, onRound: ignore, onCutOff: ignore }
  watches.subscriptions.add({ topic, ...events, alarm: { end: ignore } })
}

function formatRates(small: Rates, large: Rates): string {
  const cells = (cause: string, unit: keyof Rate) => {
    const [a = 0, b = 0] = [small, large].map((rates) => rates.get(cause)?.[unit])
    const ratio = a > 0 ? `${(b / a).toFixed(2)} x` : '-'
    return [a.toFixed(2), b.toFixed(2), ratio].map((text) => text.padStart(10)).join('')
  }
  return [...large.keys()]
    .map((cause) => cause.padEnd(14) + cells(cause, 'messages') + cells(cause, 'bytes'))
    .join('\n')
}
