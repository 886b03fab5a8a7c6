import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { LifePool } from '../runner/pool.ts'
import type { Mutant } from './mutant.ts'
import { huntMutant } from './mutant-hunt.ts'
import { mutants } from './mutant-list.ts'

const unmutated = new LifePool({ workers: 1 })
after(() => unmutated.close())

const early = mutants.find(({ name }) => name === 'acknowledged-before-written')
assert.ok(early)

/** Returns a mutant that inserts code before each write is applied. */
function inserting(code: string): Mutant {
  const find = 'const counter = ++this.#counter'
  const edit = { file: 'storage/versions/dot-generator.ts', find, replace: `${code}\n${find}` }
  return { name: 'inserted', rule: 'None.', caughtBy: ['copies'], edits: [edit] }
}

test('the invariant that a mutant names kills it', async () => {
  const { kill } = await huntMutant(early, { livesMax: 20, unmutated })
  assert.equal(kill?.invariant, 'copies')
})

test('another invariant does not kill a mutant', async () => {
  const hunt = await huntMutant({ ...early, caughtBy: ['context'] }, { livesMax: 3, unmutated })
  assert.equal(hunt.kill, null)
  assert.ok(hunt.ignored.includes('copies'))
})

test('a mutant that merely crashes survives', async () => {
  const hunt = await huntMutant(inserting('null.crash'), { livesMax: 1, unmutated })
  assert.equal(hunt.kill, null)
  assert.notDeepEqual(hunt.ignored, [])
})

test('a mutant that cannot be loaded is an error', async () => {
  await assert.rejects(huntMutant(inserting(')'), { livesMax: 1, unmutated }), /cannot be loaded/)
})
