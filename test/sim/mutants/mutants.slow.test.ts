import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import type { Mutant } from './mutant.ts'
import { MutantHunter } from './mutant-hunt.ts'
import { mutants } from './mutant-list.ts'

const hunter = new MutantHunter(1)
after(() => hunter.close())

const early = mutants.find(({ name }) => name === 'acknowledged-before-written')
assert.ok(early)

/** Returns a mutant that inserts code before each write is applied. */
function inserting(code: string): Mutant {
  const find = 'const counter = ++this.#counter'
  const edit = { file: 'storage/versions/dot-generator.ts', find, replace: `${code}\n${find}` }
  return { name: 'inserted', rule: 'None.', caughtBy: ['copies'], edits: [edit] }
}

test('the invariant that a mutant names kills it', async () => {
  const { kill } = await hunter.hunt(early, 20)
  assert.equal(kill?.invariant, 'copies')
})

test('another invariant does not kill a mutant', async () => {
  const hunt = await hunter.hunt({ ...early, caughtBy: ['context'] }, 1)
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
