import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, describe, test } from 'node:test'
import { mebi } from '../../../core/limits.ts'
import { BreakingProxy, type Flow } from '../../processes/harness/breaking-proxy.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { call, describe as describeAnswer, get, put } from '../../support/kv-client.ts'
import { newAuthority, nodeTexts, pathsIn, writeTexts } from '../tls/certificates.ts'

/** A frame without an error, which lets all calls in progress continue. */
const goAway = Buffer.from('0000080700000000007fffffff00000000', 'hex')
const large = randomBytes(300_000)

const closings: Record<string, (flow: Flow) => void> = {
  FIN: ({ near, far }) => [near, far].map((socket) => socket.destroySoon()),
  RST: ({ near, far }) => [near, far].map((socket) => socket.resetAndDestroy()),
  GOAWAY: ({ near }) => near.write(goAway)
}

for (const usesTls of [false, true]) {
  describe(`nodes behind a proxy, ${usesTls ? 'with' : 'without'} TLS`, () => {
    const proxy = new BreakingProxy()
    let cluster: ClusterProcess
    let keys = 0

    before(async () => {
      cluster = await ClusterProcess.plan({ peerProxy: proxy })
      const paths = pathsIn(cluster.directory, 'peer')
      await writeTexts(paths, await nodeTexts(await newAuthority()))
      const tls = Object.entries(paths).map(([name, path]) => `peer.tls.${name}=${path}`)
      for (const node of cluster.nodes) node.spawn(usesTls ? tls : [])
      await cluster.ready()
      const headers = { 'Content-Type': 'application/json' }
      const init = { method: 'PUT', headers, body: '{"type":"consistent"}' }
      assert.ok((await fetch(`${cluster.node(1).url}/buckets/c`, init)).ok)
      await Promise.all(requests())
    })

    after(async () => {
      await cluster.stop()
      proxy.close()
    })

    /** Sends a request of each kind to each node. Each promise rejects if its request fails. */
    function requests(): Promise<void>[] {
      const answers = cluster.urls.flatMap((url) => [
        get(url, '/kv/b?limit=5'),
        ...['b', 'c'].flatMap((bucket) => [
          put(url, `/kv/${bucket}/k${keys++}`, 'x'),
          put(url, `/kv/${bucket}/k${keys++}`, large),
          call(url, `/kv/${bucket}/missing`)
        ])
      ])
      return answers.map(async (pending) => {
        const answer = await pending
        assert.ok([200, 201, 204, 404].includes(answer.status), describeAnswer(answer))
      })
    }

    const downs = () =>
      cluster.nodes.flatMap(({ log }) => log).filter(({ msg }) => msg === 'peer is down')

    for (const [name, close] of Object.entries(closings)) {
      if (usesTls && name === 'GOAWAY') continue
      test(`no request fails if all connections end with ${name}`, async () => {
        const { length } = downs()
        for (let round = 0; round < 3; round++) {
          const inFlight = requests()
          // Node.js may miss the reset of a TLS connection that is sending and receiving. That connection is then a forgotten one.
          await (usesTls && name === 'RST' ? Promise.all(inFlight) : Promise.race(inFlight))
          const { accepted, flows } = proxy
          for (const flow of [...flows]) close(flow)
          await Promise.all([...inFlight, ...requests()])
          await cluster.node(1).until('all have redialed', () => proxy.accepted >= accepted + 12)
          await Promise.all(requests())
        }
        assert.deepEqual(downs().slice(length), [])
      })
    }

    test('forgotten bulk connections are replaced', async () => {
      const { length } = downs()
      const before = new Map([...proxy.flows].map((flow) => [flow, flow.near.bytesRead]))
      for (const url of cluster.urls) await put(url, `/kv/b/k${keys++}?w=all`, large)
      const bulk = [...before].filter(([{ near }, bytes]) => near.bytesRead > bytes + large.length)
      assert.ok(bulk.length > 0)
      for (const [flow] of bulk) proxy.forget(flow)
      await Promise.all(requests())
      await cluster
        .node(1)
        .until('all are replaced', () => bulk.every(([flow]) => !proxy.flows.has(flow)))
      assert.deepEqual(downs().slice(length), [])
    })

    test('a connection that is busy with a slow transfer is kept', async () => {
      await Promise.all(requests())
      await cluster.node(1).until('all are connected', () => proxy.flows.size === 12)
      const flows = [...proxy.flows]
      proxy.bytesPerMs = 100
      const answer = await put(cluster.node(1).url, '/kv/b/slow?w=all', randomBytes(mebi))
      proxy.bytesPerMs = Infinity
      assert.ok(answer.status < 300 && answer.status > 0, describeAnswer(answer))
      assert.ok(flows.every((flow) => proxy.flows.has(flow)))
    })

    test('a killed node is down although its proxy accepts connections', async () => {
      const from = cluster.node(1).log.length
      await cluster.node(3).end('SIGKILL')
      const { reason } = await cluster.node(1).logged(/peer is down/, from)
      assert.doesNotMatch(String(reason), /timed out|not answered/)
    })
  })
}
