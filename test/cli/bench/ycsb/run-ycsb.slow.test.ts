import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { runBench } from '../../../bench/run-bench.ts'
import type { SizeReport } from '../../../bench/ycsb/run-ycsb.ts'
import { StubServer } from '../stub-server.ts'

const quick = '--seconds 0.2 --warmup-seconds 0 --connections 2'.split(' ')

async function serve(t: TestContext): Promise<StubServer> {
  const stub = new StubServer()
  await stub.listen()
  t.after(() => stub.close())
  return stub
}

async function measure(...args: string[]): Promise<SizeReport[]> {
  const { stdout, stderr, code } = await runBench('ycsb', ...quick, '--json', ...args)
  assert.equal(code, 0, stderr)
  return JSON.parse(stdout).reports
}

test('a node of its own is loaded size by size, killed, restarted, measured and plotted', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-ycsb-'))
  t.after(() => rm(directory, { recursive: true }))
  const plot = join(directory, 'sizes.svg')
  const flags = '--nodes 1 --keys 300,100 --workloads A,f --distributions zipfian'.split(' ')
  const sizes = await measure(...flags, '--data', directory, '--plot', plot)
  assert.deepEqual(
    sizes.map(({ keys, load }) => [keys, load.operations]),
    [
      [100, 100],
      [300, 200]
    ]
  )
  for (const { workloads, restartSeconds } of sizes) {
    assert.deepEqual(
      workloads.map(({ workload }) => workload),
      ['a', 'f']
    )
    assert.ok(restartSeconds !== null && restartSeconds > 0)
  }
  const svg = await readFile(plot, 'utf8')
  assert.equal(svg.match(/<circle /g)?.length, 8)
  assert.match(svg, />F, zipfian</)
  assert.doesNotMatch(svg, /NaN/)
})

test('each workload has the share of writes that YCSB gives it', async (t) => {
  for (const [workload, share] of Object.entries({ a: 0.5, b: 0.05, c: 0, f: 0.5 })) {
    const stub = await serve(t)
    const flags = `--keys 10 --distributions uniform --rate 10000 --workloads ${workload}`
    const [size] = await measure('--node', stub.url, ...flags.split(' '))
    const [run] = size?.workloads ?? []
    const operations = (run?.fullSpeed.operations ?? 0) + (run?.paced.operations ?? 0)
    const writes = stub.count('PUT') - 10
    assert.ok(Math.abs(writes - share * operations) <= 6 * Math.sqrt(share * operations), workload)
    // Only workload F reads before it writes.
    assert.equal(stub.count('GET'), workload === 'f' ? operations : operations - writes)
  }
})

test('a pause of the server counts for every operation that became due during it', async (t) => {
  const stub = await serve(t)
  const pauseMs = 1000
  const flags = '--keys 1 --workloads c --distributions uniform --rate 500'.split(' ')
  // Each run opens two connections: those of the paced run are the fourth and fifth that send.
  stub.intercept = (request, response) => {
    const isFirstPaced =
      stub.pathsBySocket.size > 3 && stub.pathsBySocket.get(request.socket)?.length === 1
    if (isFirstPaced) setTimeout(() => response.end(Buffer.alloc(1024)), pauseMs)
    return isFirstPaced
  }
  const [size] = await measure('--node', stub.url, ...flags)
  const paced = size?.workloads[0]?.paced
  assert.equal(paced?.operations, 100)
  assert.ok(paced.p50Ms > pauseMs / 2)
})

test('the load waits while the cluster is overloaded, and counts the refusals', async (t) => {
  const stub = await serve(t)
  stub.intercept = (_request, response, count) => {
    if (count <= 3) response.writeHead(503, { 'content-length': 0 }).end()
    return response.headersSent
  }
  const [size] = await measure('--node', stub.url, '--keys', '20', '--workloads', 'c')
  assert.equal(size?.load.retries, 3)
  assert.equal(stub.values.size, 20)
})

test('a plot that cannot be written fails before any key is loaded', async (t) => {
  const stub = await serve(t)
  const { stderr, code } = await runBench(
    'ycsb',
    '--node',
    stub.url,
    '--plot',
    '/nowhere/sizes.svg'
  )
  assert.equal(code, 1)
  assert.match(stderr, /nowhere\/sizes\.svg/)
  assert.equal(stub.count('PUT'), 0)
})
