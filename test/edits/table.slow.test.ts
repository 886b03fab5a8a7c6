import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { skip as noPython } from '../client/run-python.ts'
import { noBrowser, openBrowser, openDashboard, untilText } from '../dashboard/browser.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { redisClient } from '../server/redis/redis-client.ts'
import { markdownTable } from '../support/markdown-table.ts'
import { bucketOf, bucketTypes, type Entrance, observe } from './cells.ts'
import { clientsEntrance, handlesEntrance } from './client-rows.ts'
import { commandEntrance } from './command-rows.ts'
import { dashboardEntrance, KeyPage } from './dashboard-rows.ts'
import { httpEntrance } from './http-rows.ts'
import { PythonEdits } from './python-edits.ts'
import { redisEntrance } from './redis-rows.ts'

function tableOf({ name, rows }: Entrance): string {
  const shown = rows.map(({ call, cells }) => [
    call,
    ...cells.map((cell) => cell.replace('no such method', '–'))
  ])
  return markdownTable([name, ...bucketTypes.map((type) => `\`${type}\``)], shown)
}

test('the table of edits', { skip: noPython || noBrowser }, async (t) => {
  const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true })
  t.after(() => cluster.stop())
  const { url } = cluster.node(1)
  const client = new AnnealClient({ nodes: [url] })
  for (const type of bucketTypes) await client.setBucket(bucketOf(type), { type, ttl: 900 })
  const python = new PythonEdits(url)
  t.after(() => python.stop())
  const browser = await openBrowser()
  t.after(() => browser.close())
  const { page } = await openDashboard(browser, url)
  // No expiry may depend on the clock of the browser.
  await page.clock.setSystemTime(Date.now() + 1_000_000)
  const keyPage = new KeyPage(page, url)
  const entrances = [
    httpEntrance(url, client),
    clientsEntrance(client, python),
    handlesEntrance(client, python),
    commandEntrance(url, client, cluster.directory),
    dashboardEntrance(keyPage, client),
    redisEntrance(await redisClient(t, cluster.node(1)))
  ]
  const reference = readFileSync(new URL('../../docs/reference/edits.md', import.meta.url), 'utf8')

  for (const entrance of entrances) {
    const { name, rows, others } = entrance
    for (const row of rows) {
      for (const [methods, attempt] of Object.entries(row.attempts)) {
        await t.test(`${name}: ${row.call}, as ${methods}`, async () => {
          const cells = []
          for (const type of bucketTypes) cells.push(await observe(client, row, attempt, type))
          assert.deepEqual(cells, row.cells)
        })
      }
    }

    await t.test(`${name}: every method has a row, or changes no key`, async () => {
      const named = [others, ...rows.flatMap(({ attempts }) => Object.keys(attempts))]
      const known = new Set(named.flatMap((names) => names.replace(/ \(.*/, '').split(', ')))
      const methods = new Set(await entrance.methods())
      assert.ok(methods.size > 0)
      assert.deepEqual([...methods.difference(known)], [])
    })

    await t.test(`${name}: the reference shows these rows`, () => {
      const table = tableOf(entrance)
      assert.ok(
        reference.includes(`\n\n${table}\n\n`),
        `docs/reference/edits.md lacks:\n\n${table}\n`
      )
    })
  }

  for (const type of ['lww', 'consistent'] as const) {
    await t.test(`dashboard: a save after a drop keeps the type ${type}`, async () => {
      const [bucket, key] = [`dropped-${type}`, 'k']
      await client.setBucket(bucket, { type })
      await client.put(bucket, key, 'old')
      assert.ok(await keyPage.type({ bucket, key }, 'mine'))
      await untilText(page, '#keys-live', /Live/)
      await client.dropBucket(bucket)
      await untilText(page, '#key-state', /has no value/)
      assert.deepEqual([await keyPage.save(), await keyPage.save()], [409, 409])
      await untilText(page, '#editor .error', /may have been dropped/)
      assert.equal((await client.get(bucket, key)).kind, 'missing')
    })
  }
})
