import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Browser, Page } from 'playwright-core'
import { AnnealClient } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { activate, noBrowser, openBrowser, openDashboard, untilText } from './browser.ts'

// Disable automatic repair, so that differences stay until the test repairs them.
const set = ['readRepair.mode=off', 'repair.enabled=false']
/** A variable, so that a test can override it with `--set`. */
const env = { ANNEAL_HINTS__ENABLED: 'false' }
const bucket = 'shop'
const differingRoots = 43
/** A node counts as slow if its process pauses twice for this long. */
const pauseMs = 700

describe('the dashboard during outages', { skip: noBrowser }, () => {
  let cluster: ClusterProcess
  let browser: Browser
  let page: Page
  let client: AnnealClient

  before(async () => {
    cluster = await ClusterProcess.start({ nodes: 4, partitions: 128, set, env })
    client = new AnnealClient({ nodes: [cluster.node(1).url], ringAware: false })
    browser = await openBrowser()
    ;({ page } = await openDashboard(browser, cluster.node(1).url))
  })
  after(async () => {
    await browser?.close()
    await cluster?.stop()
  })

  const shows = (selector: string, pattern: RegExp) => untilText(page, selector, pattern)
  const open = (view: string) => page.goto(`${cluster.node(1).url}/#${view}`)

  /** Returns keys in different partitions whose replicas fit. */
  async function findKeys(
    count: number,
    fits: (replicas: readonly string[]) => boolean
  ): Promise<string[]> {
    const { partitions } = await client.ring()
    const found = new Map<number, string>()
    for (let i = 0; found.size < count; i++) {
      const { partition } = await client.key(bucket, `k${i}`, { local: true })
      if (fits(partitions[partition]?.replicas ?? [])) found.set(partition, `k${i}`)
    }
    return [...found.values()]
  }

  test('the repair of a key names the replica that it has not reached', async () => {
    const keys = await findKeys(differingRoots, (ids) => ids.includes('n1') && ids.includes('n3'))
    await cluster.node(3).end('SIGKILL')
    await cluster.settled()
    for (const key of keys) await client.put(bucket, key, 'x', { sloppy: false })
    await open(`data?bucket=${bucket}&key=${keys[0]}`)
    await shows('#inspected', /n3 could not be reached/)
    await activate(page, '#repair-key')
    await page.click('#confirm-go')
    await shows('#toast', /^n3 was not reached\. The reachable replicas are equal\.$/)
    await cluster.node(3).start()
    await cluster.settled()
    await shows('#inspected', /The replicas differ/)
  })

  test('says how many trees of a repair it leaves out', async () => {
    await open('repair')
    await page.click('#descent-repair')
    await shows('#descent-summary', /Repaired 43 differences/)
    await shows('#descent', /The list has 32 trees, and leaves out up to 11 more/)
    // Without the run of this page, the card shows the latest session.
    await page.reload()
    await shows('#descent-summary', /^n1 and n3 .* found \d+ differences/)
    const summary = String(await page.textContent('#descent-summary'))
    // Each key is in a tree of its own.
    const trees = Number(/found (\d+)/.exec(summary)?.[1])
    await shows(
      '#descent',
      new RegExp(`The list has 5 trees, and leaves out up to ${trees - 5} more`)
    )
    assert.equal(await page.locator('#descent option').count(), 5)
  })

  test("a node's page shows the alarms about it, and none that it has recorded about others", async () => {
    await open('overview')
    for (const node of [cluster.node(3), cluster.node(1)]) {
      await node.until('was found slow', async () => {
        node.signal('SIGSTOP')
        await sleep(pauseMs)
        node.signal('SIGCONT')
        await sleep(pauseMs / 2)
        return (await page.textContent('#history'))?.includes(`${node.id} is slow`) === true
      })
    }
    for (const { id } of cluster.nodes) {
      await open(`node?name=${id}`)
      await shows('.trail', new RegExp(id))
      if (id === 'n1' || id === 'n3') await shows('#node-history', new RegExp(`${id} is slow`))
      const slow = (await page.textContent('#node-history'))?.match(/n\d is slow/g) ?? []
      assert.deepEqual(
        slow.filter((subject) => subject !== `${id} is slow`),
        []
      )
    }
  })

  test('with three of four nodes down, it claims nothing about their data, and then loads it', async () => {
    const [key = ''] = await findKeys(1, (ids) => !ids.includes('n1'))
    await client.put(bucket, key, 'far away', { w: 3 })
    await shows('#health', /Keys44/)
    await Promise.all(cluster.others(cluster.node(1)).map((node) => node.end('SIGKILL')))
    await cluster.settled()
    await shows('#health', /Keys \(partial count\)43On disk \(partial\)/)
    await open('buckets')
    await shows('#buckets-view', /counts may be partial/)
    await open(`data?bucket=${bucket}&key=${key}`)
    await shows('#inspected', /No replica could be reached\./)
    await shows('#data-view', /counts may be partial/)
    for (const card of ['#key-state', '#keys-note']) await page.locator(`${card} .error`).waitFor()
    assert.doesNotMatch(String(await page.textContent('#key')), /holds the key|has no value/)
    assert.doesNotMatch(String(await page.textContent('#data-view')), /[1-9] of 3 answered/)
    await shows('#key-state', /needs 2 replicas, but n\d, n\d and n\d are down/)

    await cluster.startAll()
    await shows('.value pre', /far away/)
    await shows('#inspected', /The replicas are equal/)
    await shows('#keys', new RegExp(key))
    await shows('#health', /Keys44/)
    assert.equal(await page.locator('#data-view .error').count(), 0)
  })

  test('under the path of a proxy, it links to the paths of the other nodes', async (t) => {
    const proxied = await browser.newPage()
    t.after(() => proxied.close())
    await proxied.route('**/anneal/n1/**', (route) =>
      route.continue({ url: route.request().url().replace('/anneal/n1', '') })
    )
    await proxied.goto(`${cluster.node(1).url}/anneal/n1/`)
    await untilText(proxied, '#health', /4 of 4/)
    await cluster.node(1).end('SIGKILL')
    assert.equal(await proxied.getAttribute('#lost a:text("n2")', 'href'), '../n2/')
  })

  test('the ring loads once its node is back', async () => {
    const node = cluster.node(1)
    await node.end('SIGKILL')
    await shows('#lost', /Other nodes/)
    await page.click('#ring-tab')
    await page.locator('#ring-view [role=alert]').waitFor()
    await node.start()
    await shows('#ranges tbody', /n1/)
    assert.equal(await page.locator('#ring-view [role=alert]').count(), 0)
  })

  test('does not count a fallback as a replica that has answered', async () => {
    const [key = ''] = await findKeys(1, (ids) => !ids.includes('n1'))
    const node = cluster.node(1)
    // Only a node that keeps hints is a fallback.
    await node.end('SIGKILL')
    node.spawn(['hints.enabled=true'])
    await cluster.ready()
    await Promise.all(cluster.others(node).map((other) => other.end('SIGKILL')))
    await cluster.settled()
    await open(`data?bucket=${bucket}&key=${key}`)
    await shows('#key-state', /^The request needs 2 replicas, but n2, n3 and n4 are down\.$/)
  })
})
