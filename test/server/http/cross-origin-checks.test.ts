import assert from 'node:assert/strict'
import type { IncomingMessage } from 'node:http'
import { test } from 'node:test'
import type { Config } from '../../../server/config/schema.ts'
import {
  checkOrigin,
  hostCheck,
  isServedUnderAnyName
} from '../../../server/http/cross-origin-checks.ts'

const refused = { code: 'forbidden', message: /http\.allowedHosts/ }

function createCheck(): (host: string) => void {
  const http = { allowedHosts: ['db.example.com:8443', '*.shop.example'] }
  const config = { http, node: { http: '0.0.0.0:8801', advertiseHttp: 'n1.example.org:8801' } }
  return hostCheck(config as unknown as Config, () => ['n2.example.org:8801'])
}

test('a node without tokens answers to no name that a web site can own', () => {
  const check = createCheck()
  const known =
    '127.0.0.1:1 [::1]:8801 localhost n1:8801 anneal.a.svc anneal.a.svc.cluster.local. N1.example.org n2.example.org db.example.com a.shop.example'
  for (const host of known.split(' ')) check(host)
  const foreign =
    'evil.example:8801 127.0.0.1.evil.example localhost.evil.example evilshop.example xdb.example.com evil.example.'
  for (const host of foreign.split(' ')) assert.throws(() => check(host), refused, host)
})

test('only probes, and requests that need a token, may use any name', () => {
  const urls = ['/livez', '/readyz?verbose', '/kv/b/metrics%20', '/metrics', '/%6detrics?x']
  const exempt = (rootTokenFile: string | null, metrics: boolean) =>
    urls.filter((url) => isServedUnderAnyName({ url }, { rootTokenFile, metrics }))
  assert.deepEqual(exempt(null, false), urls.slice(0, 2))
  assert.deepEqual(exempt('root-token', false), urls.slice(0, 3))
  assert.deepEqual(exempt('root-token', true), urls)
})

test('only a page of the node itself changes something', () => {
  const send = (method: string, headers: object) => () => {
    const request = { method, headers: { host: 'n1:8801', ...headers } }
    checkOrigin(request as IncomingMessage, ['proxy.example'])
  }
  const own = [
    {},
    { origin: 'http://n1:8801' },
    { origin: 'http://proxy.example' },
    { origin: 'http://front.example', 'x-forwarded-host': 'front.example' },
    { origin: 'https://front.example', 'sec-fetch-site': 'same-origin' }
  ]
  for (const headers of own) send('POST', headers)()
  const origins = ['null', '', 'http://evil.example', 'http://n1:3000', 'http://proxy.example:3000']
  const foreign = [
    ...origins.map((origin) => ({ origin })),
    { 'sec-fetch-site': 'same-site' },
    { 'sec-fetch-site': 'cross-site', origin: 'http://n1:8801' }
  ]
  for (const headers of foreign) {
    for (const method of ['POST', 'PUT', 'DELETE']) assert.throws(send(method, headers), refused)
    send('GET', headers)()
  }
})
