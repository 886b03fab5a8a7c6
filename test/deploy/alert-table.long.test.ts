/** Takes real nodes through planned work and through faults, and holds their findings and alerts against one table. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { version } from '../../deploy/release/manifest.ts'
import { temporaryTarget } from '../backup/backed-up-cluster.ts'
import { clientOf, smallTables, startClone, wipe, writeLarge } from '../cli/clone/clone-run.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { DelayingProxy } from '../processes/harness/delaying-proxy.ts'
import { program } from '../processes/harness/program.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'
import type { ServerProcess } from '../processes/harness/server-process.ts'
import { buildRelease, lacksReleases, lastRelease } from '../processes/upgrade/last-release.ts'
import { type Scrape, ScrapeHistory, scrape } from './prometheus/scrape-history.ts'

const minutes = 60
const noMajority = 'consistent keys have no quorum in 8 partitions (0, 1, 2, 3, 4 and 3 more)'

/** A state of the cluster: the seconds for which it lasts, and all findings that the status of n1 has meanwhile. */
type State = readonly [seconds: number, ...findings: string[]]

const calm: State = [15 * minutes]
/** The program keeps the version number of the last release until the next one is made. */
const mixed = version === lastRelease.name ? [] : ['the members run mixed versions: OLD, NEW']
const heldBy = (nodes: string) => `the feature level stays at 4 because of ${nodes}`
const outgrown =
  'cluster.expectedNodes of n1, n2, n3 and n4 is too low for 4 hosts: if as many hosts as it expects lose their disks, they can bootstrap a second cluster'

const table = {
  upgrade: {
    states: [
      [45, 'n3 is down'],
      [minutes, ...mixed, heldBy('n1 and n2')],
      [45, 'n2 is down', ...mixed, heldBy('n1 and n2')],
      [minutes, ...mixed, heldBy('n1')],
      calm
    ],
    alerts: []
  },
  restart: { states: [[45, 'n3 is down'], calm], alerts: [] },
  clone: {
    states: [[15 * minutes, 'n3 is down'], [45, 'n3 is down'], calm],
    alerts: ['warning AnnealFallingBehind', 'warning AnnealPeerDown n3']
  },
  kill: {
    states: [[45 * minutes, 'n3 is down'], calm],
    alerts: [
      'critical AnnealNodeDown n3',
      'warning AnnealFallingBehind',
      'warning AnnealPeerDown n3'
    ]
  },
  'one cut-off node': {
    states: [[45 * minutes, 'n3 is down'], calm],
    alerts: [
      'critical AnnealQuorumFailures n3',
      'warning AnnealFallingBehind',
      'warning AnnealPeerDown n3'
    ]
  },
  'lost majority': {
    states: [
      [
        5 * minutes,
        'n2 and n3 are down. No key can be read or written',
        `${noMajority}: n2 and n3 are down`,
        'n2 and n3 are down'
      ],
      calm
    ],
    alerts: [
      'critical AnnealDataUnavailable',
      'critical AnnealNoVotingMajority',
      'critical AnnealNodeDown n2',
      'critical AnnealNodeDown n3',
      'critical AnnealQuorumFailures n1',
      'warning AnnealPeerDown n2',
      'warning AnnealPeerDown n3'
    ]
  },
  join: {
    states: [
      [15 * minutes, 'n4 is waiting to join'],
      [15 * minutes, outgrown],
      [15 * minutes, outgrown]
    ],
    alerts: []
  }
} satisfies Record<string, { states: readonly State[]; alerts: readonly string[] }>

/** The test machine may be busy or small, which has these findings and alerts of its own. */
const ofTheMachine = {
  kinds: ['speed', 'disks', 'files', 'backups', 'sizing', 'repair'],
  alerts: /NodeSlow|NodeOverloaded|DiskNearlyFull/
}

const skip =
  lacksReleases() ||
  (spawnSync('promtool', ['--version']).status !== 0 && 'NOT TRIED: promtool is not installed')

/** Plays one row of the table. */
class Scenario {
  readonly history = new ScrapeHistory()
  readonly #cluster: ClusterProcess
  readonly #states: State[]

  constructor(cluster: ClusterProcess, states: readonly State[]) {
    this.#cluster = cluster
    this.#states = [...states]
  }

  get isOver(): boolean {
    return this.#states.length === 0
  }

  /** Waits for the next state of the row, and records it while clients use every running node and the counters rise. */
  async record(...counters: string[]): Promise<void> {
    const [seconds, ...findings] = this.#states.shift() ?? assert.fail('the row has no such state')
    const { nodes } = this.#cluster
    let found: string[] = []
    const isReached = async () => {
      found = await this.#findings()
      return isDeepStrictEqual(found, findings)
    }
    await this.#until('in the state', isReached).catch(() => assert.deepEqual(found, findings))
    const before = await scrape(nodes)
    let after = before
    await this.#until(`counting ${counters}`, async () => {
      for (const { url } of nodes.filter(({ isRunning }) => isRunning)) {
        const answer = await fetch(`${url}/kv/plain/${randomUUID()}`, { method: 'PUT', body: 'v' })
        await answer.arrayBuffer()
      }
      after = await scrape(nodes)
      return counters.every((name) => sumOf(after, name) > sumOf(before, name))
    })
    this.history.hold(seconds, before, after)
  }

  /** Waits until all nodes run and vote, and have verified their replicas. */
  async settle(): Promise<void> {
    await this.#cluster.startAll()
    await this.#until('settled', async () => {
      const { overview } = await clientOf(this.#cluster.node(1)).status()
      const values = await scrape(this.#cluster.nodes)
      return (
        overview?.health.state === 'healthy' &&
        overview.change === null &&
        sumOf(values, 'anneal_repair_oldest_equal_age_seconds') < Infinity
      )
    })
  }

  #until(what: string, condition: () => Promise<boolean>): Promise<void> {
    return this.#cluster.node(1).until(what, condition)
  }

  async #findings(): Promise<string[]> {
    const { overview } = await clientOf(this.#cluster.node(1)).status()
    return (overview?.findings ?? [])
      .filter(({ kind }) => !ofTheMachine.kinds.includes(kind))
      .map(({ text }) => text.replace(/versions: \S+, \S+$/, 'versions: OLD, NEW'))
  }
}

function sumOf(values: Scrape, prefix: string): number {
  return [...values].reduce((sum, [series, n]) => (series.startsWith(prefix) ? sum + n : sum), 0)
}

test('planned work pages no one, one fault names one node, and an outage pages', {
  skip
}, async (t) => {
  using peerProxy = new DelayingProxy()
  const cluster = await ClusterProcess.start({
    program: await buildRelease(lastRelease.commit, temporaryTarget(t)),
    peerProxy,
    spares: 1,
    partitions: 8,
    set: [smallTables, 'repair.intervalMs=1000', 'repair.latencyTargetMs=60000']
  })
  t.after(() => cluster.stop())
  const [n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)]
  await clientOf(n1).setBucket('plain', { type: 'lww' })
  await clientOf(n1).setBucket('locks', { type: 'consistent' })
  await writeLarge(n1, 'k', 32)
  const missedWrites = 'anneal_entropy_diverged_rows_total'
  const failedRequests = 'anneal_http_problems_total'

  const play = (name: keyof typeof table, run: (scenario: Scenario) => Promise<void>) =>
    t.test(name, async () => {
      const scenario = new Scenario(cluster, [calm, ...table[name].states])
      await scenario.settle()
      await scenario.record()
      await run(scenario)
      await scenario.settle()
      await scenario.record()
      assert.ok(scenario.isOver)
      const alerts = await scenario.history.alerts(cluster.directory)
      assert.deepEqual(
        alerts.filter((alert) => !ofTheMachine.alerts.test(alert)),
        table[name].alerts
      )
    })
  const stopForUpgrade = async (node: ServerProcess) => {
    await node.end('SIGTERM')
    node.program = program
  }

  await play('upgrade', async (scenario) => {
    for (const node of [n3, n2]) {
      await stopForUpgrade(node)
      await scenario.record(missedWrites)
      await scenario.settle()
      await scenario.record()
    }
    await stopForUpgrade(n1)
  })

  await play('restart', async (scenario) => {
    await n3.end('SIGTERM')
    await scenario.record(missedWrites)
  })

  await play('clone', async (scenario) => {
    await wipe(n3, n1)
    const slow = startClone(n3, n1.url, ['--rate', '64KiB'])
    t.after(() => slow.child.kill('SIGKILL'))
    await scenario.record(missedWrites, 'anneal_clone_sent_bytes_total')
    slow.child.kill('SIGKILL')
    await slow.ended
    const { exitCode, stderr } = await startClone(n3, n1.url).ended
    assert.equal(exitCode, 0, stderr)
    await scenario.record(missedWrites)
  })

  await play('kill', async (scenario) => {
    await n3.end('SIGKILL')
    await scenario.record(missedWrites)
  })

  await play('one cut-off node', async (scenario) => {
    const heal = peerProxy.cut(n3.pid)
    await n3.until('alone', async () => sumOf(await scrape([n3]), 'anneal_peer_up') === 0)
    await scenario.record(missedWrites, failedRequests)
    await heal()
  })

  await play('lost majority', async (scenario) => {
    await Promise.all([n2.end('SIGKILL'), n3.end('SIGKILL')])
    await scenario.record(failedRequests)
  })

  await play('join', async (scenario) => {
    const n4 = cluster.add()
    n4.program = program
    n4.spawn(['repair.maxBytesPerSecond=65536'])
    await n4.logged(/^serving$/)
    await scenario.record()
    for (const step of [['join', 'n4'], ['commit']]) {
      const { exitCode, stderr } = await runAnneal(['node', ...step, '--node', n1.url])
      assert.equal(exitCode, 0, stderr)
    }
    await scenario.record('anneal_membership_rows_moved_total')
    await n4.end('SIGTERM')
  })
})
