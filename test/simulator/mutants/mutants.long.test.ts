import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { everyRequest, type Situation } from '../situations.ts'
import type { Mutant } from './mutant.ts'
import { MutantHunter } from './mutant-hunt.ts'
import { mutants } from './mutant-list.ts'

const hunter = new MutantHunter(1)
after(() => hunter.close())

const early = mutants.find(({ name }) => name === 'acknowledged-before-written')
assert.ok(early)

/** Returns a mutant that inserts code before each write is applied. */
function inserting(code: string): Mutant {
  const find = 'let epoch = Math.max('
  const edit = { file: 'storage/versions/dot-generator.ts', find, replace: `${code}\n${find}` }
  return { name: 'inserted', rule: 'None.', caughtBy: ['copies'], edits: [edit] }
}

test('the invariant that a mutant names kills it', async () => {
  const { kill } = await hunter.hunt(early, 20)
  assert.equal(kill?.invariant, 'copies')
})

test('another invariant does not kill a mutant', async () => {
  const hunt = await hunter.hunt({ ...early, caughtBy: ['context'], situation: everyRequest }, 1)
  assert.equal(hunt.kill, null)
  assert.ok(hunt.ignored.includes('copies'))
})

test('a mutant that merely crashes survives', async () => {
  const hunt = await hunter.hunt(inserting('null.crash'), 1)
  assert.equal(hunt.kill, null)
  assert.notDeepEqual(hunt.ignored, [])
})

test('a mutant that cannot be loaded is an error', async () => {
  await assert.rejects(hunter.hunt(inserting(')'), 1), /cannot be loaded/)
})

/** Returns a mutant that refuses every request for a key once a node has accepted this many. */
function refusingAfter(requests: number): Mutant {
  const file = 'server/data/data-service.ts'
  const find = 'checkKey(bucket: string, name: string): ObjectKey {'
  const refusal = `if (this.accepted++ >= ${requests}) throw new AnnealError('timeout', 'refused')`
  const edits = [{ file, find, replace: `accepted = 0\n${find}\n${refusal}` }]
  return { name: 'refusing', rule: 'None.', caughtBy: ['progress'], situation: everyRequest, edits }
}

test('a life in which every request fails does not pass', async () => {
  const { kill } = await hunter.hunt(refusingAfter(0), 1)
  assert.match(kill?.detail ?? '', /failed without a fault/)
})

test('a life in which nearly all requests fail during the faults does not pass', async () => {
  const situation: Situation = (drawn) => ({ ...everyRequest(drawn), durationMs: 60_000 })
  const { kill } = await hunter.hunt({ ...refusingAfter(80), situation }, 1)
  assert.match(kill?.detail ?? '', /\d+ of \d+ operations failed/)
})
