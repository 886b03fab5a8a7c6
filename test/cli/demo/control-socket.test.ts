import assert from 'node:assert/strict'
import { chmod, mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { CliExit, exitCodes } from '../../../cli/common/exit.ts'
import { controlPath, listenForCommands, sendCommand } from '../../../cli/demo/control-socket.ts'
import type { DemoCommand } from '../../../cli/demo/demo-actions.ts'

const kill: DemoCommand = { kind: 'kill', node: 'n2' }

async function freshPath(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-test-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  return join(directory, 'own', '8801.sock')
}

test('a command arrives as it was sent; its lines and its result come back', async (t) => {
  const path = await freshPath(t)
  const received: DemoCommand[] = []
  const end = await listenForCommands(path, async (command, say) => {
    received.push(command)
    say('one')
    say('two')
    return { killed: 'n2' }
  })
  t.after(end)
  assert.equal((await stat(dirname(path))).mode & 0o077, 0)
  const lines: string[] = []
  assert.deepEqual(await sendCommand(path, kill, (line) => lines.push(line)), { killed: 'n2' })
  assert.deepEqual(lines, ['one', 'two'])
  assert.deepEqual(received, [kill])
})

test('a failed command returns its message and exit code', async (t) => {
  const path = await freshPath(t)
  const end = await listenForCommands(path, () => {
    throw new CliExit(exitCodes.usage, 'there is no n2')
  })
  t.after(end)
  await assert.rejects(
    sendCommand(path, kill, () => {}),
    { exitCode: 2, message: 'there is no n2' }
  )
})

test('a missing demo is reported, and a leftover socket does not block a new one', async (t) => {
  const path = await freshPath(t)
  await assert.rejects(
    sendCommand(path, kill, () => {}),
    /no demo running on that port/
  )
  await mkdir(dirname(path), { mode: 0o700 })
  await writeFile(path, '')
  await assert.rejects(
    sendCommand(path, kill, () => {}),
    /no demo running on that port/
  )
  const end = await listenForCommands(path, () => Promise.resolve({ killed: 'n2' }))
  assert.deepEqual(await sendCommand(path, kill, () => {}), { killed: 'n2' })
  end()
  await assert.rejects(
    sendCommand(path, kill, () => {}),
    /no demo running on that port/
  )
})

test('a directory that others can reach is refused', async (t) => {
  const path = await freshPath(t)
  await mkdir(dirname(path))
  await chmod(dirname(path), 0o755)
  const run = () => Promise.resolve({ killed: 'n2' })
  await assert.rejects(listenForCommands(path, run), /can be reached by other users/)
})

test('an early disconnect or invalid input does not affect the demo', async (t) => {
  const path = await freshPath(t)
  const begun = Promise.withResolvers<void>()
  const go = Promise.withResolvers<void>()
  let runs = 0
  const end = await listenForCommands(path, async (_command, say) => {
    runs++
    begun.resolve()
    await go.promise
    say('done')
    return { killed: 'n2' }
  })
  t.after(end)
  const leaver = connect(path)
  leaver.write(`${JSON.stringify(kill)}\n`)
  await begun.promise
  leaver.destroy()
  go.resolve()
  const nonsense = connect(path)
  nonsense.on('error', () => {})
  nonsense.write('{"kind":\n')
  const answer = Promise.withResolvers<string>()
  nonsense.on('data', (bytes: Buffer) => answer.resolve(bytes.toString()))
  assert.match(await answer.promise, /"kind":"failed"/)
  assert.equal(runs, 1)
  assert.deepEqual(await sendCommand(path, kill, () => {}), { killed: 'n2' })
})

test('the first port identifies a demo', () => {
  assert.notEqual(controlPath(8801), controlPath(8901))
})
