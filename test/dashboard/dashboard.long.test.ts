import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import type { Browser } from 'playwright-core'
import { AnnealClient } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { keyPath, send } from '../support/http-request.ts'
import {
  activate,
  noBrowser,
  openBrowser,
  openDashboard,
  untilKeyNames,
  untilText,
  type WatchedPage
} from './browser.ts'

// Disable automatic repair, so that differences stay until the test repairs them.
const set = ['hints.enabled=false', 'readRepair.mode=off', 'repair.enabled=false']
const bucket = 'shop'
const nastyKey = '<img src=x onerror=alert(1)>"&\' ü'

describe('the dashboard in a browser', { skip: noBrowser }, () => {
  let cluster: ClusterProcess
  let browser: Browser
  let watched: WatchedPage

  before(async () => {
    cluster = await ClusterProcess.start({ partitions: 32, set })
    browser = await openBrowser()
    watched = await openDashboard(browser, cluster.node(1).url)
  })
  after(async () => {
    await browser?.close()
    await cluster?.stop()
  })

  const put = (key: string, body: string, type = 'text/plain') =>
    send(cluster.node(1).url, 'PUT', `${keyPath(bucket, key)}?w=3`, {
      body,
      headers: { 'content-type': type, 'x-meta-by': '<b>phone</b>' }
    })

  async function open(key: string, inBucket = bucket): Promise<void> {
    const { page } = watched
    await page.click('#data-tab')
    await page.fill('#inspect-bucket', inBucket)
    await page.fill('#inspect-key', key)
    await page.keyboard.press('Enter')
    await page.locator('#key-actions').waitFor()
  }

  test('shows the health, the nodes, and every partition on every node', async () => {
    const { page } = watched
    await untilText(page, '#health', /Healthy All data can be read and written/)
    assert.equal(await page.locator('#map i').count(), 3 * 32)
    await page.locator('#map').focus()
    await page.keyboard.press('ArrowRight')
    await untilText(page, '#map-detail', /Partition 0 · n1 not verified yet · n2 /)
    assert.equal(await page.locator('#backups-tab, #quarantine-tab').count(), 0)
    assert.equal(await page.locator('#hot-keys:visible').count(), 0, 'an empty panel is hidden')
    assert.equal(await page.getByText('Hints waiting').locator('visible=true').count(), 0)
    await page.click('#members-tab')
    await untilText(page, '#nodes tbody tr:nth-child(2)', /n2.*ready.*MiB/s)
    assert.doesNotMatch((await page.textContent('#nodes')) ?? '', /host|process/i)
  })

  test('finds a key, shows its siblings side by side, settles, edits and deletes it', async () => {
    const { page } = watched
    const read = () => send(cluster.node(2).url, 'GET', keyPath(bucket, nastyKey))
    await put(nastyKey, '{"n":12345678901234567890}', 'application/json')
    await put(nastyKey, 'two\r\n')
    await page.click('#data-tab')
    await page.locator('#buckets button', { hasText: bucket }).click()
    await page.locator('#keys button', { hasText: nastyKey }).click()
    await untilText(page, '#key-state', /2 siblings/)
    await page.reload()
    await untilText(page, '.value:first-child', /two.*version \w{10}/s)
    await untilText(page, '.value', /"n": 12345678901234567890/)
    await page.locator('.value', { hasText: 'two' }).getByText('Keep this one').click()
    await page.click('#confirm-go')
    await untilText(page, '#toast', /resolved/)
    const kept = await read()
    assert.deepEqual([kept.text, kept.headers['x-meta-by']], ['two\r\n', '<b>phone</b>'])

    await page.getByRole('button', { name: 'Edit' }).click()
    await page.fill('#edit-text', 'drei ü')
    await page.click('#edit-save')
    await untilText(page, '#toast', /Saved\./)
    assert.equal((await read()).text, 'drei ü')

    await put(nastyKey, 'unseen')
    for (const outcome of [/written meanwhile/, /is deleted/]) {
      await page.click('#delete-key')
      await page.click('#confirm-go')
      await untilText(page, '#toast', outcome)
    }
    assert.equal((await read()).status, 404)
  })

  test('shows the version vectors of a key, and the quorums as numbers', async () => {
    const { page } = watched
    const client = new AnnealClient({ nodes: [cluster.node(1).url], ringAware: false })
    const { context } = await client.put('carts', 'ada', 'a', { w: 3 })
    await client.put('carts', 'ada', 'b', { w: 3, context: null })
    await open('ada', 'carts')
    await untilText(page, '#vectors tbody', /^(\w{10}n1 #\d+nothing){2}$/)
    await untilText(page, '#key-quorums', /^N = 3, R = 2, W = 2$/)

    await client.put('carts', 'ada', 'c', { w: 3, context })
    await client.setBucket('carts', { r: 1, w: 'all' })
    await page.reload()
    await untilText(page, '#key-quorums', /^N = 3, R = 1, W = 3$/)
    await untilText(page, '#vectors tr', /^\w{10}n1 #\d+n1 #\d+/)
    await page.click('#buckets-tab')
    await untilText(page, '#bucket-table tr', /^carts.*none13Drop/)
    await client.dropBucket('carts')
  })

  test('runs no script from a value, and loads nothing that it names', async () => {
    const { page } = watched
    const script = 'console.error("ran")'
    const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload='${script}'><script>${script}</script><image href="http://127.0.0.1:1/x"/></svg>`
    await put('svg', svg, 'image/svg+xml')
    await open('svg')
    await page.waitForFunction('document.querySelector(".value img")?.naturalWidth === 9')
    await put('html', `<img src=x onerror='${script}'>`, 'text/html')
    await open('html')
    await untilText(page, '.value pre', /^<img src=x/)
    await page.getByRole('button', { name: 'Hex' }).click()
    await untilText(page, '.value pre', /^0000 3c 69 6d 67/)
    assert.deepEqual([watched.errors, watched.foreign], [[], []])
  })

  test('shows a sorted set as a table, and a malformed one as text', async () => {
    const type = 'application/vnd.anneal.sorted-set+json'
    await put('scores', '[["<b>ada",1.5]]', type)
    await open('scores')
    await untilText(watched.page, '.value table', /Member\s*Score\s*<b>ada\s*1\.5/i)
    // A put refuses such a value, but an earlier release may have stored one.
    assert.equal((await put('malformed', '"text"', type)).status, 400)
    await put('malformed', '"text"', 'text/replaced')
    const url = `${cluster.node(1).url}/kv/batch*`
    await watched.page.route(url, async (route) => {
      const response = await route.fetch()
      const body = (await response.text()).replaceAll('text/replaced', type)
      await route.fulfill({ response, body })
    })
    await open('malformed')
    await untilText(watched.page, '#key', /sorted-set/)
    await untilText(watched.page, '.value pre', /^"text"/)
    await watched.page.unroute(url)
  })

  test('ignores the late response for an earlier key', async () => {
    const { page } = watched
    const url = `${cluster.node(1).url}/admin/keys/${bucket}/late`
    await put('late', 'x')
    const held = Promise.withResolvers<void>()
    await page.route(url, async (route) => {
      await held.promise
      await route.continue()
    })
    const inspect = async (key: string) => {
      await page.fill('#inspect-key', key)
      await page.keyboard.press('Enter')
    }
    await inspect('late')
    await inspect('never')
    await untilText(page, '#inspected', /No replica holds the key/)
    const late = page.waitForResponse(url)
    held.resolve()
    await (await late).finished()
    // One more round trip ensures that the page has handled the late response.
    await page.evaluate(() => fetch('/livez').then((answer) => answer.text()))
    assert.match((await page.locator('#key').textContent()) ?? '', /shop\/never.*No replica holds/s)
    await page.unroute(url)
    await inspect('..')
    await untilText(page, '#key', /shop\/\.\..*No replica holds/s)
  })

  test('shows a killed node, its missing writes, and their repair', async () => {
    const { page } = watched
    const victim = cluster.node(3)
    await victim.end('SIGKILL')
    await page.click('#overview-tab')
    await untilText(
      page,
      '#health',
      /Degraded n3 is down\. Every key still has two of its three copies/
    )
    await page.locator('#map .down').first().waitFor()
    assert.equal(await page.locator('#map .down').count(), 32)
    for (let i = 0; i < 40; i++) {
      const answer = await send(cluster.node(1).url, 'PUT', keyPath(bucket, `k${i}`), { body: 'x' })
      assert.equal(answer.status, 204)
    }
    await victim.start()
    await cluster.settled()

    await untilText(page, '#equal', /n3 differs/)
    const sizes = await send(victim.url, 'GET', '/buckets')
    assert.match(sizes.text, /"keys":45\b/, 'the keys are counted on the replicas that have them')

    await send(victim.url, 'POST', '/admin/repair')
    await untilText(page, '#history', /incremental repair on n3.*40 rows shipped.*done/s)
    await untilText(page, '#history', /n3 is down.*resolved/s)
    await ask('dry')
    for (const { id } of cluster.nodes) {
      await untilText(
        page,
        '#history tr',
        new RegExp(`dry run on ${id}.*0 differences.*done`, 's'),
        120_000
      )
    }
    await untilText(page, '#equal', /No replica is known to be out of sync\..*Last verified/s)
    assert.equal(await page.locator('#map .fresh').count(), 3 * 32)
  })

  test('repairs one key', async () => {
    const { page } = watched
    const victim = cluster.node(2)
    await victim.end('SIGKILL')
    const path = keyPath(bucket, 'lonely')
    assert.equal((await send(cluster.node(1).url, 'PUT', path, { body: 'x' })).status, 204)
    await victim.start()
    await untilText(page, '#findings', /n2 differs from the other replicas in 1 partition/)
    await open('lonely')
    await untilText(page, '#inspected', /The replicas differ.*lacks it/s)
    await page.click('#repair-key')
    await page.click('#confirm-go')
    await untilText(page, '#inspected', /The replicas are equal/)
    const held = await send(victim.url, 'GET', `/admin/keys/${bucket}/lonely?local=true`)
    assert.match(held.text, /"state":"ok"/)
  })

  test('pauses and resumes repair only after confirmation', async () => {
    const { page } = watched
    const isPaused = async () => {
      const { text } = await send(cluster.node(1).url, 'GET', '/admin/repair')
      return /by an operator/.test(text)
    }
    await page.click('#overview-tab')
    await activate(page, '#open-pause')
    await page.click('#confirm-cancel')
    await page.locator('#confirm').waitFor({ state: 'hidden' })
    await untilText(page, '#open-pause', /Pause/)
    await activate(page, '#open-pause')
    await page.click('#confirm-go')
    await page.locator('#open-pause').waitFor({ state: 'hidden' })
    await untilText(page, '#open-resume', /Resume/)
    assert.equal(await isPaused(), false, 'the disabled state takes precedence')
    await activate(page, '#open-resume')
    await page.click('#confirm-go')
    await untilText(page, '#open-pause', /Pause/)
  })

  const request = async (method: string, path: string, json: unknown = {}) => {
    const content = { body: JSON.stringify(json), headers: { 'content-type': 'application/json' } }
    const answer = await send(cluster.node(1).url, method, path, method === 'DELETE' ? {} : content)
    assert.ok(answer.status < 300, answer.text)
  }

  test('lists keys in order and by page, and follows writes, deletes and a drop', async () => {
    const { page } = watched
    const untilKeys = (pattern: RegExp) => untilKeyNames(page, pattern)
    const write = (key: string) => request('PUT', keyPath('orders', key))
    await cluster.settled()
    await request('PUT', '/buckets/orders', { type: 'lww' })
    for (let i = 100; i < 202; i++) await write(`o${i}`)
    await page.click('#data-tab')
    await untilText(page, '#buckets button', /^orderslww · 102 keys · 204 bytes$/)
    await page.locator('#buckets button', { hasText: 'orders' }).click()
    await untilText(page, '#keys-live', /Live/)
    await untilKeys(/^o100o101.*o199$/)

    await page.getByRole('button', { name: 'o150' }).focus()
    await write('a')
    await untilKeys(/^ao100.*o198$/)
    await request('DELETE', keyPath('orders', 'o100'))
    await untilKeys(/^ao101.*o199$/)
    assert.equal(await page.locator(':focus > span').textContent(), 'o150')

    await page.click('#next-keys')
    await untilKeys(/^o200o201$/)
    for (const key of ['b', 'o😀', 'o～']) await write(key)
    await untilKeys(/^o200o201o～o😀$/)
    await page.click('#previous-keys')
    await untilKeys(/^abo101.*o198$/)

    await page.fill('#inspect-key', 'o20')
    await page.click('#list-keys')
    await untilKeys(/^o200o201$/)
    await page.getByRole('button', { name: 'o200' }).click()
    await untilText(page, '#key-title', /orders\/o200/)
    await untilText(page, '#keys-live', /Live/)
    await request('DELETE', '/buckets/orders')
    await untilText(page, '#keys-note', /None found/)
    await page.locator('#key').waitFor({ state: 'hidden' })
    await page.locator('#buckets button', { hasText: 'orders' }).waitFor({ state: 'detached' })
    await write('o20-again')
    await untilKeys(/^o20-again$/)
  })

  test('shows a document as JSON, and offers no write', async () => {
    const { page } = watched
    await request('PUT', '/buckets/carts', { type: 'crdt' })
    await request('PATCH', '/kv/carts/ann?w=3', { ops: [{ op: 'increment', path: '/tea', by: 2 }] })
    // Concurrent patches leave several versions on a replica.
    await page.route('**/admin/keys/carts/ann', async (route) => {
      const json = await (await route.fetch()).json()
      for (const { versions } of json.replicas) versions.push({ ...versions[0], etag: 'other' })
      await route.fulfill({ json })
    })
    const actions = () => page.locator('#key button:visible').allTextContents()
    await open('ann', 'carts')
    await untilText(page, '.value pre', /"tea": 2/)
    await untilText(page, '#inspected', /2 versions that merge/)
    assert.equal(
      await page
        .locator('#key')
        .getByText(/sibling/)
        .count(),
      0
    )
    const offered = ['Delete…', 'JSON', 'Text', 'Hex', 'Download', 'Repair this key…']
    assert.deepEqual(await actions(), offered)
    await page.click('#delete-key')
    await page.click('#confirm-go')
    await untilText(page, '#toast', /is deleted/)
    assert.deepEqual(await actions(), ['Repair this key…'])
    await page.click('#overview-tab')
  })

  test('writes and deletes only the shown revision of a consistent key', async () => {
    const { page } = watched
    await request('PUT', '/buckets/seats', { type: 'consistent' })
    await open('1a', 'seats')
    await page.click('#write-key')
    await page.fill('#edit-text', 'ada')
    const sent = page.waitForRequest((one) => one.method() === 'PUT')
    await page.click('#edit-save')
    assert.equal((await sent).headers()['if-none-match'], '*')
    await untilText(page, '.value pre', /ada/)
    await untilText(page, '#inspected', /ballot \d/)
    await request('PUT', '/kv/seats/1a', { by: 'bob' })
    for (const outcome of [/written meanwhile/, /is deleted/]) {
      await page.click('#delete-key')
      await page.click('#confirm-go')
      await untilText(page, '#toast', outcome)
    }
  })

  test('made no request to another origin and logged no error', () => {
    assert.deepEqual(watched.foreign, [])
    assert.deepEqual(watched.errors, [])
  })

  test('reports a lost connection and recovers from it', async () => {
    const { page } = await openDashboard(browser, cluster.node(1).url)
    const node = cluster.node(1)
    await page.goto(`${node.url}/#data?bucket=later`)
    await untilText(page, '#keys-live', /Live/)
    await node.end('SIGKILL')
    await untilText(page, '#keys-live', /Reconnecting/)
    await send(cluster.node(2).url, 'PUT', keyPath('later', 'missed'), { body: 'x' })
    await untilText(page, '#connection', /Connection lost/, 8000)
    await untilText(page, '#lost', /old data.*Other nodes: n2 n3/)
    assert.match(await page.title(), /^Connection lost/)
    await node.start()
    await page.locator('#connection[data-state=live]').waitFor({ timeout: 60_000 })
    await untilKeyNames(page, /^missed$/, 60_000)
    await page.click('#members-tab')
    await untilText(page, '#nodes tbody tr:nth-child(2)', /n2.*ready/s)
    await page.close()
  })

  test('does not speak of old data if it has never had any', async () => {
    const page = await browser.newPage()
    await page.route('**/admin/events*', (route) => route.abort())
    await page.goto(cluster.node(2).url)
    await untilText(page, '#lost', /^This node does not answer\. The page keeps trying\.\s*$/)
    await page.close()
  })

  test('fits a phone in dark mode, and every control has an accessible name', async () => {
    const { page, errors } = await openDashboard(browser, cluster.node(2).url, {
      viewport: { width: 360, height: 740 },
      colorScheme: 'dark',
      reducedMotion: 'reduce'
    })
    for (const view of [
      'ring',
      'repair',
      'members',
      'buckets',
      'data',
      'backups',
      'quarantine',
      'overview'
    ]) {
      await page.goto(`${cluster.node(2).url}/#${view}`)
      await page.locator(`#${view}-view`).waitFor()
      const table = { ring: '#ranges', repair: '#sessions', buckets: '#bucket-table' }[view]
      if (table) await page.locator(`${table} tbody tr`).first().waitFor()
      const scrolling = await page.evaluate(
        `[...document.querySelectorAll('.scroll')].filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.ariaLabel)`
      )
      assert.deepEqual(scrolling, [], `no table of the view ${view} scrolls sideways`)
      if (view === 'repair') {
        const label = await page.locator('.merkle-tree').getByText('1 root').boundingBox()
        assert.ok((label?.height ?? 0) >= 12, 'the labels of the tree can be read')
      }
      const width = await page.evaluate('document.documentElement.scrollWidth')
      assert.equal(width, 360, `nothing makes the view ${view} wider than the screen`)
    }
    const unnamed = await page.evaluate(
      `[...document.querySelectorAll('button, input, a, main section')].filter((e) => {
        const label = e.getAttribute('aria-label') ?? e.getAttribute('aria-labelledby') ?? e.textContent.trim()
        return label === '' && e.labels?.length !== 1
      }).map((e) => e.outerHTML)`
    )
    assert.deepEqual(unnamed, [])
    assert.deepEqual(errors, [])
  })

  async function ask(mode: string): Promise<void> {
    const { page } = watched
    await activate(page, '#open-repair')
    await page.check(`#confirm input[value=${mode}]`)
    await page.click('#confirm-go')
    await page.locator('#confirm').waitFor({ state: 'hidden' })
  }
})
