import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startCluster } from './fake-cluster.ts'
import { deadAddress, sendJson, startFakeNode } from './fake-node.ts'
import { run } from './fake-terminal.ts'

test('hints and quarantine ignore an unreachable node that is waiting to join', async (t) => {
  const cluster = await startCluster(t, [{}], [deadAddress], 'joining')
  const { exitCode, stdout } = await run(['hints', '--node', cluster.urls[0] ?? ''])
  assert.deepEqual([exitCode, stdout], [0, 'no hints: no node keeps writes for another\n'])
  const gone = await startCluster(t, [{}], [deadAddress])
  assert.equal((await run(['hints', '--node', gone.urls[0] ?? ''])).exitCode, 3)
})

test('ring lists partitions and sums up the balance', async (t) => {
  const cluster = await startCluster(t, [{}])
  const plain = await run(['ring', '--node', cluster.urls[0] ?? ''])
  assert.equal(plain.exitCode, 0)
  assert.match(plain.stdout, /\n1 +n2 +n1 +n3\n/)
  assert.match(plain.stdout, /\nn1 +2 +66\.7% +3\n/)
  const document = JSON.parse(
    (await run(['ring', '--json', '--node', cluster.urls[0] ?? ''])).stdout
  )
  assert.equal(document.partitions.length, 3)
  assert.deepEqual(document.balance[1], {
    node: 'n2',
    owned: 1,
    held: 3,
    pending: 0,
    ownedPercent: 33.3
  })
  assert.match(plain.stdout, /\nn3 +0 +0% +0 +1\n/, 'a node that is being filled is listed')
})

test('key shows the replicas side by side, and exits with 3 if one is unreachable', async (t) => {
  const write = { node: 'n1', counter: 9 }
  const supersedes = [
    { node: 'n1', first: 2, last: 8 },
    { node: 'n2', first: 4, last: 4 }
  ]
  const version = {
    etag: '"e1"',
    write,
    supersedes,
    tombstone: false,
    lastModified: 'then',
    bytes: 5
  }
  const replicas = [
    { node: 'n1', state: 'ok', digest: 'aa', versions: [version] },
    { node: 'n2', state: 'missing', digest: null, versions: [] }
  ]
  const third = { node: 'n3\u001b', state: 'unreachable' }
  const node = await startFakeNode(t, (request, response) => {
    const isAll = request.url.endsWith('/all')
    const document = { partition: 7, leaf: 9, replicas: isAll ? [...replicas, third] : replicas }
    sendJson(response, 200, document)
  })
  const two = await run(['key', 'b', 'k', '--node', node.url])
  assert.equal(two.exitCode, 0)
  assert.match(two.stdout, /^b\/k: partition 7, leaf 9\n/)
  assert.match(two.stdout, /\nstate +ok +missing\n/)
  assert.match(two.stdout, /\n"e1" +5 bytes, then +-\n/)
  assert.match(two.stdout, /\n"e1" +n1 #9 +n1 #2 to #8, n2 #4\n/)
  assert.match(two.stdout, /the replicas differ; the next repair makes them equal, and a read may/)
  const three = await run(['key', 'b', 'all', '--node', node.url])
  assert.equal(three.exitCode, 3)
  assert.match(three.stdout, /1 could not be reached/)
  assert.ok(!three.stdout.includes('\u001b'))
})

test('a response from another kind of server is reported as such', async (t) => {
  const node = await startFakeNode(t, (_, response) => response.end('<html>hello</html>'))
  const { exitCode, stderr } = await run(['status', '--node', node.url])
  assert.equal(exitCode, 1)
  assert.match(stderr, /not an Anneal response: <html>/)
})
