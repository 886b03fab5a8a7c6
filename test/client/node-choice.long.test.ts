/** How every client chooses among nodes that fail, freeze, are slow and recover. The nodes are fakes. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import type { ServerResponse } from 'node:http'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { type Handler, sendJson, sendProblem, sendValue, startFakeNode } from '../cli/fake-node.ts'
import { type Ask, testEveryClient } from './adapters.ts'

/** A `busy` node takes two seconds for a call, and answers probes at once. */
type Health = 'well' | 'down' | 'frozen' | 'slow' | 'busy'

/** Two members in eu and one in us. A listing has the id of the node as its only key, and a get has it as its value. */
class FakeCluster {
  readonly health: Record<string, Health> = { eu1: 'well', eu2: 'well', us1: 'well' }
  /** The ids of the nodes that have got a request for `/kv`, in order. */
  readonly asked: string[] = []
  /** The probes and checks that have carried the token. */
  readonly leaks: string[] = []
  readonly #urls = new Map<string, string>()

  static async start(t: TestContext): Promise<FakeCluster> {
    const cluster = new FakeCluster()
    for (const id of Object.keys(cluster.health)) {
      cluster.#urls.set(id, (await startFakeNode(t, cluster.handlerOf(id))).url)
    }
    return cluster
  }

  urlsOf(...ids: readonly string[]): string[] {
    return ids.map((id) => this.#urls.get(id) ?? '')
  }

  handlerOf(id: string): Handler {
    return ({ url, headers }, response) => {
      const health = this.health[id]
      const isProbe = url === '/livez' || url === '/readyz?quorum'
      if (isProbe && headers.authorization !== undefined) this.leaks.push(url)
      if (url.startsWith('/kv')) this.asked.push(id)
      if (health === 'frozen') return
      if (health === 'down') return response.destroy()
      const version = Object.values(this.health)
        .map((one) => Number(one === 'slow'))
        .join('')
      response.setHeader('x-coordinator', id).setHeader('x-cluster-id', 'c')
      if ('x-ring-version' in headers) response.setHeader('x-ring-version', version)
      if (url === '/ring') return this.#sendRing(response, version)
      if (url === '/readyz?quorum' && health === 'slow') return response.writeHead(503).end()
      if (isProbe) return response.end('ok')
      return setTimeout(health === 'busy' ? 2000 : 0).then(() => {
        if (url.startsWith('/kv/b/')) sendValue(response, id, 'c1')
        else sendJson(response, 200, { keys: [id] })
      })
    }
  }

  #sendRing(response: ServerResponse, version: string): void {
    const members = [...this.#urls].map(([id, url]) => ({
      id,
      http: new URL(url).host,
      region: id.slice(0, 2),
      slow: this.health[id] === 'slow' ? true : undefined
    }))
    sendJson(response, 200, { version, cluster: 'c', members, partitions: [[0, 1, 2]] })
  }
}

async function listingNode(ask: Ask): Promise<unknown> {
  const listed = await ask('keys', ['b'])
  return listed.error ?? listed[0]
}

/** Waits until listings go to a node. No listing may fail meanwhile. */
async function untilListingsGoTo(ask: Ask, id: string): Promise<void> {
  const deadlineMs = performance.now() + 20_000
  for (let node = await listingNode(ask); node !== id; node = await listingNode(ask)) {
    assert.match(String(node), /^(eu|us)\d$/)
    assert.ok(performance.now() < deadlineMs, `listings go to ${node}, and not to ${id}`)
    await setTimeout(50)
  }
}

/** Lists until the client has learnt and checked this many addresses. */
async function untilClientHas(ask: Ask, count: number): Promise<void> {
  while ((await ask('nodes')).length < count) await listingNode(ask)
}

const token = 'secret'

const scenarios: Record<string, (ask: Ask, cluster: FakeCluster, t: TestContext) => Promise<void>> =
  {
    async 'uses a learnt member before another region, and returns to its first node'(
      ask,
      cluster
    ) {
      await ask('connect', cluster.urlsOf('eu1', 'us1'), { token })
      await untilClientHas(ask, 3)
      assert.deepEqual(await ask('nodes'), cluster.urlsOf('eu1', 'eu2', 'us1'))
      cluster.health['eu1'] = 'down'
      assert.equal(await listingNode(ask), 'eu2')
      cluster.health['eu2'] = 'down'
      assert.equal(await listingNode(ask), 'us1')
      for (const id of ['eu2', 'eu1']) {
        cluster.health[id] = 'well'
        await untilListingsGoTo(ask, id)
      }
    },

    async 'passes over a slow member until its mark is gone, also behind a proxy'(ask, cluster, t) {
      const proxy = await startFakeNode(t, cluster.handlerOf('eu1'))
      for (const nodes of [cluster.urlsOf('eu1'), [proxy.url, ...cluster.urlsOf('eu2')]]) {
        await ask('connect', nodes, { token })
        cluster.health['eu1'] = 'slow'
        await untilListingsGoTo(ask, 'eu2')
        assert.equal((await ask('get', ['b', 'k'])).value, 'eu2')
        cluster.health['eu1'] = 'well'
        await untilListingsGoTo(ask, 'eu1')
      }
    },

    async 'returns to a proxy that passes no check on, once it has served as the last resort'(
      ask,
      cluster,
      t
    ) {
      const forward = cluster.handlerOf('eu1')
      const proxy = await startFakeNode(t, (request, response) => {
        if (request.url.startsWith('/kv')) forward(request, response)
        else sendProblem(response, 404, 'no_route')
      })
      const nodes = [proxy.url, ...cluster.urlsOf('eu2')]
      await ask('connect', nodes, { token })
      cluster.health['eu1'] = 'down'
      assert.equal(await listingNode(ask), 'eu2')
      Object.assign(cluster.health, { eu1: 'well', eu2: 'down' })
      assert.equal(await listingNode(ask), 'eu1')
      cluster.health['eu2'] = 'well'
      await setTimeout(2100)
      for (let calls = 0; calls < 5; calls++) assert.equal(await listingNode(ask), 'eu1')
    },

    async 'leaves a frozen node long before the time limit, and waits for a busy one'(
      ask,
      cluster
    ) {
      await ask('connect', cluster.urlsOf('eu1', 'eu2'), { token })
      cluster.health['eu1'] = 'frozen'
      const startMs = performance.now()
      assert.equal(await listingNode(ask), 'eu2')
      assert.ok(performance.now() - startMs < 20_000)
      cluster.health['eu2'] = 'busy'
      assert.equal(await listingNode(ask), 'eu2')
      assert.deepEqual(cluster.asked, ['eu1', 'eu2', 'eu2'])
    },

    async 'does not leave a silent node for one that has failed'(ask, cluster, t) {
      const pausing = await startFakeNode(t, (_, response) => {
        void setTimeout(2500).then(() => sendValue(response, 'late', 'c1'))
      })
      cluster.health['eu1'] = 'down'
      await ask('connect', [...cluster.urlsOf('eu1'), pausing.url], { token })
      for (let calls = 0; calls < 2; calls++)
        assert.equal((await ask('get', ['b', 'k'])).value, 'late')
    }
  }

for (const [title, scenario] of Object.entries(scenarios)) {
  testEveryClient(title, async (t, ask) => {
    const cluster = await FakeCluster.start(t)
    await scenario(ask, cluster, t)
    assert.deepEqual(cluster.leaks, [])
  })
}

test('a request in the background does not keep a process running', async (t) => {
  const node = await startFakeNode(t, ({ url }, response) => {
    if (url !== '/ring') sendValue(response.setHeader('x-ring-version', 'v1'), 'v', 'c1')
  })
  const script = `
    import { AnnealClient } from '${import.meta.resolve('../../client/index.ts')}'
    await new AnnealClient({ nodes: ['${node.url}'] }).get('b', 'k')
    const doneMs = performance.now()
    process.on('exit', () => console.log(String(performance.now() - doneMs)))`
  const { stdout } = await promisify(execFile)(process.execPath, [
    '--input-type=module',
    '-e',
    script
  ])
  assert.ok(Number(stdout) < 3000, `the process ran for another ${stdout} ms`)
})
