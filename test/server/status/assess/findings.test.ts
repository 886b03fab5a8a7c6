import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sanitizeMessage } from '../../../../server/status/collect/sanitize-message.ts'
import { describeCluster } from '../../../../server/status/describe-cluster.ts'
import { type FakeNode, fakeView } from '../fake-view.ts'

const down = { isDown: true }
const waiting = { member: { state: 'joining', waiting: true } } as const
const clock = (offsetMs: number) => ({ answer: { clock: { offsetMs, errorMs: 1 } } })
const old = { facts: { startedMs: 1 } }
const oldHints = {
  figures: { hints: [{ target: 'n3', count: 7, bytes: 700, oldestSeconds: 5000 }] }
}
const paused = { facts: { repairState: 'paused', repairReason: 'paused by an operator' } }
const inDays = (days: number) => Date.now() + days * 86_400_000
const tls = (more = {}) => {
  const sound = {
    expiresMs: inDays(90),
    caExpiresMs: 0,
    certificateName: 'n1.crt',
    caName: 'root.crt',
    allowPlain: false,
    reloadFailure: ''
  }
  return { facts: { tls: [1, 2].map(() => ({ ...sound, ...more })) } }
}
const large = (figures: FakeNode['figures'] = {}): FakeNode => ({
  answer: { keys: { counts: Array(4).fill(10e6), live: Array(4).fill(10e6) } },
  figures: {
    ...{ liveBytes: 2e12, dataBytes: 2e12, diskBytes: 4e12, diskFreeBytes: 1e12 },
    ...{ memoryBudgetBytes: 2 ** 31, openFilesMax: 524_288, ...figures }
  }
})
const three = (node: FakeNode) => [node, node, node]

const cases: [name: string, nodes: FakeNode[], state: string, ...findings: RegExp[]][] = [
  ['a sound cluster', three({}), 'healthy'],
  ['a cluster with TLS', three(tls()), 'healthy'],
  ['an expired certificate', [tls({ expiresMs: 1 })], 'degraded', /certificate of n1 has expired/],
  [
    'an old CA',
    [tls({ caExpiresMs: inDays(20) })],
    'healthy',
    /CA of n1 expires within 20 days: root\.crt, valid until 2/
  ],
  [
    'a path that ends with its root',
    [tls({ expiresMs: 1, caExpiresMs: 1 })],
    'degraded',
    /CA of n1 has expired: root/
  ],
  [
    'an unfinished move to TLS',
    [tls({ allowPlain: true }), { facts: { isChangingSecret: true } }],
    'healthy',
    /TLS is missing on n2/,
    /without TLS are still allowed on n1/,
    /secret is unfinished on n2/
  ],
  ['a cluster with tokens', three({ facts: { needsTokens: true } }), 'healthy'],
  [
    'an open node among nodes with tokens',
    [{ facts: { needsTokens: true } }, {}, { facts: { needsTokens: true } }],
    'healthy',
    /the root token is missing on n2$/
  ],
  ['a dead node', [{}, {}, down], 'degraded', /^problem reachability n3 is down$/],
  ['a doubted node', [{}, { facts: { down: ['n1'] } }, {}], 'degraded', /n2 cannot reach n1$/],
  [
    'a silent node',
    [{}, {}, { member: { answer: null } }],
    'degraded',
    /n3 has not answered in time/
  ],
  [
    'a node that is not ready',
    [{ facts: { unreadiness: 'why' } }],
    'degraded',
    /n1 is not ready: why/
  ],
  [
    'a waiting node',
    [{}, { ...waiting, facts: { epoch: 'e0', down: ['n1'] } }],
    'healthy',
    /^info members n2 is waiting to join/
  ],
  [
    'a waiting node that is down',
    [{}, { ...waiting, ...down }],
    'healthy',
    /^info .*n2 was waiting/
  ],
  [
    'a removed node',
    [{ member: { state: 'removed' }, facts: { unreadiness: 'removed' } }, {}],
    'degraded',
    /n1 is not a member and is not ready/
  ],
  [
    'two epochs',
    [{}, { facts: { epoch: 'e2' } }],
    'degraded',
    /disagree about the ring epoch: n1 has \w+; n2 has e2/
  ],
  [
    'two versions',
    [{}, { facts: { release: '2.0.0' } }],
    'healthy',
    /^warning versions .*1\.0\.0, 2\.0\.0/
  ],
  [
    'clocks that disagree',
    Array(3).fill({ figures: { agreedMs: 0 } }),
    'degraded',
    /^problem clocks .*disagree/
  ],
  ['a clock far ahead', [{}, clock(3_600_000)], 'degraded', /^problem clocks .*n2 is 3600 s ahead/],
  [
    'a clock a little behind',
    [{}, {}, clock(-19_000)],
    'healthy',
    /^warning clocks .*n3 is 19 s behind/
  ],
  [
    'one full disk',
    [{}, {}, { facts: { diskRefusal: 'full' } }],
    'degraded',
    /^problem disks full/
  ],
  [
    'all disks full',
    three({ facts: { diskRefusal: 'full' } }),
    'unavailable',
    /n1, n2 and n3 have full disks\. No key can be written/,
    /disks/
  ],
  [
    'a low file limit',
    [{}, { figures: { openFilesMax: 1024 } }],
    'healthy',
    /^warning files n2 may open only 1024/
  ],
  [
    'nearly all files open',
    [{ figures: { openFiles: 65_000 } }],
    'degraded',
    /n1 has 65000 files open, and its limit is 65536/
  ],
  [
    'nodes of 2 TB that follow the sizing rules',
    three(large()),
    'healthy',
    /^info sizing .*partitions/
  ],
  [
    'too little memory for the keys',
    [large({ memoryBudgetBytes: 2 ** 30 })],
    'healthy',
    /^warning sizing storage.memory is too small for the keys of n1: n1 has 1.0 GiB.* 2.0 GiB/,
    /^info sizing/
  ],
  [
    'too few open files for the tables',
    [large({ openFilesMax: 65_536 })],
    'healthy',
    /^warning sizing the limit on open files .* n1/,
    /^info sizing/
  ],
  [
    'a disk that is less than twice the data',
    [large({ diskBytes: 3e12 })],
    'healthy',
    /^warning sizing .*half of the disk of n1/,
    /^info sizing/
  ],
  ['damage', [{}, { facts: { isDamaged: true } }], 'healthy', /^warning damage .*n2/],
  ['quarantine', [{ facts: { quarantined: 20 } }], 'healthy', /^warning quarantine n1 keeps 20 /],
  [
    'a new disk and a dead node',
    [{}, { facts: { behind: [0] } }, down],
    'unavailable',
    /n3 is down, and n2 is catching up\. 25 % of the keys cannot be read/,
    /n3 is down/,
    /n2 cannot serve reads of 1 partition /
  ],
  [
    'an old verification',
    three({ ...old, verifiedSeconds: 4000 }),
    'healthy',
    /^warning verification .* 67 min ago/
  ],
  [
    'one old pair in a recent chain',
    [{ ...old, verifiedSeconds: 4000 }, old, { ...old, verifiedSeconds: 4000 }],
    'healthy'
  ],
  ['no verification after a start', three({ verifiedSeconds: null }), 'healthy'],
  [
    'no verification for long',
    three({ ...old, verifiedSeconds: null }),
    'healthy',
    /4 partitions were never verified/
  ],
  [
    'paused repair',
    [paused, paused, {}],
    'healthy',
    /no background repair runs on n1 and n2: paused by an operator/
  ],
  [
    'old hints for a running node',
    [oldHints, {}, {}],
    'recovering',
    /^warning hints n1 keeps 7 old hints for n3/
  ],
  ['old hints for a dead node', [oldHints, {}, down], 'degraded', /n3 is down/]
]

for (const [name, nodes, state, ...expected] of cases) {
  test(`the findings for ${name}`, () => {
    const { health, findings } = describeCluster(fakeView(nodes)).overview
    const lines = findings.map(({ severity, kind, text }) => `${severity} ${kind} ${text}`)
    assert.deepEqual([health.state, lines.length], [state, expected.length], lines.join('\n'))
    for (const [i, pattern] of expected.entries()) assert.match(lines[i] ?? '', pattern)
    for (const { severity, advice } of findings) assert.ok(severity === 'info' || advice !== '')
  })
}

test('a verification does not count for a node that has come back with another disk', () => {
  const wiped = { verifiedSeconds: null, facts: { startedMs: Date.now() - 1000 } }
  const { overview, map } = describeCluster(fakeView([{}, {}, wiped]))
  assert.equal(overview.replicas.unverified, 4)
  assert.deepEqual(
    map.nodes.map(({ states }) => states[0]),
    ['verified', 'verified', 'unverified']
  )
})

test('a node that has come back with fewer keys differs before any session has run', () => {
  const back = {
    facts: { startedMs: Date.now() - 1000 },
    answer: { keys: { counts: [5, 4, 5, 5], live: [5, 4, 5, 5] } }
  }
  const { health, replicas } = describeCluster(fakeView([{}, {}, back])).overview
  assert.deepEqual([health.state, replicas.differing], ['recovering', 1])
})

test('nonsense from a peer does not break the overview', () => {
  const nonsense = [Number.NaN, -1, 1e300, Number.POSITIVE_INFINITY]
  const peer = {
    partitions: [0, 1, 2, 3, 99_999],
    equalMs: nonsense,
    differsMs: nonsense,
    reason: '',
    missed: []
  }
  const repair = {
    ...{ id: '', kind: 'x'.repeat(9999), peers: [], startedMs: 1e300, progress: 7, reason: '' },
    ...{
      partitionsDone: -1,
      partitionsTotal: 0,
      etaSeconds: Number.NaN,
      rowsRead: 0,
      differences: 0,
      rows: 0,
      bytes: 0
    },
    sessions: [{ peer: 'stranger', differing: [0, 99_999], copied: [1], receiver: 'n9' }]
  }
  const ledger = { peers: ['n1', 'n2', 'stranger'].map((id) => ({ ...peer, peer: id })) }
  const { overview } = describeCluster(
    fakeView([{}, { answer: sanitizeMessage({ ledger, repairs: [repair] }) }])
  )
  assert.equal(overview.repairs[0]?.progress, 1)
  assert.ok(JSON.stringify(overview).length < 9999)
})

test('the advice for unavailable keys fits their cause', () => {
  const adviceFor = (nodes: FakeNode[]) =>
    describeCluster(fakeView(nodes)).overview.findings.find(({ kind }) => kind === 'availability')
      ?.advice ?? ''
  const full = { facts: { diskRefusal: 'full' } }
  assert.match(adviceFor(three(full)), /^delete keys, or free or add disk space on n1, n2 and n3$/)
  assert.match(adviceFor([{}, down, down]), /^bring back n2 and n3\. Until then/)
  assert.match(adviceFor([{}, down, down]), /running, only n1 is cut off: ask one of them/)
  assert.doesNotMatch(adviceFor([{}, full, down]), /cut off/)
  assert.match(adviceFor([{}, full, down]), /^bring back n3; delete keys.* on n2\. Until then/)
})

test('nodes without a cluster are told how to found one, and not to join it', () => {
  const { findings } = describeCluster(fakeView([waiting, waiting])).overview
  const advice = findings.map((found) => found.advice).join('\n')
  assert.match(advice, /`anneal init`/)
  assert.doesNotMatch(advice, /node join/)
})

test('a cluster with too few members says that its consistent keys still work', () => {
  const summaryOf = (node: FakeNode) => {
    const quorumOf = () => [{ replicas: ['n1'], needed: 2 }]
    return describeCluster(fakeView([node], { quorumOf, shortage: 'too few' })).overview.health
      .summary
  }
  const voter = (abstentions: number[]) => ({
    facts: { votes: { abstentions, unsound: [], unsettled: 0 } }
  })
  assert.match(
    summaryOf(voter([])),
    /No key outside the consistent buckets can be read or written$/
  )
  assert.match(summaryOf(voter([0, 1, 2, 3])), /No key can be read or written$/)
  assert.match(summaryOf({}), /No key can be read or written$/)
})

test('a second process of the last running host does not make keys available', () => {
  const view = fakeView([{}, { member: { host: 'n1' } }, down, down])
  assert.match(describeCluster(view).overview.health.summary, /No key can be read or written$/)
})
