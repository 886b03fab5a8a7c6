import assert from 'node:assert/strict'
import { test } from 'node:test'
import { shellWithScript } from './shells.ts'

const clusterOptions = ['--help', '--json', '--node']

for (const shell of ['bash', 'zsh', 'fish'] as const) {
  test(`${shell} completes commands, options and values`, async (t) => {
    const complete = await shellWithScript(t, shell)
    if (complete === null) return t.skip(`there is no ${shell} here`)
    const candidates = (line: string) => [...complete(line)].sort()
    const long = (line: string) => candidates(line).filter((one) => one.startsWith('--'))

    const all = candidates('anneal ')
    for (const name of ['demo', 'get', 'repair', 'completion', 'bench', 'help']) {
      assert.ok(all.includes(name), `${name} in ${all}`)
    }
    assert.deepEqual(candidates('anneal re'), ['recover', 'repair'])
    assert.deepEqual(candidates('anneal repair '), ['cancel', 'pause', 'resume', 'status'])
    assert.deepEqual(candidates('anneal repair --node http://127.0.0.1:8801 p'), ['pause'])
    assert.deepEqual(long('anneal ring --'), clusterOptions)
    assert.deepEqual(long('anneal repair status --'), clusterOptions)
    assert.deepEqual(long('anneal repair --'), [
      '--all',
      '--dry-run',
      '--explain',
      '--full',
      '--help',
      '--json',
      '--node',
      '--partition',
      '--watch'
    ])
    assert.deepEqual(candidates('anneal get users ada --r a'), ['all', 'available'])
    assert.deepEqual(candidates('anneal completion z'), ['zsh'])
    assert.deepEqual(candidates('anneal help qua'), ['quarantine'])
    assert.deepEqual(candidates('anneal bench --distribution '), ['uniform', 'zipfian'])
    assert.deepEqual(candidates('anneal doctor --data '), ['data dir'])
    assert.deepEqual(candidates('anneal get users '), [], 'no keys are made up')
  })

  test(`${shell} completes a value behind an equals sign`, async (t) => {
    const complete = await shellWithScript(t, shell)
    if (complete === null) return t.skip(`there is no ${shell} here`)
    // Fish replaces the whole word.
    const values = (line: string) => complete(line).map((one) => one.replace(/^--.*=/, ''))
    assert.deepEqual(values('anneal put b k --w=q'), ['quorum'])
    assert.deepEqual(values('anneal bench --distribution='), ['uniform', 'zipfian'])
    assert.deepEqual(values('anneal doctor --data=d'), ['data dir'])
    assert.deepEqual(values('anneal repair --node=http://127.0.0.1:8801 p'), ['pause'])
  })
}
