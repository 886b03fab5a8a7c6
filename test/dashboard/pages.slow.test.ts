import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import type { Browser, Page } from 'playwright-core'
import type { ClusterLoad } from '../../server/status/schemas.ts'
import { ClusterProcess, freePorts } from '../processes/harness/cluster-process.ts'
import { rootToken } from '../processes/harness/root-token.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { ask, createToken } from '../server/http/auth/secured-cluster.ts'
import { jsonOf, keyPath } from '../support/http-request.ts'
import { activate, noBrowser, openBrowser, untilText } from './browser.ts'
import { fillQuarantine } from './fill-quarantine.ts'

const hostile = '<img src=x>&key=#?/\u202e'
const waitMs = 120_000

describe('the pages of the dashboard', { skip: noBrowser }, () => {
  let cluster: ClusterProcess
  let sibling: ServerProcess
  let browser: Browser
  let page: Page
  const errors: string[] = []

  before(async () => {
    cluster = await ClusterProcess.start({ nodes: 2, needsTokens: true, set: ['replication.n=2'] })
    await fillQuarantine(cluster.nodes, 'shop', [hostile, 'unwanted'])
    cluster.node(1).spawn()
    cluster.node(2).spawn([`backup.target=${join(cluster.directory, 'backups')}`])
    await cluster.settled()
    browser = await openBrowser()
    page = await browser.newPage()
    page.setDefaultTimeout(waitMs)
    page.on('pageerror', (error) => errors.push(String(error)))
    await page.goto(cluster.node(1).url)
  })
  after(async () => {
    await browser?.close()
    await sibling?.end('SIGKILL')
    await cluster?.stop()
  })

  const shows = (selector: string, pattern: RegExp) => untilText(page, selector, pattern, waitMs)
  const askSecond = (call: string, json?: unknown) => ask(cluster.node(2), rootToken, call, json)

  const open = (view: string) => page.goto(`${cluster.node(1).url}/#${view}`)

  async function signIn(token: string): Promise<void> {
    await page.fill('#token', token)
    await page.keyboard.press('Enter')
    await shows('#connection', /Live/)
  }

  async function act(button: string): Promise<void> {
    await activate(page, button)
    if (await page.isVisible('#acknowledged')) await page.check('#acknowledged')
    await page.click('#confirm-go')
    await page.locator('#confirm').waitFor({ state: 'hidden' })
  }

  test('a reader of one bucket sees no other bucket, no backup and no action', async () => {
    for (const bucket of ['own', hostile]) await askSecond(`PUT ${keyPath(bucket, 'k')}`, 'x')
    await signIn(await createToken(cluster.node(1), 'reader', { buckets: ['own'] }))
    for (const [view, pattern] of Object.entries({
      members: /n2.*ready/,
      buckets: /own/,
      backups: /role admin/,
      quarantine: /No version/
    })) {
      await open(view)
      await shows(`#${view}-view`, pattern)
      assert.equal(await page.locator('main button:visible').count(), 0, view)
    }
    await open('ring?bucket=own&key=k')
    await shows('#key-place', /own\/k has the token/)
    await open('ring?bucket=shop&key=k')
    await shows('#ranges [role=alert]', /shop/)
    assert.doesNotMatch((await page.textContent('#key-place')) ?? '', /has the token/)
    assert.doesNotMatch((await page.textContent('body')) ?? '', /src=x/)
    await page.click('#sign-out')
    await signIn(rootToken)
  })

  test('restores and drops quarantined versions on all members', async () => {
    await open('overview')
    await page.click('#quarantine-tab')
    await shows(
      '#quarantined tr',
      /^shop\/<img.*\\u\{202e\}.*\d{4}-\d\d-\d\d \d\d:\d\d:\d\d.*n1, n2/
    )
    await act('#quarantined tr:has-text("img") [name="Restore…"]')
    await page.locator('#quarantined tr:has-text("img")').waitFor({ state: 'detached' })
    await act('#quarantined [name="Drop…"]')
    await shows('#quarantined', /No version was found in quarantine/)
    assert.equal((await askSecond(`GET ${keyPath('shop', hostile)}`)).text, 'old')
    assert.equal((await askSecond('GET /kv/shop/unwanted')).status, 404)
  })

  test('links a hot key to its value, and drops a bucket', async () => {
    await page.click('#overview-tab')
    const link = page.locator('#hot-keys a', { hasText: 'shop/<img' })
    await cluster.node(2).until('has a hot key', async () => {
      await askSecond(`GET ${keyPath('shop', hostile)}`)
      return link.evaluateAll((links) => links.map((each) => each.click()).length > 0)
    })
    await shows('.value pre', /old/)
    await page.click('#buckets-tab')
    await act('#bucket-table tr:has-text("img") button')
    await shows('#bucket-table tbody', /^own.*shop/)
    assert.equal(await page.locator('main img').count(), 0)
  })

  test('starts a backup and lists it', async () => {
    await page.locator('#quarantine-tab').waitFor({ state: 'detached' })
    await open('backups')
    await act('#start-backup')
    await shows('#jobs tr', /Backup.*done/)
    await shows('#stored tbody', /complete/)
    await open('overview')
    await page.locator('#backups-tab:not([aria-current])').waitFor()
  })

  test('groups the processes of a host, and shows the page and the load of one', async () => {
    const { settings } = cluster.node(1)
    const [http = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    sibling = new ServerProcess({
      ...settings,
      id: 'n3',
      data: join(cluster.directory, 'n3'),
      http,
      peer
    })
    await sibling.start(['node.host=n1'])
    await page.click('#members-tab')
    await shows('#nodes', /^Host.*n1 2 processes.*n1\.1.*n3.*waiting to join.*n2/)
    await activate(page, '#nodes a:text-is("n1.1")')
    await shows('#node-facts dd', new RegExp(`^${settings.peer}$`))
    await page.locator('#node-load canvas').first().waitFor()
    const hasReads = async (name: string) =>
      jsonOf<ClusterLoad>(await askSecond(`GET /admin/load?node=${name}`)).samples.some(
        ({ reads }) => reads > 0
      )
    await cluster.node(2).until('has recorded its reads', () => hasReads('n2'))
    assert.equal(await hasReads('n3'), false)
  })

  test('pauses repair on all members, and names a member that is down', async () => {
    await page.click('#overview-tab')
    await act('#open-pause')
    assert.match((await askSecond('GET /admin/repair')).text, /by an operator/)
    await cluster.node(2).end('SIGKILL')
    await open('quarantine')
    await shows('#quarantined .notice', /failed on n2/)
    assert.deepEqual(errors, [])
  })
})
