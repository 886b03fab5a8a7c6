import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deadAddress } from '../fake-node.ts'
import { run } from '../fake-terminal.ts'
import { filling, joinN4, membership, past, plan, problem, runNode } from './fake-membership.ts'

const warnings = ['only 2 zones for 3 replicas']

test('each staging command sends its step, and prints the staged steps and the next command', async (t) => {
  for (const [line, body] of Object.entries({
    'join n4 n5': '{"join":["n4","n5"]}',
    'leave n2': '{"leave":["n2"]}',
    'remove n3': '{"remove":["n3"]}',
    'replace n1 n6': '{"replace":{"n1":"n6"}}',
    'set n5 --zone b --weight 2': '{"set":{"n5":{"zone":"b","weight":2}}}',
    'replicas 5': '{"replicas":5}'
  })) {
    const { exitCode, stdout, writes } = await runNode(t, line, {})
    assert.deepEqual([exitCode, writes], [0, [`POST stage ${body}`]])
    assert.equal(stdout, 'staged: join n4\nnext: `anneal node plan`, then `anneal node commit`\n')
  }
})

test('mistakes are usage errors and stage nothing', async (t) => {
  for (const line of [
    'join',
    'set n1',
    'set n1 --weight 0',
    'set n1 --peer host:1 --zone b',
    'replicas x',
    'join n4 --force',
    'jion'
  ]) {
    const { exitCode, writes } = await runNode(t, line, {})
    assert.deepEqual([exitCode, writes], [2, []], line)
  }
})

test('set --peer sends the address, and says that no commit follows', async (t) => {
  const { exitCode, stdout, writes } = await runNode(t, 'set n3 --peer host:1', {})
  assert.deepEqual([exitCode, writes], [0, ['POST stage {"set":{"n3":{"peer":"host:1"}}}']])
  assert.equal(stdout, 'n3 is now at host:1; this needs no commit\n')
})

test('remove --force stages with force and prints what may be lost', async (t) => {
  const script = { plan: [{ ...plan, warnings }] }
  const { exitCode, stdout, writes } = await runNode(t, 'remove n3 --force', script)
  assert.deepEqual([exitCode, writes], [0, ['POST stage {"remove":["n3"],"force":true}']])
  assert.match(stdout, /\nwarning: only 2 zones for 3 replicas\nnext: `anneal node commit`/)
})

test('plan shows totals, nodes, moves, dangers and the command that commits it', async (t) => {
  const { exitCode, stdout, writes } = await runNode(t, 'plan', { plan: [{ ...plan, warnings }] })
  assert.deepEqual([exitCode, writes], [0, []])
  assert.match(stdout, /^plan: join n4\n.* 4,000 rows \(8\.0 KiB\) move in about 2 min\n/)
  assert.match(stdout, /\nn4 +a +0 -> 12 +4,000 rows, 8\.0 KiB +- +1\.0 GiB\n/)
  assert.match(stdout, /\nn1 +n4 +12 +4,000 +8\.0 KiB\n/)
  assert.match(stdout, /\nwarning: only 2 zones.*\n.*`anneal node commit --digest d1 --force`\n$/)
  const empty = await runNode(t, 'plan', {
    plan: [{ ...plan, changes: [], notes: ['there is no backup'] }]
  })
  assert.match(empty.stdout, /^nothing is staged.*\nnote: there is no backup\n$/)
})

test('commit sends the digest of the current plan, or the one that was given', async (t) => {
  const current = await runNode(t, 'commit', {})
  assert.deepEqual(current.writes, ['POST commit {"digest":"d1","force":false}'])
  assert.match(current.stdout, /^plan: join n4\n.*\ncommitted as layout 1\nnext: .*status --watch/)
  const commit = [problem(409, 'plan_changed')]
  const earlier = await runNode(t, 'commit --digest d0 --force', { commit })
  assert.deepEqual(earlier.writes, ['POST commit {"digest":"d0","force":true}'])
  assert.deepEqual([earlier.exitCode, earlier.stdout], [1, ''])
  assert.match(earlier.stderr, /nothing was committed; check it again with `anneal node plan`/)
})

test('a refused commit names the warnings and --force', async (t) => {
  const commit = [problem(409, 'plan_has_warnings', { warnings })]
  const { exitCode, stdout, stderr } = await runNode(t, 'commit --json', { commit })
  assert.equal(exitCode, 1)
  assert.match(stderr, /warning: only 2 zones for 3 replicas\n.*--force/)
  assert.deepEqual(JSON.parse(stdout).error.warnings, warnings)
})

test('discard and cancel say what they did', async (t) => {
  assert.deepEqual((await runNode(t, 'discard', {})).writes, ['DELETE stage'])
  assert.match(
    (await runNode(t, 'cancel', { cancel: [{ layout: 2 }] })).stdout,
    /^cancelled: layout 2/
  )
  const idle = await runNode(t, 'cancel', { cancel: [{ layout: null }] })
  assert.deepEqual([idle.exitCode, idle.stdout], [0, 'there is no change to cancel\n'])
})

test('status shows a waiting node with the command that joins it, until that is staged', async (t) => {
  const { stdout } = await runNode(t, 'status', { membership: [membership('waiting')] })
  assert.match(stdout, /^layout 0: settled, 3 members, 3 replicas/)
  assert.match(stdout, /\nn4 +waiting to join +up /)
  assert.match(stdout, /`anneal node join n4`/)
  const staged = await runNode(t, 'status', {
    membership: [membership('waiting', { staged: joinN4 })]
  })
  assert.match(staged.stdout, /\n\nstaged: join n4\nnext: `anneal node plan`\n$/)
})

test('status does not suggest a join while there is no cluster', async (t) => {
  const members = membership('waiting').members.filter(({ waiting }) => waiting)
  const script = { membership: [membership('waiting', { members })] }
  const { stdout } = await runNode(t, 'status', script)
  assert.match(stdout, /belong to no cluster/)
  assert.doesNotMatch(stdout, /node join/)
})

test('status shows the progress, what the change waits for, and the history', async (t) => {
  const change = { ...filling, waitingFor: [{ node: 'n4', partitions: 9, reason: 'down\u001b' }] }
  const history = [past(1, 'cancelled'), past(2, 'running')]
  const script = { membership: [membership('joining', { state: 'filling', change, history })] }
  const { exitCode, stdout } = await runNode(t, 'status', script)
  assert.equal(exitCode, 0)
  assert.match(
    stdout,
    /\nfilling: 3 of 12 partitions; 15 % overall, 90 s left, 1,000 rows moved \(2\.0 KiB\)\n/
  )
  assert.match(stdout, /\nwaiting for n4 in 9 partitions: n4 down/)
  assert.match(stdout, /\n1 +2026-01-01T12:00:00Z +65 s +7 +cancelled +join n4\n/)
  assert.ok(!stdout.includes('\u001b'))
})

test('status --watch outlasts the handover and a node that briefly does not answer', async (t) => {
  const states = [
    membership('joining', { state: 'filling', change: filling }),
    null,
    problem(503, 'not_ready'),
    membership('normal', { change: { ...filling, phase: 'handover' } }),
    membership('normal')
  ]
  const { exitCode, stdout, stderr } = await runNode(t, 'status --watch --json', {
    membership: states
  })
  assert.deepEqual([exitCode, JSON.parse(stdout)], [0, membership('normal')])
  assert.match(stderr, /^filling: 3 of 12.*\n.*retrying\nhandover: /)
})

test('status --watch redraws its progress on a terminal', async (t) => {
  const script = { membership: [membership('joining', { change: filling }), membership('normal')] }
  const { stdout, stderr } = await runNode(t, 'status --watch', script, { isInteractive: true })
  assert.equal(stderr, '')
  // The line is cut to the width of the terminal.
  assert.ok(stdout.includes('(2.0 KiB\n\u001b[A\u001b[Klayout 0: '), stdout)
})

test('a wrong address fails at once, also for commands that wait', async () => {
  for (const line of ['status --watch', 'leave n4 --now']) {
    const { exitCode } = await run(['node', ...line.split(' '), '--node', deadAddress])
    assert.equal(exitCode, 1)
  }
})
