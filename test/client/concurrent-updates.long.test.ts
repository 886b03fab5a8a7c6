import assert from 'node:assert/strict'
import http from 'node:http'
import { test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { retry } from '../../examples/anneal.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'

const writers = 12
const rounds = 24

const union = (values: readonly { readonly value: Uint8Array }[]): Set<string> =>
  new Set(values.flatMap(({ value }) => JSON.parse(Buffer.from(value).toString())))

test('concurrent writers lose nothing, although responses are lost and a node is killed', async (t) => {
  const cluster = await ClusterProcess.start({ set: ['limits.maxSiblings=8'] })
  t.after(() => cluster.stop())
  const { request } = http
  let puts = 0
  const lossy = (url: string, options: http.RequestOptions, onResponse: () => void) => {
    const isLost = options.method === 'PUT' && ++puts % 11 === 0
    const lose = (response: http.IncomingMessage) => {
      response.resume()
      outgoing.emit('error', new Error('the response was lost'))
    }
    const outgoing = request(url, options, isLost ? lose : onResponse)
    return outgoing
  }
  t.mock.method(http, 'request', lossy)
  const write = async (writer: number) => {
    const { urls } = cluster
    const client = new AnnealClient({
      nodes: [...urls.slice(writer % 3), ...urls.slice(0, writer % 3)]
    })
    const options = { retryForMs: 60_000 }
    for (let round = 1; round <= rounds; round++) {
      // A union may run twice, so the application repeats it after an unknown outcome.
      await retry(() =>
        client.update(
          'b',
          'set',
          (values) => JSON.stringify([...union(values).add(`${writer} ${round}`)]),
          options
        )
      )
      if (writer === 0 && round === rounds / 4) await cluster.node(1).end('SIGKILL')
    }
  }
  const all = Array.from({ length: writers }, (_, writer) => writer)
  await Promise.all(all.map(write))
  assert.ok(puts > writers * rounds)
  cluster.node(1).spawn()
  await cluster.settled()
  const client = new AnnealClient({ nodes: cluster.urls })
  const read = await client.get('b', 'set', { r: 'all' })
  assert.ok(read.kind !== 'missing')
  assert.equal(union(read.kind === 'value' ? [read] : read.siblings).size, writers * rounds)
})
