import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type Handler, sendJson, sendProblem, startFakeNode } from '../fake-node.ts'
import { run } from '../fake-terminal.ts'

const at = '2026-01-01T00:00:00.000Z'
const job = { id: 'j1', action: 'create', state: 'done', notes: [], removed: [], startedAt: at }

/** Runs `anneal backup create` on two nodes. The first takes the job, and answers its polls with these handlers in turn. */
async function followWith(t: TestContext, polls: Handler[]) {
  const first = await startFakeNode(t, (request, response) => {
    if (request.url === '/admin/backups/j1') return polls.shift()?.(request, response)
    sendJson(response, 202, job)
  })
  const second = await startFakeNode(t, (_, response) => sendProblem(response, 404, 'not_found'))
  const nodes = `${first.url},${second.url}`
  const outcome = await run(['backup', 'create', '/backups', '--json', '--node', nodes])
  assert.deepEqual(second.requests, [], 'the other node is not asked')
  return outcome
}

test('a command keeps asking the node of its job while that does not answer', async (t) => {
  const { exitCode, stderr } = await followWith(t, [
    (_, response) => response.destroy(),
    (_, response) => sendProblem(response, 503, 'overloaded'),
    (_, response) => sendJson(response, 200, job)
  ])
  assert.equal(exitCode, 0, stderr)
})

test('a job is lost at once if its node no longer knows it', async (t) => {
  const { exitCode, stderr } = await followWith(t, [
    (_, response) => sendProblem(response, 404, 'not_found')
  ])
  assert.equal(exitCode, 1)
  assert.match(stderr, /lost the node that runs the job/)
})

test('a repair outlasts a lost answer, and says so if its node has restarted', async (t) => {
  let polls = 0
  const node = await startFakeNode(t, ({ url }, response) => {
    if (url !== '/admin/repair/r1') sendJson(response, 202, { id: 'r1' })
    else if (++polls < 3) response.destroy()
    else sendProblem(response, 404, 'not_found')
  })
  const { exitCode, stderr } = await run(['repair', '--node', node.url])
  assert.equal(exitCode, 1)
  assert.match(stderr, /has stopped, which ended the repair/)
})
