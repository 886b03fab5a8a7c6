import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcess, freePorts } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { put } from '../../support/kv-client.ts'
import { MixedLoad } from '../../support/mixed-load.ts'

/** On a busy machine, repair would otherwise yield to the clients. */
const settings = ['repair.latencyTargetMs=60000']
const ballast = { keys: 200, bytes: 32_768 }

async function startRegion(cluster: ClusterProcess, region: string, nodes: ServerProcess[]) {
  const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`)
  for (const i of [1, 2, 3]) {
    const [http = '', peer = ''] = addresses.splice(0, 2)
    const id = `${region}${i}`
    const set = [...settings, 'cluster.partitions=16', `node.region=${region}`]
    const data = join(cluster.directory, id)
    nodes.push(new ServerProcess({ id, data, http, peer, seeds: cluster.seeds, set }))
  }
  await Promise.all(nodes.map((node) => node.start()))
}

async function bytesSentTo(region: string, { url }: ServerProcess): Promise<number> {
  const metrics = await (await fetch(`${url}/metrics`)).text()
  const line = new RegExp(`^anneal_peer_sent_bytes_total\\{.*region="${region}".*\\} (\\d+)`, 'm')
  return Number(line.exec(metrics)?.[1])
}

async function anneal(node: ServerProcess, command: string): Promise<void> {
  const { exitCode, stdout, stderr } = await runAnneal([...command.split(' '), '--node', node.url])
  assert.equal(exitCode, 0, `anneal ${command}: ${stdout}${stderr}`)
}

test('a cluster names its region, gains a second and retires its first, under load and with a kill', async (t) => {
  const cluster = await ClusterProcess.start({ set: settings })
  const us: ServerProcess[] = []
  let load: MixedLoad | undefined
  t.after(async () => {
    await load?.stop()
    await Promise.all(us.map((node) => node.end('SIGKILL')))
    await cluster.stop()
  })
  const [n1, n2] = [cluster.node(1), cluster.node(2)]
  const values = Array.from({ length: ballast.keys }, () => randomBytes(ballast.bytes))
  for (const [i, value] of values.entries()) {
    assert.equal((await put(n1.url, `/kv/ballast/${i}?w=all`, value)).status, 204)
  }
  let serving = cluster.nodes
  load = await MixedLoad.start({ urls: () => serving.map(({ url }) => url), pauseMs: 100 })
  await anneal(n1, 'node set n1 --region eu --now')

  await startRegion(cluster, 'us', us)
  const [us1 = assert.fail(), us2 = assert.fail()] = us
  await anneal(n1, 'node join us1 us2 us3')
  await anneal(n1, 'node replicas eu=3,us=3')
  await anneal(n1, 'node commit --force')
  await us2.end('SIGKILL')
  await us2.start()
  await anneal(n1, 'node status --watch')
  const sent = await Promise.all(cluster.nodes.map((node) => bytesSentTo('us', node)))
  const copies = sent.reduce((a, b) => a + b) / (ballast.keys * ballast.bytes)
  t.diagnostic(`${copies.toFixed(2)} copies of the data have crossed`)
  assert.ok(copies >= 1 && copies < 1.7, `${copies} copies of the data have crossed`)
  serving = [...cluster.nodes, ...us]
  await load.progress()

  await anneal(us1, 'node leave n1 n2 n3')
  await anneal(us1, 'node replicas eu=0')
  await anneal(us1, 'node commit')
  // The node starts again with its old settings, which know of no region.
  await n2.end('SIGKILL')
  await n2.start()
  await anneal(us1, 'node status --watch')
  serving = us
  await Promise.all(cluster.nodes.map((node) => node.end('SIGKILL')))
  await load.progress()

  await load.verify()
  for (const [i, value] of values.entries()) {
    const answer = await fetch(`${us1.url}/kv/ballast/${i}`)
    assert.ok(value.equals(await answer.bytes()), `ballast ${i}`)
  }
})
