/** Sends every HTTP request at the largest count of each thing that it accepts. The node must live, and serve other clients meanwhile. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { jsonOf } from '../../support/http-request.ts'
import { httpCases, useLargestDocument } from './http-cases.ts'
import { fillBuckets, HttpCaller, longestName } from './http-data.ts'
import { nodeSettings, whileOthersAreServed } from './probe.ts'

/** The routes that the OpenAPI document leaves out. The dashboard's other files share the handler of its page. */
const hiddenRoutes = ['GET /', 'GET /openapi.json']

/** A node handles one document in one step. The import of the largest takes more than a second on a slow machine. */
const largestDocumentCpuMsMax = 4000

test('the largest HTTP requests', async (t) => {
  const cluster = await ClusterProcess.start({ nodes: 1, needsTokens: true, set: nodeSettings })
  t.after(() => cluster.stop())
  const node = cluster.node(1)
  const http = new HttpCaller(node.url)

  await t.test('every route has a case', async () => {
    const document = await http.expect(200, 'GET /openapi.json')
    const { paths } = jsonOf<{ paths: Record<string, object> }>(document)
    const routes = Object.entries(paths).flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`)
    )
    assert.deepEqual(Object.keys(httpCases).sort(), [...routes, ...hiddenRoutes].sort())
  })
  await t.test('the largest writes', () => whileOthersAreServed(node, () => fillBuckets(http)))
  await t.test('the largest document', () =>
    whileOthersAreServed(node, () => useLargestDocument(http), largestDocumentCpuMsMax)
  )
  for (const [route, run] of Object.entries(httpCases)) {
    const call = route.replace(/{\w+}/g, longestName)
    await t.test(route, async () => {
      await whileOthersAreServed(node, () => run(http, call, cluster))
    })
  }
})
