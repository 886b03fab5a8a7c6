import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json, text } from 'node:stream/consumers'
import { after, before, test } from 'node:test'
import { ClusterProcess, freePorts } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'

type Attributes = readonly { key: string; value: { stringValue?: string } }[]
interface ExportedSpan {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly name: string
}
interface Export {
  readonly resourceSpans: readonly {
    resource: { attributes: Attributes }
    scopeSpans: readonly { spans: readonly ExportedSpan[] }[]
  }[]
}

const clientSpan = 'b7ad6b7169203331'
const spans: (ExportedSpan & { node: string | undefined })[] = []
const collector = createServer(async (request, response) => {
  for (const { resource, scopeSpans } of ((await json(request)) as Export).resourceSpans) {
    const id = resource.attributes.find(({ key }) => key === 'service.instance.id')
    for (const span of scopeSpans.flatMap((scope) => scope.spans))
      spans.push({ ...span, node: id?.value.stringValue })
  }
  response.end('{}')
})
let cluster: ClusterProcess
let traces = 0

before(async () => {
  const [port] = await freePorts(1)
  await once(collector.listen(port, '127.0.0.1'), 'listening')
  cluster = await ClusterProcess.start({
    set: [`tracing.endpoint=http://127.0.0.1:${port}`],
    env: { OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json', OTEL_BSP_SCHEDULE_DELAY: '20' }
  })
})

after(async () => {
  collector.close().closeAllConnections()
  await cluster.stop()
})

/** Sends a sampled request to n1, and returns the id of its trace. */
async function send(method: string, path: string, body: string | null = null): Promise<string> {
  const traceId = String(++traces).padStart(32, 'a')
  const headers = {
    traceparent: `00-${traceId}-${clientSpan}-01`,
    'content-type': 'application/json'
  }
  await (await fetch(cluster.node(1).url + path, { method, headers, body })).text()
  return traceId
}

/** Waits until a trace has each of these chains of spans, from the client's span down. */
async function expectChains(traceId: string, ...wanted: readonly RegExp[]): Promise<void> {
  const chainOf = (id?: string): string => {
    const span = spans.find((one) => one.traceId === traceId && one.spanId === id)
    if (span === undefined) return id === clientSpan ? 'client' : 'missing'
    return `${chainOf(span.parentSpanId)} > ${span.node}: ${span.name}`
  }
  for (const chain of wanted) {
    await cluster
      .node(1)
      .until(`exports ${chain}`, async () =>
        spans.some(({ spanId }) => chain.test(chainOf(spanId)))
      )
  }
}

test('a sampled request shows its coordinator, its replicas and their disks, but not its key', async () => {
  await expectChains(
    await send('PUT', '/kv/b/private-key?w=3', '1'),
    /^client > n1: put > n1: disk wait$/,
    /^client > n1: put > n1: replicate n2 > n2: replicate > n2: disk wait$/,
    /^client > n1: put > n1: replicate n3 > n3: replicate > n3: disk wait$/
  )
  await expectChains(
    await send('GET', '/kv/b/private-key?r=3'),
    /^client > n1: get > .* > n3: read$/
  )
  await expectChains(
    await send('DELETE', '/kv/b/private-key'),
    /^client > n1: delete > .* > n2: replicate$/
  )
  const ops = [{ op: 'put', bucket: 'b', key: 'private-key', value: 'MQ==' }]
  await expectChains(
    await send('POST', '/kv/batch', JSON.stringify({ ops })),
    /^client > n1: batch > .* > n2: replicate$/
  )
  assert.doesNotMatch(JSON.stringify(spans), /private-key/)
})

test('a command on a consistent key shows the votes, wherever its proposer is', async () => {
  await send('PUT', '/buckets/c', '{"type":"consistent"}')
  for (const key of ['a', 'b', 'c', 'd'])
    await expectChains(
      await send('PUT', `/kv/c/${key}`, '1'),
      /^client > n1: put > .*: accept > n.: disk wait$/
    )
})

test('a slow request is one line that names the frozen replica, which does not hold up the list of them', async () => {
  const node = cluster.node(1)
  await send('PUT', '/kv/b/k?w=3', '1')
  cluster.node(3).signal('SIGSTOP')
  const [put, list, command] = await Promise.all([
    send('PUT', '/kv/b/k?w=3&timeout=1500', '2'),
    send('GET', '/kv/b?r=3&timeout=1500'),
    runAnneal(['slow', '--node', node.url])
  ])
  for (const [name, traceId] of Object.entries({ put, list })) {
    const lines = () => node.log.filter((line) => line['traceId'] === traceId)
    await node.until('logs the request', async () => lines().length > 0)
    assert.deepEqual(
      lines().map(({ msg, operation }) => [msg, operation]),
      [['slow request', name]]
    )
    assert.match(String(lines()[0]?.['waitedFor']), /n3/)
  }
  assert.match(command.stdout + command.stderr, /no answer from n3/)
})

test('the standard variable exports a forwarded write as protobuf, and the collector may die', async (t) => {
  let received = ''
  const other = createServer(async (request, response) => {
    const body = await text(request)
    if (request.headers['content-type'] === 'application/x-protobuf') received += body
    response.end()
  })
  const [port] = await freePorts(1)
  await once(other.listen(port, '127.0.0.1'), 'listening')
  t.after(() => other.close().closeAllConnections())
  const pair = await ClusterProcess.start({
    nodes: 2,
    set: ['replication.n=1', 'tracing.sampleRatio=1'],
    env: { OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}` }
  })
  t.after(() => pair.stop())
  const putThroughBoth = async () => {
    for (const url of pair.urls) {
      const options = { method: 'PUT', body: '1', headers: { traceparent: 'nonsense' } }
      assert.equal((await fetch(`${url}/kv/b/k`, options)).status, 204)
    }
  }
  await putThroughBoth()
  // One of the two writes is forwarded, and each ends on the same disk.
  const isComplete = async () => /coordinate n/.test(received) && /(disk wait.*){2}/s.test(received)
  await pair.node(1).until('exports both writes', isComplete)
  other.close().closeAllConnections()
  await putThroughBoth()
  assert.equal(await pair.node(1).end('SIGTERM'), 0)
})
