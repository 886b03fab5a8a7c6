import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { closeSync, createReadStream, openSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { test } from 'node:test'
import { createLog } from '../../../server/process/log.ts'
import { openOutput } from '../../../server/process/output.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'

const onLinux = { skip: process.platform !== 'linux' }

test('a log that is not read drops whole lines, and later says how many', onLinux, async (t) => {
  const pipe = join(temporaryTarget(t), 'log')
  execFileSync('mkfifo', [pipe])
  // This descriptor blocks.
  const descriptor = openSync(pipe, 'r+')
  t.after(() => closeSync(descriptor))
  const log = createLog({ level: 'info', pretty: false, node: 'n1', descriptor })
  const total = 1000
  const long = Array(20).fill('x'.repeat(250))
  for (let i = 0; i < total; i++) log.info({ i, long }, 'event')
  const input = createReadStream(pipe)
  const seen: number[] = []
  for await (const line of createInterface({ input })) {
    const { i, leftOut } = JSON.parse(line)
    if (leftOut !== undefined) {
      assert.deepEqual(seen, [...Array(total - leftOut).keys()])
      break
    }
    seen.push(i)
  }
  input.destroy()
  // A last line ends the read that the stream has begun.
  log.info({}, 'end')
})

test('a write to a full disk does not throw', onLinux, (t) => {
  const descriptor = openSync('/dev/full', 'w')
  t.after(() => closeSync(descriptor))
  assert.doesNotThrow(() => openOutput(descriptor)('line\n'))
})
