import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withoutRegions } from '../../../ring/replication.ts'
import { startDescribedCluster } from '../described-cluster.ts'
import { run } from '../fake-terminal.ts'
import { filling } from '../node/fake-membership.ts'

const down = { isDown: true }
const repair = {
  ...{
    id: 'r1',
    kind: 'incremental',
    peers: ['n1', 'n2'],
    startedMs: 1,
    progress: 0.25,
    reason: ''
  },
  ...{
    partitionsDone: 2,
    partitionsTotal: 8,
    etaSeconds: 90,
    rowsRead: 64,
    differences: 1000,
    rows: 900,
    bytes: 1
  },
  sessions: [{ peer: 'n1', differing: [2, 3], copied: [], receiver: 'n3' }]
}

test('status prints the verdict, the problems and one table', async (t) => {
  const backup = { id: '1', node: 'n2', kind: 'backup', subject: 'backup', outcome: 'done' }
  const history = [{ ...backup, detail: '', startedMs: 1, finishedMs: 2 }]
  const node = await startDescribedCluster(t, [{ answer: { repairs: [repair] } }, {}, down], {
    history
  })
  const { exitCode, stdout } = await run(['status', '--node', node.url])
  const [verdict = '', problems = '', members = '', ...rest] = stdout.split('\n\n')
  assert.equal(exitCode, 3)
  assert.match(verdict, /^cluster c: degraded, 3 members, 1\.0\.0\nn3 is down\./)
  assert.match(problems, /^problem: n3 is down\n/)
  assert.match(members, /^node +state .*\nn1 +ready .*\nn2 +ready .*\nn3 +down .*$/)
  assert.deepEqual(rest, ['Add --all for storage, repair, hot keys and history.\n'])
})

test('status --all says what the health means, and lists the members and the history', async (t) => {
  const startedMs = Date.now() - 3_600_000
  const entry = { id: '1', node: 'n2', detail: '', startedMs, finishedMs: 1 }
  const backup = { ...entry, kind: 'backup', subject: 'backup to /b\u001b[2J', outcome: 'done' }
  const node = await startDescribedCluster(t, [{}, {}], { history: [backup] })
  const { exitCode, stdout, stderr } = await run(['status', '--all', '--node', node.url])
  assert.deepEqual([exitCode, stderr], [0, ''])
  assert.match(
    stdout,
    /^cluster c: healthy, 2 members, 1\.0\.0, feature level 1, ring e1\nAll data can be read and written\.\n/
  )
  assert.match(stdout, /\nNo replica is known to be out of sync; last verified 4\d s ago\.\n/)
  assert.match(stdout, /\nn1 +ready +61 s +20 +2\.0 KiB +0 +4\d s ago +127\.0\.0\.1:/)
  assert.match(stdout, /\n60 min ago +backup +done +backup to \/b\\u\{1b\}\[2J\n/)
})

test('status and doctor say the same about two dead nodes, within one screen', async (t) => {
  const old = { facts: { startedMs: 1e12 } }
  const node = await startDescribedCluster(t, [old, down, down])
  const summary = 'n2 and n3 are down\\. No key can be read or written'
  const status = await run(['status', '--node', node.url])
  assert.equal(status.exitCode, 3)
  assert.match(status.stdout, new RegExp(`^cluster c: unavailable, .*\n${summary}`))
  const lines = status.stdout.split('\n')
  assert.ok(lines.length <= 24, status.stdout)
  for (const row of lines.filter((line) => /^(node|n\d) /.test(line)))
    assert.ok(row.length <= 80, row)
  const doctor = await run(['doctor', '--node', node.url])
  assert.equal(doctor.exitCode, 3)
  assert.match(doctor.stdout, new RegExp(`\nfail +availability +${summary}\n`))
})

test('doctor calls neither the availability nor the answers ok while it waits for slow members', async (t) => {
  const slowNodes = ['n2', 'n3'].map((id) => ({ id, symptom: 'link', ms: 2800, hangs: false }))
  const speed = { syncMs: 2, linkMs: 0, p99Ms: 0, slowNodes, slowLinks: [] }
  const silent = { member: { answer: null } }
  const node = await startDescribedCluster(t, [{ figures: { speed } }, silent, silent])
  const { stdout } = await run(['doctor', '--node', node.url])
  assert.match(stdout, /\nwarn +availability +requests have to wait for slow members/)
  assert.match(stdout, /\nwarn +reachability +1 of 3 members answer/)
})

test('status --json is one document with the same facts', async (t) => {
  const node = await startDescribedCluster(t, [{}, { facts: { down: ['n1'] } }, {}])
  const { exitCode, stdout } = await run(['status', '--json', '--node', node.url])
  const { degraded, problems, members, health } = JSON.parse(stdout)
  assert.deepEqual([exitCode, degraded, health.state], [3, true, 'degraded'])
  assert.deepEqual(problems, ['n2 cannot reach n1'])
  assert.deepEqual(members[0].upAsSeenBy, { n1: true, n2: false, n3: true })
})

test('status shows a repair of another node, a change, and what waits', async (t) => {
  const change = {
    ...filling,
    changes: [{ action: 'join' as const, node: 'n4' }],
    waitingFor: [{ node: 'n3', partitions: 2, reason: 'is busy' }]
  }
  const partitions = { ...filling.partitions, waiting: [] }
  const repairing = {
    answer: { repairs: [repair], keys: { counts: [5, 5, 0, 0], live: [5, 5, 0, 0] } }
  }
  const node = await startDescribedCluster(t, [{}, {}, repairing], {
    change: { ...change, partitions }
  })
  const { exitCode, stdout } = await run(['status', '--all', '--node', node.url])
  assert.equal(exitCode, 0)
  assert.match(
    stdout,
    /: recovering, .*\n.*n3 is catching up\.\nn3 is at least 10 rows behind, .*\nn3 differs .* in 2 of 4 partitions\./
  )
  assert.match(
    stdout,
    /running: incremental repair on n3 with n1 and n2: 25 %, 90 s left, 1,000 diff/
  )
  assert.match(stdout, /running: join n4, filling: 3 of 12 partitions; 15 % overall, 90 s left, /)
  assert.match(stdout, /\nThe membership change is waiting for n3, which is busy\.\n/)
})

test('status shows a waiting node and mixed versions, and neither is a fault', async (t) => {
  const waiting = {
    member: { state: 'joining', waiting: true },
    facts: { release: '1.1.0' }
  } as const
  const node = await startDescribedCluster(t, [{}, waiting])
  const { exitCode, stdout } = await run(['status', '--node', node.url])
  assert.equal(exitCode, 0)
  assert.match(stdout, /^cluster c: healthy, 1 member\n/)
  assert.match(stdout, /\nn2 +waiting to join +1\.1\.0 /)
  assert.match(stdout, /note: n2 is waiting to join\n {2}run `anneal node join n2`/)
})

test('colours are for terminals without NO_COLOR', async (t) => {
  const args = ['status', '--node', (await startDescribedCluster(t, [{}])).url]
  const isColoured = async (isInteractive: boolean, env: Record<string, string>) =>
    (await run(args, { isInteractive, env })).stdout.includes('\u001b[')
  assert.equal(await isColoured(true, {}), true)
  assert.equal(await isColoured(true, { NO_COLOR: '1' }), false)
  assert.equal(await isColoured(false, { FORCE_COLOR: '1' }), false)
  assert.equal((await run([...args, '--watch', '--json'])).exitCode, 2)
})

test('status sums up routine comparisons, and does not count a node that has left', async (t) => {
  const routine = {
    ...repair,
    id: '',
    kind: 'background',
    progress: 0.5,
    differences: 0,
    rows: 0,
    sessions: []
  }
  const comparing = { answer: { repairs: [routine] } }
  const node = await startDescribedCluster(t, [comparing, comparing, { member: { state: 'left' } }])
  const { stdout } = await run(['status', '--all', '--node', node.url])
  assert.match(stdout, /^cluster c: healthy, 2 members,/)
  assert.deepEqual(stdout.match(/^running: .*/gm), [
    'running: 2 pairs of nodes are comparing in the background'
  ])
})

test('with 100 members, status lists those that need attention, and --all the groups', async (t) => {
  const nodes = Array.from({ length: 100 }, (_, i) => ({ isDown: i === 6 }))
  const { url } = await startDescribedCluster(
    t,
    nodes,
    {},
    { partitions: 512, replication: withoutRegions(3) }
  )
  const { stdout } = await run(['status', '--node', url])
  assert.match(
    stdout,
    /\nThe cluster cannot safely lose another node in group \d+, but can lose one more node in each other replica group/
  )
  assert.deepEqual(stdout.match(/^n\d+ +(down|ready)/gm), ['n7    down'])
  assert.match(stdout, /\n99 members are ready and not listed\. Add --all for them, and for /)
  const all = await run(['status', '--all', '--node', url])
  assert.match(all.stdout, /^\d+ +0 +.*\bn7\b/m)
  assert.equal(all.stdout.match(/^n\d+ +(down|ready)/gm)?.length, 100)
})

test('status and doctor name a slow member, and status compares the nodes', async (t) => {
  const speed = { syncMs: 2, linkMs: 0, p99Ms: 4.2, slowNodes: [], slowLinks: [] }
  const slow = {
    ...speed,
    syncMs: 700,
    slowNodes: [{ id: 'n2', symptom: 'sync', ms: 700, hangs: false }]
  }
  const node = await startDescribedCluster(t, [
    { figures: { speed } },
    { figures: { speed: slow } }
  ])
  const { exitCode, stdout } = await run(['status', '--all', '--node', node.url])
  assert.equal(exitCode, 3)
  assert.match(stdout, /\nn2 +slow /)
  assert.match(stdout, /\nn1 +2 ms +<1 ms +4 ms\nn2 +700 ms /)
  assert.match(stdout, /\nproblem: n2 is slow: its disk takes 700 ms for a sync\n/)
  const doctor = await run(['doctor', '--node', node.url])
  assert.match(doctor.stdout, /\nfail +speed +n2 is slow: /)
})
