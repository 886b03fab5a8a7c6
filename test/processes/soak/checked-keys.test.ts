import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CheckedKeys } from './checked-keys.ts'
import type { SoakStore } from './stores.ts'

/** Runs the mix on a map in which every seventh write fails, before or after it took effect. Then damages the map. */
async function problemsAfter(damage: (rows: Map<string, string>) => unknown): Promise<string> {
  const rows = new Map<string, string>()
  let writes = 0
  const write = async (apply: () => unknown) => {
    if (++writes % 14 !== 0) apply()
    if (writes % 7 === 0) throw new Error('timeout')
  }
  const store: SoakStore = {
    bucket: 'b',
    isConsistent: true,
    get: async (key) => ({ values: [rows.get(key) ?? []].flat(), context: null }),
    put: (key, value) => write(() => rows.set(key, value)),
    delete: (key) => write(() => rows.delete(key)),
    increment: (key) => write(() => rows.set(key, `${Number(rows.get(key) ?? 0) + 1}`)),
    list: async (prefix) => [...rows.keys()].filter((key) => key.startsWith(prefix))
  }
  const problems: string[] = []
  const keys = new CheckedKeys(store, { event: (_, text) => problems.push(text) })
  for (let i = 0; i < 1000; i++) await keys.step().catch(() => {})
  damage(rows)
  await keys.verify()
  return problems.join('\n')
}

test('writes with an unknown outcome are no problem', async () => {
  assert.equal(await problemsAfter(() => {}), '')
})

test('a lost write, a lost increment and a returned value are problems', async () => {
  assert.match(
    await problemsAfter((rows) => rows.delete('register-4-0')),
    /register-4-0 reads \[\]/
  )
  assert.match(await problemsAfter((rows) => rows.set('counter-0', '1')), /counter-0 reads \[1\]/)
  assert.match(
    await problemsAfter((rows) => rows.set('new-deleted-0', 'x')),
    /new-deleted-0 has returned/
  )
})
