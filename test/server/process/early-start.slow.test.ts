import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { openPipeline } from '../redis/differential/valkey.ts'

/** Sends SIGHUP to its own process just before the bundle is loaded. */
const earlyReload = `
  import { registerHooks } from 'node:module'
  import { isMainThread } from 'node:worker_threads'
  registerHooks({ resolve(name, context, next) {
    if (isMainThread && name.endsWith('server/main.js')) process.kill(process.pid, 'SIGHUP')
    return next(name, context)
  } })`

const cases = {
  'SIGHUP does not end a node that is starting': [
    '--import',
    `data:text/javascript,${encodeURIComponent(earlyReload)}`
  ],
  'the first Redis command waits until a new node has founded its cluster': []
}

for (const [title, nodeFlags] of Object.entries(cases)) {
  test(title, { timeout: 120_000 }, async (t) => {
    const data = await mkdtemp(join(tmpdir(), 'anneal-start-'))
    const [http, peer, redis = 0] = await freePorts(3)
    const addresses = Object.entries({ http, peer, redis }).map(
      ([name, port]) => `--${name}=127.0.0.1:${port}`
    )
    const program = join(import.meta.dirname, '../../../bin/anneal.js')
    const child = spawn(
      process.execPath,
      [...nodeFlags, program, 'start', '--id=n1', `--data=${data}`, ...addresses],
      { stdio: 'ignore' }
    )
    const exited = once(child, 'exit')
    t.after(async () => {
      child.kill('SIGKILL')
      await exited
      await rm(data, { recursive: true })
    })
    for (;;) {
      assert.deepEqual([child.exitCode, child.signalCode], [null, null])
      // The node binds each port once before it starts, to see whether it is free.
      const replies = await openPipeline(t, redis)
        .then((send) => send([['SET', 'k', 'v']]))
        .catch(() => null)
      if (replies !== null) return assert.deepEqual(replies, ['+OK\r\n'])
      await sleep(20)
    }
  })
}
