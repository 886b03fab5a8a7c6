import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, test } from 'node:test'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { AnnealClient, type RepairRunStatus } from '../../../client/index.ts'
import { noBrowser, openBrowser, untilText } from '../../dashboard/browser.ts'
import { portsInARow } from '../../processes/harness/free-ports.ts'
import { runAnneal, spawnAnneal } from '../../processes/harness/run-anneal.ts'
import { printed } from './demo-process.ts'

const http = await portsInARow(8)
const child = spawnAnneal(['demo', '--http-port', `${http}`, '--peer-port', `${http + 4}`])
const ended = once(child, 'close')
after(async () => {
  child.kill('SIGINT')
  await ended
})
await printed(child, /Ctrl-C/)

const urlOf = (node: number) => `http://127.0.0.1:${http + node - 1}`
const clientOf = (node: number) => new AnnealClient({ nodes: [urlOf(node)], ringAware: false })
const [n1, n3] = [clientOf(1), clientOf(3)]

async function anneal(...args: string[]): Promise<string> {
  const where = args[0] === 'demo' ? ['--http-port', `${http}`] : ['--node', urlOf(1)]
  const { exitCode, stdout, stderr } = await runAnneal([...args, ...where])
  assert.equal(exitCode, 0, stderr)
  return stdout.toString()
}

test('a cut makes siblings, which the hints deliver after the heal', async () => {
  await anneal('demo', 'cut', 'n3')
  await n1.put('books', 'next', 'one')
  await assert.rejects(n3.put('books', 'next', 'refused'), { code: 'quorum_unavailable' })
  await n3.put('books', 'next', 'two', { w: 1 })
  const revive = await runAnneal(['demo', 'revive', '--http-port', `${http}`])
  assert.match(revive.stderr, /n3 is cut off; first: .*demo heal/)
  await anneal('demo', 'heal')
  await waitFor('the siblings on all replicas', null, async () => {
    const { replicas } = await n1.key('books', 'next')
    return replicas.every(({ versions }) => versions.length === 2)
  })
  assert.match(await anneal('key', 'books', 'next'), /\n\w+ +n[13] #\d+ +nothing\n/)
})

test('a repair explains how it has found three keys among many', async (t) => {
  await anneal('demo', 'fill', '--keys', '2000')
  await anneal('demo', 'diverge', 'n3', '--keys', '3')

  await t.test('the dashboard draws the path to a key', { skip: noBrowser }, async (t) => {
    const browser = await openBrowser()
    t.after(() => browser.close())
    const page = await browser.newPage()
    await page.goto(`${urlOf(1)}/#repair`)
    await page.click('#descent-compare')
    await untilText(page, '#descent-summary', /Found 3 differences/, 120_000)
    assert.equal(await page.locator('.merkle-tree circle').count(), 4)
    await untilText(page, '#descent', /demo\/lost-\d/, 120_000)
  })

  const run: RepairRunStatus = JSON.parse(await anneal('repair', '--explain', '--json'))
  const { levels = [], keys = [], trees = [], everything } = run.explanation ?? {}
  assert.deepEqual(
    levels.map(({ level, different }) => `${level} ${different}`),
    ['roots 3', 'subtrees 3', 'branches 3', 'leaves 3', 'rows 3']
  )
  assert.deepEqual(keys.map(({ key, to }) => `${key} ${to}`).sort(), [
    'lost-1 n3',
    'lost-2 n3',
    'lost-3 n3'
  ])
  for (const { key, partition, leaf } of keys) {
    assert.partialDeepStrictEqual(await n1.key('demo', key ?? ''), { partition, leaf })
    assert.deepEqual(trees.find((tree) => tree.partition === partition)?.leaves, [leaf])
  }
  assert.ok(everything && everything.bytes > 20 * (run.indexBytes + run.dataBytes))
  assert.deepEqual([run.leavesExplained, run.leavesCompared, run.rowsRead], [3, 3, 6])
  await t.test('another node shows the repair without a click', { skip: noBrowser }, async (t) => {
    const browser = await openBrowser()
    t.after(() => browser.close())
    const page = await browser.newPage()
    await page.goto(`${urlOf(2)}/#repair`)
    await untilText(page, '#sessions tr', /n1 ↔ n3.*Requested.*3 of 3 leaf scans/, 120_000)
    await untilText(page, '#sessions tr', /Background/)
    await untilText(page, '#descent', /n1 and n3 .* found 3 differences.*demo\/lost-\d/)
    assert.equal(await page.locator('.merkle-tree circle').count(), 4)
  })
  const again = await anneal('repair', '--explain')
  assert.match(again, /\nroots +512 +0 /)
  assert.match(again, /\nThe replicas read 0 rows and shipped 0\.\n/)
  // On a busy machine, a node may answer late, and the status then says `degraded` for a while.
  const showsCost = async () => {
    const { exitCode, stdout } = await runAnneal(['status', '--all', '--node', urlOf(1)])
    if (exitCode !== 0) t.diagnostic(stdout.toString())
    return exitCode === 0 && /\nn1 +\d+ +\d+ +[1-9]\d* of \d+ +\d/.test(stdout.toString())
  }
  await waitFor('a healthy status to show what repair has read', null, showsCost)
  await anneal('repair', 'resume', '--all')
})

test('a slow node is named until the heal', async () => {
  const slowness = async () => (await n1.status()).overview?.nodes.at(-1)?.slowness ?? ''
  await anneal('demo', 'slow', 'n3', '--ms', '400')
  await waitFor('the slow link to be named', null, async () => /link/.test(await slowness()))
  await anneal('demo', 'heal')
  await waitFor('the node to be well', null, async () => (await slowness()) === '')
})

test('a fourth node joins, and the ring shows its share and the place of a key', async (t) => {
  assert.match(await anneal('demo', 'add'), /started n4/)
  await anneal('node', 'join', 'n4')
  assert.doesNotMatch(await anneal('node', 'plan'), /note:/)
  await anneal('node', 'commit')
  await anneal('node', 'status', '--watch')
  const { token, partition, replicas } = await n1.key('books', 'next')
  assert.equal(Number.parseInt(token.slice(0, 2), 16), partition)

  await t.test('the dashboard draws them', { skip: noBrowser }, async (t) => {
    const browser = await openBrowser()
    t.after(() => browser.close())
    const page = await browser.newPage()
    await page.goto(`${urlOf(4)}/#ring`)
    await untilText(page, '#owners tr', /^n4z464192 \(75 %\)$/, 120_000)
    await page.fill('#ring-bucket', 'books')
    await page.fill('#ring-key', 'next')
    await page.keyboard.press('Enter')
    const names = replicas.map(({ node }) => node).join(', ')
    await untilText(page, '#key-place', new RegExp(`${token}.* partition ${partition},.* ${names}`))
    await page.selectOption('#ring-host', 'n4')
    await page.locator('.range.node-0').first().waitFor({ state: 'detached' })
    assert.equal(await page.locator('.range').count(), 192)
  })
})
