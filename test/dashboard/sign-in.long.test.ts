import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import type { Browser, Page } from 'playwright-core'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { rootToken } from '../processes/harness/root-token.ts'
import { ask, createToken } from '../server/http/auth/secured-cluster.ts'
import { activate, noBrowser, openBrowser, untilText } from './browser.ts'

describe('the dashboard of a node that needs tokens', { skip: noBrowser }, () => {
  let cluster: ClusterProcess
  let browser: Browser
  let page: Page
  const urls: string[] = []

  before(async () => {
    cluster = await ClusterProcess.start({ nodes: 1, needsTokens: true, set: ['replication.n=1'] })
    browser = await openBrowser()
    page = await browser.newPage()
    page.on('request', (request) => urls.push(request.url()))
    await page.goto(cluster.node(1).url)
  })
  after(async () => {
    await browser?.close()
    await cluster?.stop()
  })

  const signIn = async (token: string) => {
    await page.fill('#token', token)
    await page.keyboard.press('Enter')
  }
  const live = () => page.locator('#connection[data-state=live]').waitFor()
  /** Whether each control would show in its view. */
  const controls = () =>
    page.evaluate(`['#open-repair', '#stage', '#repair-key', '#write-key'].map(
      (id) => getComputedStyle(document.querySelector(id).closest('[data-needs]')).display !== 'none'
    )`)

  test('says that a token is wrong', async () => {
    await signIn('wrong')
    await untilText(page, '#sign-in-error', /not valid/)
    assert.equal(await page.isVisible('main'), false)
  })

  test('shows a reader no controls, survives a reload, and asks again after a revocation', async () => {
    const token = await createToken(cluster.node(1), 'viewer')
    await signIn(token)
    await live()
    await page.reload()
    await live()
    await untilText(page, '#signed-in-as', /viewer · read/)
    assert.deepEqual(await controls(), [false, false, false, false])
    await ask(cluster.node(1), rootToken, 'DELETE /admin/tokens/viewer')
    await untilText(page, '#sign-in-error', /viewer was revoked/)
    assert.ok(!urls.join().includes(token.slice(17)))
  })

  test('lets an administrator act, and sign out', async () => {
    await signIn(rootToken)
    await live()
    assert.deepEqual(await controls(), [true, true, true, true])
    await activate(page, '#open-pause')
    await page.click('#confirm-go')
    await untilText(page, '#toast', /paused/)
    await page.click('#data-tab')
    await page.fill('#inspect-bucket', 'watched')
    await page.click('#list-keys')
    await untilText(page, '#keys-live', /Live/)
    await page.click('#sign-out')
    await page.locator('#token').waitFor()
    assert.equal(await page.evaluate('sessionStorage.length + localStorage.length'), 0)
    assert.ok(!urls.join().includes(rootToken))
  })

  test('keeps an unsaved edit through a sign-out or a revocation until the user agrees', async () => {
    async function edit(token: string): Promise<void> {
      await signIn(token)
      await live()
      await page.goto(`${cluster.node(1).url}/#data?bucket=b&key=k`)
      await page.click('#write-key')
      await page.fill('#edit-text', 'mine')
    }
    await edit(rootToken)
    await page.click('#sign-out')
    await untilText(page, '#confirm', /discards your edits of b\/k/)
    await page.click('#confirm-cancel')
    assert.equal(await page.inputValue('#edit-text'), 'mine')
    await page.click('#sign-out')
    await page.click('#confirm-go')

    await edit(await createToken(cluster.node(1), 'editor', { role: 'write' }))
    const asked = page.waitForEvent('dialog').then((dialog) => dialog.dismiss())
    await ask(cluster.node(1), rootToken, 'DELETE /admin/tokens/editor')
    await asked
    await untilText(page, '#lost', /no longer accepts your token/)
    assert.equal(await page.inputValue('#edit-text'), 'mine')
  })
})
