/** One case for each HTTP route. The cases run in this order, after `fillBuckets`. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import {
  atomicKeysMax,
  atomicValueBytesMax,
  batchOperationsMax,
  documentDepthMax,
  documentFieldsMax,
  listLimitMax,
  membersMax,
  patchOperationsMax
} from '../../../core/limits.ts'
import {
  bucketPatternCharactersMax,
  bucketPatternsMax
} from '../../../server/cluster/access/token-record.ts'
import { directoryFormat } from '../../../server/process/directory-format.ts'
import type { RoundHead } from '../../../storage/leveldb/clone/send-round.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { bearer, rootToken } from '../../processes/harness/root-token.ts'
import { jsonOf, send } from '../../support/http-request.ts'
import {
  documentKeys,
  documentLevels,
  HttpCaller,
  largestPatch,
  largestValue,
  longestName,
  meta,
  times
} from './http-data.ts'
import { whileOthersAreServed } from './probe.ts'

/** `call` is the route with the longest name for each parameter of its path. */
type HttpCase = (http: HttpCaller, call: string, cluster: ClusterProcess) => Promise<unknown>

/** Nearly fills the head of a request. */
const longList = (item: string) => times(Math.floor(48_000 / (item.length + 1)), () => item).join()
const etags = longList('"0"')
const longText = 'x'.repeat(2 * largestValue.length)
const increment = { op: 'increment', path: '/n' }

/** The case of a route that takes no list, and whose work does not depend on its request. */
function fixed(status: number, query = '', body?: object): HttpCase {
  return (http, call) => http.expect(status, call + query, body)
}

/** Fills a batch with operations on the large documents, and then on absent ones. */
function onDocuments(operation: object): object[] {
  const keyOf = (i: number) => documentKeys[i] ?? `small${i}`
  return times(batchOperationsMax, (i) => ({ ...operation, bucket: 'documents', key: keyOf(i) }))
}

async function readKey(http: HttpCaller, call: string): Promise<void> {
  const [method] = call.split(' ')
  await http.expect(200, call, undefined, { 'If-None-Match': etags })
  await http.expect(412, call, undefined, { 'If-Match': etags })
  await http.expect(200, call, undefined, { Range: `bytes=${longList('0-0')}` })
  await http.expect(200, call, undefined, { Range: `bytes=${longList('')}-x` })
  await http.expect(300, `${method} /kv/siblings/meta`, undefined, { Accept: longList('*/*') })
  await http.expect(200, `${method} /kv/documents/d0`)
}

async function countListed(http: HttpCaller, bucket: string, values: boolean): Promise<number> {
  const page = await http.expect(200, `GET /kv/${bucket}?limit=${listLimitMax}&values=${values}`)
  return jsonOf<{ keys: string[] }>(page).keys.length
}

/** Starts a backup job, and waits until it has succeeded. */
function job(options: object): HttpCase {
  return async (http, call, cluster) => {
    const target = join(cluster.directory, 'backups')
    const { id } = jsonOf(await http.expect(202, call, { target, ...options }))
    const status = async () => jsonOf(await http.expect(200, `GET /admin/backups/${id}`))
    await cluster.node(1).until('ends the job', async () => (await status())['state'] !== 'running')
    const ended = await status()
    assert.equal(ended['state'], 'done', JSON.stringify(ended))
  }
}

/** Builds a document with the most fields, exports it, imports it and deletes it. */
export async function useLargestDocument(http: HttpCaller): Promise<void> {
  const patch = 'PATCH /kv/largest/k'
  await http.expect(200, 'PUT /buckets/largest', { type: 'crdt' })
  await http.expect(413, patch, { ops: largestPatch('a', documentDepthMax) })
  await http.expect(200, patch, { ops: largestPatch('a', documentFieldsMax / patchOperationsMax) })
  await http.expect(413, patch, { ops: [increment] })
  const key = { bucket: 'largest', key: 'k' }
  const [state] = await http.batch([200], [{ ...key, op: 'get', state: true }])
  const siblings = [{ value: state?.value, contentType: state?.contentType }]
  await http.batch([200], [{ ...key, op: 'set', siblings }])
  await http.expect(204, 'DELETE /kv/largest/k')
}

const dataCases: Record<string, HttpCase> = {
  'PUT /kv/{bucket}/{key}': (http, call) => {
    const headers = Object.entries(meta).map(([name, text]) => [`X-Meta-${name}`, text])
    return http.expect(200, `${call}?return=body`, largestValue, Object.fromEntries(headers))
  },
  'GET /kv/{bucket}/{key}': readKey,
  'HEAD /kv/{bucket}/{key}': readKey,
  'PATCH /kv/{bucket}/{key}': async (http) => {
    const values = times(49_000, () => [])
    await http.expect(200, 'PATCH /kv/drafts/a', {
      ops: [{ op: 'set', path: '/a', value: values }]
    })
    // These wait for each other, and would then be applied in one step.
    const ops = largestPatch('a', documentLevels)
    // On a slow machine, the last of them waits for longer than the default timeout.
    await Promise.all(
      times(32, () => http.expect(200, 'PATCH /kv/drafts/b?timeout=300000', { ops }))
    )
    const deletes = times(patchOperationsMax, (i) => ({ op: 'delete', path: `/a${i}` }))
    await http.expect(200, 'PATCH /kv/drafts/b', { ops: deletes })
  },
  'POST /kv/{bucket}/{key}/increment': (http) =>
    http.expect(200, `POST /kv/consistent/${longestName}/increment`, undefined, {
      'If-None-Match': etags
    }),
  'POST /kv/{bucket}/{key}/touch': (http) =>
    http.expect(412, `POST /kv/consistent/${longestName}/touch?ttl=60`, undefined, {
      'If-Match': etags
    }),
  'GET /kv/{bucket}': async (http) => {
    assert.ok((await countListed(http, 'documents', true)) >= documentKeys.length)
    assert.ok((await countListed(http, 'siblings', true)) > 0)
  },
  'GET /kv/batch': async (http) => {
    assert.ok((await countListed(http, 'batch', false)) > 0)
    assert.ok((await countListed(http, 'batch', true)) > 0)
  },
  'GET /watch/{bucket}': async (http) => {
    for (const bucket of ['documents', 'siblings'])
      await http.stream(`/watch/${bucket}?values=true`, 'event: synced')
  },
  'POST /atomic/{bucket}': async (http) => {
    const value = Buffer.alloc(atomicValueBytesMax / atomicKeysMax).toString('base64')
    const ops = times(atomicKeysMax, (i) => ({ op: 'put', key: `atomic${i}`, value }))
    await http.expect(200, 'POST /atomic/consistent', { ops })
    await http.expect(200, 'POST /atomic/consistent', { gets: ops.map(({ key }) => key) })
  },
  'POST /kv/batch': async (http) => {
    const each = (make: (i: number) => object) => times(batchOperationsMax, make)
    // The results that find no room in the response are refused.
    await http.batch(
      [300, 503],
      each(() => ({ op: 'get', bucket: 'siblings', key: 'meta' }))
    )
    await http.batch(
      [200],
      each((i) => ({ op: 'increment', bucket: 'consistent', key: `n${i}` }))
    )
    await http.batch([200, 404], onDocuments({ op: 'get', state: true }))
    await http.batch([200], onDocuments({ op: 'patch', ops: [increment] }))
    // The body has nearly the most JSON items.
    const ops = times(60, () => increment)
    await http.batch(
      [200],
      each((i) => ({ op: 'patch', bucket: 'drafts', key: `k${i}`, ops }))
    )
    const deep = { op: 'patch', bucket: 'drafts', ops: largestPatch('', documentLevels) }
    await http.batch(
      [200],
      times(16, (i) => ({ ...deep, key: `deep${i}` }))
    )
  },
  'GET /admin/keys/{bucket}/{key}': (http) => http.expect(200, 'GET /admin/keys/siblings/meta'),
  'POST /admin/keys/{bucket}/{key}/repair': (http) =>
    http.expect(200, 'POST /admin/keys/siblings/meta/repair')
}

const backupCases: Record<string, HttpCase> = {
  'POST /admin/backups': job({}),
  'POST /admin/backups/verify': job({}),
  'POST /admin/backups/restore': job({ bucket: 'documents', prefix: 'd1', into: 'restored' }),
  'POST /admin/backups/list': (http, call, { directory }) =>
    http.expect(200, call, { target: join(directory, 'backups') }),
  'GET /admin/backups': fixed(200),
  'GET /admin/backups/{id}': fixed(404),
  'DELETE /admin/backups/{id}': fixed(404),
  'GET /admin/cluster/backups': fixed(200),
  'GET /admin/cluster/backups/stored': fixed(200, '?node=n1'),
  'POST /admin/cluster/backups': fixed(200, '?node=n1')
}

const bucketCases: Record<string, HttpCase> = {
  'GET /buckets': async (http, call) => {
    const put = (i: number) => {
      const bucket = String(i).padEnd(longestName.length, 'b')
      return { op: 'put', bucket, key: 'k', value: '' }
    }
    await http.batch([204], times(batchOperationsMax, put))
    await http.expect(200, call)
  },
  'GET /buckets/{bucket}': fixed(200),
  'PUT /buckets/{bucket}': fixed(200, '', { ttl: 3600 }),
  'PATCH /buckets/{bucket}': (http, call) =>
    http.expect(400, call, Object.fromEntries(times(190_000, (i) => [i.toString(36), 0]))),
  'DELETE /kv/{bucket}/{key}': async (http, call) => {
    await http.expect(412, call, undefined, { 'If-Match': etags })
    await http.expect(204, call)
    await http.batch([204], onDocuments({ op: 'delete' }))
  },
  'DELETE /buckets/{bucket}': (http) => http.expect(204, 'DELETE /buckets/batch')
}

const tokenCases: Record<string, HttpCase> = {
  'POST /admin/tokens': async (http, call) => {
    const pattern = (i: number) => `*${i}`.padStart(bucketPatternCharactersMax, '*n')
    const wanted = { name: 'narrow', buckets: times(bucketPatternsMax, pattern) }
    const { token } = jsonOf<{ token: string }>(await http.expect(201, call, wanted))
    const gets = times(batchOperationsMax, () => ({ op: 'get', bucket: longestName, key: 'k' }))
    await http.batch([403], gets, bearer(token))
    await http.expect(200, 'GET /buckets', undefined, bearer(token))
  },
  'GET /admin/tokens': fixed(200, '?all=true'),
  'DELETE /admin/tokens/{name}': fixed(404),
  'GET /admin/whoami': fixed(200)
}

const membershipCases: Record<string, HttpCase> = {
  'POST /admin/init': fixed(409),
  'GET /admin/topology': fixed(200),
  'POST /admin/topology/stage': async (http, call) => {
    const ids = (name: string) => times(membersMax, (i) => `${name}${i}`.padEnd(64, 'x'))
    const byId = (value: unknown) => Object.fromEntries(ids('s').map((id) => [id, value]))
    const lists = { join: ids('j'), leave: ids('l'), remove: ids('r') }
    await http.expect(409, call, { ...lists, replace: byId('n2'), set: byId({ weight: 2 }) })
    await http.expect(409, call, { set: byId({ peer: '127.0.0.1:1' }) })
  },
  'GET /admin/topology/plan': fixed(200),
  'POST /admin/topology/commit': fixed(409, '', { digest: longText }),
  'POST /admin/topology/cancel': fixed(202),
  'DELETE /admin/topology/stage': fixed(200),
  'GET /admin/recover': fixed(200),
  'POST /admin/recover': fixed(200)
}

const versionId = '0'.repeat(32)

/** Only a twin is served, and only a later round reads the list of tables. So this case needs a cluster of its own. */
async function cloneWithMostTables(alone: HttpCaller, call: string): Promise<void> {
  const tables = times(200_000, String).join()
  const first = { receiver: 'n2', format: directoryFormat, opening: '', tables }
  await alone.expect(503, call, first)
  const twins = await ClusterProcess.start({ needsTokens: true })
  try {
    const source = twins.node(1)
    const http = new HttpCaller(source.url)
    const asked = { headers: bearer(rootToken), body: JSON.stringify(first) }
    const mayBeCloned = async () =>
      (await send(source.url, 'POST', '/admin/clone', asked)).status !== 503
    await source.until('has heard from its twins', mayBeCloned)
    const [head = ''] = (await http.expect(200, call, first)).text.split('\n', 1)
    const { opening }: RoundHead = JSON.parse(head)
    await whileOthersAreServed(source, () => http.expect(200, call, { ...first, opening }))
  } finally {
    await twins.stop()
  }
}

const repairCases: Record<string, HttpCase> = {
  'GET /admin/trees': fixed(200, '?verify=true'),
  'POST /admin/repair': fixed(202, '', { mode: 'full', partitions: times(16, (i) => i) }),
  'GET /admin/repair': fixed(200),
  'GET /admin/repair/{id}': fixed(404),
  'DELETE /admin/repair/{id}': fixed(404),
  'POST /admin/about-to-stop': fixed(200),
  'DELETE /admin/about-to-stop': fixed(200),
  'POST /admin/repair/pause': fixed(200),
  'POST /admin/repair/resume': fixed(200),
  'POST /admin/cluster/repair': fixed(200, '?mode=full'),
  'DELETE /admin/cluster/repair': fixed(200),
  'POST /admin/cluster/repair/pause': fixed(200),
  'POST /admin/cluster/repair/resume': fixed(200),
  'GET /admin/hints': fixed(200),
  'POST /admin/hints/flush': fixed(200),
  'GET /admin/quarantine': fixed(200, `?limit=1000&after=${versionId}`),
  'POST /admin/quarantine/{id}/restore': fixed(404),
  'DELETE /admin/quarantine/{id}': fixed(404),
  'GET /admin/cluster/repair/sessions': fixed(200),
  'GET /admin/cluster/quarantine': fixed(200),
  'POST /admin/cluster/quarantine/{id}/restore': fixed(200, '?node=n1'),
  'DELETE /admin/cluster/quarantine/{id}': fixed(200),
  'GET /admin/config': fixed(200),
  'POST /admin/clone': cloneWithMostTables,
  'POST /admin/compact': fixed(202),
  'GET /admin/compact': fixed(200)
}

const statusCases: Record<string, HttpCase> = {
  'GET /admin/status': fixed(200),
  'GET /admin/load': fixed(200),
  'GET /admin/slow': fixed(200),
  'GET /admin/ring': fixed(200),
  'GET /admin/events': (http) => http.stream('/admin/events', 'data: '),
  'GET /ring': fixed(200),
  'GET /livez': fixed(200, '?verbose'),
  'GET /readyz': fixed(200, '?verbose'),
  'GET /metrics': fixed(200),
  'GET /openapi.json': fixed(200),
  'GET /': fixed(200)
}

export const httpCases: Readonly<Record<string, HttpCase>> = {
  ...dataCases,
  ...backupCases,
  ...bucketCases,
  ...tokenCases,
  ...membershipCases,
  ...repairCases,
  ...statusCases
}
