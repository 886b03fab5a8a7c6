import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import type { Browser, Page } from 'playwright-core'
import { ClusterProcess, freePorts } from '../processes/harness/cluster-process.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { jsonOf, keyPath, send } from '../support/http-request.ts'
import { noBrowser, openBrowser, openDashboard, untilText } from './browser.ts'

const changeMs = 120_000

describe('a node joins through the dashboard', { skip: noBrowser }, () => {
  let cluster: ClusterProcess
  let newcomer: ServerProcess
  let browser: Browser
  let page: Page
  let errors: readonly string[]

  before(async () => {
    cluster = await ClusterProcess.start()
    const { url, settings } = cluster.node(1)
    for (let i = 0; i < 100; i++) {
      assert.equal(
        (await send(url, 'PUT', `${keyPath('b', `k${i}`)}?w=3`, { body: 'x' })).status,
        204
      )
    }
    const [http = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const data = join(cluster.directory, 'n4')
    newcomer = new ServerProcess({ ...settings, id: 'n4', data, http, peer })
    await newcomer.start()
    browser = await openBrowser()
    ;({ page, errors } = await openDashboard(browser, url))
  })
  after(async () => {
    await browser?.close()
    await newcomer?.end('SIGKILL')
    await cluster?.stop()
  })

  const press = (name: string) => page.getByRole('button', { name, exact: true }).press('Enter')
  const membership = async () =>
    jsonOf<{ layout: number }>(await send(cluster.node(1).url, 'GET', '/admin/topology'))

  async function stageJoin(): Promise<void> {
    await page.click('#members-tab')
    await untilText(page, '#waiting', /Waiting to join: n4$/)
    await press('Stage')
    await untilText(page, '#staged', /Staged: join n4$/)
  }

  test('a waiting node is no member and no problem, and a staged step can be discarded', async () => {
    await stageJoin()
    await untilText(page, '#health', /Healthy.*Nodes up3 of 3/s)
    assert.equal(await page.locator('#findings .problem').count(), 0)
    await press('Discard')
    await page.locator('#review').waitFor({ state: 'hidden' })
    await untilText(page, '#nodes tbody tr:nth-child(4)', /waiting to join/)
  })

  test('a plan that has changed is shown again, and its danger needs an acknowledgement', async () => {
    await stageJoin()
    await press('Review the plan…')
    await untilText(page, '.plan tbody tr', /n4.*0 → 12.*\d+ rows/s)
    await newcomer.end('SIGKILL')
    await untilText(page, '#waiting', /n4 \(down\)/)
    await press('Commit')
    await untilText(page, '#confirm-error', /Nothing was committed/)
    await untilText(
      page,
      '.plan .alarms li',
      /Danger.*n4 would get partitions, but does not answer/
    )
    await press('Commit anyway')
    await page.locator('#acknowledged:focus').waitFor()
    assert.equal((await membership()).layout, 0)
    await page.keyboard.press('Space')
    await press('Commit anyway')
  })

  test('the change names the node that it waits for, and can be cancelled', async () => {
    await untilText(page, '#waits', /The membership change is waiting for n4, which is down/)
    assert.equal(await page.locator('#map .tile:last-child .down').count(), 12)
    await press('Cancel the change…')
    await press('Cancel the change')
    await untilText(page, '#history', /join n4.*cancelled/s)
    await page.locator('#change .work').waitFor({ state: 'hidden', timeout: changeMs })
  })

  test('the node joins', async () => {
    await newcomer.start()
    await stageJoin()
    await press('Review the plan…')
    await press('Commit')
    await untilText(page, '#history tbody tr', /join n4.*done/s, changeMs)
    await page.locator('#map .tile:last-child .fresh').nth(11).waitFor({ timeout: changeMs })
    await untilText(page, '#health', /4 of 4/)
    await untilText(page, '#health', /Healthy/, changeMs)
    // The browser logs the refused commit.
    assert.deepEqual(
      errors.filter((error) => !error.includes('409')),
      []
    )
  })
})
