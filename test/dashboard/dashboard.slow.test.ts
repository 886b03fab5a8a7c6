import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import type { Browser } from 'playwright-core'
import { ClusterProcess } from '../support/cluster-process.ts'
import { keyPath, send } from '../support/http-request.ts'
import { noBrowser, openBrowser, openDashboard, untilText, type WatchedPage } from './browser.ts'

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

  test('shows the members, their views of each other, and all partitions', async () => {
    const { page } = watched
    await untilText(page, '#members tbody tr:nth-child(2)', /n2.*ready.*up.*itself.*up/s)
    assert.equal(await page.locator('#ring path.arc').count(), 32)
    await untilText(page, '#ring-legend', /n3/)
    await page.locator('#ring').focus()
    await page.keyboard.press('ArrowRight')
    await untilText(page, '#ring-detail', /Partition 0: owner n\d/)
  })

  test('renders keys as text, and siblings side by side', async () => {
    const { page, errors } = watched
    const path = keyPath(bucket, nastyKey)
    for (const body of ['one', 'two']) {
      assert.equal((await send(cluster.node(1).url, 'PUT', `${path}?w=3`, { body })).status, 204)
    }
    await page.fill('#inspect-bucket', bucket)
    await page.fill('#inspect-key', nastyKey)
    await page.keyboard.press('Enter')
    await untilText(page, '#inspected', /The replicas are equal/)
    assert.ok((await page.locator('#inspected').textContent())?.includes(nastyKey))
    assert.equal(await page.locator('#inspected td', { hasText: '2 siblings' }).count(), 3)
    assert.deepEqual(errors, [])
  })

  test('ignores the late response for an earlier key', async () => {
    const { page } = watched
    const url = `${cluster.node(1).url}/admin/keys/${bucket}/late`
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
    await untilText(page, '#inspected', /never.*No replica holds the key/s)
    const late = page.waitForResponse(url)
    held.resolve()
    await (await late).finished()
    // One more round trip ensures that the page has handled the late response.
    await page.evaluate(() => fetch('/livez').then((answer) => answer.text()))
    assert.match((await page.locator('#inspected').textContent()) ?? '', /shop\/never/)
    await page.unroute(url)
    await inspect('..')
    await untilText(page, '#inspected', /A URL cannot address/)
  })

  test('shows a killed node, its missing writes, and their repair', async () => {
    const { page } = watched
    const victim = cluster.node(3)
    await victim.end('SIGKILL')
    await untilText(page, '#members tbody tr:nth-child(3)', /n3.*down/s, 8000)
    await untilText(page, '#alarms', /Problem.*n3 is down/s)
    for (let i = 0; i < 40; i++) {
      const answer = await send(cluster.node(1).url, 'PUT', keyPath(bucket, `k${i}`), { body: 'x' })
      assert.equal(answer.status, 204)
    }
    await victim.start()
    await untilText(page, '#members tbody tr:nth-child(3)', /n3.*ready/s)

    await ask('dry')
    await untilText(page, '#runs', /done dry run .*[1-9]\d* difference/s)
    await untilText(page, '#tiles', /Replicas that differ\s*[1-9]\d* pair/)
    await page.getByRole('button', { name: 'Repair', exact: true }).click()
    await page.locator('#ring path.differs').first().waitFor()

    await ask('incremental')
    await untilText(page, '#runs', /done incremental .*[1-9]\d* rows? shipped/s)
    await untilText(page, '#tiles', /Replicas that differ\s*none known/)
    assert.equal(await page.locator('#ring path.differs').count(), 0)
    assert.equal(await page.locator('#ring path.age-0').count(), 32)
  })

  test('repairs one key', async () => {
    const { page } = watched
    const victim = cluster.node(2)
    await victim.end('SIGKILL')
    const path = keyPath(bucket, 'lonely')
    assert.equal((await send(cluster.node(1).url, 'PUT', path, { body: 'x' })).status, 204)
    await victim.start()
    await untilText(page, '#members tbody tr:nth-child(2)', /n2.*ready/s)
    await page.fill('#inspect-bucket', bucket)
    await page.fill('#inspect-key', 'lonely')
    await page.keyboard.press('Enter')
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
    await page.click('#open-pause')
    await page.click('#confirm-cancel')
    await page.locator('#confirm').waitFor({ state: 'hidden' })
    await untilText(page, '#open-pause', /Pause/)
    await page.click('#open-pause')
    await page.click('#confirm-go')
    await untilText(page, '#open-pause', /Resume/)
    assert.equal(await isPaused(), false, 'the disabled state takes precedence')
    await page.click('#open-pause')
    await page.click('#confirm-go')
    await untilText(page, '#open-pause', /Pause/)
  })

  test('made no request to another origin and logged no error', () => {
    assert.deepEqual(watched.foreign, [])
    assert.deepEqual(watched.errors, [])
  })

  test('reports a lost connection and recovers from it', async () => {
    const { page } = await openDashboard(browser, cluster.node(1).url)
    const node = cluster.node(1)
    await node.end('SIGKILL')
    await untilText(page, '#connection', /Connection lost/, 8000)
    const path = keyPath(bucket, 'meanwhile')
    assert.equal((await send(cluster.node(2).url, 'PUT', path, { body: 'x' })).status, 204)
    const startedMs = Date.now()
    await node.start()
    await page.locator('#connection[data-state=live]').waitFor({ timeout: 60_000 })
    await untilText(page, '#subtitle', /up \d+ s/)
    const subtitle = await page.locator('#subtitle').textContent()
    const seconds = subtitle?.match(/up (\d+) s/)?.[1]
    assert.ok(Number(seconds) <= (Date.now() - startedMs) / 1000 + 1, 'the uptime starts again')
    await untilText(page, '#members tbody tr:nth-child(2)', /n2.*ready/s)
  })

  test('fits a phone in dark mode, and every control has an accessible name', async () => {
    const { page, errors } = await openDashboard(browser, cluster.node(2).url, {
      viewport: { width: 360, height: 740 },
      colorScheme: 'dark',
      reducedMotion: 'reduce'
    })
    await untilText(page, '#members tbody', /n3/)
    const width = await page.evaluate('document.documentElement.scrollWidth')
    assert.equal(width, 360, 'nothing makes the page wider than the screen')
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
    await page.click('#open-repair')
    await page.check(`#confirm input[value=${mode}]`)
    await page.click('#confirm-go')
    await page.locator('#confirm').waitFor({ state: 'hidden' })
  }
})
