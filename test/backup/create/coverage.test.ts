import assert from 'node:assert/strict'
import { test } from 'node:test'
import { missingNodesOf } from '../../../backup/create/coverage.ts'
import type { Placement } from '../../../ring/layout.ts'
import { type Replication, withoutRegions } from '../../../ring/replication.ts'

/** The first letter of an id is its region. Ids that end with 9 are fallbacks. */
function layoutOf(ids: string, replication: Replication = withoutRegions(3)): Placement {
  const all = ids.split(' ')
  const members = all.map((id) => ({ id, host: id, zone: '', region: id.slice(0, 1), weight: 1 }))
  return { members, replication, replicas: [all.filter((id) => !id.endsWith('9'))] }
}

/** `a1.9` is a process on the host `a1`. */
const hostOf = (id: string) => id.split('.')[0] ?? id

function missing(
  inForce: Placement[],
  down: string,
  w = Number.POSITIVE_INFINITY,
  dead: string[] = []
): string {
  const absent = down.split(' ')
  const answered = inForce
    .flatMap(({ replicas }) => replicas.flat())
    .filter((id) => ![...absent, ...dead].includes(id))
  const unreachableFallbacks = absent.filter((id) => id.endsWith('9'))
  const attendance = { partition: 0, answered, unreachableFallbacks, smallestWriteQuorum: w }
  return missingNodesOf({ inForce, dead: new Set(dead), hostOf }, attendance).join(' ')
}

test('nodes are missing if they could have acknowledged a write by themselves', () => {
  const three = [layoutOf('a1 a2 a3 a9')]
  assert.equal(missing(three, 'a1'), '')
  assert.equal(missing(three, 'a1 a2'), 'a1 a2')
  assert.equal(missing(three, 'a1 a9'), 'a1 a9')
  assert.equal(missing(three, 'a1', 1), 'a1')
  assert.equal(missing(three, 'a1', 3, ['a2']), 'a1')
  assert.equal(missing(three, '', 1, ['a2']), '')
  assert.equal(missing([...three, layoutOf('a1 a4 a5')], 'a4 a5'), 'a4 a5')
})

test('the processes of one host are no write quorum', () => {
  const hosts = [layoutOf('a1 a2 a3 a1.9 a2.9')]
  assert.equal(missing(hosts, 'a1 a1.9'), '')
  assert.equal(missing(hosts, 'a1 a2.9'), 'a1 a2.9')
})

test('a majority of one region is a write quorum', () => {
  const regions = [layoutOf('e1 e2 e3 u1 u2 u3', new Map(Object.entries({ e: 3, u: 3 })))]
  assert.equal(missing(regions, 'e1 u1'), '')
  assert.equal(missing(regions, 'u1 u2'), 'u1 u2')
})
