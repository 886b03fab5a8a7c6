import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ScriptJob } from '../../../server/redis/scripts/script-job.ts'
import { ScriptRunner } from '../../../server/redis/scripts/script-runner.ts'

const job: ScriptJob = {
  sender: { token: '', connection: 'c' },
  mode: 'read',
  args: ['return 7', '0'],
  value: null,
  nowMs: 0,
  valueBytesMax: 0,
  protocol: 2
}

test('a script is refused after a long wait for others, but not for the start of the thread', async (t) => {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const runner = new ScriptRunner()
  const run = async () => Buffer.from((await runner.run(job)).reply).toString()

  const duringStart = [run(), run()]
  nowMs += 4000
  assert.deepEqual(await Promise.all(duringStart), [':7\r\n', ':7\r\n'])

  const [first, second] = [run(), run()]
  nowMs += 4000
  await assert.rejects(second, /has waited 3000 ms for other scripts/)
  assert.equal(await first, ':7\r\n')
})
