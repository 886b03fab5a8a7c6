import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Overview } from '../../../../server/status/schemas.ts'
import type { Edit } from '../../../simulator/mutants/mutant.ts'
import { jsonOf, send, sendJson } from '../../../support/http-request.ts'
import { addressesIn, launcherIn, Network } from '../../harness/network/network.ts'
import type { Arena } from '../arena.ts'
import { missingNeeds } from '../prerequisites.ts'
import type { Scenario } from '../scenario.ts'
import { bundleWith } from './edited-bundle.ts'
import { type Fault, forgetfulMajority, networkFaults, processFaults } from './node-faults.ts'
import { checkHistories } from './porcupine.ts'
import { bucket, RecordedClient } from './recorded-client.ts'
import { Workload } from './workload.ts'

/** Three nodes, and a place for a successor. */
const sites = 4
const roundMs = 60_000
const settings = ['repair.intervalMs=3000', 'repair.scrubPeriodMs=600000']
const inNamespaces = {
  set: [...settings, 'cluster.secret=of the fault suite', 'http.auth.open=true'],
  launcherOf: launcherIn,
  addressesOf: addressesIn
}

/** Breaks rules 10 and 11 of docs/internals/consistent.md. */
const voteAtOnce: Edit = {
  file: 'server/paxos/catch-up/partition-catch-up.ts',
  find: 'hasCaughtUpToVote(view)',
  replace: 'true'
}

/** Lets an emptied member serve with the bucket types of a single peer. Otherwise it would never get to vote. */
const serveAtOnce: Edit = {
  file: 'server/cluster/table/table-standing.ts',
  find: '!mayLackDecision || hasAllThatIsLeft',
  replace: 'this.#sources.size > 0'
}

/** A round is a minute. Every fault happens at least once, however long that takes. */
export const consistentScenario: Scenario = {
  name: 'consistent',
  what: 'consistent keys stay linearizable while nodes are killed, frozen, cut off, wiped and replaced',
  rounds: 5,
  quickRounds: 1,
  needs: ['porcupine'],
  async run(arena) {
    const network = await networkIfPossible(arena)
    const { client, workload } = await begin(arena, [], network)
    const faults = [...processFaults, ...(network ? networkFaults(network) : [])]
    const startedMs = performance.now()
    try {
      for (let pass = 0; arena.roundsDone < arena.rounds; pass++) {
        for (const fault of arena.random.shuffled(faults)) {
          if (pass > 0 && arena.roundsDone >= arena.rounds) break
          await suffer(arena, fault)
          arena.roundsDone = Math.floor((performance.now() - startedMs) / roundMs)
        }
      }
    } catch (error) {
      // The history so far may explain the failure.
      arena.expect(false, String(error))
    }
    await workload.finish()
    const wrong = [...workload.winners].filter(([, winners]) => winners !== 1)
    for (const [name, winners] of wrong) arena.expect(false, `${name} has ${winners} winners`)
    arena.say(
      `${workload.winners.size - wrong.length} of ${workload.winners.size} races had exactly one winner`
    )
    const evidence = mkdtempSync(join(tmpdir(), 'anneal-histories-'))
    await judge(arena, client, evidence)
    if (arena.oracle.findings.isClean) return rmSync(evidence, { recursive: true })
    for (const { id, log } of arena.cluster.nodes)
      writeFileSync(join(evidence, `${id}.log`), log.map((line) => JSON.stringify(line)).join('\n'))
    arena.say(`the histories, diagrams and logs are in ${evidence}`)
  }
}

/** It ends after the first round that Porcupine rejects. */
export const brokenConsistentScenario: Scenario = {
  name: 'amnesia',
  what: 'a control: replicas vote without catching up, and Porcupine must notice',
  rounds: 5,
  quickRounds: 5,
  needs: ['porcupine'],
  mustLose: true,
  async run(arena) {
    const { client, workload } = await begin(arena, [voteAtOnce, serveAtOnce], null)
    for (;;) {
      await suffer(arena, forgetfulMajority)
      await workload.finish()
      await judge(arena, client, arena.directory)
      if (++arena.roundsDone === arena.rounds || !arena.oracle.findings.isClean) return
      workload.start()
    }
  }
}

async function networkIfPossible(arena: Arena): Promise<Network | null> {
  const [obstacle] = (await missingNeeds(['namespaces', 'tun', 'python3'], arena.say)).values()
  if (obstacle !== undefined) {
    assert.ok(!('TEST_FORBID_SKIPS' in process.env), `the network cannot be cut: ${obstacle}`)
    arena.say(`the network is not cut: ${obstacle}`)
    return null
  }
  const network = await Network.create(sites)
  arena.undo(() => network.remove(sites))
  return network
}

async function begin(arena: Arena, edits: readonly Edit[], network: Network | null) {
  const program = await bundleWith(edits, arena.directory)
  const cluster = await arena.plan({
    program,
    spares: 1,
    partitions: 16,
    set: settings,
    ...(network && inNamespaces)
  })
  await cluster.startAll()
  const created = await sendJson(cluster.node(1).url, 'PUT', `/buckets/${bucket}`, {
    type: 'consistent'
  })
  assert.ok(created.status < 300, created.text)
  await recover(arena)
  const client = new RecordedClient(arena.oracle.findings)
  const workload = new Workload(cluster, client, arena.random.fork('clients'))
  arena.ownClients = client
  arena.undo(() => workload.abandon())
  workload.start()
  return { client, workload }
}

async function suffer(arena: Arena, fault: Fault): Promise<void> {
  await arena.pass(500, 2500)
  const [a, b, c] = arena.random.shuffled(arena.cluster.nodes)
  assert.ok(a && b && c)
  await fault.inject(arena, { a, b, c })
  const endedMs = performance.now()
  await recover(arena)
  const healingMs = Math.round(performance.now() - endedMs)
  arena.longestHealingMs = Math.max(arena.longestHealingMs, healingMs)
  arena.say(
    `${fault.name} (${a.id}) until second ${Math.round(endedMs / 1000)}; all vote after ${healingMs} ms`
  )
}

/**
 * Starts all nodes and waits until they vote, because only one disk may be lost at a time. It also waits until they answer
 * each other, because TCP's backoff can keep a link silent for seconds after a cut has ended.
 */
async function recover(arena: Arena): Promise<void> {
  await arena.cluster.startAll()
  for (const node of arena.cluster.nodes) {
    await node.until('voting', async () =>
      (await send(node.url, 'GET', '/readyz?verbose')).text.includes('in all partitions')
    )
    await node.until('reaching all members', async () => {
      const status = jsonOf<{ overview: Overview }>(await send(node.url, 'GET', '/admin/status'))
      return status.overview.findings.every(({ kind }) => kind !== 'reachability')
    })
    for (const ending of node.unexpectedEndings.splice(0)) arena.expect(false, ending)
  }
}

/** Each key whose history is not linearizable counts as one loss. */
async function judge(
  arena: Arena,
  { histories, counts }: RecordedClient,
  directory: string
): Promise<void> {
  const { findings } = arena.oracle
  const verdicts = await checkHistories(histories, directory)
  for (const key of histories.keys()) {
    if (verdicts[key] === 'Illegal') {
      findings.lost.add(key)
      findings.explain(`the history of ${key} is not linearizable`)
    } else arena.expect(verdicts[key] === 'Ok', `Porcupine has reached no verdict on ${key}`)
  }
  arena.expect(findings.acknowledged > 0, 'no write has succeeded')
  const requests = Object.entries(counts).map(([outcome, count]) => `${count} ${outcome}`)
  arena.say(
    `Porcupine rejects ${findings.lost.size} of ${histories.size} keys; requests: ${requests.join(', ')}`
  )
}
