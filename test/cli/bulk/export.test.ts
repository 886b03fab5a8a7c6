import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { clearLine } from '../../../cli/common/terminal.ts'
import { sendJson, startFakeNode } from '../fake-node.ts'
import { run } from '../fake-terminal.ts'

const properties = { bucket: 'b', type: 'lww', ttl: null, r: null, w: null }
const itemOf = (key: string) => ({
  key,
  status: 200,
  context: 'c',
  value: 'dg==',
  contentType: 'text/plain',
  lastModified: '2030-01-01T00:00:00.000Z',
  meta: {},
  etag: 'e'
})

/** Starts a node that lists one key on each page. */
function nodeWith(t: TestContext, keys: readonly string[], buckets: readonly object[] = []) {
  return startFakeNode(t, ({ url }, response) => {
    const { pathname, searchParams } = new URL(url, 'http://node')
    if (pathname === '/buckets') return sendJson(response, 200, { buckets })
    if (pathname !== '/kv/b') return sendJson(response, 200, properties)
    const at = Number(searchParams.get('cursor'))
    const page = keys.slice(at, at + 1)
    const cursor = at + 1 < keys.length ? String(at + 1) : null
    sendJson(response, 200, { keys: page, items: page.map(itemOf), cursor })
  })
}

test('an export keeps its range on every page, and counts its keys on a terminal', async (t) => {
  const { url, requests } = await nodeWith(t, ['c', 'd', 'e'])
  const args = ['export', 'b', '--start', 'c', '--end', 'f', '--node', url]
  const { stdout, stderr } = await run(args, { stderrIsInteractive: true })
  assert.deepEqual(stdout.match(/(?<="key":")\w/g), ['c', 'd', 'e'])
  const pages = requests.filter((request) => request.url.startsWith('/kv/b'))
  assert.equal(pages.filter((page) => /start=c&end=f/.test(page.url)).length, 3)
  assert.deepEqual(stderr.split(clearLine).slice(1), [
    '1 key exported',
    '2 keys exported',
    '3 keys exported',
    'anneal: exported 3 keys of b\n'
  ])
  assert.equal((await run(args)).stderr, 'anneal: exported 3 keys of b\n')
  assert.equal((await run([...args, '--start', 'g'])).exitCode, 2)
})

test('an empty export fails and prints nothing if the cluster does not know its bucket', async (t) => {
  const exportWith = async (buckets: readonly object[], ...flags: string[]) =>
    run(['export', 'b', ...flags, '--node', (await nodeWith(t, [], buckets)).url])
  const { exitCode, stdout, stderr } = await exportWith([])
  assert.deepEqual([exitCode, stdout], [1, ''])
  assert.match(stderr, /there is no bucket b/)
  assert.equal((await exportWith([], '--allow-empty')).exitCode, 0)
  assert.equal((await exportWith([properties])).exitCode, 0)
})
