import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, afterEach, before, describe, test } from 'node:test'
import type { Browser, Page, Route } from 'playwright-core'
import { ClusterProcess, freePorts } from '../processes/harness/cluster-process.ts'
import { keyPath, send, sendJson, valuesOf } from '../support/http-request.ts'
import {
  activate,
  noBrowser,
  openBrowser,
  openDashboard,
  untilKeyNames,
  untilText
} from './browser.ts'

const noNginx = spawnSync('nginx', ['-v']).status !== 0 && 'NOT TRIED: nginx is not installed'

describe('the data view of the dashboard', { skip: noBrowser }, () => {
  let cluster: ClusterProcess
  let browser: Browser
  let page: Page
  let url: string

  before(async () => {
    cluster = await ClusterProcess.start({ nodes: 1, set: ['replication.n=1'] })
    url = cluster.node(1).url
    browser = await openBrowser()
  })
  afterEach(() => page?.context().close())
  after(async () => {
    await browser?.close()
    await cluster?.stop()
  })

  async function put(bucket: string, key: string, body: string): Promise<void> {
    const headers = { 'content-type': 'text/plain' }
    assert.equal((await send(url, 'PUT', keyPath(bucket, key), { body, headers })).status, 204)
  }
  const stored = async (bucket: string, key: string) =>
    valuesOf(await send(url, 'GET', keyPath(bucket, key)))
  const shows = (selector: string, pattern: RegExp) => untilText(page, selector, pattern)
  const button = (name: string) => page.getByRole('button', { name, exact: true })
  const draftText = () => page.inputValue('#edit-text')

  async function visit(query: Record<string, string>, width = 1280): Promise<void> {
    const options = { viewport: { width, height: 740 } }
    ;({ page } = await openDashboard(
      browser,
      `${url}/#data?${new URLSearchParams(query)}`,
      options
    ))
  }

  async function choose(key: string): Promise<void> {
    await page.locator('#keys button span').getByText(key, { exact: true }).click()
    await shows('#key-title', new RegExp(`/${key}$`))
    await page.locator('.value').first().waitFor()
  }

  async function confirm(selector: string): Promise<void> {
    await activate(page, selector)
    await page.press('#confirm-go', 'Enter')
  }

  test('says that a sibling remains if one was written meanwhile', async () => {
    for (const value of ['one', 'two']) await put('siblings', 'k', value)
    await visit({ bucket: 'siblings', key: 'k' })
    await shows('#key-state', /2 siblings/)
    await put('siblings', 'k', 'three')
    await confirm('.value:first-child button:text("Keep this one")')
    await shows('#toast', /^A sibling remains/)
    assert.deepEqual(await stored('siblings', 'k'), ['three', 'two'])
  })

  for (const type of ['siblings', 'consistent']) {
    test(`says that the open key of a ${type} bucket has changed, and shows the new version on request`, async () => {
      const bucket = `changing-${type}`
      await sendJson(url, 'PUT', `/buckets/${bucket}`, { type })
      await put(bucket, 'k', 'one')
      await visit({ bucket, key: 'k' })
      await shows('.value pre', /one/)
      await shows('#keys-live', /Live/)
      const versionShown = async () =>
        /version \w+/.exec(String(await page.locator('.value').first().textContent()))?.[0]
      const before = await versionShown()
      await put(bucket, 'k', 'two')
      await shows('#key-changed', /has changed since it was read/)
      await button('Read it again').click()
      await shows('.value pre', /two/)
      assert.notEqual(await versionShown(), before)
      await confirm('#delete-key')
      await shows('#key-state', /^The key has no value\.$/)
      for (const value of ['three', 'four']) await put(bucket, 'k', value)
      await shows('#key-changed', /has changed/)
      await button('Read it again').click()
      await shows('.value pre', /four/)
      await button('Edit').first().click()
      await page.fill('#edit-text', 'mine')
      await button('Save').click()
      await shows('#toast', /^Saved\./)
      await shows('#keys', /4 bytes/)
      await page.locator('#key-changed').waitFor({ state: 'detached' })
    })
  }

  test('does not call a key deleted if it cannot read it again', async () => {
    await put('unread', 'k', 'x')
    await visit({ bucket: 'unread', key: 'k' })
    await shows('.value pre', /x/)
    await put('unread', 'k', 'unseen')
    await page.route('**/kv/batch', (route) =>
      route.request().postData()?.includes('"get"') ? route.abort() : route.continue()
    )
    await confirm('#delete-key')
    await shows('#toast', /could not be read again/)
    await page.unroute('**/kv/batch')
    await shows('.value pre', /unseen/)
  })

  test('deletes only the value that is shown, also where the last write wins', async () => {
    await sendJson(url, 'PUT', '/buckets/latest', { type: 'lww' })
    await put('latest', 'k', 'seen')
    await visit({ bucket: 'latest', key: 'k' })
    await shows('.value pre', /seen/)
    await put('latest', 'k', 'unseen')
    await confirm('#delete-key')
    await shows('#toast', /written meanwhile/)
    assert.deepEqual(await stored('latest', 'k'), ['unseen'])
  })

  test('an edit changes only the bytes that the user has changed', async () => {
    const edits = [
      ['a\r\nb\r\n', ['Control+End', 'c'], 'a\r\nb\r\nc'],
      ['a\r\nb', ['Control+End', 'Enter', 'c'], 'a\r\nb\r\nc'],
      ['\ufeffa\rb\nc\r\n', ['Control+Home', 'x', 'Control+End', 'y'], '\ufeffxa\rb\nc\r\ny'],
      ['a\r\n\n\rb', ['Control+Home', 'ArrowDown', 'Delete'], 'a\r\n\rb']
    ] as const
    for (const [i, [value]] of edits.entries()) await put('bytes', `k${i}`, value)
    await visit({ bucket: 'bytes' })
    for (const [i, [, keys, expected]] of edits.entries()) {
      await choose(`k${i}`)
      await button('Edit').click()
      for (const key of keys) await page.press('#edit-text', key)
      await page.click('#edit-save')
      await page.locator('#editor').waitFor({ state: 'detached' })
      assert.deepEqual(await stored('bytes', `k${i}`), [expected])
    }
  })

  test('tells names apart, and shows joiners as they are written', async () => {
    const shown = new Map([
      ['a b', 'a b'],
      ['a  b', 'a\\u{20}\\u{20}b'],
      ['a b ', 'a b\\u{20}'],
      ['a\u00a0b', 'a\\u{a0}b'],
      ['a\\u{a0}b', 'a\\u{5c}u{a0}b'],
      ['a\u200db', 'a\\u{200d}b'],
      ['\u00fc', '\u00fc'],
      ['u\u0308', 'u\\u{308}'],
      ['می\u200cروم', 'می\u200cروم'],
      ['رو\u200cم', 'رو\\u{200c}م'],
      ['👩\u200d💻', '👩\u200d💻'],
      ['💻\u200d👩', '💻\\u{200d}👩']
    ])
    for (const key of shown.keys()) await put('names ', key, 'x')
    await visit({ bucket: 'names ' })
    await shows('#keys', /a b/)
    const rows = await page.locator('#keys button span').allInnerTexts()
    assert.deepEqual(rows.sort(), [...shown.values()].sort())
    await shows('#buckets button', /^names\\u\{20\}/)
    await page.goto(`${url}/#data?bucket=names+&prefix=a+&key=a++b`)
    await shows('#data-view h2', /^Keys of names\\u\{20\} that start with a\\u\{20\}$/)
    await shows('#key-title', /^names\\u\{20\}\/a\\u\{20\}\\u\{20\}b$/)
  })

  test('lists the details of keys, keeps them current, and loads no value', async () => {
    await put('details', 'large', 'x'.repeat(1024 * 1024))
    await visit({})
    const requests: string[] = []
    page.on('request', (request) => requests.push(request.url()))
    await page.locator('#buckets button', { hasText: 'details' }).click()
    await shows('#keys li', /^large1(\.0)? MiB · text\/plain\s\d{4}-\d\d-\d\d [\d:]{8}$/)
    await shows('#keys-live', /Live/)
    await send(url, 'PUT', '/kv/details/new?ttl=3600', { body: 'abc' })
    await shows('#keys li', /^new3 bytes · .*expires \d{4}/s)
    await put('details', 'new', 'de')
    await shows('#keys li', /^new2 siblings · 5 bytes · text\/plain\s[\d :-]+$/)
    const listings = requests.filter((each) => each.includes('/kv/'))
    assert.deepEqual(
      listings.filter((each) => !/\/kv\/details\?.*details=true/.test(each)),
      []
    )
  })

  test('the screen follows the URL', async () => {
    await put('history', 'k', 'x')
    await visit({ bucket: 'history' })
    await choose('k')
    await page.goBack()
    await page.locator('#key').waitFor({ state: 'hidden' })
    await page.goForward()
    await shows('#key-title', /history\/k/)
    await page.click('#members-tab')
    await page.click('#data-tab')
    await page.reload()
    await shows('#key-title', /history\/k/)
    await page.goto(`${url}/#data`)
    await page.locator('#keys').waitFor({ state: 'hidden' })
    assert.equal(await page.isVisible('#key'), false)
  })

  test('a draft stays wherever the user goes, and the browser asks before it leaves', async () => {
    for (const key of ['k', 'other']) await put('drafts', key, 'old')
    await visit({ bucket: 'drafts' })
    await choose('k')
    await button('Edit').click()
    await page.fill('#edit-text', 'mine')

    await choose('other')
    assert.equal(await page.isVisible('#editor'), false)
    await page.goBack()
    assert.equal(await draftText(), 'mine')
    await page.locator('#buckets button', { hasText: 'drafts' }).click()
    await page.locator('#drafts a', { hasText: 'drafts/k' }).click()
    assert.equal(await draftText(), 'mine')
    await page.click('#ring-tab')
    await page.click('#data-tab')
    assert.equal(await draftText(), 'mine')

    for (const leave of [
      () => page.evaluate('setTimeout(() => location.reload())'),
      () => page.close({ runBeforeUnload: true })
    ]) {
      const asked = page.waitForEvent('dialog').then(async (dialog) => {
        await dialog.dismiss()
        return dialog.type()
      })
      await leave()
      assert.equal(await asked, 'beforeunload')
      assert.equal(await draftText(), 'mine')
    }

    await confirm('#delete-key')
    await shows('#toast', /is deleted/)
    await shows('#edit-note', /has changed since you began/)
    await page.click('#edit-save')
    await shows('#toast', /^Saved\.$/)
    assert.deepEqual(await stored('drafts', 'k'), ['mine'])
  })

  test('asks before the edit of another sibling replaces a draft, and keeps a chosen file', async () => {
    for (const value of ['one', 'two']) await put('two-edits', 'k', value)
    await visit({ bucket: 'two-edits', key: 'k' })
    await button('Edit').first().click()
    await page.fill('#edit-text', 'mine')
    await button('Edit').last().click()
    await page.click('#confirm-cancel')
    assert.equal(await draftText(), 'mine')
    await confirm('.value:last-child button:text("Edit")')
    await shows('#toast', /discarded/)
    assert.equal(await draftText(), 'one')

    const file = { name: 'f.txt', mimeType: 'text/plain', buffer: Buffer.from('from a file') }
    await page.setInputFiles('#editor [type=file]', file)
    await page.click('#list-keys')
    await choose('k')
    assert.match(await page.inputValue('#editor [type=file]'), /f\.txt$/)
    await page.click('#edit-save')
    await shows('#toast', /^Saved\.$/)
    assert.deepEqual(await stored('two-edits', 'k'), ['from a file'])
  })

  test('a draft survives a conflict in a consistent bucket, and can then be saved', async () => {
    await sendJson(url, 'PUT', '/buckets/seats', { type: 'consistent' })
    await put('seats', 'k', 'old')
    await visit({ bucket: 'seats', key: 'k' })
    await button('Edit').click()
    await page.fill('#edit-text', 'mine')
    await put('seats', 'k', 'theirs')
    await page.click('#edit-save')
    await shows('#toast', /^Nothing was saved/)
    await shows('.value pre', /theirs/)
    await shows('#edit-note', /has changed since you began/)
    assert.deepEqual(await stored('seats', 'k'), ['theirs'])
    await page.click('#edit-save')
    await shows('#toast', /^Saved\.$/)
    assert.deepEqual(await stored('seats', 'k'), ['mine'])
  })

  test('a dialog closes on navigation, and the failure of its action still shows', async () => {
    for (const key of ['a', 'b']) await put('dialogs', key, 'x')
    await visit({ bucket: 'dialogs', key: 'a' })
    await choose('b')
    await page.click('#delete-key')
    await page.locator('#confirm').waitFor()
    await page.goBack()
    await shows('#key-title', /dialogs\/a/)
    assert.equal(await page.isVisible('#confirm'), false)

    const held = Promise.withResolvers<void>()
    await page.route('**/buckets/dialogs', (route) => held.promise.then(() => route.abort()))
    await page.click('#buckets-tab')
    await activate(page, '#bucket-table tr:has-text("dialogs") button')
    await page.check('#acknowledged')
    await page.click('#confirm-go')
    await page.goBack()
    await page.locator('#confirm').waitFor({ state: 'hidden' })
    held.resolve()
    await shows('#toast', /"Drop" has failed/)
  })

  test('the focus stays in its card when an action removes its button', async () => {
    for (const value of ['one', 'two']) await put('focus', 'k', value)
    await visit({ bucket: 'focus', key: 'k' })
    await confirm('.value:first-child button:text("Keep this one")')
    await shows('#toast', /resolved/)
    await page.locator('#key:focus-within').waitFor()
    await confirm('#delete-key')
    await shows('#toast', /is deleted/)
    await page.locator('#key:focus-within').waitFor()
    await page.click('#overview-tab')
    await confirm('#open-pause')
    await page.locator('#open-pause').waitFor({ state: 'hidden' })
    await page.locator('.card:has(#open-resume):focus-within').waitFor()
  })

  test('an opened key is in view on a phone', async () => {
    for (let i = 10; i < 40; i++) await put('phone', `k${i}`, 'x')
    await visit({}, 390)
    // The list of keys arrives after the value, as it does in a large cluster.
    const held = Promise.withResolvers<void>()
    await page.route('**/kv/phone?*', (route) => held.promise.then(() => route.continue()))
    await page.goto(`${url}/#data?bucket=phone&key=k10`)
    const assertInView = async () => {
      for (const selector of ['#key-title', '.value pre']) {
        const box = await page.locator(selector).boundingBox()
        assert.ok(box && box.y >= 0 && box.y + box.height <= 740, `${selector} is at ${box?.y}`)
      }
    }
    await shows('.value pre', /x/)
    held.resolve()
    await shows('#keys', /k39/)
    await shows('#buckets', /phone/)
    await assertInView()
    await choose('k39')
    await assertInView()
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390)
  })

  const setHidden = (isHidden: boolean) =>
    page.evaluate(`
      Object.defineProperty(document, 'hidden', { value: ${isHidden}, configurable: true })
      document.dispatchEvent(new Event('visibilitychange'))`)

  /** Writes the keys k100, k101 and so on. */
  async function fill(bucket: string, count: number): Promise<void> {
    const ops = Array.from({ length: count }, (_, i) => ({
      op: 'put',
      bucket,
      key: `k${100 + i}`,
      value: btoa('x')
    }))
    assert.equal((await sendJson(url, 'POST', '/kv/batch', { ops })).status, 200)
  }

  async function edit(bucket: string, text: string): Promise<void> {
    await page.goto(`${url}/#data?bucket=${bucket}&key=k`)
    await shows('#key-title', new RegExp(`^${bucket}/k$`))
    await button('Edit').click()
    await page.fill('#edit-text', text)
  }

  test('notices a change of the open key while the tab was hidden', async () => {
    await put('hidden', 'k', 'one')
    await visit({ bucket: 'hidden', key: 'k' })
    await shows('.value pre', /one/)
    await shows('#keys-live', /Live/)
    const watchEnded = page.waitForEvent('requestfailed', (each) => each.url().includes('/watch/'))
    await setHidden(true)
    await watchEnded
    await put('hidden', 'k', 'two')
    await setHidden(false)
    await shows('#key-changed', /has changed since it was read/)
    await shows('.value pre', /one/)
  })

  test('notices a change of the open key after a reconnect', async () => {
    await put('offline', 'k', 'one')
    await visit({})
    await page.route('**/watch/**', (route) => route.abort())
    await page.goto(`${url}/#data?bucket=offline&key=k`)
    await shows('.value pre', /one/)
    await page.route('**/kv/**', (route) => route.abort())
    await shows('#keys-live', /Reconnecting/)
    await send(url, 'DELETE', keyPath('offline', 'k'))
    await shows('#key-state', /cannot tell whether the key has changed/)
    await page.unrouteAll()
    await shows('#key-changed', /has changed since it was read/)
    assert.doesNotMatch(String(await page.textContent('#key-state')), /cannot tell/)
  })

  test('notices a change outside the listed prefix, and no change that was none', async () => {
    const patch = (value: string) =>
      sendJson(url, 'PATCH', keyPath('outside', 'k'), { ops: [{ op: 'set', path: '/a', value }] })
    await sendJson(url, 'PUT', '/buckets/outside', { type: 'crdt' })
    assert.equal((await patch('x'.repeat(10_000))).status, 200)
    await visit({ bucket: 'outside', prefix: 'other', key: 'k' })
    await shows('.value pre', /xxx/)
    await patch('y'.repeat(10_000))
    await shows('#key-changed', /has changed since it was read/)
    await button('Read it again').click()
    await shows('.value pre', /yyy/)
    // The second check begins after the page has dealt with the first.
    for (const _ of [1, 2]) await page.waitForRequest(/\/kv\/outside\?start=k&/)
    assert.doesNotMatch(String(await page.textContent('#key-state')), /changed/)
  })

  test('the page of the list and the search field follow the URL', async () => {
    await fill('pages', 250)
    await visit({ bucket: 'pages', prefix: 'k' })
    const field = () => page.inputValue('#inspect-key')
    await untilKeyNames(page, /^k100.*k199$/)
    assert.equal(await field(), 'k')
    await page.click('#next-keys')
    await untilKeyNames(page, /^k200.*k299$/)
    await page.goBack()
    await untilKeyNames(page, /^k100.*k199$/)
    await page.goForward()
    await choose('k250')
    assert.equal(await field(), 'k250')

    await put('pages', 'k250', 'unseen')
    await shows('#key-changed', /has changed/)
    await page.click('#next-keys')
    await untilKeyNames(page, /^k300.*k349$/)
    assert.deepEqual(await page.locator('.value pre').allTextContents(), ['x'])

    await page.reload()
    await untilKeyNames(page, /^k300.*k349$/)
    assert.equal(await field(), 'k250')
    for (const keys of [/^k200.*k299$/, /^k100.*k199$/]) {
      await page.click('#previous-keys')
      await untilKeyNames(page, keys)
    }
    assert.equal(await page.isDisabled('#previous-keys'), true)
    await page.goto(`${url}/#data?bucket=pages&prefix=k34`)
    await untilKeyNames(page, /^k340.*k349$/)
    assert.equal(await field(), 'k34')
    await page.goto(`${url}/#data`)
    await page.locator('#keys').waitFor({ state: 'hidden' })
    assert.equal(await field(), '')
  })

  test('a list is one stop for Tab, and the arrow keys move within it', async () => {
    await fill('keyboard', 101)
    await visit({ bucket: 'keyboard' })
    await page.locator('#keys button').first().press('Enter')
    await button('Edit').waitFor()
    const focused = () => page.locator(':focus').innerText()
    let presses = 0
    for (; (await focused()) !== 'Edit'; presses++) await page.keyboard.press('Tab')
    assert.equal(presses, 7)
    for (; presses > 0; presses--) await page.keyboard.press('Shift+Tab')
    const moves = { ArrowDown: /^k101/, End: /^k199/, ArrowUp: /^k198/, Home: /^k100/ }
    for (const [key, name] of Object.entries(moves)) {
      await page.keyboard.press(key)
      assert.match(await focused(), name)
    }
  })

  test('saves the draft of a key that has expired', async () => {
    await visit({})
    for (const type of ['consistent', 'siblings', 'lww']) {
      const bucket = `expired-${type}`
      const path = keyPath(bucket, 'k')
      await sendJson(url, 'PUT', `/buckets/${bucket}`, { type })
      const headers = { 'content-type': 'text/csv', 'x-meta-by': 'ada' }
      const written = await send(url, 'PUT', `${path}?ttl=3600`, { body: 'old', headers })
      await edit(bucket, 'mine')
      // The hour passes: the node gets a value that expires at once, and the browser a later time.
      const context = written.headers['causal-context']
      const replacing = context === undefined ? {} : { 'causal-context': String(context) }
      await send(url, 'PUT', `${path}?ttl=1`, { body: 'old', headers: replacing })
      await page.evaluate(`Date.now = () => new Date().getTime() + 3_700_000`)
      await cluster
        .node(1)
        .until('has no value', async () => (await send(url, 'GET', path)).status === 404)
      await page.click('#edit-save')
      await shows('.value', /mine.*text\/csv.*expires.*by: ada/s)
      await shows('#toast', /^Saved\.$/)
      assert.deepEqual(await stored(bucket, 'k'), ['mine'])
    }
  })

  test('does not undo the delete of a consistent key unasked', async () => {
    await sendJson(url, 'PUT', '/buckets/logout', { type: 'consistent' })
    await send(url, 'PUT', '/kv/logout/k?ttl=3600', { body: 'old' })
    await visit({})
    await edit('logout', 'mine')
    await send(url, 'DELETE', '/kv/logout/k')
    await page.click('#edit-save')
    await shows('#toast', /^Nothing was saved, because the key was deleted or has expired/)
    await shows('#edit-note', /Saving creates it again, with a time to live of/)
    assert.equal((await send(url, 'GET', '/kv/logout/k')).status, 404)
  })

  /** Lets the node apply a request, and drops its response. */
  async function loseResponse(route: Route): Promise<void> {
    await route.fetch()
    await route.abort()
  }

  test('finds out that a save without a response has succeeded', async () => {
    await put('lost', 'k', 'old')
    await visit({})
    await edit('lost', 'mine')
    await page.route('**/kv/lost/k?*', loseResponse, { times: 1 })
    await page.click('#edit-save')
    await shows('#toast', /^Saved\. The response was lost/)
    assert.equal(await page.isVisible('#editor'), false)
    assert.deepEqual(await stored('lost', 'k'), ['mine'])
  })

  test('keeps the draft if it cannot tell whether a save has succeeded', async () => {
    await put('unknown', 'k', 'old')
    await visit({})
    await edit('unknown', 'mine')
    await page.route('**/kv/unknown/k?*', loseResponse, { times: 1 })
    await page.route('**/kv/batch', (route) => route.abort())
    await page.click('#edit-save')
    await shows('#edit-outcome', /may or may not have been saved/)
    assert.equal(await page.textContent('#editor .error'), '')
    await page.unrouteAll()
    await shows('.value pre', /mine/)
    await page.click('#edit-save')
    await shows('#toast', /^Saved\.$/)
    assert.deepEqual(await stored('unknown', 'k'), ['mine'])
  })

  test('calls no other write without a response failed', async () => {
    for (const value of ['one', 'two']) await put('lost-others', 'k', value)
    await visit({ bucket: 'lost-others', key: 'k' })
    await page.route('**/kv/lost-others/k?*', loseResponse, { times: 1 })
    await confirm('.value:first-child button:text("Keep this one")')
    await shows('#toast', /^The sibling may or may not have been kept/)
    assert.deepEqual(await page.locator('.value pre').allTextContents(), ['two'])
    await page.route('**/kv/batch', loseResponse, { times: 1 })
    await confirm('#delete-key')
    await shows('#toast', /^The key is deleted\.$/)
  })

  test('shows the quorum available, and each answer without a majority', async () => {
    await put('split', 'k', 'old')
    await visit({})
    const rewrite = (
      pattern: string,
      change: (json: object & Record<string, object[]>) => object
    ) =>
      page.route(pattern, async (route) => {
        const response = await route.fetch()
        await route.fulfill({ response, json: change(await response.json()) })
      })
    const [quorums, mark] = [{ r: 'available', w: 'available' }, { minority: true }]
    const each = (items: object[], fields: object) => items.map((item) => ({ ...item, ...fields }))
    await rewrite('**/buckets/split', (json) => ({ ...json, ...quorums }))
    await rewrite('**/buckets{,?*}', (json) => ({ ...json, buckets: each(json.buckets, quorums) }))
    await rewrite('**/kv/split?*', (json) => ({ ...json, ...mark }))
    await page.route('**/kv/split/k?*', async (route) => {
      const response = await route.fetch()
      await route.fulfill({ response, headers: { ...response.headers(), 'x-minority': 'true' } })
    })
    await page.click('#buckets-tab')
    await shows('#bucket-table tr', /^split.*(1 if available){2}/)
    await edit('split', 'mine')
    await shows('#key-quorums', /^N = 1, R = 1 if available, W = 1 if available$/)
    await shows('#keys-note', /without a majority/)
    await page.click('#edit-save')
    await shows('#toast', /^Saved\. No majority of the replicas has confirmed/)

    await rewrite('**/kv/batch', (json) => ({ results: each(json.results, mark) }))
    await confirm('#delete-key')
    await shows('#toast', /^The key is deleted\. No majority/)
    await shows('#key-state', /without a majority.*The replicas that answered have no value/)
    await page.unrouteAll({ behavior: 'ignoreErrors' })
  })

  test('works behind the supplied proxy', { skip: noNginx }, async (t) => {
    const [port] = await freePorts(1)
    const site = readFileSync(join(import.meta.dirname, '../../deploy/nginx/anneal.conf'), 'utf8')
      .replaceAll(/127\.0\.0\.1:880\d\b/g, new URL(url).host)
      .replace(':8080', `:${port}`)
    const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
      (kind) => `${kind}_temp_path ${kind};`
    )
    const main = 'daemon off; master_process off; pid nginx.pid; events {}'
    const file = join(cluster.directory, 'nginx.conf')
    writeFileSync(file, `${main} http { ${paths.join(' ')}\n${site} }`)
    const nginx = spawn('nginx', ['-e', 'stderr', '-p', cluster.directory, '-c', file], {
      stdio: 'inherit'
    })
    t.after(() => nginx.kill('SIGKILL') && once(nginx, 'exit'))
    const proxy = `http://127.0.0.1:${port}/anneal`
    await cluster.node(1).until('is behind the proxy', () =>
      fetch(`${proxy}/livez`).then(
        ({ ok }) => ok,
        () => false
      )
    )

    const watched = await openDashboard(browser, `${proxy}/n1#data?bucket=proxied&key=a/../b`)
    page = watched.page
    const requested: string[] = []
    page.on('request', (request) => requested.push(request.url()))
    await shows('#keys-live', /Live/)
    await page.click('#write-key')
    await page.fill('#edit-text', 'through')
    await page.click('#edit-save')
    await shows('#toast', /^Saved\.$/)
    assert.deepEqual(await stored('proxied', 'a/../b'), ['through'])
    await put('proxied', 'watched', 'x')
    await shows('#keys', /watched/)
    await page.click('#ring-tab')
    await shows('#ranges tbody', /n1/)
    const links = await page.evaluate<string[]>(
      `[...document.querySelectorAll('[href], [src]')].map((each) => each.href ?? each.src)`
    )
    assert.deepEqual(
      [...requested, ...links].filter((each) => !each.startsWith(`${proxy}/n1/`)),
      []
    )
    assert.deepEqual(watched.errors, [])

    await page.goto(proxy)
    await shows('#connection', /Live/)
  })
})
