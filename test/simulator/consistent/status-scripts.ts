import assert from 'node:assert/strict'
import { nodeApiOf } from '../../../server/node/node-api.ts'
import { StatusCheck } from '../checks/status-check.ts'
import type { LatencyRange } from '../world/sim-topology.ts'
import type { Script, Stage } from './stage.ts'

const slowLink = { minMs: 145, maxMs: 155 }
const lossyLink = { minMs: 0.2, maxMs: 1, loss: 0.15 }
const foreverMs = 600_000

const overviewOf = async (s: Stage, name: string) =>
  (await s.cluster.sim.settle(s.node(name).overview.collect())).overview

/** Replaces the ids of the nodes by the letters of the stage. */
function inLetters(s: Stage, text: string): string {
  return text.replace(/n\d/g, (id) => [...'ABCDE'].find((name) => s.id(name) === id) ?? id)
}

/** All nodes must tell the truth about the fault, and B must say `summary`. If C may go down, it does. */
function tellsTruth(
  fault: (s: Stage) => void,
  summary: RegExp,
  shape: Omit<Script, 'play'> = {}
): Script {
  return {
    ...shape,
    async play(s) {
      s.connect('ABCDE')
      const check = await StatusCheck.open(s.cluster.sim)
      fault(s)
      assert.equal(await check.untruth(s.id('C')), null)
      assert.match(inLetters(s, (await overviewOf(s, 'B')).health.summary), summary)
    }
  }
}

const stall = (names: string, ms: number) => (s: Stage) => {
  for (const name of names) s.host(name).disk.stallMs = ms
}

/** `pairs` names links, as in "AB AC". */
const onLinks = (pairs: string, act: (s: Stage, a: string, b: string) => void) => (s: Stage) => {
  for (const [a = '', b = ''] of pairs.split(' ')) act(s, s.id(a), s.id(b))
}
const cut = (pairs: string) => onLinks(pairs, (s, a, b) => s.cluster.sim.network.cut(a, b))
const delay = (pairs: string, latency: LatencyRange) =>
  onLinks(pairs, (s, a, b) => s.cluster.sim.network.setLatency(a, b, latency))
const fill = (names: string) => (s: Stage) => {
  for (const name of names) s.host(name).disk.freeBytes = 100 * 1024 * 1024
}

const five = { members: 5 }
const fiveCopies = { replicas: 5 }

/** Scripts for what the status, the metrics and the probes say about availability and tolerance. */
export const statusScripts = {
  'the status is true without a fault': tellsTruth(() => {}, /^C is down/),
  'the status is true if one disk hangs': tellsTruth(
    stall('A', foreverMs),
    /^all data can be read and written, but A is slow/
  ),
  'the status is true if two disks hang': tellsTruth(
    stall('AC', foreverMs),
    /have disks that hang\. No key can be written$/
  ),
  'the status is true if all disks hang': tellsTruth(
    stall('ABC', foreverMs),
    /have disks that hang\. No key can be written$/
  ),
  'the status is true if two of five disks hang': tellsTruth(
    stall('AC', foreverMs),
    /% of the keys.* cannot be written$/,
    five
  ),
  'the status is true if all disks take seconds': tellsTruth(stall('ABC', 3000), /may time out/),
  'the status is true if the reads of two disks hang': tellsTruth((s) => {
    for (const name of 'AC') s.host(name).disk.readStallMs = foreverMs
  }, /No key can be read or written$/),
  'the status is true if a disk hangs while a node is down': tellsTruth((s) => {
    stall('A', foreverMs)(s)
    s.host('C').crash()
  }, /^C is down, and A has a disk that hangs\. No key can be written$/),
  'the status is true if one disk is full': tellsTruth(
    fill('A'),
    /^all data can be read and written, but/
  ),
  'the status is true if two disks are full': tellsTruth(fill('AC'), /No key can be written$/),
  'the status is true if a node is frozen': tellsTruth((s) => s.host('A').pause(), /^A is down/),
  'the status is true if a clock is wrong': tellsTruth(
    (s) => s.host('A').jumpClock(3_600_000),
    /^C is down/
  ),
  'the status is true if one link is cut': tellsTruth(
    cut('AB'),
    /^all data can be read and written, but [AB] cannot reach [AB]$/
  ),
  'the status is true if a cut link leaves only a slow replica': tellsTruth(
    (s) => {
      stall('B', 400)(s)
      cut('AC')(s)
    },
    /may time out/,
    five
  ),
  'the status is true if one link is slow': tellsTruth(
    delay('AB', slowLink),
    /but the link between [AB] and [AB] is slow/
  ),
  'the status is true if one link loses packets': tellsTruth(
    delay('AB', lossyLink),
    /but the link between [AB] and [AB] is slow/
  ),
  'the status is true if all links take seconds': tellsTruth(
    delay('AB AC BC', { minMs: 1100, maxMs: 1200 }),
    /may time out/
  ),
  'the status is true if one link between five copies is cut': tellsTruth(
    cut('AB'),
    /^C is down/,
    fiveCopies
  ),
  'the status is true if the first of five copies reaches only one other that is well': tellsTruth(
    (s) => {
      stall('E', foreverMs)(s)
      cut('AB AC')(s)
    },
    /No key outside the consistent buckets can be written through A$/,
    fiveCopies
  ),
  'the status is true if one of five nodes misses two others': tellsTruth(
    cut('AB AC'),
    /links between the members are cut/,
    five
  ),
  'the status is true if two of five nodes are down': tellsTruth(
    (s) => {
      for (const name of 'AC') s.host(name).crash()
    },
    /^consistent keys have no quorum/,
    five
  ),
  'the status is true if one of five nodes reaches only one other': tellsTruth(
    cut('AC AD AE'),
    /^A cannot reach enough replicas\. .* through A$/,
    five
  ),
  'the status is true if five copies form a chain': tellsTruth(
    cut('AC AD AE BD BE CE'),
    /cannot/,
    fiveCopies
  ),
  'the status is true if two replicas reach only the fallbacks': tellsTruth(
    cut('AB AC BC'),
    /cannot|no quorum/,
    five
  ),

  'the status of an idle cluster finds disks that hang, and forgets them when they recover': {
    async play(s) {
      s.connect('ABC')
      await s.wait(30_000)
      stall('ABC', 20_000)(s)
      assert.match((await overviewOf(s, 'B')).health.summary, /may time out/)
      await s.wait(6000)
      assert.equal((await overviewOf(s, 'B')).health.unwritable, 1)
      stall('ABC', 0)(s)
      await s.wait(16_000)
      assert.equal((await overviewOf(s, 'B')).health.unwritable, 0)
    }
  },

  'some node passes the probe while the disks stall in turn': {
    async play(s) {
      s.connect('ABC')
      const passes = (name: string) =>
        nodeApiOf(s.node(name))
          .health.quorumChecks()
          .every(({ ok }) => ok)
      const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v') }
      const writes: Promise<unknown>[] = []
      const passing: string[] = []
      // No disk stalls in the first turn.
      for (const name of ['', ...'ABC']) {
        for (let ms = 0; ms < 3000; ms += 100) {
          stall(name, ms < 300 ? 1500 : 0)(s)
          writes.push(s.node('B').data.put('plain', `${name} ${ms}`, value))
          await s.wait(100)
          passing.push([...'ABC'].filter(passes).join(''))
        }
      }
      await s.cluster.sim.settle(Promise.all(writes))
      assert.ok(passing.includes('BC'), 'the first slow node is avoided')
      assert.ok(!passing.includes(''), 'the load balancer keeps a node')
    }
  }
} satisfies Record<string, Script>
