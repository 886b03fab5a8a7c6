import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../../processes/harness/cluster-process.ts'
import { send } from '../../../support/http-request.ts'

let cluster: ClusterProcess
let url = ''
let valueEtag = ''
let siblingEtag = ''
let siblingsEtag = ''

before(async () => {
  cluster = await ClusterProcess.start({ nodes: 1, set: ['replication.n=1'] })
  url = cluster.urls[0] ?? ''
  valueEtag = await put('value')
  siblingEtag = await put('siblings')
  await put('siblings')
  siblingsEtag = String((await send(url, 'GET', '/kv/cache/siblings')).headers['etag'])
  await put('deleted')
  await send(url, 'DELETE', '/kv/cache/deleted')
})

after(() => cluster?.stop())

async function put(key: string): Promise<string> {
  return String((await send(url, 'PUT', `/kv/cache/${key}`, { body: 'milk' })).headers['etag'])
}

/** Checks the status and the `Cache-Control` of a GET and of a HEAD. */
async function expectRead(target: string, headers: Record<string, string>, expected: string) {
  for (const method of 'Range' in headers ? ['GET'] : ['GET', 'HEAD']) {
    const answer = await send(url, method, `/kv/cache/${target}`, { headers })
    const call = `${method} ${target} ${JSON.stringify(headers)}`
    assert.equal(`${answer.status} ${answer.headers['cache-control']}`, expected, call)
  }
}

test('a cache may store a single value, and must revalidate it', async () => {
  await expectRead('value', {}, '200 no-cache')
  await expectRead('value', { Range: 'bytes=1-' }, '206 no-cache')
  await expectRead('value', { 'If-None-Match': valueEtag }, '304 no-cache')
  await expectRead('value?wait=0', { 'If-None-Match': valueEtag }, '304 no-cache')
  const sibling = `siblings?sibling=${siblingEtag.replaceAll('"', '')}`
  await expectRead(sibling, {}, '200 no-cache')
  await expectRead(sibling, { 'If-None-Match': siblingEtag }, '304 no-cache')
})

test('a cache may not store siblings', async () => {
  await expectRead('siblings', {}, '300 no-store')
  await expectRead('siblings', { Accept: 'multipart/mixed' }, '300 no-store')
  await expectRead('siblings', { Range: 'bytes=1-' }, '300 no-store')
  await expectRead('siblings?wait=0', { 'If-None-Match': siblingEtag }, '300 no-store')
  await expectRead('siblings?wait=0', { 'If-None-Match': siblingsEtag }, '304 no-store')
})

test('a revalidation gets the siblings, whatever the cache has stored', async () => {
  for (const etag of [siblingEtag, siblingsEtag, '*'])
    await expectRead('siblings', { 'If-None-Match': etag }, '300 no-store')
})

test('a cache may not store a missing value or a failed condition', async () => {
  await expectRead('none', {}, '404 no-store')
  await expectRead('deleted', {}, '404 no-store')
  await expectRead('deleted?wait=0', { 'If-None-Match': '*' }, '304 no-store')
  await expectRead('siblings?sibling=0', {}, '404 no-store')
  await expectRead('value', { 'If-Match': '"other"' }, '412 no-store')
  await expectRead('value', { Range: 'bytes=9-' }, '416 no-store')
})
