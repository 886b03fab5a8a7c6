import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type AlarmFacts, Alarms } from '../../dashboard/alarms.ts'

type Member = AlarmFacts['members'][number]

function member(id: string, down: readonly string[] = [], epoch = 'e1'): Member {
  const view = {
    release: '1',
    state: 'ready',
    uptimeSeconds: 1,
    epoch,
    up: [],
    down: [...down],
    hints: 0,
    quarantined: 0,
    repairPauseReason: ''
  }
  return { id, http: '', zone: '', region: '', state: 'normal', waiting: false, up: true, view }
}

const sound: AlarmFacts['damage'] = {
  isSalvaged: false,
  rows: 0,
  unreadableSlices: 0,
  leaves: 0,
  scrubbedRows: 0,
  scrubRounds: 0
}

/** The alarms of a healthy cluster with the given facts overridden. */
function alarms(given: Partial<AlarmFacts>, source = new Alarms()): readonly string[] {
  const facts = {
    at: 0,
    notServing: [],
    cluster: { name: 'c', epoch: 'e1', partitions: 1 },
    members: [member('n1'), member('n2')],
    quarantine: { count: 0, bytes: 0 },
    damage: sound,
    watermarks: { behind: 0, membersUnreported: [] },
    hints: [],
    repair: { background: { state: 'running' }, pairs: {}, isPaused: false, isEnabled: true },
    ...given
  } as unknown as AlarmFacts
  return source.of(facts).map(({ severity, text }) => `${severity}: ${text}`)
}

test('a healthy cluster has no alarms', () => {
  assert.deepEqual(alarms({}), [])
})

test('problems come before notices', () => {
  const repair = { background: { state: 'paused' }, pairs: { differs: 3 }, isPaused: true }
  const found = alarms({
    members: [
      { ...member('n1'), state: 'left' },
      { ...member('n2'), up: false }
    ],
    repair: { ...repair, isEnabled: true } as unknown as AlarmFacts['repair']
  })
  assert.deepEqual(found, [
    'problem: n2 is down as this node sees it',
    'notice: n1 has left the cluster and can be stopped',
    'notice: replicas are known to differ, and are not repaired yet',
    'notice: background repair is paused: an operator paused it'
  ])
})

test('a broken link between two peers and a ring epoch mismatch are problems once they last', () => {
  const members = [member('n1'), member('n2', ['n3']), member('n3', [], 'e2')]
  const source = new Alarms()
  assert.deepEqual(alarms({ members }, source), [])
  assert.deepEqual(alarms({ members, at: 5000 }, source), [
    'problem: n2 does not see n3, but this node does',
    'problem: n3 has a different ring epoch (e2)'
  ])
})

test('a peer that lags one epoch behind through a change raises no alarm', () => {
  const source = new Alarms()
  for (let step = 1; step < 5; step++) {
    const cluster = { name: 'c', epoch: `e${step}`, partitions: 1 }
    const members = [member('n2', [], `e${step - 1}`)]
    assert.deepEqual(alarms({ cluster, members, at: step * 4000 }, source), [])
  }
})

test('waiting, joining and leaving nodes raise no alarm, unless a member is down', () => {
  const members = [
    { ...member('n1', ['n4']), state: 'leaving' },
    { ...member('n2'), state: 'joining' },
    { ...member('n3'), state: 'joining', up: false },
    { ...member('n4', ['n1'], 'e0'), state: 'joining', waiting: true },
    { ...member('n5'), state: 'joining', waiting: true, up: false }
  ]
  const source = new Alarms()
  for (const at of [0, 60_000]) {
    assert.deepEqual(alarms({ members, at }, source), ['problem: n3 is down as this node sees it'])
  }
})

test('damage, quarantine, unreadiness, watermarks and hints raise alarms', () => {
  const found = alarms({
    damage: { ...sound, leaves: 1 },
    quarantine: { count: 2, bytes: 10 },
    watermarks: { behind: 3, membersUnreported: ['n9'] } as unknown as AlarmFacts['watermarks'],
    hints: [{ target: 'n2', count: 5, bytes: 1, oldestSeconds: null }],
    notServing: ['not ready: storage: gone']
  })
  assert.equal(found.length, 6)
  assert.equal(found[0], 'problem: not ready: storage: gone')
  assert.match(found[1] ?? '', /^problem: 2 versions .* quarantine$/)
  assert.match(found[2] ?? '', /^problem: damage/)
  assert.match(found[3] ?? '', /^problem: .* no reads of 3 partitions/)
  assert.match(found[4] ?? '', /^notice: .*n9/)
  assert.equal(found[5], 'notice: hints wait here for n2')
})

test('a salvaged database counts as damage', () => {
  assert.deepEqual(alarms({ damage: { ...sound, isSalvaged: true } }), [
    'problem: damage was found on the disk of this node since it started'
  ])
})
