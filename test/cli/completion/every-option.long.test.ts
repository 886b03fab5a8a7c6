import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Command } from 'commander'
import { createProgram } from '../../../cli/program.ts'
import { run } from '../fake-terminal.ts'
import { blankTerminal } from '../reference.ts'
import { shellWithScript } from './shells.ts'

function commandTree(command: Command, place: string[] = []): [string[], string[]][] {
  const help = command.createHelp()
  const names = help.visibleOptions(command).flatMap(({ short, long }) => [short ?? [], long ?? []])
  const below = help
    .visibleCommands(command)
    .flatMap((child) => commandTree(child, [...place, child.name()]))
  return [[place, names.flat()], ...below]
}

for (const shell of ['bash', 'zsh', 'fish'] as const) {
  test(`${shell} is told every option of every command`, async (t) => {
    const { stdout } = await run(['completion', shell])
    const complete = await shellWithScript(t, shell)
    const tree = commandTree(await createProgram(blankTerminal))
    assert.ok(tree.length > 20)
    for (const [place, options] of tree) {
      // Even without the shell, check that its script contains the command.
      assert.ok(place.length === 0 || stdout.includes(`' ${place.join(' ')}'`), place.join(' '))
      const found = complete?.(`anneal ${[...place, '-'].join(' ')}`) ?? []
      const names = complete === null ? [] : options
      assert.deepEqual([...found].sort(), [...names].sort(), place.join(' '))
    }
  })
}
