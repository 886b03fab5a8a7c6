import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { type Cluster, withCluster } from './cluster.ts'

const program = fileURLToPath(new URL('./stub-node.ts', import.meta.url))

const runCluster = fileURLToPath(new URL('./run-cluster.ts', import.meta.url))

let directory = ''

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'anneal-test-'))
})

afterEach(async () => {
  delete process.env['STUB_FAILS']
  delete process.env['STUB_HANGS']
  await rm(directory, { recursive: true })
})

const { signal: never } = new AbortController()

/** Runs `work` on stub nodes and returns the stopped cluster. */
function run(work: (cluster: Cluster) => Promise<void>, signal = never): Promise<Cluster> {
  const watcher = { progress: () => {}, signal }
  return withCluster({ program, directory }, watcher, async (cluster) => {
    await work(cluster)
    return cluster
  })
}

function isRunning({ pid }: { pid: number }): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

/** Polls, because other processes emit no events here. */
async function until(condition: () => Promise<boolean>): Promise<void> {
  while (!(await condition())) await sleep(5)
}

test('the nodes run as separate processes, and stopping leaves nothing behind', async () => {
  const stopped = await run(async (cluster) => {
    assert.equal(new Set(cluster.map(({ url }) => url)).size, 3)
    for (const { url } of cluster) assert.equal((await fetch(`${url}/readyz`)).status, 200)
    assert.ok(cluster.every(isRunning))
    assert.equal((await readdir(directory)).length, 1)
  })
  assert.ok(!stopped.some(isRunning))
  assert.deepEqual(await readdir(directory), [])
  assert.throws(() => stopped[0].assertRunning(), /node n1 ended with exit code 0/)
})

test('one node stops and restarts with its data', async () => {
  const stopped = await run(async ([first, node, third]) => {
    const { pid, url, options } = node
    await writeFile(join(options.flags.data, 'row'), 'kept')
    await node.stop()
    await assert.rejects(fetch(`${url}/readyz`))
    assert.ok(isRunning(first) && isRunning(third))
    await node.start(never)
    assert.equal((await fetch(`${url}/readyz`)).status, 200)
    assert.deepEqual(await readdir(options.flags.data), ['row'])
    assert.notEqual(node.pid, pid)
    node.assertRunning()
  })
  assert.ok(!stopped.some(isRunning))
})

test('a failed start names the node, quotes its output and cleans up', async () => {
  process.env['STUB_FAILS'] = 'n2'
  await assert.rejects(
    run(async () => {}),
    (error) => {
      assert.ok(error instanceof Error)
      assert.match(error.message, /node n2 ended with exit code 1/)
      assert.match(error.message, /the disk of n2 is on fire/)
      return true
    }
  )
  assert.deepEqual(await readdir(directory), [])
})

test('an interrupted start rejects with the reason and leaves nothing', async () => {
  process.env['STUB_HANGS'] = 'n3'
  const abort = new AbortController()
  const starting = run(async () => {}, abort.signal)
  const rejected = assert.rejects(starting, /interrupted/)
  const started = async (): Promise<boolean> =>
    (await readdir(directory, { recursive: true })).some((path) => path.endsWith('n3'))
  await until(started)
  abort.abort(new Error('interrupted'))
  await rejected
  assert.deepEqual(await readdir(directory), [])
})

for (const ending of ['killed', 'exits'] as const) {
  test(`no node outlives a program that ${ending === 'killed' ? 'is killed' : ending}`, async () => {
    const child = spawn(process.execPath, [runCluster, program, directory], {
      stdio: ['pipe', 'pipe', 'inherit']
    })
    const [line] = await once(child.stdout, 'data')
    const urls: string[] = JSON.parse(String(line))
    assert.equal(urls.length, 3)
    const exit = once(child, 'exit')
    if (ending === 'killed') child.kill('SIGKILL')
    else child.stdin.end()
    await exit
    const gone = (url: string): Promise<boolean> =>
      fetch(url).then(
        () => false,
        () => true
      )
    for (const url of urls) await until(() => gone(url))
    if (ending === 'exits') assert.deepEqual(await readdir(directory), [])
  })
}
