import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type AlarmFacts, alarmsOf } from '../../dashboard/alarms.ts'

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
  return { id, http: '', zone: '', region: '', state: 'normal', up: true, view }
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
function alarms(given: Partial<AlarmFacts>): readonly string[] {
  const facts = {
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
  return alarmsOf(facts).map(({ severity, text }) => `${severity}: ${text}`)
}

test('a healthy cluster has no alarms', () => {
  assert.deepEqual(alarms({}), [])
})

test('problems come before notices', () => {
  const repair = { background: { state: 'paused' }, pairs: { differs: 3 }, isPaused: true }
  const found = alarms({
    members: [
      { ...member('n1'), state: 'leaving' },
      { ...member('n2'), up: false }
    ],
    repair: { ...repair, isEnabled: true } as unknown as AlarmFacts['repair']
  })
  assert.deepEqual(found, [
    'problem: n2 is down as this node sees it',
    'notice: n1 is leaving',
    'notice: replicas are known to differ, and are not repaired yet',
    'notice: background repair is paused: an operator paused it'
  ])
})

test('a broken link between two peers and a ring epoch mismatch are problems', () => {
  const members = [member('n1'), member('n2', ['n3']), member('n3', [], 'e2')]
  assert.deepEqual(alarms({ members }), [
    'problem: n2 does not see n3, but this node does',
    'problem: n3 has a different ring epoch (e2)'
  ])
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
