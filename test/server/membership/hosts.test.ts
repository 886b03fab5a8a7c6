import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ChangeStep } from '../../../ring/layout.ts'
import type { Member } from '../../../ring/member.ts'
import { applySteps } from '../../../ring/membership/steps.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import { movedRecords } from '../../../server/membership/new-addresses.ts'

/** The records of the processes of a host, named as `anneal start --processes` names them. */
function host(name: string, processes: number, more: Partial<Member> = {}): Member[] {
  return Array.from({ length: processes }, (_, i) => ({
    ...{ id: i === 0 ? name : `${name}.${i + 1}`, host: name, zone: '', region: '', weight: 1 },
    ...{ version: 1, state: 'normal', http: '', sharedHttp: '', peer: `${name}:${9801 + 10 * i}` },
    ...more
  }))
}

const byId = (records: readonly Member[]) => new Map(records.map((record) => [record.id, record]))
const waiting = { state: 'joining' } as const

/** Applies steps to the host a of one process and the host b of four, which is in zone z with weight 2. */
function apply(steps: readonly ChangeStep[], others: readonly Member[] = [], down: string[] = []) {
  const members = [...host('a', 1), ...host('b', 4, { zone: 'z', weight: 2 })]
  const context = {
    records: byId([...members, ...others]),
    isUp: (id: string) => !down.includes(id)
  }
  const after = applySteps(
    { members, replication: withoutRegions(2), replicas: [] },
    steps,
    context
  )
  return {
    ids: after.members.map(({ id }) => id).join(' '),
    places: [...new Set(after.members.slice(1).map(({ zone, weight }) => `${zone} ${weight}`))],
    dead: after.dead.join(' ')
  }
}

test('the name of a host means all its processes, and a number after it means one', () => {
  assert.equal(apply([{ action: 'leave', node: 'b' }]).ids, 'a')
  assert.equal(apply([{ action: 'leave', node: 'b.1' }]).ids, 'a b.2 b.3 b.4')
  assert.equal(apply([{ action: 'leave', node: 'b.3' }]).ids, 'a b b.2 b.4')
  assert.equal(apply([{ action: 'remove', node: 'b' }]).dead, 'b b.2 b.3 b.4')
  assert.deepEqual(apply([{ action: 'set', node: 'b', zone: 'y', weight: 5 }]).places, ['y 5'])
  assert.throws(() => apply([{ action: 'leave', node: 'b.5' }]), /no node b\.5; .* knows a, b\./)
})

test('a host joins without the processes that it no longer runs', () => {
  const joined = apply([{ action: 'join', node: 'c' }], host('c', 3, waiting), ['c.3'])
  assert.equal(joined.ids, 'a b b.2 b.3 b.4 c c.2')
})

test('a host of four is replaced by a host of two or of six, which takes its zone and weight', () => {
  const replace = [{ action: 'replace', node: 'b', by: 'c' }] as const
  assert.deepEqual(apply(replace, host('c', 2, waiting), ['b.2', 'b.4']), {
    ids: 'a c c.2',
    places: ['z 2'],
    dead: 'b.2 b.4'
  })
  assert.deepEqual(apply(replace, host('c', 6, waiting)), {
    ids: 'a c c.2 c.3 c.4 c.5 c.6',
    places: ['z 2'],
    dead: ''
  })
})

test('a host is never in two zones or regions', () => {
  const join = [{ action: 'join', node: 'b' }] as const
  const stranger = (more: Partial<Member>) => host('x', 1, { ...waiting, host: 'b', ...more })
  assert.throws(() => apply([{ action: 'set', node: 'b.2', zone: 'y' }]), /host b .* zones "z"/)
  assert.throws(() => apply(join, stranger({ zone: 'y' })), /zones "z" \(b, .*\) and "y" \(x\)/)
  assert.throws(() => apply(join, stranger({ zone: 'z', region: 'eu' })), /in the regions/)
  // The settings of a further process may be older than the layout.
  assert.deepEqual(apply(join, host('b', 5, waiting).slice(4)).places, ['z 2'])
})

test('a new peer address moves all processes of a host, and their ports keep their distance', () => {
  const move = (name: string, peer: string, running = '') =>
    movedRecords(byId(host('b', 3)), new Map([[name, peer]]), (id) => id === running).map(
      (record) => `${record.id} ${record.peer}`
    )
  assert.deepEqual(move('b', '[::1]:7000'), ['b [::1]:7000', 'b.2 [::1]:7010', 'b.3 [::1]:7020'])
  assert.deepEqual(move('b.1', 'c:7000'), ['b c:7000'])
  assert.throws(() => move('b', 'c:7000', 'b.3'), /cannot move node b\.3: it is running/)
  assert.throws(() => move('b', 'c:65530'), /b\.2: it cannot have the port 65540/)
})
