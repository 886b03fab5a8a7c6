import assert from 'node:assert/strict'
import { test } from 'node:test'
import { filling, joinN4, membership, past, problem, runNode } from './fake-membership.ts'

const stage = 'POST stage {"join":["n4"]}'
const commit = 'POST commit {"digest":"d1","force":false}'
const waiting = membership('waiting')
const joining = membership('joining', { change: filling, history: [past(1, 'running')] })
const joined = membership('normal', { history: [past(1, 'completed')] })

test('--now stages, commits and waits for the end of the change', async (t) => {
  const handover = { ...joined, change: { ...filling, phase: 'handover' } }
  const script = { membership: [waiting, joining, handover, joined] }
  const { exitCode, stdout, stderr, writes } = await runNode(t, 'join n4 --now', script)
  assert.deepEqual([exitCode, writes], [0, [stage, commit]])
  assert.match(stdout, /^plan: join n4\n.*\ncommitted as layout 1\ndone: .* 4 members\n$/)
  assert.match(stderr, /^filling: .*\nhandover: .*\n$/)
})

test('a watch ignores a node that has not heard of the change', async (t) => {
  const script = { membership: [joining, waiting, joined] }
  const { exitCode, stdout } = await runNode(t, 'status --watch --json', script)
  assert.deepEqual([exitCode, JSON.parse(stdout)], [0, joined])
})

test('--now waits until a concurrent command has committed its staged step', async (t) => {
  const busy = { ...waiting, staged: [{ action: 'leave', node: 'n2' }] }
  const script = { membership: [busy, waiting, joined] }
  const { exitCode, stderr, writes } = await runNode(t, 'join n4 --now', script)
  assert.deepEqual([exitCode, writes], [0, [stage, commit]])
  assert.match(stderr, /other steps are staged: leave n2/)
})

test('--now tries again if the plan has changed', async (t) => {
  const { exitCode, stdout, writes } = await runNode(t, 'join n4 --now --json', {
    membership: [waiting, waiting, joined],
    commit: [problem(409, 'plan_changed'), { layout: 1 }]
  })
  assert.deepEqual([exitCode, writes], [0, [stage, commit, stage, commit]])
  assert.deepEqual(JSON.parse(stdout), joined)
})

test('--now only waits if a concurrent command has committed its step', async (t) => {
  const { exitCode, writes } = await runNode(t, 'join n4 --now', {
    membership: [waiting, joining, joining, joined],
    commit: [problem(409, 'impossible_change')]
  })
  assert.deepEqual([exitCode, writes], [0, [stage, commit]])
})

test('--now commits again if a concurrent command has superseded its change', async (t) => {
  const superseded = membership('waiting', {
    history: [past(1, 'superseded'), past(2, 'running', [])]
  })
  const script = { membership: [waiting, joining, superseded, joined] }
  const { exitCode, writes } = await runNode(t, 'join n4 --now', script)
  assert.deepEqual([exitCode, writes], [0, [stage, commit, stage, commit]])
})

test('--now does not mistake the replicas of all regions for those of one', async (t) => {
  const members = joined.members.map((member, i) => ({ ...member, region: i < 2 ? 'eu' : 'us' }))
  const before = { ...joined, members, replicas: 2, regions: { eu: 1, us: 1 } }
  const history = [past(2, 'completed', [{ action: 'replicas', replicas: 2 }])]
  const script = {
    membership: [before, { ...before, replicas: 4, regions: { eu: 2, us: 2 }, history }]
  }
  const { exitCode, writes } = await runNode(t, 'replicas 2 --now', script)
  assert.deepEqual([exitCode, writes], [0, ['POST stage {"replicas":2}', commit]])
})

test('replicas takes numbers by region, and refuses a malformed list', async (t) => {
  const before = { ...joined, regions: { eu: 3, us: 3 } }
  const script = { membership: [before, { ...before, regions: { us: 3 } }] }
  const { exitCode, writes } = await runNode(t, 'replicas eu=0,us=3 --now', script)
  assert.deepEqual([exitCode, writes], [0, ['POST stage {"replicas":{"eu":0,"us":3}}', commit]])
  for (const list of ['eu=3,us', 'eu=17', '0']) {
    assert.equal((await runNode(t, `replicas ${list}`, script)).exitCode, 2, list)
  }
})

test('--now fails if an operator cancels its change', async (t) => {
  const history = [past(1, 'cancelled'), past(2, 'completed', [{ action: 'cancel' }])]
  const script = { membership: [waiting, joining, membership('waiting', { history })] }
  const { exitCode, stderr, writes } = await runNode(t, 'join n4 --now', script)
  assert.deepEqual([exitCode, writes], [1, [stage, commit]])
  assert.match(stderr, /the change was cancelled/)
})

test('--now reports an impossible step without retrying', async (t) => {
  const script = { membership: [waiting], stage: [problem(409, 'impossible_change')] }
  for (const line of ['join n9 --now', 'remove n9 --now']) {
    const { exitCode, writes } = await runNode(t, line, script)
    assert.deepEqual([exitCode, writes.length], [1, 1])
  }
})

test('--now discards a refused step, unless other steps were staged before', async (t) => {
  const refused = [problem(409, 'plan_has_warnings', { warnings: ['a disk is too small'] })]
  const alone = await runNode(t, 'join n4 --now', { membership: [waiting], commit: refused })
  assert.deepEqual([alone.exitCode, alone.writes], [1, [stage, commit, 'DELETE stage']])
  assert.match(alone.stderr, /a disk is too small\n.*--force/)
  const shared = await runNode(t, 'join n4 --now', {
    membership: [{ ...waiting, staged: joinN4 }],
    commit: refused
  })
  assert.deepEqual(shared.writes, [stage, commit])
  assert.match(shared.stderr, /still staged/)
})

test('leave --now ends when the node is gone, although the change goes on', async (t) => {
  const states = [
    membership('normal'),
    membership('leaving'),
    membership('gone', { change: filling })
  ]
  const { exitCode, stdout } = await runNode(t, 'leave n4 n9 --now', { membership: states })
  assert.equal(exitCode, 0)
  assert.match(stdout, /\nn4 has left; you can stop it\nn9 is not a member\n$/)
})

test('leave --now succeeds at once for a node that is no member', async (t) => {
  for (const state of ['gone', 'waiting'] as const) {
    const { exitCode, writes } = await runNode(t, 'leave n4 --now', {
      membership: [membership(state)]
    })
    assert.deepEqual([exitCode, writes], [0, []])
  }
})

test('leave --now does not trust a node that knows no members', async (t) => {
  const script = { membership: [membership('gone', { members: [] })] }
  assert.equal((await runNode(t, 'leave n4 --now', script)).exitCode, 3)
})

test('remove --now removes a node that died while it was leaving', async (t) => {
  const history = [past(2, 'completed', [{ action: 'remove', node: 'n4' }])]
  const script = { membership: [membership('leaving'), membership('gone', { history })] }
  const { exitCode, writes } = await runNode(t, 'remove n4 --now', script)
  assert.deepEqual([exitCode, writes], [0, ['POST stage {"remove":["n4"]}', commit]])
})
