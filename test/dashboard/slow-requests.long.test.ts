import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { createClient } from '@redis/client'
import type { ClusterLoad, SlowRequestList } from '../../server/status/schemas.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { rootToken } from '../processes/harness/root-token.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'
import { ask, createToken } from '../server/http/auth/secured-cluster.ts'
import { jsonOf } from '../support/http-request.ts'
import { noBrowser, openBrowser, untilText } from './browser.ts'

let cluster: ClusterProcess
let shop: string

before(async () => {
  // Every write to two disks counts as slow.
  const set = ['log.slowRequestMs=1']
  cluster = await ClusterProcess.start({ partitions: 8, needsTokens: true, servesRedis: true, set })
  const second = cluster.node(2)
  shop = await createToken(second, 'shop', { role: 'write', buckets: ['cart'] })
  const url = `redis://${second.settings.redis}`
  const redis = await createClient({ url, password: rootToken }).connect()
  const batch = { ops: [{ op: 'put', bucket: 'cart', key: 'list', value: 'bWlsaw==' }] }
  for (let i = 0; i < 5; i++) {
    await redis.incr('n')
    await ask(second, shop, 'POST /kv/batch', batch)
    await ask(second, shop, `PUT /kv/cart/${i}`, 'milk')
  }
  redis.destroy()
  await cluster.node(3).end('SIGKILL')
})
after(() => cluster?.stop())

test('the command line shows the slow requests of other members, and names a member that is down', async () => {
  const env = { ANNEAL_TOKEN: rootToken, ANNEAL_NODE: cluster.node(1).url }
  const { stdout, exitCode } = await runAnneal(['slow'], { env })
  assert.match(String(stdout), /n2 +put +cart +shop +204 +6 bytes +\d+ ms +(-|.*n\d)/)
  assert.match(String(stdout), /n2 +batch +cart +shop +200 +\d+ bytes +\d+ ms +(-|.*n\d)/)
  assert.match(String(stdout), /n2 +redisWrite +redis-0 +root +200 +\d+ bytes +\d+ ms +(-|.*n\d)/)
  assert.match(String(stdout), /no answer from n3/)
  assert.equal(exitCode, 3)
})

test('a limited token sees neither other buckets nor the disk', async () => {
  const { requests } = jsonOf<SlowRequestList>(await ask(cluster.node(2), shop, 'GET /admin/slow'))
  assert.deepEqual(new Set(requests.flatMap(({ buckets }) => buckets)), new Set(['cart']))
  const { samples } = jsonOf<ClusterLoad>(await ask(cluster.node(2), shop, 'GET /admin/load'))
  assert.ok(samples.every(({ diskPercent }) => diskPercent === null))
})

test("the dashboard shows slow requests, and a node's outages, CPU and disk", {
  skip: noBrowser
}, async (t) => {
  const browser = await openBrowser()
  t.after(() => browser.close())
  const page = await browser.newPage()
  const { url } = cluster.node(1)
  await page.goto(url)
  await page.fill('#token', rootToken)
  await page.keyboard.press('Enter')
  await untilText(page, '#slow-requests tbody tr', /n2putcartshop204/)
  await page.goto(`${url}/#node?name=n3`)
  await untilText(page, '#node-history', /n3 is down/, 60_000)
  await page.goto(`${url}/#node?name=n1`)
  await untilText(page, '#node-load figcaption', /^CPU [\d.]+ %/)
  await untilText(page, '#node-load figcaption', /^Disk [\d.]+ %/)
  assert.doesNotMatch(String(await page.textContent('#node-history')), /n3 is down/)
})
