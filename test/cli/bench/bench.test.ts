import assert from 'node:assert/strict'
import { test } from 'node:test'
import { run } from '../fake-terminal.ts'
import { startStub } from './stub-server.ts'

const quick = '--seconds 0.1 --warmup-seconds 0 --keys 20 --connections 3'.split(' ')

function bench(url: string, ...args: string[]) {
  return run(['bench', '--node', url, ...quick, ...args], { env: { ANNEAL_TOKEN: 'secret' } })
}

test('bench fills its buckets, sends the token, and reports each workload', async (t) => {
  const stub = await startStub(t)
  const authorizations = new Set()
  stub.intercept = ({ headers }) => {
    authorizations.add(headers.authorization)
    return false
  }
  const { stdout, stderr, exitCode } = await bench(stub.url, '--workloads', 'update,F', '--json')
  assert.equal(exitCode, 0, stderr)
  const [update, f] = JSON.parse(stdout).workloads
  assert.deepEqual([update.workload, f.workload], ['update', 'f'])
  assert.ok(f.opsPerSecond > 0 && f.p50Ms > 0 && f.p50Ms <= f.p99Ms)
  assert.deepEqual(stub.buckets.get('/buckets/bench-put'), { type: 'lww' })
  assert.deepEqual(stub.buckets.get('/buckets/bench-update'), { type: 'siblings' })
  assert.equal(stub.values.size, 40)
  assert.deepEqual([...authorizations], ['Bearer secret'])
})

test('errors are shown by status and fail the command', async (t) => {
  const stub = await startStub(t)
  stub.intercept = ({ method }, response) =>
    method === 'GET' && Boolean(response.writeHead(503).end())
  const { stdout, exitCode } = await bench(stub.url)
  assert.equal(exitCode, 1)
  assert.match(stdout, /\nput .* none\nget .*\d x 503\n$/)
})

test('a bucket that cannot be filled is an error, not a figure', async (t) => {
  const stub = await startStub(t)
  stub.intercept = (_request, response) => Boolean(response.writeHead(507).end())
  const { stdout, stderr, exitCode } = await bench(stub.url)
  assert.deepEqual([exitCode, stdout], [1, ''])
  assert.match(stderr, /could not be written to bucket bench-put: 507/)
})

test('an unreachable node and an unknown workload are named', async () => {
  const dead = 'http://127.0.0.1:2'
  const unreachable = await bench(dead)
  assert.equal(unreachable.exitCode, 1)
  assert.ok(unreachable.stderr.includes(`${dead} cannot be reached`), unreachable.stderr)
  const unknown = await bench(dead, '--workloads', 'put,delete')
  assert.equal(unknown.exitCode, 2)
  assert.match(unknown.stderr, /not: delete/)
})
