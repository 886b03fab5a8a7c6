import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { isFree, portsInARow } from '../../processes/harness/free-ports.ts'
import { runAnneal, spawnAnneal } from '../../processes/harness/run-anneal.ts'
import { jsonOf, send } from '../../support/http-request.ts'
import { printed } from './demo-process.ts'

function ended(child: ChildProcess): Promise<number | NodeJS.Signals | null> {
  return new Promise((resolve) => child.once('close', (code, signal) => resolve(signal ?? code)))
}

test('the demo prints its URLs, serves requests, and cleans up on Ctrl-C', async () => {
  const http = await portsInARow(6)
  const ports = ['--http-port', `${http}`, '--peer-port', `${http + 3}`]
  const child = spawnAnneal(['demo', ...ports])
  const end = ended(child)
  try {
    const text = await printed(child, /Ctrl-C/)
    for (let i = 0; i < 3; i++) assert.ok(text.includes(`http://127.0.0.1:${http + i}`), text)
    assert.match(text, /curl -X PUT/)
    assert.match(text, /Dashboard: http/)
    const directory = /Data: +(\S+)/.exec(text)?.[1] ?? ''
    assert.ok(existsSync(directory), text)
    const pids = [...text.matchAll(/^ +n\d .* (\d+)$/gm)].map((match) => Number(match[1]))
    assert.equal(pids.length, 3)

    const path = '/kv/demo/greeting'
    const put = await send(`http://127.0.0.1:${http}`, 'PUT', path, { body: 'hello' })
    assert.equal(put.status, 204)
    assert.equal((await send(`http://127.0.0.1:${http + 1}`, 'GET', path)).text, 'hello')
    const status = await send(`http://127.0.0.1:${http + 2}`, 'GET', '/admin/status')
    assert.match(JSON.stringify(jsonOf(status)), /"zone":"z1"/)
    const findings = await runAnneal(['status', '--node', `http://127.0.0.1:${http}`])
    assert.match(String(findings.stdout), /3 members/)
    assert.doesNotMatch(String(findings.stdout), /backup/)

    // A second demo on these ports names the port in use and leaves the first alone.
    const second = await runAnneal(['demo', ...ports])
    assert.equal(second.exitCode, 1)
    assert.match(second.stderr, RegExp(`${http}\\b`))

    child.kill('SIGINT')
    assert.equal(await end, 0)
    assert.ok(!existsSync(directory), `${directory} is still there`)
    for (const pid of pids) assert.throws(() => process.kill(pid, 0), { code: 'ESRCH' })
    for (let i = 0; i < 6; i++) assert.ok(await isFree(http + i))
  } finally {
    child.kill('SIGTERM')
    await Promise.race([end, sleep(10_000, undefined, { ref: false })])
  }
})

test('a demo with --data keeps its keys when it starts again on other ports', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'anneal-demo-'))
  t.after(() => rm(data, { recursive: true }))
  const first = await portsInARow(8)
  for (const http of [first, first + 4]) {
    const ports = ['--http-port', `${http}`, '--peer-port', `${http + 2}`]
    const child = spawnAnneal(['demo', '--nodes', '2', '--data', data, ...ports])
    const end = ended(child)
    try {
      await printed(child, /Ctrl-C/)
      const url = `http://127.0.0.1:${http}`
      if (http === first) await send(url, 'PUT', '/kv/demo/greeting', { body: 'hello' })
      assert.equal((await send(url, 'GET', '/kv/demo/greeting')).text, 'hello')
    } finally {
      child.kill('SIGINT')
      await end
    }
  }
})
