import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as fc from 'fast-check'
import { withUntouchedParts } from '../../client/kept-fields.ts'

const names = fc.constantFrom('a', 'b', 'newA', 'newB', '__proto__')
const { json } = fc.letrec((tie) => ({
  json: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom(null, 0, 1, '1', true),
    fc.array(tie('json'), { maxLength: 3 }),
    fc.dictionary(names, tie('json'))
  )
}))
const copyOf = (value) => JSON.parse(JSON.stringify(value))
const strip = (value) =>
  JSON.parse(JSON.stringify(value, (name, part) => (name.startsWith('new') ? undefined : part)))

test('an edit that changes nothing gives the stored value back', async () => {
  await fc.assert(
    fc.property(json.map(copyOf), (stored) => {
      const shown = strip(stored)
      assert.deepEqual(withUntouchedParts(copyOf(shown), [{ stored, shown }]), stored)
    })
  )
})

test('the application reads what it has written, whatever an edit puts back', async () => {
  await fc.assert(
    fc.property(fc.array(json.map(copyOf)), json.map(strip), (siblings, next) => {
      const olds = siblings.map((stored) => ({ stored, shown: strip(stored) }))
      try {
        assert.deepEqual(strip(withUntouchedParts(next, olds)), next)
      } catch (thrown) {
        if (!(thrown instanceof RangeError)) throw thrown
      }
    })
  )
})
