import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { MembershipStatus } from '../../../client/index.ts'
import { copysetsOf } from '../../../ring/claim/copysets.ts'
import type { ClientRing } from '../../../server/api/status-api.ts'
import { MixedLoad } from '../../support/mixed-load.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import { runAnneal } from '../harness/run-anneal.ts'
import type { ServerProcess } from '../harness/server-process.ts'

/** On a busy machine, repair would otherwise yield to the clients. */
const settings = ['repair.latencyTargetMs=60000']
const partitions = 64

async function anneal(node: ServerProcess, command: string): Promise<void> {
  const { exitCode, stdout, stderr } = await runAnneal([...command.split(' '), '--node', node.url])
  assert.equal(exitCode, 0, `anneal ${command}: ${stdout}${stderr}`)
}

/** A node may answer late while 24 processes share a few cores, so this has no time limit of its own. */
async function untilSettled({ url }: ServerProcess): Promise<void> {
  const status = async () =>
    (await (await fetch(`${url}/admin/topology`)).json()) as MembershipStatus
  while ((await status()).change !== null) await sleep(2000)
}

async function groupSizes({ url }: ServerProcess): Promise<number[]> {
  const ring = (await (await fetch(`${url}/ring`)).json()) as ClientRing
  return copysetsOf(ring.partitions.map((ids) => ids.map(String))).map(({ length }) => length)
}

test('a cluster grows from 3 to 24 members and shrinks to 6, under load and with kills', {
  timeout: 900_000
}, async (t) => {
  const cluster = await ClusterProcess.start({ spares: 21, partitions, set: settings })
  let serving = cluster.nodes
  const load = await MixedLoad.start({ urls: () => serving.map(({ url }) => url), pauseMs: 100 })
  t.after(async () => {
    await load.stop()
    await cluster.stop()
  })
  const startNode = async () => {
    const node = cluster.add()
    await node.start()
    return node
  }
  const first = cluster.node(1)
  const change = async (
    action: string,
    named: readonly ServerProcess[],
    victim?: ServerProcess
  ) => {
    await anneal(first, `node ${action} ${named.map(({ id }) => id).join(' ')}`)
    await anneal(first, 'node commit')
    await victim?.end('SIGKILL')
    await victim?.start()
    await untilSettled(first)
  }

  await load.progress(50)
  // The first group grows, splits, and gets neighbours that take whole partitions.
  for (const size of [5, 7, 24]) {
    const joiners = []
    while (cluster.nodes.length < size) joiners.push(await startNode())
    await change('join', joiners, size === 24 ? cluster.node(2) : undefined)
    serving = cluster.nodes
    await load.progress(30)
  }
  const sizes = await groupSizes(first)
  assert.ok(sizes.length >= 7 && Math.max(...sizes) <= 5, `the groups have ${sizes} members`)

  // Every fourth member stays, so that most groups dissolve.
  const leavers = cluster.nodes.filter((_, at) => at % 4 !== 0)
  await change('leave', leavers, leavers.at(-1))
  serving = cluster.nodes.filter((node) => !leavers.includes(node))
  await Promise.all(leavers.map((node) => node.end('SIGKILL')))
  await load.progress(30)
  assert.deepEqual(await groupSizes(first), [3, 3])
  await load.verify()
})
