import assert from 'node:assert/strict'
import { test } from 'node:test'
import { commandTree } from '../../../cli/completion/command-tree.ts'
import { createProgram } from '../../../cli/program.ts'
import { run } from '../fake-terminal.ts'
import { blankTerminal } from '../reference.ts'
import { shellWithScript } from './shells.ts'

for (const shell of ['bash', 'zsh', 'fish'] as const) {
  test(`${shell} is told every option of every command`, async (t) => {
    const { stdout } = await run(['completion', shell])
    const complete = await shellWithScript(t, shell)
    const tree = commandTree(await createProgram(blankTerminal))
    assert.ok(tree.length > 20)
    for (const { path, options } of tree) {
      const place = path.split(' ').slice(1)
      // Even without the shell, check that its script contains the command.
      assert.ok(place.length === 0 || stdout.includes(`' ${place.join(' ')}'`), place.join(' '))
      const found = complete?.(`anneal ${[...place, '-'].join(' ')}`) ?? []
      const names = complete === null ? [] : options.flatMap((option) => option.names)
      assert.deepEqual([...found].sort(), [...names].sort(), place.join(' '))
    }
  })
}
