import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeBlocks, commandsOf } from './code-blocks.ts'
import { failing, notRun } from './exceptions.ts'
import { commandsOfPage, guides, scenes } from './servers.ts'

test('commands are separated from output and keep their line numbers', () => {
  const page =
    'Text\n```sh\n# first\na | b\n\nc   # why\n```\n```console\n$ d\noutput\n$ e\n```\n```yaml\nx: 1\n```\n'
  assert.deepEqual(codeBlocks(page).flatMap(commandsOf), [
    { line: 4, text: 'a | b' },
    { line: 6, text: 'c   # why' },
    { line: 9, text: 'd' },
    { line: 11, text: 'e' }
  ])
  assert.throws(() => codeBlocks('```sh\na\n'), /no end/)
})

test('a command continues in the next line after a pipe or a backslash', () => {
  assert.deepEqual(codeBlocks('```sh\na |\n  b \\\n  c\nd\n```\n').flatMap(commandsOf), [
    { line: 2, text: 'a |\n  b \\\n  c' },
    { line: 5, text: 'd' }
  ])
})

test('every exception refers to an existing command', () => {
  for (const { page, command } of [...notRun, ...failing, ...scenes]) {
    const commands = commandsOfPage(page)
    const isThere = commands.some(({ text }) => text.startsWith(command))
    assert.ok(isThere, `${page} has no command that begins with ${command}`)
  }
})

test('the guides for servers do not use npx, which would download another package there', () => {
  const commands = guides.flatMap(commandsOfPage)
  assert.deepEqual(
    commands.filter(({ text }) => /\bnpx\b/.test(text)),
    []
  )
})
