import {
  addressesIn,
  launcherIn,
  Network,
  type NetworkRules,
  type Path
} from '../harness/network/network.ts'
import type { Arena } from './arena.ts'
import { writeLargeValues } from './large-values.ts'
import type { Scenario } from './scenario.ts'

const nodes = 3
const lastsMs = 6000
const briefMs = 800
const slowMs = 12_000
/** Longer than the timeout of a silent link. */
const narrowMs = 25_000

interface Fault {
  readonly what: string
  readonly ms: number
  readonly rules: (node: number) => NetworkRules
  /** Writes large values meanwhile. No node may consider another down. */
  readonly isNarrow?: boolean
}

/** One fault per round. Clients always reach all nodes. */
const faults: readonly Fault[] = [
  { what: 'cut off from both others', ms: lastsMs, rules: (node) => ({ cut: bothWays(node) }) },
  { what: 'receives nothing', ms: lastsMs, rules: (node) => ({ cut: towards(node) }) },
  { what: 'sends nothing', ms: lastsMs, rules: (node) => ({ cut: from(node) }) },
  {
    what: 'cut off for less than is noticed',
    ms: briefMs,
    rules: (node) => ({ cut: bothWays(node) })
  },
  {
    what: 'does not reach one other',
    ms: lastsMs,
    rules: (node) => ({ cut: from(node).slice(1) })
  },
  { what: 'and all others isolated', ms: lastsMs, rules: () => ({ cut: everyPath() }) },
  {
    what: 'and all links delayed by 200 ms +- 50, out of order, and losing 5 %',
    ms: slowMs,
    rules: () => ({ slow: everyPath(), delayMs: 200, jitterMs: 50, reorders: true, loss: 0.05 })
  },
  {
    what: 'limited to small packets',
    ms: slowMs,
    rules: (node) => ({ slow: bothWays(node), frameBytesMax: 1200 })
  },
  {
    what: 'behind a line of 2 Mbit/s that carries large values',
    ms: narrowMs,
    rules: (node) => ({ slow: bothWays(node), bytesPerSecond: 250_000, queueMs: 500 }),
    isNarrow: true
  }
]

/** Partitions, one-way cuts and bad links between nodes in separate network namespaces. */
export const networkScenario: Scenario = {
  name: 'network',
  what: 'partitions, cuts in one direction, and late, lossy and narrow lines between network namespaces',
  rounds: faults.length,
  quickRounds: faults.length,
  needs: ['namespaces', 'tun', 'python3'],
  async run(arena) {
    const network = await Network.create(nodes)
    arena.undo(() => network.remove(nodes))
    await arena.plan({
      nodes,
      set: ['cluster.secret=of the fault suite', 'http.auth.open=true'],
      launcherOf: launcherIn,
      addressesOf: addressesIn
    })
    await arena.begin()
    while (arena.roundsDone < arena.rounds) await oneFault(arena, network)
  }
}

async function oneFault(arena: Arena, network: Network): Promise<void> {
  const fault = faults[arena.roundsDone % faults.length]
  if (fault === undefined) throw new RangeError('there is a fault for each round')
  const node = 1 + arena.random.int(nodes)
  await network.set(fault.rules(node))
  if (fault.isNarrow === true) await carryLargeValues(arena, fault.ms)
  else await arena.pass(fault.ms)
  await network.set({})
  const readyMs = await arena.cluster.ready()
  await arena.judge()
  arena.roundDone(`n${node} ${fault.what}; whole again after ${Math.round(readyMs)} ms`)
}

async function carryLargeValues(arena: Arena, ms: number): Promise<void> {
  const { nodes } = arena.cluster
  const logged = nodes.map(({ log }) => log.length)
  await writeLargeValues(nodes, ms)
  nodes.forEach(({ id, log }, i) => {
    const lost = log.slice(logged[i]).find(({ msg }) => msg === 'peer is down')
    arena.expect(lost === undefined, `${id} lost a peer that was there: ${JSON.stringify(lost)}`)
  })
}

function othersOf(node: number): readonly number[] {
  return Array.from({ length: nodes }, (_, index) => index + 1).filter((other) => other !== node)
}

function from(node: number): Path[] {
  return othersOf(node).map((other): Path => [node, other])
}

function towards(node: number): Path[] {
  return othersOf(node).map((other): Path => [other, node])
}

function bothWays(node: number): Path[] {
  return [...from(node), ...towards(node)]
}

function everyPath(): Path[] {
  return Array.from({ length: nodes }, (_, index) => from(index + 1)).flat()
}
